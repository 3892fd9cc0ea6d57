{{- if include "testudo-operator.monitoring" . }}
{{- /* helm upgrade --reuse-values keeps the defaults of the older chart. */}}
{{- $docs := .Values.monitoring.runbookBaseURL | default "docs" }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: testudo-operator
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "testudo.labels" . | nindent 4 }}
    {{- range $key, $value := .Values.monitoring.labels }}
    {{ $key | quote }}: {{ $value | quote }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "testudo.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      # The label namespace of a sample is that of its object, not that of the pod.
      honorLabels: true
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: testudo-operator
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "testudo.labels" . | nindent 4 }}
    {{- range $key, $value := .Values.monitoring.labels }}
    {{ $key | quote }}: {{ $value | quote }}
    {{- end }}
spec:
  groups:
    - name: testudo
      rules:
        - alert: TestudoInstanceNotProtected
          expr: min by (namespace, name) (testudo_instance_protected) == 0
          for: 30m
          labels: { severity: critical }
          annotations:
            summary: {{`"DisasterInstance {{ $labels.name }} has no working standby"`}}
            description: "See its status.fsmState and status.message."
            runbook_url: "{{ $docs }}/operations/monitoring.md#testudo"
        - alert: TestudoInstanceNotRecoverable
          expr: min by (namespace, name) (testudo_instance_recoverable == 0 and testudo_instance_protected == 1)
          for: 15m
          labels: { severity: warning }
          annotations:
            summary: {{`"A failover of DisasterInstance {{ $labels.name }} would miss something"`}}
            description: "Its condition Recoverable names what."
            runbook_url: "{{ $docs }}/testudo/troubleshooting.md#recoverable-is-not-true"
        - alert: TestudoRPOExceeded
          expr: max by (namespace, name) (testudo_instance_rpo_seconds) > {{ .Values.monitoring.maxRPOMinutes | default 120 }} * 60
          for: 5m
          labels: { severity: critical }
          annotations:
            summary: {{`"The standby of DisasterInstance {{ $labels.name }} is {{ $value | humanizeDuration }} old"`}}
            description: "Its syncs fail, take too long, or are not scheduled often enough."
            runbook_url: "{{ $docs }}/testudo/troubleshooting.md#a-sync-fails"
        - alert: TestudoRoleDrift
          expr: max by (namespace, name) (testudo_instance_role_drift) == 1
          for: 5m
          labels: { severity: critical }
          annotations:
            summary: {{`"The application of DisasterInstance {{ $labels.name }} does not run on its primary alone"`}}
            description: "See its condition RoleDrift."
            runbook_url: "{{ $docs }}/testudo/troubleshooting.md#the-application-runs-on-the-wrong-cluster"
        - alert: TestudoSyncFailed
          expr: max by (namespace, kind, name) (increase(testudo_runs_total{result="failed"}[30m])) > 0
          labels: { severity: warning }
          annotations:
            summary: {{`"A run of {{ $labels.kind }} {{ $labels.name }} has failed"`}}
            description: {{`"Its status has the cause. Run: kubectl -n {{ $labels.namespace }} describe {{ $labels.kind }} {{ $labels.name }}"`}}
            runbook_url: "{{ $docs }}/testudo/troubleshooting.md#a-sync-fails"
        # Only a failure of the last hour starts such an alert, so old records do not page after an upgrade. ALERTS then keeps
        # it firing until a later success. That success is remembered for longer than the alert, because it may be deleted.
        - alert: TestudoFailoverFailed
          expr: >-
            max by (namespace, kind, name, operation) ((testudo_failover_end_timestamp_seconds{type="failover", result="Failed"} > time() - 3600
            or testudo_failover_end_timestamp_seconds{type="failover", result="Failed"} and on (namespace, operation) last_over_time(ALERTS{alertname="TestudoFailoverFailed"}[1d]))
            unless testudo_failover_end_timestamp_seconds{type="failover", result="Failed"}
            < on (namespace, kind, name) group_left () max by (namespace, kind, name) (max_over_time(testudo_failover_end_timestamp_seconds{result="Completed"}[2d])))
          labels: { severity: critical }
          annotations:
            summary: {{`"Failover {{ $labels.operation }} of {{ $labels.kind }} {{ $labels.name }} has failed"`}}
            description: {{`"Check whether it was rolled back. Run: kubectl dr explain do/{{ $labels.namespace }}/{{ $labels.operation }}"`}}
            runbook_url: "{{ $docs }}/testudo/troubleshooting.md#a-failover-failed"
        - alert: TestudoDrillFailed
          expr: >-
            max by (namespace, kind, name, drill) ((testudo_drill_end_timestamp_seconds{result="Failed"} > time() - 3600
            or testudo_drill_end_timestamp_seconds{result="Failed"} and on (namespace, drill) last_over_time(ALERTS{alertname="TestudoDrillFailed"}[1d]))
            unless testudo_drill_end_timestamp_seconds{result="Failed"}
            < on (namespace, kind, name) group_left () max by (namespace, kind, name) (max_over_time(testudo_drill_end_timestamp_seconds{result="Completed"}[2d])))
          # A recovery plan deletes its failed drills, and has its own alert.
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: {{`"Drill {{ $labels.drill }} of {{ $labels.kind }} {{ $labels.name }} has failed"`}}
            description: {{`"Run: kubectl dr explain drill/{{ $labels.namespace }}/{{ $labels.drill }}"`}}
            runbook_url: "{{ $docs }}/testudo/test.md#if-it-differs"
        - alert: TestudoClusterNotReady
          expr: min by (namespace, cluster) (testudo_cluster_ready) == 0
          for: 5m
          labels: { severity: critical }
          annotations:
            summary: {{`"Cluster {{ $labels.cluster }} is not ready"`}}
            description: "It is unreachable or rejects the credential, or its Velero does not run. No sync or failover that needs it can run. Run: kubectl dr status"
            runbook_url: "{{ $docs }}/testudo/troubleshooting.md#a-cluster-is-not-ready"
        - alert: TestudoStorageUnavailable
          expr: min by (namespace, repository) (testudo_storage_available) == 0
          for: 5m
          labels: { severity: critical }
          annotations:
            summary: {{`"The bucket of StorageRepository {{ $labels.repository }} cannot be read"`}}
            description: "No sync can run, and the standby ages."
            runbook_url: "{{ $docs }}/testudo/troubleshooting.md#a-storagerepository-is-unavailable"
        - alert: TestudoTokenExpiring
          expr: min by (namespace, cluster) (testudo_cluster_token_expiry_timestamp_seconds) - time() < 15 * 24 * 3600
          labels: { severity: warning }
          annotations:
            summary: {{`"The token of Cluster {{ $labels.cluster }} expires within 15 days"`}}
            description: "Syncs and failovers need it. Replace it."
            runbook_url: "{{ $docs }}/install/testudo.md#4-give-the-hub-access"
        - alert: TestudoOperatorDown
          expr: absent(farshore_build_info{process="testudo-operator"})
          for: 5m
          labels: { severity: critical }
          annotations:
            summary: "testudo-operator serves no metrics"
            description: "It is down, or cannot read its API server. No sync starts, and failover is unavailable."
            runbook_url: "{{ $docs }}/operations/monitoring.md#a-process-is-down"
        - alert: TestudoReconcileErrors
          expr: sum by (namespace, process, kind) (rate(farshore_reconcile_errors_total{process="testudo-operator"}[5m])) > 0
          for: 15m
          labels: { severity: warning }
          annotations:
            summary: {{`"{{ $labels.process }} keeps failing to reconcile a {{ $labels.kind }}"`}}
            description: {{`"Its log in namespace {{ $labels.namespace }} has the object and the cause."`}}
            runbook_url: "{{ $docs }}/operations/monitoring.md#reconciles-fail"
{{- end }}
