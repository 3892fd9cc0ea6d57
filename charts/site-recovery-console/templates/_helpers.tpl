{{- define "console.selector" -}}
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/component: console
{{- end }}

{{- define "console.labels" -}}
{{ include "console.selector" . }}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/part-of: site-recovery
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version }}
{{- end }}

{{/* Not empty if the chart has its monitor and alerts. */}}
{{- define "site-recovery-console.monitoring" -}}
{{- if eq (toJson (.Values.monitoring).enabled) `"auto"` -}}
{{- $apis := .Capabilities.APIVersions -}}
{{- if and (has "monitoring.coreos.com/v1/ServiceMonitor" $apis) (has "monitoring.coreos.com/v1/PrometheusRule" $apis) -}}
true
{{- end -}}
{{- else if (.Values.monitoring).enabled -}}
true
{{- end -}}
{{- end }}
