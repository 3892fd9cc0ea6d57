{{- if include "site-recovery-console.monitoring" . }}
{{- /* helm upgrade --reuse-values keeps the defaults of the older chart. */}}
{{- $docs := .Values.monitoring.runbookBaseURL | default "docs" }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: site-recovery-console
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "console.labels" . | nindent 4 }}
    {{- range $key, $value := .Values.monitoring.labels }}
    {{ $key | quote }}: {{ $value | quote }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "console.selector" . | nindent 6 }}
  endpoints:
    - port: console
      {{- if (.Values.openshift).appsDomain }}
      scheme: https
      tlsConfig:
        serverName: site-recovery-frontend.{{ .Release.Namespace }}.svc
        ca:
          configMap:
            name: openshift-service-ca.crt
            key: service-ca.crt
      {{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: site-recovery-console
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "console.labels" . | nindent 4 }}
    {{- range $key, $value := .Values.monitoring.labels }}
    {{ $key | quote }}: {{ $value | quote }}
    {{- end }}
spec:
  groups:
    - name: farshore-console
      rules:
        - alert: FarshoreConsoleDown
          expr: absent(farshore_build_info{process="site-recovery-backend"})
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: "site-recovery-backend serves no metrics"
            description: "It is down. Failover with kubectl still works."
            runbook_url: "{{ $docs }}/operations/monitoring.md#a-process-is-down"
{{- end }}
