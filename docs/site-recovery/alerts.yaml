# For the Prometheus operator. Apply it once on each cluster: the hub and both sites.
# Generated from the charts. Run: UPDATE_DOCS=1 cargo test -p farshore-chart alert_files
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: site-recovery
spec:
  namespaceSelector:
    any: true
  podMetricsEndpoints:
  - honorLabels: true
    port: metrics
  selector:
    matchExpressions:
    - key: app.kubernetes.io/name
      operator: In
      values:
      - site-recovery-protectionzone-controller
      - site-recovery-manager-control-plane
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: site-recovery
spec:
  groups:
  - name: site-recovery
    rules:
    - alert: SiteRecoveryRPOViolated
      annotations:
        description: See status.vms of its ReplicationGroupStatus for the VM that is behind.
        runbook_url: docs/operations/monitoring.md#replication-has-stopped
        summary: "ProtectionGroup {{ $labels.group }}: the RPO is violated"
      expr: siterecovery_rpo_violated == 1
      for: 30s
      labels:
        severity: critical
    - alert: SiteRecoveryGroupNotProtected
      annotations:
        description: "Run: kubectl dr explain pg/{{ $labels.namespace }}/{{ $labels.name }}"
        runbook_url: docs/operations/kubectl-dr.md#check-a-workload
        summary: ProtectionGroup {{ $labels.name }} cannot be recovered in full
      expr: >-
        min by (namespace, name)
        (farshore_application_protected{engine="site-recovery"}) == 0
      for: 15m
      labels:
        severity: critical
    - alert: SiteRecoveryVMRunsTwice
      annotations:
        description: "Clients may write to either instance. Run: kubectl dr status --zone {{ $labels.zone }}"
        runbook_url: docs/operations/monitoring.md#site-recovery
        summary: A VM of ProtectionZone {{ $labels.zone }} runs on both clusters
      expr: siterecovery_vms_on_both_clusters > 0
      labels:
        severity: critical
    - alert: SiteRecoveryFailoverStuck
      annotations:
        description: "Run: kubectl dr explain fr/{{ $labels.failover }} --zone {{ $labels.zone }}"
        runbook_url: docs/site-recovery/troubleshooting.md#a-failover-is-stuck
        summary: FailoverRequest {{ $labels.failover }} has exceeded its timeout
      expr: siterecovery_failover_budget_left_seconds < 0
      labels:
        severity: critical
    - alert: SiteRecoveryFailoverFailed
      annotations:
        description: "The FailoverRequest has the cause. Run: kubectl dr status pg/{{ $labels.group }} --zone {{ $labels.zone }} --verbose"
        runbook_url: docs/site-recovery/troubleshooting.md#a-failover-is-stuck
        summary: A failover of ProtectionGroup {{ $labels.group }} ended {{ $labels.result }}
      expr: increase(siterecovery_failover_total{result=~"Failed|Blocked"}[15m]) > 0
      labels:
        severity: critical
    - alert: SiteRecoveryTestFailed
      annotations:
        description: "Run: kubectl dr explain tf/{{ $labels.test }} --zone {{ $labels.zone }}"
        runbook_url: docs/site-recovery/test.md#if-it-differs
        summary: >-
          TestFailover {{ $labels.test }} of ProtectionGroup {{ $labels.group }} has
          failed
      expr: >-
        max by (zone, group, test)
        ((siterecovery_test_failover_end_timestamp_seconds{result="Failed"} > time() - 3600 or
        siterecovery_test_failover_end_timestamp_seconds{result="Failed"} and on (zone, test)
        last_over_time(ALERTS{alertname="SiteRecoveryTestFailed"}[1d])) unless
        siterecovery_test_failover_end_timestamp_seconds{result="Failed"} < on (zone, group) group_left () max by (zone, group)
        (max_over_time(siterecovery_test_failover_end_timestamp_seconds{result="Completed"}[2d])))
      for: 5m
      labels:
        severity: warning
    - alert: SiteRecoveryPointFailing
      annotations:
        description: "See the group's condition RecoveryPointsCurrent. A full storage pool also stops replication. Run: kubectl dr status pg/{{ $labels.group }} --zone {{ $labels.zone }} --verbose"
        runbook_url: docs/operations/monitoring.md#a-recovery-point-has-failed
        summary: A recovery point of ProtectionGroup {{ $labels.group }} has failed or is late
      expr: siterecovery_recovery_point_failing == 1
      for: 5m
      labels:
        severity: warning
    - alert: SiteRecoveryFailoverDue
      annotations:
        description: "Run: kubectl dr status pg/{{ $labels.group }} --zone {{ $labels.zone }}"
        runbook_url: docs/site-recovery/witness.md#respond-to-an-alert
        summary: >-
          ProtectionGroup {{ $labels.group }} has lost its site, and can fail over
          without data loss
      expr: max by (zone, group) (siterecovery_witness_failover_due) == 1
      labels:
        severity: critical
    - alert: SiteRecoveryGuestsPaused
      annotations:
        description: "Run: kubectl dr status pg/{{ $labels.group }} --zone {{ $labels.zone }} --verbose"
        runbook_url: docs/site-recovery/witness.md#respond-to-an-alert
        summary: >-
          VMs of ProtectionGroup {{ $labels.group }} are paused or down, and the witness
          has not decided
      expr: >-
        count by (zone, group) (siterecovery_witness_armed{reason="WritesSuspended"} or
        siterecovery_witness_failover_due{reason="Waiting"})
      for: 1m
      labels:
        severity: critical
    - alert: SiteRecoveryWitnessNotArmed
      annotations:
        description: "Nothing fails over automatically. Run: kubectl dr status pg/{{ $labels.group }} --zone {{ $labels.zone }}"
        runbook_url: docs/site-recovery/witness.md#respond-to-an-alert
        summary: The witness of ProtectionGroup {{ $labels.group }} is not armed
      expr: max by (zone, group) (siterecovery_witness_armed) == 0
      for: 15m
      labels:
        severity: warning
    - alert: SiteRecoveryZoneNotValidated
      annotations:
        description: See the zone's condition ClustersValidated.
        runbook_url: docs/operations/monitoring.md#a-zone-is-not-ready
        summary: "ProtectionZone {{ $labels.zone }}: a workload cluster does not pass its probes"
      expr: siterecovery_zone_clusters_validated == 0
      for: 10m
      labels:
        severity: warning
    - alert: SiteRecoveryManagerSilent
      annotations:
        description: >-
          Failover is unavailable and all statuses are stale. Check the pods in the
          zone's namespace.
        runbook_url: docs/operations/monitoring.md#a-process-is-down
        summary: The manager of ProtectionZone {{ $labels.zone }} is down
      expr: siterecovery_zone_ready unless on (zone) siterecovery_ports_total
      for: 5m
      labels:
        severity: critical
    - alert: SiteRecoveryZoneControllerSilent
      annotations:
        description: See the pod of the protectionzone controller on the hub.
        runbook_url: docs/operations/monitoring.md#a-process-is-down
        summary: The zone controller does not report on ProtectionZone {{ $labels.zone }}
      expr: siterecovery_ports_total unless on (zone) siterecovery_zone_ready
      for: 10m
      labels:
        severity: warning
    - alert: SiteRecoveryZoneNotReady
      annotations:
        description: >-
          A cluster is unreachable or rejects the credential, or a component is not
          installed. See the zone's condition Ready.
        runbook_url: docs/operations/monitoring.md#a-zone-is-not-ready
        summary: ProtectionZone {{ $labels.zone }} is not ready
      expr: siterecovery_zone_ready == 0
      for: 10m
      labels:
        severity: warning
    - alert: SiteRecoveryPortsNearlyExhausted
      annotations:
        description: >-
          Further disks share ports with disks on other nodes, so fewer nodes can take
          them.
        runbook_url: docs/operations/sizing.md#site-recovery
        summary: ProtectionZone {{ $labels.zone }} has few unused ports left for replicated disks
      expr: siterecovery_ports_in_use / siterecovery_ports_total > 0.9
      labels:
        severity: warning
    - alert: SiteRecoveryCredentialExpiring
      annotations:
        description: "Failover needs it. Run: tsrctl zone-credential rotate --zone {{ $labels.zone }} --cluster {{ $labels.cluster }}"
        runbook_url: docs/operations/security.md#rotate-a-credential
        summary: >-
          The credential of cluster {{ $labels.cluster }} in zone {{ $labels.zone }}
          expires within 15 days
      expr: siterecovery_credential_expiry_timestamp_seconds - time() < 15 * 24 * 3600
      labels:
        severity: warning
    - alert: SiteRecoveryCertificateExpiring
      annotations:
        description: >-
          It should have been renewed 15 days ago. See the zone's condition
          WebhookCertificatesReady.
        runbook_url: docs/operations/security.md#webhook-certificates
        summary: A webhook certificate of zone {{ $labels.zone }} expires within 15 days
      expr: >-
        siterecovery_webhook_certificate_expiry_timestamp_seconds - time() < 15 * 24 *
        3600
      labels:
        severity: warning
    - alert: SiteRecoveryTLSCertificatesNotReady
      annotations:
        description: >-
          Once they expire, replicas cannot reconnect. See the zone's condition
          ReplicationCertificatesReady.
        runbook_url: docs/site-recovery/tls.md#certificates
        summary: >-
          The replication certificates of zone {{ $labels.zone }} cannot be issued or
          renewed
      expr: siterecovery_replication_certificates_ready == 0
      for: 6h
      labels:
        severity: warning
    - alert: SiteRecoveryReconcileErrors
      annotations:
        description: Its log in namespace {{ $labels.namespace }} has the object and the cause.
        runbook_url: docs/operations/monitoring.md#reconciles-fail
        summary: "{{ $labels.process }} keeps failing to reconcile a {{ $labels.kind }}"
      expr: >-
        sum by (namespace, process, kind)
        (rate(farshore_reconcile_errors_total{process=~"protectionzone|tsr-manager"}[5m])) > 0
      for: 15m
      labels:
        severity: warning
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: site-recovery-workload
spec:
  namespaceSelector:
    matchNames:
    - trilio-site-recovery-system
  podMetricsEndpoints:
  - honorLabels: true
    port: metrics
  selector:
    matchLabels:
      app.kubernetes.io/name: site-recovery-workload-control-plane
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: site-recovery-workload
spec:
  groups:
  - name: site-recovery-workload
    rules:
    - alert: SiteRecoveryReplicationDisconnected
      annotations:
        description: >-
          New writes are on one site only. See the ProtectionRequest's condition
          Connected.
        runbook_url: docs/operations/monitoring.md#replication-has-stopped
        summary: "{{ $labels.namespace }}/{{ $labels.vm }}: disk {{ $labels.volume }} is not replicated"
      expr: siterecovery_drbd_connected == 0
      for: 5m
      labels:
        severity: warning
    - alert: SiteRecoverySplitBrain
      annotations:
        description: Replication has stopped until you choose the side to keep.
        runbook_url: docs/site-recovery/troubleshooting.md#split-brain
        summary: "{{ $labels.namespace }}/{{ $labels.vm }}: both sites wrote to its disks"
      expr: siterecovery_drbd_split_brain == 1
      labels:
        severity: critical
    - alert: SiteRecoveryNodeStuckNotReady
      annotations:
        description: See the events of the node and the log of its drbd-node-agent.
        runbook_url: docs/site-recovery/troubleshooting.md#drbd-problems-on-a-node
        summary: Node {{ $labels.node }} is not ready for protected VMs
      expr: siterecovery_node_ready == 0
      for: 10m
      labels:
        severity: warning
    - alert: SiteRecoveryAgentDown
      annotations:
        description: >-
          Replication continues, but its status is stale and a failover cannot change
          roles on that node.
        runbook_url: docs/site-recovery/troubleshooting.md#drbd-problems-on-a-node
        summary: The drbd-node-agent on node {{ $labels.node }} does not run
      expr: siterecovery_agent_ready == 0
      for: 5m
      labels:
        severity: critical
    - alert: SiteRecoveryWorkloadReconcileErrors
      annotations:
        description: Its log in namespace {{ $labels.namespace }} has the object and the cause.
        runbook_url: docs/operations/monitoring.md#reconciles-fail
        summary: "{{ $labels.process }} keeps failing to reconcile a {{ $labels.kind }}"
      expr: >-
        sum by (namespace, process, kind)
        (rate(farshore_reconcile_errors_total{process=~"workload-manager|drbd-node-agent"}[5m])) > 0
      for: 15m
      labels:
        severity: warning
