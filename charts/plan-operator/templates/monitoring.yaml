{{- if (.Values.monitoring).enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: plan-operator
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "plan.labels" . | nindent 4 }}
    {{- range $key, $value := .Values.monitoring.labels }}
    {{ $key | quote }}: {{ $value | quote }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "plan.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      # The label namespace of a sample is that of its object, not that of the pod.
      honorLabels: true
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: plan-operator
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "plan.labels" . | nindent 4 }}
    {{- range $key, $value := .Values.monitoring.labels }}
    {{ $key | quote }}: {{ $value | quote }}
    {{- end }}
spec:
  groups:
    - name: farshore-plans
      rules:
        - alert: RecoveryPlanNotReady
          expr: min by (namespace, plan) (farshore_plan_ready) == 0
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: {{`"A check of RecoveryPlan {{ $labels.namespace }}/{{ $labels.plan }} does not pass"`}}
            description: "Run: pgctl readiness"
            runbook_url: "{{ .Values.monitoring.runbookBaseURL }}/plans.md#check-readiness"
        - alert: RecoveryPlanNotVerified
          expr: min by (namespace, plan) (farshore_plan_verified == 0 or time() - farshore_plan_last_verified_timestamp_seconds > {{ .Values.monitoring.maxTestAgeDays }} * 86400)
          for: 1h
          labels: { severity: warning }
          annotations:
            summary: {{`"The last test of RecoveryPlan {{ $labels.namespace }}/{{ $labels.plan }} failed, is too old, or came before a change"`}}
            description: {{`"Run: kubectl -n {{ $labels.namespace }} describe recoveryplan {{ $labels.plan }}"`}}
            runbook_url: "{{ .Values.monitoring.runbookBaseURL }}/plans.md#test"
        - alert: RecoveryPlanOperatorDown
          expr: absent(farshore_build_info{process="plan-operator"})
          for: 5m
          labels: { severity: critical }
          annotations:
            summary: "plan-operator serves no metrics"
            description: "It is down, or cannot read its API server. No recovery plan can be run or tested."
            runbook_url: "{{ .Values.monitoring.runbookBaseURL }}/operations/monitoring.md#a-process-is-down"
        - alert: RecoveryPlanReconcileErrors
          expr: sum by (namespace, process, kind) (rate(farshore_reconcile_errors_total{process="plan-operator"}[5m])) > 0
          for: 15m
          labels: { severity: warning }
          annotations:
            summary: {{`"{{ $labels.process }} keeps failing to reconcile a {{ $labels.kind }}"`}}
            description: {{`"Its log in namespace {{ $labels.namespace }} has the object and the cause."`}}
            runbook_url: "{{ .Values.monitoring.runbookBaseURL }}/operations/monitoring.md#reconciles-fail"
{{- end }}
