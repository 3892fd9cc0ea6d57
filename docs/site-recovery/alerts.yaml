# For the Prometheus operator. Apply it once on each cluster: the hub and both sites.
# Generated from the charts. Run: UPDATE_DOCS=1 cargo test -p farshore-chart alert_files
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: site-recovery
spec:
  namespaceSelector:
    matchNames:
    - site-recovery-system
  podMetricsEndpoints:
  - port: metrics
  selector:
    matchLabels:
      app.kubernetes.io/name: site-recovery-protectionzone-controller
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: site-recovery
spec:
  groups:
  - name: site-recovery
    rules:
    - alert: SiteRecoveryZoneNotValidated
      annotations:
        description: See the zone's condition ClustersValidated.
        runbook_url: docs/operations/monitoring.md#a-zone-is-not-ready
        summary: "ProtectionZone {{ $labels.zone }}: a workload cluster does not pass its probes"
      expr: siterecovery_zone_clusters_validated == 0
      for: 10m
      labels:
        severity: warning
    - alert: SiteRecoveryZoneControllerSilent
      annotations:
        description: See the pod of the protectionzone controller on the hub.
        runbook_url: docs/operations/monitoring.md#a-process-is-down
        summary: The zone controller does not report on ProtectionZone {{ $labels.zone }}
      expr: >-
        max by (zone) (last_over_time(siterecovery_zone_ready[15m]) or
        last_over_time(ALERTS{alertname="SiteRecoveryZoneControllerSilent"}[15m])) unless on ()
        farshore_build_info{process="protectionzone"}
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
    - alert: SiteRecoveryCredentialExpiring
      annotations:
        description: "Failover needs it. Run: kubectl dr renew site-recovery --site {{ $labels.cluster }}"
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
        (rate(farshore_reconcile_errors_total{process="protectionzone"}[5m])) > 0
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
        summary: "{{ or $labels.exported_namespace $labels.namespace }}/{{ $labels.vm }}: disk {{ $labels.volume }} is not replicated"
      expr: siterecovery_drbd_connected == 0
      for: 5m
      labels:
        severity: warning
    - alert: SiteRecoverySplitBrain
      annotations:
        description: Replication has stopped until you choose the side to keep.
        runbook_url: docs/site-recovery/troubleshooting.md#split-brain
        summary: "{{ or $labels.exported_namespace $labels.namespace }}/{{ $labels.vm }}: both sites wrote to its disks"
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
