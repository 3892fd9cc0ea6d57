{{- if (.Values.dashboard).enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: testudo-operator-dashboard
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "testudo.labels" . | nindent 4 }}
    {{- range $key, $value := .Values.dashboard.labels }}
    {{ $key | quote }}: {{ $value | quote }}
    {{- else }}
    grafana_dashboard: "1"
    {{- end }}
data:
  farshore-testudo.json: |
    {
      "uid": "farshore-testudo", "title": "Farshore: Testudo",
      {{- include "farshore.dashboard.settings" "testudo" | nindent 6 }},
      "panels": [
        {{- include "farshore.dashboard.applications" . | nindent 8 }},
        {"type": "timeseries", "title": "Instances by state", "gridPos": {"x": 0, "y": 12, "w": 12, "h": 8}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
         "targets": [{"refId": "A", "expr": "count by (state) (max by (namespace, name, state) (testudo_instance_state))", "legendFormat": {{`"{{state}}"`}}}],
         "fieldConfig": {"defaults": {"unit": "none", "min": 0}}},
        {"type": "timeseries", "title": "Syncs and backups in the last hour", "gridPos": {"x": 12, "y": 12, "w": 12, "h": 8}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
         "targets": [{"refId": "A", "expr": "round(sum by (kind, result) (max by (namespace, kind, name, result) (increase(testudo_runs_total[1h]))))", "legendFormat": {{`"{{kind}} {{result}}"`}}}],
         "fieldConfig": {"defaults": {"unit": "none", "min": 0}}},
        {"type": "state-timeline", "title": "Clusters", "gridPos": {"x": 0, "y": 20, "w": 8, "h": 8}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
         "targets": [{"refId": "A", "expr": "min by (cluster) (testudo_cluster_ready)", "legendFormat": {{`"{{cluster}}"`}}}],
         "fieldConfig": {"defaults": {"color": {"mode": "fixed"}, "mappings": [{"type": "value", "options": {"0": {"text": "not ready", "color": "red"}, "1": {"text": "ready", "color": "green"}}}]}}},
        {"type": "state-timeline", "title": "Storage", "gridPos": {"x": 8, "y": 20, "w": 8, "h": 8}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
         "targets": [{"refId": "A", "expr": "min by (repository) (testudo_storage_available)", "legendFormat": {{`"{{repository}}"`}}}],
         "fieldConfig": {"defaults": {"color": {"mode": "fixed"}, "mappings": [{"type": "value", "options": {"0": {"text": "unavailable", "color": "red"}, "1": {"text": "available", "color": "green"}}}]}}},
        {"type": "timeseries", "title": "Size of the buckets", "gridPos": {"x": 16, "y": 20, "w": 8, "h": 8}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
         "targets": [{"refId": "A", "expr": "max by (repository) (testudo_storage_used_bytes)", "legendFormat": {{`"{{repository}}"`}}}],
         "fieldConfig": {"defaults": {"unit": "bytes", "min": 0}}},
        {{- include "farshore.dashboard.processes" "testudo-operator" | nindent 8 }}
      ]
    }
{{- end }}
