{{- /* The file's name sorts last: the zone controller stops at the first object that it cannot apply. */}}
{{- if include "site-recovery-manager-control-plane.monitoring" . }}
{{- /* helm upgrade --reuse-values keeps the defaults of the older chart. */}}
{{- $docs := .Values.monitoring.runbookBaseURL | default "docs" }}
{{- $zone := .Values.zone.name }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: site-recovery-manager
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
    {{- range $key, $value := .Values.monitoring.labels }}
    {{ $key | quote }}: {{ $value | quote }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "site-recovery.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      # The label namespace of a sample is that of its object, not that of the pod.
      honorLabels: true
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: site-recovery-manager
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
    {{- range $key, $value := .Values.monitoring.labels }}
    {{ $key | quote }}: {{ $value | quote }}
    {{- end }}
spec:
  groups:
    - name: site-recovery-manager
      # Each zone has these rules, so each rule selects the series of its own zone.
      rules:
        - alert: SiteRecoveryRPOViolated
          expr: siterecovery_rpo_violated{zone="{{ $zone }}"} == 1
          for: 30s
          labels: { severity: critical }
          annotations:
            summary: {{`"ProtectionGroup {{ $labels.group }}: the RPO is violated"`}}
            description: "See status.vms of its ReplicationGroupStatus for the VM that is behind."
            runbook_url: "{{ $docs }}/operations/monitoring.md#replication-has-stopped"
        - alert: SiteRecoveryGroupNotProtected
          expr: min by (namespace, name) (farshore_application_protected{engine="site-recovery", namespace="{{ .Release.Namespace }}"}) == 0
          for: 15m
          labels: { severity: critical }
          annotations:
            summary: {{`"ProtectionGroup {{ $labels.name }} cannot be recovered in full"`}}
            description: {{`"Run: kubectl dr explain pg/{{ $labels.namespace }}/{{ $labels.name }}"`}}
            runbook_url: "{{ $docs }}/operations/kubectl-dr.md#check-a-workload"
        - alert: SiteRecoveryVMRunsTwice
          expr: siterecovery_vms_on_both_clusters{zone="{{ $zone }}"} > 0
          labels: { severity: critical }
          annotations:
            summary: {{`"A VM of ProtectionZone {{ $labels.zone }} runs on both clusters"`}}
            description: {{`"Clients may write to either instance. Run: kubectl dr status --zone {{ $labels.zone }}"`}}
            runbook_url: "{{ $docs }}/operations/monitoring.md#site-recovery"
        - alert: SiteRecoveryFailoverStuck
          expr: siterecovery_failover_budget_left_seconds{zone="{{ $zone }}"} < 0
          labels: { severity: critical }
          annotations:
            summary: {{`"FailoverRequest {{ $labels.failover }} has exceeded its timeout"`}}
            description: {{`"Run: kubectl dr explain fr/{{ $labels.failover }} --zone {{ $labels.zone }}"`}}
            runbook_url: "{{ $docs }}/site-recovery/troubleshooting.md#a-failover-is-stuck"
        - alert: SiteRecoveryFailoverFailed
          expr: increase(siterecovery_failover_total{zone="{{ $zone }}", result=~"Failed|Blocked"}[15m]) > 0
          labels: { severity: critical }
          annotations:
            summary: {{`"A failover of ProtectionGroup {{ $labels.group }} ended {{ $labels.result }}"`}}
            description: {{`"The FailoverRequest has the cause. Run: kubectl dr status pg/{{ $labels.group }} --zone {{ $labels.zone }} --verbose"`}}
            runbook_url: "{{ $docs }}/site-recovery/troubleshooting.md#a-failover-is-stuck"
        # Only a failure of the last hour starts this alert, so old records do not page after an upgrade. ALERTS then keeps
        # it firing until a later success. That success is remembered for longer than the alert, because it may be deleted.
        - alert: SiteRecoveryTestFailed
          expr: >-
            max by (zone, group, test) ((siterecovery_test_failover_end_timestamp_seconds{zone="{{ $zone }}", result="Failed"} > time() - 3600
            or siterecovery_test_failover_end_timestamp_seconds{zone="{{ $zone }}", result="Failed"} and on (zone, test) last_over_time(ALERTS{alertname="SiteRecoveryTestFailed"}[1d]))
            unless siterecovery_test_failover_end_timestamp_seconds{zone="{{ $zone }}", result="Failed"}
            < on (zone, group) group_left () max by (zone, group) (max_over_time(siterecovery_test_failover_end_timestamp_seconds{zone="{{ $zone }}", result="Completed"}[2d])))
          # A recovery plan deletes its failed tests, and has its own alert.
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: {{`"TestFailover {{ $labels.test }} of ProtectionGroup {{ $labels.group }} has failed"`}}
            description: {{`"Run: kubectl dr explain tf/{{ $labels.test }} --zone {{ $labels.zone }}"`}}
            runbook_url: "{{ $docs }}/site-recovery/test.md#if-it-differs"
        - alert: SiteRecoveryPointFailing
          expr: siterecovery_recovery_point_failing{zone="{{ $zone }}"} == 1
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: {{`"A recovery point of ProtectionGroup {{ $labels.group }} has failed or is late"`}}
            description: {{`"See the group's condition RecoveryPointsCurrent. A full storage pool also stops replication. Run: kubectl dr status pg/{{ $labels.group }} --zone {{ $labels.zone }} --verbose"`}}
            runbook_url: "{{ $docs }}/operations/monitoring.md#a-recovery-point-has-failed"
        - alert: SiteRecoveryFailoverDue
          expr: max by (zone, group) (siterecovery_witness_failover_due{zone="{{ $zone }}"}) == 1
          labels: { severity: critical }
          annotations:
            summary: {{`"ProtectionGroup {{ $labels.group }} has lost its site, and can fail over without data loss"`}}
            description: {{`"Run: kubectl dr status pg/{{ $labels.group }} --zone {{ $labels.zone }}"`}}
            runbook_url: "{{ $docs }}/site-recovery/witness.md#respond-to-an-alert"
        - alert: SiteRecoveryGuestsPaused
          expr: count by (zone, group) (siterecovery_witness_armed{zone="{{ $zone }}", reason="WritesSuspended"} or siterecovery_witness_failover_due{zone="{{ $zone }}", reason="Waiting"})
          for: 1m
          labels: { severity: critical }
          annotations:
            summary: {{`"VMs of ProtectionGroup {{ $labels.group }} are paused or down, and the witness has not decided"`}}
            description: {{`"Run: kubectl dr status pg/{{ $labels.group }} --zone {{ $labels.zone }} --verbose"`}}
            runbook_url: "{{ $docs }}/site-recovery/witness.md#respond-to-an-alert"
        - alert: SiteRecoveryWitnessNotArmed
          expr: max by (zone, group) (siterecovery_witness_armed{zone="{{ $zone }}"}) == 0
          # The hold of a recovery point or a test ends sooner.
          for: 15m
          labels: { severity: warning }
          annotations:
            summary: {{`"The witness of ProtectionGroup {{ $labels.group }} is not armed"`}}
            description: {{`"Nothing fails over automatically. Run: kubectl dr status pg/{{ $labels.group }} --zone {{ $labels.zone }}"`}}
            runbook_url: "{{ $docs }}/site-recovery/witness.md#respond-to-an-alert"
        - alert: SiteRecoveryManagerSilent
          expr: absent(siterecovery_ports_total{zone="{{ $zone }}"})
          for: 5m
          labels: { severity: critical }
          annotations:
            summary: {{`"The manager of ProtectionZone {{ $labels.zone }} is down"`}}
            description: "Failover is unavailable and all statuses are stale. Check the pods in the zone's namespace."
            runbook_url: "{{ $docs }}/operations/monitoring.md#a-process-is-down"
        - alert: SiteRecoveryPortsNearlyExhausted
          expr: siterecovery_ports_in_use{zone="{{ $zone }}"} / siterecovery_ports_total{zone="{{ $zone }}"} > 0.9
          labels: { severity: warning }
          annotations:
            summary: {{`"ProtectionZone {{ $labels.zone }} has few unused ports left for replicated disks"`}}
            description: "Further disks share ports with disks on other nodes, so fewer nodes can take them."
            runbook_url: "{{ $docs }}/operations/sizing.md#site-recovery"
        - alert: SiteRecoveryReconcileErrors
          expr: sum by (namespace, process, kind) (rate(farshore_reconcile_errors_total{process="tsr-manager", namespace="{{ .Release.Namespace }}"}[5m])) > 0
          for: 15m
          labels: { severity: warning, process: tsr-manager }
          annotations:
            summary: {{`"{{ $labels.process }} keeps failing to reconcile a {{ $labels.kind }}"`}}
            description: {{`"Its log in namespace {{ $labels.namespace }} has the object and the cause."`}}
            runbook_url: "{{ $docs }}/operations/monitoring.md#reconciles-fail"
{{- end }}
