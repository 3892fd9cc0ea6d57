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

{{/* Not empty if the chart has its monitor and alerts. */}}
{{- define "ramen-dr-cluster.monitoring" -}}
{{- if eq (toJson (.Values.monitoring).enabled) `"auto"` -}}
{{- $apis := .Capabilities.APIVersions -}}
{{- if and (.Values.metrics).address (has "monitoring.coreos.com/v1/PodMonitor" $apis) (has "monitoring.coreos.com/v1/PrometheusRule" $apis) -}}
true
{{- end -}}
{{- else if (.Values.monitoring).enabled -}}
true
{{- end -}}
{{- end }}
