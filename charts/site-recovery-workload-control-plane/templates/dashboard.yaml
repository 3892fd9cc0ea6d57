{{- if (.Values.dashboard).enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: site-recovery-workload-dashboard
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
    {{- range $key, $value := .Values.dashboard.labels }}
    {{ $key | quote }}: {{ $value | quote }}
    {{- else }}
    grafana_dashboard: "1"
    {{- end }}
data:
  farshore-site-recovery-workload.json: |
    {
      "uid": "farshore-site-recovery-workload", "title": "Farshore: Site Recovery site",
      {{- include "farshore.dashboard.settings" "" | nindent 6 }},
      "panels": [
        {"type": "stat", "title": "Disks", "gridPos": {"x": 0, "y": 0, "w": 6, "h": 4}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
         "targets": [{"refId": "A", "expr": "count(siterecovery_drbd_connected)", "instant": true}],
         "fieldConfig": {"defaults": {"unit": "none", "color": {"mode": "fixed", "fixedColor": "text"}}}},
        {"type": "stat", "title": "Disconnected disks", "gridPos": {"x": 6, "y": 0, "w": 6, "h": 4}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
         "targets": [{"refId": "A", "expr": "sum(1 - siterecovery_drbd_connected)", "instant": true}],
         "fieldConfig": {"defaults": {"unit": "none", "thresholds": {"mode": "absolute", "steps": [{"color": "green", "value": null}, {"color": "red", "value": 1}]}}}},
        {"type": "stat", "title": "VMs in split brain", "gridPos": {"x": 12, "y": 0, "w": 6, "h": 4}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
         "targets": [{"refId": "A", "expr": "sum(siterecovery_drbd_split_brain)", "instant": true}],
         "fieldConfig": {"defaults": {"unit": "none", "thresholds": {"mode": "absolute", "steps": [{"color": "green", "value": null}, {"color": "red", "value": 1}]}}}},
        {"type": "stat", "title": "Agents down", "gridPos": {"x": 18, "y": 0, "w": 6, "h": 4}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
         "targets": [{"refId": "A", "expr": "sum(1 - siterecovery_agent_ready)", "instant": true}],
         "fieldConfig": {"defaults": {"unit": "none", "thresholds": {"mode": "absolute", "steps": [{"color": "green", "value": null}, {"color": "red", "value": 1}]}}}},
        {"type": "timeseries", "title": "Data that is not replicated, 10 largest VMs", "gridPos": {"x": 0, "y": 4, "w": 12, "h": 8}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
         "targets": [{"refId": "A", "expr": "label_replace(topk(10, sum by (namespace, exported_namespace, vm) (siterecovery_drbd_out_of_sync_bytes)), \"namespace\", \"$1\", \"exported_namespace\", \"(.+)\")", "legendFormat": {{`"{{namespace}}/{{vm}}"`}}}],
         "fieldConfig": {"defaults": {"unit": "bytes", "min": 0}}},
        {"type": "state-timeline", "title": "Nodes", "gridPos": {"x": 12, "y": 4, "w": 12, "h": 8}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
         "targets": [{"refId": "A", "expr": "min by (node) (siterecovery_node_ready)", "legendFormat": {{`"{{node}}"`}}}],
         "fieldConfig": {"defaults": {"color": {"mode": "fixed"}, "mappings": [{"type": "value", "options": {"0": {"text": "not ready", "color": "red"}, "1": {"text": "ready", "color": "green"}}}]}}},
        {{- include "farshore.dashboard.processes" "workload-manager|drbd-node-agent" | nindent 8 }}
      ]
    }
{{- end }}
