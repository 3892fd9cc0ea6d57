{{- if include "site-recovery-protectionzone-controller.monitoring" . }}
{{- /* helm upgrade --reuse-values keeps the defaults of the older chart. */}}
{{- $docs := .Values.monitoring.runbookBaseURL | default "docs" }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: site-recovery
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
    {{- range $key, $value := .Values.monitoring.labels }}
    {{ $key | quote }}: {{ $value | quote }}
    {{- end }}
spec:
  # Each zone's manager runs in the namespace of its zone.
  namespaceSelector: { any: true }
  selector:
    matchExpressions:
      - key: app.kubernetes.io/name
        operator: In
        values:
          - site-recovery-protectionzone-controller
          - site-recovery-manager-control-plane
  podMetricsEndpoints:
    - port: metrics
      # The label namespace of a sample is that of its object, not that of the pod.
      honorLabels: true
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: site-recovery
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
    {{- range $key, $value := .Values.monitoring.labels }}
    {{ $key | quote }}: {{ $value | quote }}
    {{- end }}
spec:
  groups:
    - name: site-recovery
      rules:
        - alert: SiteRecoveryRPOViolated
          expr: siterecovery_rpo_violated == 1
          for: 30s
          labels: { severity: critical }
          annotations:
            summary: {{`"ProtectionGroup {{ $labels.group }}: the RPO is violated"`}}
            description: "See status.vms of its ReplicationGroupStatus for the VM that is behind."
            runbook_url: "{{ $docs }}/operations/monitoring.md#replication-has-stopped"
        - alert: SiteRecoveryGroupNotProtected
          expr: min by (namespace, name) (farshore_application_protected{engine="site-recovery"}) == 0
          for: 15m
          labels: { severity: critical }
          annotations:
            summary: {{`"ProtectionGroup {{ $labels.name }} cannot be recovered in full"`}}
            description: {{`"Run: kubectl dr explain pg/{{ $labels.namespace }}/{{ $labels.name }}"`}}
            runbook_url: "{{ $docs }}/operations/kubectl-dr.md#check-a-workload"
        - alert: SiteRecoveryVMRunsTwice
          expr: siterecovery_vms_on_both_clusters > 0
          labels: { severity: critical }
          annotations:
            summary: {{`"A VM of ProtectionZone {{ $labels.zone }} runs on both clusters"`}}
            description: {{`"Clients may write to either instance. Run: kubectl dr status --zone {{ $labels.zone }}"`}}
            runbook_url: "{{ $docs }}/operations/monitoring.md#site-recovery"
        - alert: SiteRecoveryFailoverStuck
          expr: siterecovery_failover_budget_left_seconds < 0
          labels: { severity: critical }
          annotations:
            summary: {{`"FailoverRequest {{ $labels.failover }} has exceeded its timeout"`}}
            description: {{`"Run: kubectl dr explain fr/{{ $labels.failover }} --zone {{ $labels.zone }}"`}}
            runbook_url: "{{ $docs }}/site-recovery/troubleshooting.md#a-failover-is-stuck"
        - alert: SiteRecoveryFailoverFailed
          expr: increase(siterecovery_failover_total{result=~"Failed|Blocked"}[15m]) > 0
          labels: { severity: critical }
          annotations:
            summary: {{`"A failover of ProtectionGroup {{ $labels.group }} ended {{ $labels.result }}"`}}
            description: {{`"The FailoverRequest has the cause. Run: kubectl dr status pg/{{ $labels.group }} --zone {{ $labels.zone }} --verbose"`}}
            runbook_url: "{{ $docs }}/site-recovery/troubleshooting.md#a-failover-is-stuck"
        # Only a failure of the last hour starts this alert, so old records do not page after an upgrade. ALERTS then keeps
        # it firing until a later success. That success is remembered for longer than the alert, because it may be deleted.
        - alert: SiteRecoveryTestFailed
          expr: >-
            max by (zone, group, test) ((siterecovery_test_failover_end_timestamp_seconds{result="Failed"} > time() - 3600
            or siterecovery_test_failover_end_timestamp_seconds{result="Failed"} and on (zone, test) last_over_time(ALERTS{alertname="SiteRecoveryTestFailed"}[1d]))
            unless siterecovery_test_failover_end_timestamp_seconds{result="Failed"}
            < on (zone, group) group_left () max by (zone, group) (max_over_time(siterecovery_test_failover_end_timestamp_seconds{result="Completed"}[2d])))
          # A recovery plan deletes its failed tests, and has its own alert.
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: {{`"TestFailover {{ $labels.test }} of ProtectionGroup {{ $labels.group }} has failed"`}}
            description: {{`"Run: kubectl dr explain tf/{{ $labels.test }} --zone {{ $labels.zone }}"`}}
            runbook_url: "{{ $docs }}/site-recovery/test.md#if-it-differs"
        - alert: SiteRecoveryPointFailing
          expr: siterecovery_recovery_point_failing == 1
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: {{`"A recovery point of ProtectionGroup {{ $labels.group }} has failed or is late"`}}
            description: {{`"See the group's condition RecoveryPointsCurrent. A full storage pool also stops replication. Run: kubectl dr status pg/{{ $labels.group }} --zone {{ $labels.zone }} --verbose"`}}
            runbook_url: "{{ $docs }}/operations/monitoring.md#a-recovery-point-has-failed"
        - alert: SiteRecoveryFailoverDue
          expr: max by (zone, group) (siterecovery_witness_failover_due) == 1
          labels: { severity: critical }
          annotations:
            summary: {{`"ProtectionGroup {{ $labels.group }} has lost its site, and can fail over without data loss"`}}
            description: {{`"Run: kubectl dr status pg/{{ $labels.group }} --zone {{ $labels.zone }}"`}}
            runbook_url: "{{ $docs }}/site-recovery/witness.md#respond-to-an-alert"
        - alert: SiteRecoveryGuestsPaused
          expr: count by (zone, group) (siterecovery_witness_armed{reason="WritesSuspended"} or siterecovery_witness_failover_due{reason="Waiting"})
          for: 1m
          labels: { severity: critical }
          annotations:
            summary: {{`"VMs of ProtectionGroup {{ $labels.group }} are paused or down, and the witness has not decided"`}}
            description: {{`"Run: kubectl dr status pg/{{ $labels.group }} --zone {{ $labels.zone }} --verbose"`}}
            runbook_url: "{{ $docs }}/site-recovery/witness.md#respond-to-an-alert"
        - alert: SiteRecoveryWitnessNotArmed
          expr: max by (zone, group) (siterecovery_witness_armed) == 0
          # The hold of a recovery point or a test ends sooner.
          for: 15m
          labels: { severity: warning }
          annotations:
            summary: {{`"The witness of ProtectionGroup {{ $labels.group }} is not armed"`}}
            description: {{`"Nothing fails over automatically. Run: kubectl dr status pg/{{ $labels.group }} --zone {{ $labels.zone }}"`}}
            runbook_url: "{{ $docs }}/site-recovery/witness.md#respond-to-an-alert"
        - alert: SiteRecoveryZoneNotValidated
          expr: siterecovery_zone_clusters_validated == 0
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: {{`"ProtectionZone {{ $labels.zone }}: a workload cluster does not pass its probes"`}}
            description: "See the zone's condition ClustersValidated."
            runbook_url: "{{ $docs }}/operations/monitoring.md#a-zone-is-not-ready"
        - alert: SiteRecoveryManagerSilent
          expr: siterecovery_zone_ready unless on (zone) siterecovery_ports_total
          for: 5m
          labels: { severity: critical }
          annotations:
            summary: {{`"The manager of ProtectionZone {{ $labels.zone }} is down"`}}
            description: "Failover is unavailable and all statuses are stale. Check the pods in the zone's namespace."
            runbook_url: "{{ $docs }}/operations/monitoring.md#a-process-is-down"
        - alert: SiteRecoveryZoneControllerSilent
          expr: siterecovery_ports_total unless on (zone) siterecovery_zone_ready
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: {{`"The zone controller does not report on ProtectionZone {{ $labels.zone }}"`}}
            description: "See the pod of the protectionzone controller on the hub."
            runbook_url: "{{ $docs }}/operations/monitoring.md#a-process-is-down"
        - alert: SiteRecoveryZoneNotReady
          expr: siterecovery_zone_ready == 0
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: {{`"ProtectionZone {{ $labels.zone }} is not ready"`}}
            description: "A cluster is unreachable or rejects the credential, or a component is not installed. See the zone's condition Ready."
            runbook_url: "{{ $docs }}/operations/monitoring.md#a-zone-is-not-ready"
        - alert: SiteRecoveryPortsNearlyExhausted
          expr: siterecovery_ports_in_use / siterecovery_ports_total > 0.9
          labels: { severity: warning }
          annotations:
            summary: {{`"ProtectionZone {{ $labels.zone }} has few unused ports left for replicated disks"`}}
            description: "Further disks share ports with disks on other nodes, so fewer nodes can take them."
            runbook_url: "{{ $docs }}/operations/sizing.md#site-recovery"
        - alert: SiteRecoveryCredentialExpiring
          expr: siterecovery_credential_expiry_timestamp_seconds - time() < 15 * 24 * 3600
          labels: { severity: warning }
          annotations:
            summary: {{`"The credential of cluster {{ $labels.cluster }} in zone {{ $labels.zone }} expires within 15 days"`}}
            description: {{`"Failover needs it. Run: tsrctl zone-credential rotate --zone {{ $labels.zone }} --cluster {{ $labels.cluster }}"`}}
            runbook_url: "{{ $docs }}/operations/security.md#rotate-a-credential"
        - alert: SiteRecoveryCertificateExpiring
          expr: siterecovery_webhook_certificate_expiry_timestamp_seconds - time() < 15 * 24 * 3600
          labels: { severity: warning }
          annotations:
            summary: {{`"A webhook certificate of zone {{ $labels.zone }} expires within 15 days"`}}
            description: "It should have been renewed 15 days ago. See the zone's condition WebhookCertificatesReady."
            runbook_url: "{{ $docs }}/operations/security.md#webhook-certificates"
        - alert: SiteRecoveryTLSCertificatesNotReady
          expr: siterecovery_replication_certificates_ready == 0
          for: 6h
          labels: { severity: warning }
          annotations:
            summary: {{`"The replication certificates of zone {{ $labels.zone }} cannot be issued or renewed"`}}
            description: "Once they expire, replicas cannot reconnect. See the zone's condition ReplicationCertificatesReady."
            runbook_url: "{{ $docs }}/site-recovery/tls.md#certificates"
        - alert: SiteRecoveryZoneControllerDown
          expr: absent(farshore_build_info{process="protectionzone"})
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: "protectionzone serves no metrics"
            description: "It is down, or cannot read its API server. Zones are not provisioned, and their certificates are not renewed."
            runbook_url: "{{ $docs }}/operations/monitoring.md#a-process-is-down"
        - alert: SiteRecoveryReconcileErrors
          expr: sum by (namespace, process, kind) (rate(farshore_reconcile_errors_total{process=~"protectionzone|tsr-manager"}[5m])) > 0
          for: 15m
          labels: { severity: warning }
          annotations:
            summary: {{`"{{ $labels.process }} keeps failing to reconcile a {{ $labels.kind }}"`}}
            description: {{`"Its log in namespace {{ $labels.namespace }} has the object and the cause."`}}
            runbook_url: "{{ $docs }}/operations/monitoring.md#reconciles-fail"
{{- end }}
