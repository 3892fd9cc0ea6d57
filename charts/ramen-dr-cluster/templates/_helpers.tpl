{{- define "ramen-dr-cluster.selector" -}}
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/component: ramen-dr-cluster
{{- end }}

{{- define "ramen-dr-cluster.labels" -}}
{{ include "ramen-dr-cluster.selector" . }}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/part-of: ramen
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version }}
{{- end }}
