# For the Prometheus operator. Apply it once on each cluster: the hub and both sites.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: site-recovery
spec:
  namespaceSelector: { any: true }
  selector:
    matchExpressions:
      - key: app.kubernetes.io/name
        operator: In
        values:
          - site-recovery-protectionzone-controller
          - site-recovery-manager-control-plane
          - site-recovery-workload-control-plane
  podMetricsEndpoints:
    - port: metrics
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: site-recovery
spec:
  groups:
    - name: site-recovery
      rules:
        - alert: SiteRecoveryReplicationDisconnected
          expr: siterecovery_drbd_connected == 0
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: "{{ $labels.namespace }}/{{ $labels.vm }}: disk {{ $labels.volume }} is not replicated"
            description: "New writes are on one site only. See the ProtectionRequest's condition Connected."
        - alert: SiteRecoveryRPOViolated
          expr: siterecovery_rpo_violated == 1
          for: 30s
          labels: { severity: critical }
          annotations:
            summary: "ProtectionGroup {{ $labels.group }}: the RPO is violated"
            description: "See status.vms of its ReplicationGroupStatus for the VM that is behind."
        - alert: SiteRecoverySplitBrain
          expr: siterecovery_drbd_split_brain == 1
          labels: { severity: critical }
          annotations:
            summary: "{{ $labels.namespace }}/{{ $labels.vm }}: both sites wrote to its disks"
            description: "Replication has stopped until you choose the side to keep. See docs/site-recovery/troubleshooting.md#split-brain."
        - alert: SiteRecoveryFailoverStuck
          expr: siterecovery_failover_budget_left_seconds < 0
          labels: { severity: critical }
          annotations:
            summary: "FailoverRequest {{ $labels.failover }} has exceeded its timeout"
            description: "Its status.message has the cause. See docs/site-recovery/troubleshooting.md#a-failover-is-stuck."
        - alert: SiteRecoveryFailoverFailed
          expr: increase(siterecovery_failover_total{result=~"Failed|Blocked"}[15m]) > 0
          labels: { severity: critical }
          annotations:
            summary: "A failover of ProtectionGroup {{ $labels.group }} ended {{ $labels.result }}"
            description: "The FailoverRequest has the cause. See docs/site-recovery/troubleshooting.md#a-failover-is-stuck."
        - alert: SiteRecoveryZoneNotValidated
          expr: siterecovery_zone_clusters_validated == 0
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: "ProtectionZone {{ $labels.zone }}: a workload cluster does not pass its probes"
            description: "See the zone's condition ClustersValidated."
        - alert: SiteRecoveryManagerSilent
          expr: siterecovery_zone_ready unless on (zone) siterecovery_ports_total
          for: 5m
          labels: { severity: critical }
          annotations:
            summary: "The manager of ProtectionZone {{ $labels.zone }} is down"
            description: "Failover is unavailable and all statuses are stale. Check the pods in the zone's namespace."
        - alert: SiteRecoveryZoneControllerSilent
          expr: siterecovery_ports_total unless on (zone) siterecovery_zone_ready
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: "The zone controller does not report on ProtectionZone {{ $labels.zone }}"
            description: "See the pod of the protectionzone controller on the hub."
        - alert: SiteRecoveryZoneNotReady
          expr: siterecovery_zone_ready == 0
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: "ProtectionZone {{ $labels.zone }} is not ready"
            description: "A cluster is unreachable, or a component is not installed. See the zone's condition Ready."
        - alert: SiteRecoveryPortsNearlyExhausted
          expr: siterecovery_ports_in_use / siterecovery_ports_total > 0.9
          labels: { severity: warning }
          annotations:
            summary: "ProtectionZone {{ $labels.zone }} has few unused ports left for replicated disks"
            description: "Further disks share ports with disks on other nodes, so fewer nodes can take them."
        - alert: SiteRecoveryNodeStuckNotReady
          expr: siterecovery_node_ready == 0
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: "Node {{ $labels.node }} is not ready for protected VMs"
            description: "See the events of the node and the log of its drbd-node-agent."
        - alert: SiteRecoveryCredentialExpiring
          expr: siterecovery_credential_expiry_timestamp_seconds - time() < 15 * 24 * 3600
          labels: { severity: warning }
          annotations:
            summary: "The credential of cluster {{ $labels.cluster }} in zone {{ $labels.zone }} expires within 15 days"
            description: "Failover needs it. Run: tsrctl zone-credential rotate --zone {{ $labels.zone }} --cluster {{ $labels.cluster }}"
        - alert: SiteRecoveryCertificateExpiring
          expr: siterecovery_webhook_certificate_expiry_timestamp_seconds - time() < 15 * 24 * 3600
          labels: { severity: warning }
          annotations:
            summary: "A webhook certificate of zone {{ $labels.zone }} expires within 15 days"
            description: "It should have been renewed 15 days ago. See the zone's condition WebhookCertificatesReady."
        - alert: SiteRecoveryAgentDown
          expr: siterecovery_agent_ready == 0
          for: 5m
          labels: { severity: critical }
          annotations:
            summary: "The drbd-node-agent on node {{ $labels.node }} does not run"
            description: "Replication continues, but its status is stale and a failover cannot change roles on that node."
