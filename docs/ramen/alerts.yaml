# For the Prometheus operator. Apply it on the hub.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: ramen-hub
  namespace: ramen-system
spec:
  selector:
    matchLabels:
      app.kubernetes.io/component: ramen-hub
  endpoints:
    - port: metrics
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
            description: "DRPC {{ $labels.obj_namespace }}/{{ $labels.obj_name }} waits for the other DRPCs of its group. status.conditions[GlobalAction] names them."
        - alert: WorkloadUnprotected
          expr: ramen_workload_protection_status == 0
          for: 10m
          labels: { severity: critical }
          annotations:
            alert_type: DisasterRecovery
            description: "DRPC {{ $labels.obj_namespace }}/{{ $labels.obj_name }} is not protected. status.conditions[Protected] has the cause."
        - alert: VolumeSynchronizationDelay
          expr: ramen_rpo_difference >= 3
          for: 5s
          labels: { severity: critical }
          annotations:
            alert_type: DisasterRecovery
            description: "DRPC {{ $labels.obj_namespace }}/{{ $labels.obj_name }} is three or more intervals behind. Check the replication of its storage."
        - alert: VolumeSynchronizationDelay
          expr: ramen_rpo_difference > 2 and ramen_rpo_difference < 3
          for: 5s
          labels: { severity: warning }
          annotations:
            alert_type: DisasterRecovery
            description: "DRPC {{ $labels.obj_namespace }}/{{ $labels.obj_name }} is more than two intervals behind. Check the replication of its storage."
        - alert: DRActionStalled
          expr: ramen_action_stalled == 1
          for: 5m
          labels: { severity: warning }
          annotations:
            alert_type: DisasterRecovery
            description: "DRPC {{ $labels.obj_namespace }}/{{ $labels.obj_name }} has not completed its action. Its conditions Available and PeerReady have the cause."
        - alert: ApplicationCleanupPending
          expr: ramen_progression_state{state="WaitOnUserToCleanUp"} == 1
          for: 15m
          labels: { severity: critical }
          annotations:
            alert_type: DisasterRecovery
            description: "DRPC {{ $labels.obj_namespace }}/{{ $labels.obj_name }} waits for you to delete its workloads and PVCs on the old cluster."
        - alert: UnsupportedConsistencyGroupingEnabled
          expr: ramen_unsupported_consistency_grouping_enabled == 1
          for: 5s
          labels: { severity: warning }
          annotations:
            alert_type: DisasterRecovery
            description: "DRPC {{ $labels.obj_namespace }}/{{ $labels.obj_name }} has the annotation is-cg-enabled, which has no effect. Remove it."
