{{- define "site-recovery.selector" -}}
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/component: protectionzone-controller
{{- end }}

{{- define "site-recovery.labels" -}}
{{ include "site-recovery.selector" . }}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/part-of: site-recovery
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version }}
{{- end }}

{{/* Not empty if the chart has its monitor and alerts. */}}
{{- define "site-recovery-protectionzone-controller.monitoring" -}}
{{- if eq (toJson (.Values.monitoring).enabled) `"auto"` -}}
{{- $apis := .Capabilities.APIVersions -}}
{{- if and (.Values.metrics).address (has "monitoring.coreos.com/v1/PodMonitor" $apis) (has "monitoring.coreos.com/v1/PrometheusRule" $apis) -}}
true
{{- end -}}
{{- else if (.Values.monitoring).enabled -}}
true
{{- end -}}
{{- end }}
