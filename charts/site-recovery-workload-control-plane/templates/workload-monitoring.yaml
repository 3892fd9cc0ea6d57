{{- /* The file's name sorts last: the zone controller stops at the first object that it cannot apply. */}}
{{- if include "site-recovery-workload-control-plane.monitoring" . }}
{{- /* helm upgrade --reuse-values keeps the defaults of the older chart. */}}
{{- $docs := .Values.monitoring.runbookBaseURL | default "docs" }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: site-recovery-workload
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
  # The workload manager, and the agents if they have a port.
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ .Chart.Name }}
  podMetricsEndpoints:
    - port: metrics
      # The label namespace of a sample is that of its object, not that of the pod.
      # OpenShift overrides this, and the object's is then in exported_namespace. So the rules read both.
      honorLabels: true
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: site-recovery-workload
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
    {{- range $key, $value := .Values.monitoring.labels }}
    {{ $key | quote }}: {{ $value | quote }}
    {{- end }}
spec:
  groups:
    - name: site-recovery-workload
      rules:
        - alert: SiteRecoveryReplicationDisconnected
          expr: siterecovery_drbd_connected == 0
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: {{`"{{ or $labels.exported_namespace $labels.namespace }}/{{ $labels.vm }}: disk {{ $labels.volume }} is not replicated"`}}
            description: "New writes are on one site only. See the ProtectionRequest's condition Connected."
            runbook_url: "{{ $docs }}/operations/monitoring.md#replication-has-stopped"
        - alert: SiteRecoverySplitBrain
          expr: siterecovery_drbd_split_brain == 1
          labels: { severity: critical }
          annotations:
            summary: {{`"{{ or $labels.exported_namespace $labels.namespace }}/{{ $labels.vm }}: both sites wrote to its disks"`}}
            description: "Replication has stopped until you choose the side to keep."
            runbook_url: "{{ $docs }}/site-recovery/troubleshooting.md#split-brain"
        - alert: SiteRecoveryNodeStuckNotReady
          expr: siterecovery_node_ready == 0
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: {{`"Node {{ $labels.node }} is not ready for protected VMs"`}}
            description: "See the events of the node and the log of its drbd-node-agent."
            runbook_url: "{{ $docs }}/site-recovery/troubleshooting.md#drbd-problems-on-a-node"
        - alert: SiteRecoveryAgentDown
          expr: siterecovery_agent_ready == 0
          for: 5m
          labels: { severity: critical }
          annotations:
            summary: {{`"The drbd-node-agent on node {{ $labels.node }} does not run"`}}
            description: "Replication continues, but its status is stale and a failover cannot change roles on that node."
            runbook_url: "{{ $docs }}/site-recovery/troubleshooting.md#drbd-problems-on-a-node"
        - alert: SiteRecoveryWorkloadManagerDown
          expr: absent(farshore_build_info{process="workload-manager"})
          for: 5m
          labels: { severity: critical }
          annotations:
            summary: "workload-manager serves no metrics"
            description: "It is down, or cannot read its API server. A failover cannot start or stop VMs on this cluster."
            runbook_url: "{{ $docs }}/operations/monitoring.md#a-process-is-down"
        - alert: SiteRecoveryWorkloadReconcileErrors
          expr: sum by (namespace, process, kind) (rate(farshore_reconcile_errors_total{process=~"workload-manager|drbd-node-agent"}[5m])) > 0
          for: 15m
          labels: { severity: warning }
          annotations:
            summary: {{`"{{ $labels.process }} keeps failing to reconcile a {{ $labels.kind }}"`}}
            description: {{`"Its log in namespace {{ $labels.namespace }} has the object and the cause."`}}
            runbook_url: "{{ $docs }}/operations/monitoring.md#reconciles-fail"
{{- end }}
