{{- if (.Values.dashboard).enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: site-recovery-dashboard
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
    {{- range $key, $value := .Values.dashboard.labels }}
    {{ $key | quote }}: {{ $value | quote }}
    {{- else }}
    grafana_dashboard: "1"
    {{- end }}
data:
  farshore-site-recovery.json: |
    {
      "uid": "farshore-site-recovery", "title": "Farshore: Site Recovery",
      {{- include "farshore.dashboard.settings" "site-recovery" | nindent 6 }},
      "panels": [
        {{- include "farshore.dashboard.applications" . | nindent 8 }},
        {"type": "state-timeline", "title": "Zones", "gridPos": {"x": 0, "y": 12, "w": 8, "h": 8}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
         "targets": [{"refId": "A", "expr": "min by (zone) (siterecovery_zone_ready)", "legendFormat": {{`"{{zone}}"`}}}],
         "fieldConfig": {"defaults": {"color": {"mode": "fixed"}, "mappings": [{"type": "value", "options": {"0": {"text": "not ready", "color": "red"}, "1": {"text": "ready", "color": "green"}}}]}}},
        {"type": "timeseries", "title": "VMs by phase", "gridPos": {"x": 8, "y": 12, "w": 8, "h": 8}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
         "targets": [{"refId": "A", "expr": "max by (zone, phase) (siterecovery_protected_vms)", "legendFormat": {{`"{{zone}} {{phase}}"`}}}],
         "fieldConfig": {"defaults": {"unit": "none", "min": 0}}},
        {"type": "timeseries", "title": "Failovers in the last hour", "gridPos": {"x": 16, "y": 12, "w": 8, "h": 8}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
         "targets": [{"refId": "A", "expr": "round(sum by (type, result) (increase(siterecovery_failover_total[1h])))", "legendFormat": {{`"{{type}} {{result}}"`}}}],
         "fieldConfig": {"defaults": {"unit": "none", "min": 0}}},
        {"type": "stat", "title": "Replication ports in use", "gridPos": {"x": 0, "y": 20, "w": 12, "h": 4}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
         "targets": [{"refId": "A", "expr": "max by (zone) (siterecovery_ports_in_use / siterecovery_ports_total)", "legendFormat": {{`"{{zone}}"`}}, "instant": true}],
         "fieldConfig": {"defaults": {"unit": "percentunit", "color": {"mode": "fixed", "fixedColor": "text"}}}, "options": {"textMode": "value_and_name"}},
        {"type": "stat", "title": "Next webhook certificate expires in", "gridPos": {"x": 12, "y": 20, "w": 12, "h": 4}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
         "targets": [{"refId": "A", "expr": "min(siterecovery_webhook_certificate_expiry_timestamp_seconds) - time()", "instant": true}],
         "fieldConfig": {"defaults": {"unit": "s", "color": {"mode": "fixed", "fixedColor": "text"}}}},
        {{- include "farshore.dashboard.processes" "protectionzone|tsr-manager" | nindent 8 }}
      ]
    }
{{- end }}
