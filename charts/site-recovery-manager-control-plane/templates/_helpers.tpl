{{- define "site-recovery.selector" -}}
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/component: manager-control-plane
{{- end }}

{{- define "site-recovery.labels" -}}
{{ include "site-recovery.selector" . }}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/part-of: site-recovery
siterecovery.trilio.io/zone: {{ required "zone.name: name the ProtectionZone that this control plane serves" .Values.zone.name }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version }}
{{- end }}

{{- define "site-recovery.webhook" -}}
# The process answers within 14 s, if only to say why it cannot.
timeoutSeconds: 15
sideEffects: None
matchPolicy: Equivalent
admissionReviewVersions: ["v1"]
namespaceSelector:
  matchLabels:
    kubernetes.io/metadata.name: {{ .Release.Namespace }}
{{- end }}

{{/* Not empty if the chart has its monitor and alerts. */}}
{{- define "site-recovery-manager-control-plane.monitoring" -}}
{{- if eq (toJson (.Values.monitoring).enabled) `"auto"` -}}
{{- $apis := .Capabilities.APIVersions -}}
{{- if and (.Values.metrics).address (has "monitoring.coreos.com/v1/PodMonitor" $apis) (has "monitoring.coreos.com/v1/PrometheusRule" $apis) -}}
true
{{- end -}}
{{- else if (.Values.monitoring).enabled -}}
true
{{- end -}}
{{- end }}
