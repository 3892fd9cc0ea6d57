# For the Prometheus operator. Apply it on the hub.
# Generated from the charts. Run: UPDATE_DOCS=1 cargo test -p farshore-chart alert_files
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: ramen-hub
  namespace: ramen-system
spec:
  endpoints:
  - honorLabels: true
    port: metrics
  selector:
    matchLabels:
      app.kubernetes.io/component: ramen-hub
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: ramen-hub
  namespace: ramen-system
spec:
  groups:
  - name: ramen
    rules:
    - expr: time() - max without (instance, pod) (ramen_last_sync_timestamp_seconds)
      record: ramen_sync_duration_seconds
    - expr: >-
        ramen_sync_duration_seconds / on (policyname) group_left () max by (policyname)
        (ramen_policy_schedule_interval_seconds)
      record: ramen_rpo_difference
    - alert: GlobalActionConsensusBlocked
      annotations:
        alert_type: DisasterRecovery
        description: >-
          DRPC {{ $labels.obj_namespace }}/{{ $labels.obj_name }} waits for the other
          DRPCs of its group. status.conditions[GlobalAction] names them.
        runbook_url: docs/ramen/troubleshooting.md#a-failover-or-relocation-is-stuck
      expr: ramen_global_action_consensus_status == 0
      for: 10m
      labels:
        severity: warning
    - alert: WorkloadUnprotected
      annotations:
        alert_type: DisasterRecovery
        description: >-
          DRPC {{ $labels.obj_namespace }}/{{ $labels.obj_name }} is not protected.
          status.conditions[Protected] has the cause.
        runbook_url: docs/ramen/troubleshooting.md#an-application-is-not-protected
      expr: ramen_workload_protection_status == 0
      for: 10m
      labels:
        severity: critical
    - alert: VolumeSynchronizationDelay
      annotations:
        alert_type: DisasterRecovery
        description: >-
          DRPC {{ $labels.obj_namespace }}/{{ $labels.obj_name }} is three or more
          intervals behind. Check the replication of its storage.
        runbook_url: docs/operations/monitoring.md#ramen
      expr: ramen_rpo_difference >= 3
      for: 5s
      labels:
        severity: critical
    - alert: VolumeSynchronizationDelay
      annotations:
        alert_type: DisasterRecovery
        description: >-
          DRPC {{ $labels.obj_namespace }}/{{ $labels.obj_name }} is more than two
          intervals behind. Check the replication of its storage.
        runbook_url: docs/operations/monitoring.md#ramen
      expr: ramen_rpo_difference > 2 and ramen_rpo_difference < 3
      for: 5s
      labels:
        severity: warning
    - alert: DRActionStalled
      annotations:
        alert_type: DisasterRecovery
        description: "DRPC {{ $labels.obj_namespace }}/{{ $labels.obj_name }} has not completed its action. Its conditions Available and PeerReady have the cause. Run: kubectl dr explain drpc/{{ $labels.obj_namespace }}/{{ $labels.obj_name }}"
        runbook_url: docs/ramen/troubleshooting.md#a-failover-or-relocation-is-stuck
      expr: ramen_action_stalled == 1
      for: 5m
      labels:
        severity: warning
    - alert: RamenRelocationFailed
      annotations:
        alert_type: DisasterRecovery
        description: "Run: kubectl dr explain drpc/{{ $labels.obj_namespace }}/{{ $labels.obj_name }}"
        runbook_url: docs/ramen/failover.md#if-it-differs
        summary: >-
          The relocation of DRPC {{ $labels.obj_namespace }}/{{ $labels.obj_name }} has
          failed, and rolls back
      expr: >-
        max by (obj_namespace, obj_name) (ramen_rollback_timestamp_seconds > time() -
        3600 or ramen_rollback_timestamp_seconds and on (obj_namespace, obj_name)
        last_over_time(ALERTS{alertname="RamenRelocationFailed"}[1d]))
      labels:
        severity: warning
    - alert: ApplicationCleanupPending
      annotations:
        alert_type: DisasterRecovery
        description: >-
          DRPC {{ $labels.obj_namespace }}/{{ $labels.obj_name }} waits for you to delete
          its workloads and PVCs on the old cluster.
        runbook_url: docs/operations/monitoring.md#ramen
      expr: ramen_progression_state{state="WaitOnUserToCleanUp"} == 1
      for: 15m
      labels:
        severity: critical
    - alert: UnsupportedConsistencyGroupingEnabled
      annotations:
        alert_type: DisasterRecovery
        description: >-
          DRPC {{ $labels.obj_namespace }}/{{ $labels.obj_name }} has the annotation
          is-cg-enabled, which has no effect. Remove it.
        runbook_url: docs/operations/monitoring.md#ramen
      expr: ramen_unsupported_consistency_grouping_enabled == 1
      for: 5s
      labels:
        severity: warning
    - alert: RamenCredentialProblem
      annotations:
        description: Failover needs it. The condition CredentialProblem has the cause.
        runbook_url: docs/operations/monitoring.md#ramen
        summary: The credential of DRCluster {{ $labels.obj_name }} is rejected, or expires soon
      expr: max by (obj_name) (ramen_cluster_credential_problem) == 1
      for: 15m
      labels:
        severity: warning
    - alert: RamenHubDown
      annotations:
        description: >-
          It is down, or cannot read its API server. Failover is unavailable and all
          statuses are stale.
        runbook_url: docs/operations/monitoring.md#a-process-is-down
        summary: ramen-hub serves no metrics
      expr: absent(farshore_build_info{process="ramen-hub"})
      for: 5m
      labels:
        severity: critical
    - alert: RamenHubReconcileErrors
      annotations:
        description: Its log in namespace {{ $labels.namespace }} has the object and the cause.
        runbook_url: docs/operations/monitoring.md#reconciles-fail
        summary: "{{ $labels.process }} keeps failing to reconcile a {{ $labels.kind }}"
      expr: >-
        sum by (namespace, process, kind)
        (rate(farshore_reconcile_errors_total{process="ramen-hub"}[5m])) > 0
      for: 15m
      labels:
        severity: warning
