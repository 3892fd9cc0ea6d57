{{- define "ramen-hub.selector" -}}
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/component: ramen-hub
{{- end }}

{{- define "ramen-hub.labels" -}}
{{ include "ramen-hub.selector" . }}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/part-of: ramen
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version }}
{{- end }}
