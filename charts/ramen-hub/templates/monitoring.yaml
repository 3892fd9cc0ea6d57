{{- if include "ramen-hub.monitoring" . }}
{{- /* helm upgrade --reuse-values keeps the defaults of the older chart. */}}
{{- $docs := .Values.monitoring.runbookBaseURL | default "docs" }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: ramen-hub
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ramen-hub.labels" . | nindent 4 }}
    {{- range $key, $value := .Values.monitoring.labels }}
    {{ $key | quote }}: {{ $value | quote }}
    {{- end }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/component: ramen-hub
  endpoints:
    - port: metrics
      # The label namespace of a sample is that of its object, not that of the pod.
      honorLabels: true
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: ramen-hub
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ramen-hub.labels" . | nindent 4 }}
    {{- range $key, $value := .Values.monitoring.labels }}
    {{ $key | quote }}: {{ $value | quote }}
    {{- end }}
spec:
  groups:
    - name: ramen
      rules:
        # Each replica of the hub reports the same values.
        - record: ramen_sync_duration_seconds
          expr: time() - max without (instance, pod) (ramen_last_sync_timestamp_seconds)
        - record: ramen_rpo_difference
          expr: ramen_sync_duration_seconds / on (policyname) group_left () max by (policyname) (ramen_policy_schedule_interval_seconds)
        - alert: GlobalActionConsensusBlocked
          expr: ramen_global_action_consensus_status == 0
          for: 10m
          labels: { severity: warning }
          annotations:
            alert_type: DisasterRecovery
            description: {{`"DRPC {{ $labels.obj_namespace }}/{{ $labels.obj_name }} waits for the other DRPCs of its group. status.conditions[GlobalAction] names them."`}}
            runbook_url: "{{ $docs }}/ramen/troubleshooting.md#a-failover-or-relocation-is-stuck"
        - alert: WorkloadUnprotected
          expr: ramen_workload_protection_status == 0
          for: 10m
          labels: { severity: critical }
          annotations:
            alert_type: DisasterRecovery
            description: {{`"DRPC {{ $labels.obj_namespace }}/{{ $labels.obj_name }} is not protected. status.conditions[Protected] has the cause."`}}
            runbook_url: "{{ $docs }}/ramen/troubleshooting.md#an-application-is-not-protected"
        - alert: VolumeSynchronizationDelay
          expr: ramen_rpo_difference >= 3
          for: 5s
          labels: { severity: critical }
          annotations:
            alert_type: DisasterRecovery
            description: {{`"DRPC {{ $labels.obj_namespace }}/{{ $labels.obj_name }} is three or more intervals behind. Check the replication of its storage."`}}
            runbook_url: "{{ $docs }}/operations/monitoring.md#ramen"
        - alert: VolumeSynchronizationDelay
          expr: ramen_rpo_difference > 2 and ramen_rpo_difference < 3
          for: 5s
          labels: { severity: warning }
          annotations:
            alert_type: DisasterRecovery
            description: {{`"DRPC {{ $labels.obj_namespace }}/{{ $labels.obj_name }} is more than two intervals behind. Check the replication of its storage."`}}
            runbook_url: "{{ $docs }}/operations/monitoring.md#ramen"
        - alert: DRActionStalled
          expr: ramen_action_stalled == 1
          for: 5m
          labels: { severity: warning }
          annotations:
            alert_type: DisasterRecovery
            description: {{`"DRPC {{ $labels.obj_namespace }}/{{ $labels.obj_name }} has not completed its action. Its conditions Available and PeerReady have the cause. Run: kubectl dr explain drpc/{{ $labels.obj_namespace }}/{{ $labels.obj_name }}"`}}
            runbook_url: "{{ $docs }}/ramen/troubleshooting.md#a-failover-or-relocation-is-stuck"
        # Only a rollback of the last hour starts this alert, so an old one does not page after an upgrade. ALERTS then keeps it firing.
        - alert: RamenRelocationFailed
          expr: >-
            max by (obj_namespace, obj_name) (ramen_rollback_timestamp_seconds > time() - 3600
            or ramen_rollback_timestamp_seconds and on (obj_namespace, obj_name) last_over_time(ALERTS{alertname="RamenRelocationFailed"}[1d]))
          labels: { severity: warning }
          annotations:
            alert_type: DisasterRecovery
            summary: {{`"The relocation of DRPC {{ $labels.obj_namespace }}/{{ $labels.obj_name }} has failed, and rolls back"`}}
            description: {{`"Run: kubectl dr explain drpc/{{ $labels.obj_namespace }}/{{ $labels.obj_name }}"`}}
            runbook_url: "{{ $docs }}/ramen/failover.md#if-it-differs"
        - alert: ApplicationCleanupPending
          expr: ramen_progression_state{state="WaitOnUserToCleanUp"} == 1
          for: 15m
          labels: { severity: critical }
          annotations:
            alert_type: DisasterRecovery
            description: {{`"DRPC {{ $labels.obj_namespace }}/{{ $labels.obj_name }} waits for you to delete its workloads and PVCs on the old cluster."`}}
            runbook_url: "{{ $docs }}/operations/monitoring.md#ramen"
        - alert: UnsupportedConsistencyGroupingEnabled
          expr: ramen_unsupported_consistency_grouping_enabled == 1
          for: 5s
          labels: { severity: warning }
          annotations:
            alert_type: DisasterRecovery
            description: {{`"DRPC {{ $labels.obj_namespace }}/{{ $labels.obj_name }} has the annotation is-cg-enabled, which has no effect. Remove it."`}}
            runbook_url: "{{ $docs }}/operations/monitoring.md#ramen"
        - alert: RamenCredentialProblem
          expr: max by (obj_name) (ramen_cluster_credential_problem) == 1
          for: 15m
          labels: { severity: warning }
          annotations:
            summary: {{`"The credential of DRCluster {{ $labels.obj_name }} is rejected, or expires soon"`}}
            description: "Failover needs it. The condition CredentialProblem has the cause."
            runbook_url: "{{ $docs }}/operations/monitoring.md#ramen"
        - alert: RamenHubDown
          expr: absent(farshore_build_info{process="ramen-hub"})
          for: 5m
          labels: { severity: critical }
          annotations:
            summary: "ramen-hub serves no metrics"
            description: "It is down, or cannot read its API server. Failover is unavailable and all statuses are stale."
            runbook_url: "{{ $docs }}/operations/monitoring.md#a-process-is-down"
        - alert: RamenHubReconcileErrors
          expr: sum by (namespace, process, kind) (rate(farshore_reconcile_errors_total{process="ramen-hub"}[5m])) > 0
          for: 15m
          labels: { severity: warning }
          annotations:
            summary: {{`"{{ $labels.process }} keeps failing to reconcile a {{ $labels.kind }}"`}}
            description: {{`"Its log in namespace {{ $labels.namespace }} has the object and the cause."`}}
            runbook_url: "{{ $docs }}/operations/monitoring.md#reconciles-fail"
{{- end }}
