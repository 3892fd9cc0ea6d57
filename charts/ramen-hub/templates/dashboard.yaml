{{- if (.Values.dashboard).enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: ramen-hub-dashboard
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ramen-hub.labels" . | nindent 4 }}
    {{- range $key, $value := .Values.dashboard.labels }}
    {{ $key | quote }}: {{ $value | quote }}
    {{- else }}
    grafana_dashboard: "1"
    {{- end }}
data:
  farshore-ramen.json: |
    {
      "uid": "farshore-ramen", "title": "Farshore: Ramen",
      {{- include "farshore.dashboard.settings" "ramen" | nindent 6 }},
      "panels": [
        {{- include "farshore.dashboard.applications" . | nindent 8 }},
        {"type": "stat", "title": "Stalled actions", "gridPos": {"x": 0, "y": 12, "w": 8, "h": 4}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
         "targets": [{"refId": "A", "expr": "sum(max by (obj_namespace, obj_name) (ramen_action_stalled))", "instant": true}],
         "fieldConfig": {"defaults": {"unit": "none", "thresholds": {"mode": "absolute", "steps": [{"color": "green", "value": null}, {"color": "red", "value": 1}]}}}},
        {"type": "stat", "title": "Waiting for your cleanup", "gridPos": {"x": 8, "y": 12, "w": 8, "h": 4}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
         "targets": [{"refId": "A", "expr": "sum(max by (obj_namespace, obj_name) (ramen_progression_state{state=\"WaitOnUserToCleanUp\"}))", "instant": true}],
         "fieldConfig": {"defaults": {"unit": "none", "thresholds": {"mode": "absolute", "steps": [{"color": "green", "value": null}, {"color": "red", "value": 1}]}}}},
        {"type": "stat", "title": "Actions", "gridPos": {"x": 16, "y": 12, "w": 8, "h": 4}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
         "targets": [{"refId": "A", "expr": "max by (action) (ramen_dr_actions)", "legendFormat": {{`"{{action}}"`}}, "instant": true}],
         "fieldConfig": {"defaults": {"unit": "none", "color": {"mode": "fixed", "fixedColor": "text"}}}, "options": {"textMode": "value_and_name"}},
        {"type": "timeseries", "title": "Duration of the last sync", "gridPos": {"x": 0, "y": 16, "w": 12, "h": 8}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
         "targets": [{"refId": "A", "expr": "max by (obj_namespace, obj_name) (ramen_last_sync_duration_seconds)", "legendFormat": {{`"{{obj_namespace}}/{{obj_name}}"`}}}],
         "fieldConfig": {"defaults": {"unit": "s", "min": 0}}},
        {"type": "timeseries", "title": "Data of the last sync", "gridPos": {"x": 12, "y": 16, "w": 12, "h": 8}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
         "targets": [{"refId": "A", "expr": "max by (obj_namespace, obj_name) (ramen_last_sync_data_bytes)", "legendFormat": {{`"{{obj_namespace}}/{{obj_name}}"`}}}],
         "fieldConfig": {"defaults": {"unit": "bytes", "min": 0}}},
        {{- include "farshore.dashboard.processes" "ramen-hub|ramen-dr-cluster" | nindent 8 }}
      ]
    }
{{- end }}
