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
  namespaceSelector:
    matchNames:
      - {{ .Release.Namespace }}
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ .Chart.Name }}
  podMetricsEndpoints:
    - port: metrics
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
        - alert: SiteRecoveryZoneNotValidated
          expr: siterecovery_zone_clusters_validated == 0
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: {{`"ProtectionZone {{ $labels.zone }}: a workload cluster does not pass its probes"`}}
            description: "See the zone's condition ClustersValidated."
            runbook_url: "{{ $docs }}/operations/monitoring.md#a-zone-is-not-ready"
        # It names the zones that the controller reported last. ALERTS keeps it firing until the controller is back.
        - alert: SiteRecoveryZoneControllerSilent
          expr: >-
            max by (zone) (last_over_time(siterecovery_zone_ready[15m]) or last_over_time(ALERTS{alertname="SiteRecoveryZoneControllerSilent"}[15m]))
            unless on () farshore_build_info{process="protectionzone"}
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
        - alert: SiteRecoveryCredentialExpiring
          expr: siterecovery_credential_expiry_timestamp_seconds - time() < 15 * 24 * 3600
          labels: { severity: warning }
          annotations:
            summary: {{`"The credential of cluster {{ $labels.cluster }} in zone {{ $labels.zone }} expires within 15 days"`}}
            description: {{`"Failover needs it. Run: kubectl dr renew site-recovery --site {{ $labels.cluster }}"`}}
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
          expr: sum by (namespace, process, kind) (rate(farshore_reconcile_errors_total{process="protectionzone"}[5m])) > 0
          for: 15m
          labels: { severity: warning }
          annotations:
            summary: {{`"{{ $labels.process }} keeps failing to reconcile a {{ $labels.kind }}"`}}
            description: {{`"Its log in namespace {{ $labels.namespace }} has the object and the cause."`}}
            runbook_url: "{{ $docs }}/operations/monitoring.md#reconciles-fail"
{{- end }}
