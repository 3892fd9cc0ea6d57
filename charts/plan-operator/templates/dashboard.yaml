{{- if (.Values.dashboard).enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: plan-operator-dashboard
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "plan.labels" . | nindent 4 }}
    {{- range $key, $value := .Values.dashboard.labels }}
    {{ $key | quote }}: {{ $value | quote }}
    {{- end }}
data:
  farshore-plans.json: |
    {
      "uid": "farshore-plans", "title": "Farshore: Recovery plans",
      {{- include "farshore.dashboard.settings" "" | nindent 6 }},
      "panels": [
        {"type": "state-timeline", "title": "Readiness", "gridPos": {"x": 0, "y": 0, "w": 12, "h": 8}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
         "targets": [{"refId": "A", "expr": "label_replace(min by (namespace, exported_namespace, plan) (farshore_plan_ready), \"namespace\", \"$1\", \"exported_namespace\", \"(.+)\")", "legendFormat": {{`"{{namespace}}/{{plan}}"`}}}],
         "fieldConfig": {"defaults": {"color": {"mode": "fixed"}, "mappings": [{"type": "value", "options": {"0": {"text": "not ready", "color": "red"}, "1": {"text": "ready", "color": "green"}}}]}}},
        {"type": "state-timeline", "title": "Verification", "gridPos": {"x": 12, "y": 0, "w": 12, "h": 8}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
         "targets": [{"refId": "A", "expr": "label_replace(min by (namespace, exported_namespace, plan) (farshore_plan_verified), \"namespace\", \"$1\", \"exported_namespace\", \"(.+)\")", "legendFormat": {{`"{{namespace}}/{{plan}}"`}}}],
         "fieldConfig": {"defaults": {"color": {"mode": "fixed"}, "mappings": [{"type": "value", "options": {"0": {"text": "not verified", "color": "red"}, "1": {"text": "verified", "color": "green"}}}]}}},
        {"type": "stat", "title": "Time since the last test that passed", "gridPos": {"x": 0, "y": 8, "w": 12, "h": 4}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
         "targets": [{"refId": "A", "expr": "label_replace(time() - max by (namespace, exported_namespace, plan) (farshore_plan_last_verified_timestamp_seconds > 0), \"namespace\", \"$1\", \"exported_namespace\", \"(.+)\")", "legendFormat": {{`"{{namespace}}/{{plan}}"`}}, "instant": true}],
         "fieldConfig": {"defaults": {"unit": "s", "color": {"mode": "fixed", "fixedColor": "text"}}}, "options": {"textMode": "value_and_name"}},
        {"type": "stat", "title": "Steps changed since", "gridPos": {"x": 12, "y": 8, "w": 12, "h": 4}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
         "targets": [{"refId": "A", "expr": "label_replace(max by (namespace, exported_namespace, plan) (farshore_plan_steps_changed_since_verified), \"namespace\", \"$1\", \"exported_namespace\", \"(.+)\")", "legendFormat": {{`"{{namespace}}/{{plan}}"`}}, "instant": true}],
         "fieldConfig": {"defaults": {"unit": "none", "thresholds": {"mode": "absolute", "steps": [{"color": "green", "value": null}, {"color": "red", "value": 1}]}}}, "options": {"textMode": "value_and_name"}},
        {{- include "farshore.dashboard.processes" "plan-operator" | nindent 8 }}
      ]
    }
{{- end }}
