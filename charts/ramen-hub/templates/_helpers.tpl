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

{{/* Not empty if the chart has its monitor and alerts. */}}
{{- define "ramen-hub.monitoring" -}}
{{- if eq (toJson (.Values.monitoring).enabled) `"auto"` -}}
{{- $apis := .Capabilities.APIVersions -}}
{{- if and (.Values.metrics).address (has "monitoring.coreos.com/v1/ServiceMonitor" $apis) (has "monitoring.coreos.com/v1/PrometheusRule" $apis) -}}
true
{{- end -}}
{{- else if (.Values.monitoring).enabled -}}
true
{{- end -}}
{{- end }}
