{{- if .Values.alerts.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: plan-operator
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "plan.labels" . | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "plan.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      honorLabels: true
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: plan-operator
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "plan.labels" . | nindent 4 }}
spec:
  groups:
    - name: farshore-plans
      rules:
        - alert: RecoveryPlanOperatorDown
          expr: absent(up{job="{{ .Release.Namespace }}/plan-operator"} == 1)
          for: 5m
          labels:
            severity: critical
          annotations:
            summary: "No recovery plan can be run or tested. Run: kubectl -n {{ .Release.Namespace }} describe deployment plan-operator"
        - alert: RecoveryPlanNotReady
          expr: farshore_plan_ready == 0
          for: 10m
          labels:
            severity: warning
          annotations:
            summary: "A check of a recovery plan does not pass. Run: pgctl readiness"
        - alert: RecoveryPlanNotVerified
          expr: farshore_plan_verified == 0 or time() - farshore_plan_last_verified_timestamp_seconds > {{ .Values.alerts.maxTestAgeDays }} * 86400
          for: 1h
          labels:
            severity: warning
          annotations:
            summary: "The last test of a recovery plan failed, is too old, or came before a change. Run: kubectl describe recoveryplans -A"
{{- end }}
