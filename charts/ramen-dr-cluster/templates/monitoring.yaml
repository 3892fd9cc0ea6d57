{{- if include "ramen-dr-cluster.monitoring" . }}
{{- /* helm upgrade --reuse-values keeps the defaults of the older chart. */}}
{{- $docs := .Values.monitoring.runbookBaseURL | default "docs" }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: ramen-dr-cluster
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ramen-dr-cluster.labels" . | nindent 4 }}
    {{- range $key, $value := .Values.monitoring.labels }}
    {{ $key | quote }}: {{ $value | quote }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "ramen-dr-cluster.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: ramen-dr-cluster
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ramen-dr-cluster.labels" . | nindent 4 }}
    {{- range $key, $value := .Values.monitoring.labels }}
    {{ $key | quote }}: {{ $value | quote }}
    {{- end }}
spec:
  groups:
    - name: ramen-dr-cluster
      rules:
        - alert: RamenDRClusterDown
          expr: absent(farshore_build_info{process="ramen-dr-cluster"})
          for: 5m
          labels: { severity: critical }
          annotations:
            summary: "ramen-dr-cluster serves no metrics"
            description: "It is down. A failover to this cluster is unavailable."
            runbook_url: "{{ $docs }}/operations/monitoring.md#a-process-is-down"
        - alert: RamenDRClusterReconcileErrors
          expr: sum by (namespace, process, kind) (rate(farshore_reconcile_errors_total{process="ramen-dr-cluster"}[5m])) > 0
          for: 15m
          labels: { severity: warning }
          annotations:
            summary: {{`"{{ $labels.process }} keeps failing to reconcile a {{ $labels.kind }}"`}}
            description: {{`"Its log in namespace {{ $labels.namespace }} has the object and the cause."`}}
            runbook_url: "{{ $docs }}/operations/monitoring.md#reconciles-fail"
{{- end }}
