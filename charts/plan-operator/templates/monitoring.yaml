{{- if include "plan-operator.monitoring" . }}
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
      # OpenShift overrides this, and the object's is then in exported_namespace. So the rules read both.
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
          expr: min by (namespace, exported_namespace, plan) (farshore_plan_ready) == 0
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: {{`"A check of RecoveryPlan {{ or $labels.exported_namespace $labels.namespace }}/{{ $labels.plan }} does not pass"`}}
            description: "Run: kubectl dr readiness"
            runbook_url: "{{ .Values.monitoring.runbookBaseURL }}/plans.md#check-readiness"
        - alert: RecoveryPlanNotVerified
          expr: min by (namespace, exported_namespace, plan) (farshore_plan_verified == 0 or time() - farshore_plan_last_verified_timestamp_seconds > {{ .Values.monitoring.maxTestAgeDays }} * 86400)
          for: 1h
          labels: { severity: warning }
          annotations:
            summary: {{`"The last test of RecoveryPlan {{ or $labels.exported_namespace $labels.namespace }}/{{ $labels.plan }} failed, is too old, or came before a change"`}}
            description: {{`"Run: kubectl -n {{ or $labels.exported_namespace $labels.namespace }} describe recoveryplan {{ $labels.plan }}"`}}
            runbook_url: "{{ .Values.monitoring.runbookBaseURL }}/plans.md#test"
        - alert: RecoveryPlanApprovalWaiting
          expr: max by (namespace, exported_namespace, plan, run, step) (farshore_plan_approval_deadline_timestamp_seconds)
          labels: { severity: critical }
          annotations:
            summary: {{`"RecoveryPlan {{ or $labels.exported_namespace $labels.namespace }}/{{ $labels.plan }} waits for the approval of step {{ $labels.step }}"`}}
            description: {{`"The step fails at {{ $value | humanizeTimestamp }}. Run: kubectl dr -n {{ or $labels.exported_namespace $labels.namespace }} run approve {{ $labels.run }} {{ $labels.step }}"`}}
            runbook_url: "{{ .Values.monitoring.runbookBaseURL }}/plans/run.md#3-approve"
        # Only a failure of the last hour starts such an alert, so old records do not page after an upgrade. ALERTS then keeps
        # it firing until a later success. That success is remembered for longer than the alert, because it may be deleted.
        - alert: RecoveryPlanRunFailed
          expr: >-
            max by (namespace, exported_namespace, plan, run, mode) ((farshore_plan_run_end_timestamp_seconds{mode!="Test", result="Failed"} > time() - 3600
            or farshore_plan_run_end_timestamp_seconds{mode!="Test", result="Failed"} and on (namespace, exported_namespace, run) last_over_time(ALERTS{alertname="RecoveryPlanRunFailed"}[1d]))
            unless farshore_plan_run_end_timestamp_seconds{mode!="Test", result="Failed"}
            < on (namespace, exported_namespace, plan) group_left () max by (namespace, exported_namespace, plan) (max_over_time(farshore_plan_run_end_timestamp_seconds{mode!="Test", result="Completed"}[2d])))
          labels: { severity: critical }
          annotations:
            summary: {{`"{{ $labels.mode }} run {{ $labels.run }} of RecoveryPlan {{ or $labels.exported_namespace $labels.namespace }}/{{ $labels.plan }} has failed"`}}
            description: {{`"Its record shows where each workload is. Run: kubectl dr -n {{ or $labels.exported_namespace $labels.namespace }} run status {{ $labels.run }}"`}}
            runbook_url: "{{ .Values.monitoring.runbookBaseURL }}/plans/run.md#if-it-differs"
        - alert: RecoveryPlanTestFailed
          expr: >-
            max by (namespace, exported_namespace, plan, run) ((farshore_plan_run_end_timestamp_seconds{mode="Test", result="Failed"} > time() - 3600
            or farshore_plan_run_end_timestamp_seconds{mode="Test", result="Failed"} and on (namespace, exported_namespace, run) last_over_time(ALERTS{alertname="RecoveryPlanTestFailed"}[1d]))
            unless farshore_plan_run_end_timestamp_seconds{mode="Test", result="Failed"}
            < on (namespace, exported_namespace, plan) group_left () max by (namespace, exported_namespace, plan) (max_over_time(farshore_plan_run_end_timestamp_seconds{mode="Test", result="Completed"}[2d])))
          labels: { severity: warning }
          annotations:
            summary: {{`"Test {{ $labels.run }} of RecoveryPlan {{ or $labels.exported_namespace $labels.namespace }}/{{ $labels.plan }} has failed"`}}
            description: {{`"Run: kubectl dr -n {{ or $labels.exported_namespace $labels.namespace }} run status {{ $labels.run }}"`}}
            runbook_url: "{{ .Values.monitoring.runbookBaseURL }}/plans/test.md#see-the-result"
        - alert: RecoveryPlanCredentialProblem
          expr: max by (namespace, exported_namespace, plan, cluster) (farshore_plan_credential_problem) == 1
          for: 15m
          labels: { severity: warning }
          annotations:
            summary: {{`"The credential of RecoveryPlan {{ or $labels.exported_namespace $labels.namespace }}/{{ $labels.plan }} for {{ $labels.cluster }} is rejected, or expires soon"`}}
            description: {{`"Its runs need it. The condition CredentialProblem.{{ $labels.cluster }} has the cause."`}}
            runbook_url: "{{ .Values.monitoring.runbookBaseURL }}/operations/monitoring.md#recovery-plans"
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
