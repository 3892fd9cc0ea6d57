{{- /*
The parts that Farshore's dashboards share. Helm gives a chart no files of another, so each chart with a dashboard has this
same file.
*/}}

{{- /* The argument is the engine that is selected at first. Without one, there is no such variable. */}}
{{- define "farshore.dashboard.settings" -}}
"tags": ["farshore"], "schemaVersion": 39, "refresh": "1m", "time": {"from": "now-6h", "to": "now"},
"templating": {"list": [
  {"name": "datasource", "label": "Data source", "type": "datasource", "query": "prometheus"}
  {{- with . }},
  {"name": "engine", "label": "Engine", "type": "custom", "query": "site-recovery,testudo,ramen", "multi": true, "includeAll": true,
   "current": {"text": ["{{ . }}"], "value": ["{{ . }}"]}}
  {{- end }}
]}
{{- end }}

{{- /* The first 12 rows of the grid. */}}
{{- define "farshore.dashboard.applications" -}}
{"type": "stat", "title": "Applications", "gridPos": {"x": 0, "y": 0, "w": 6, "h": 4}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
 "targets": [{"refId": "A", "expr": "count(min by (engine, namespace, exported_namespace, name) (farshore_application_protected{engine=~\"$engine\"}))", "instant": true}],
 "fieldConfig": {"defaults": {"unit": "none", "color": {"mode": "fixed", "fixedColor": "text"}}}},
{"type": "stat", "title": "Not protected", "gridPos": {"x": 6, "y": 0, "w": 6, "h": 4}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
 "targets": [{"refId": "A", "expr": "sum(1 - min by (engine, namespace, exported_namespace, name) (farshore_application_protected{engine=~\"$engine\"}))", "instant": true}],
 "fieldConfig": {"defaults": {"unit": "none", "thresholds": {"mode": "absolute", "steps": [{"color": "green", "value": null}, {"color": "red", "value": 1}]}}}},
{"type": "stat", "title": "Worst RPO", "gridPos": {"x": 12, "y": 0, "w": 6, "h": 4}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
 "targets": [{"refId": "A", "expr": "max(farshore_application_rpo_seconds{engine=~\"$engine\"})", "instant": true}],
 "fieldConfig": {"defaults": {"unit": "s", "color": {"mode": "fixed", "fixedColor": "text"}}}},
{"type": "stat", "title": "Not tested in 30 days", "gridPos": {"x": 18, "y": 0, "w": 6, "h": 4}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
 "targets": [{"refId": "A", "expr": "sum(time() - max by (engine, namespace, exported_namespace, name) (max_over_time(farshore_application_last_verified_timestamp_seconds{engine=~\"$engine\"}[30d])) > bool 30 * 86400 and min by (engine, namespace, exported_namespace, name) (farshore_application_protected{engine=~\"$engine\"}))", "instant": true}],
 "fieldConfig": {"defaults": {"unit": "none", "thresholds": {"mode": "absolute", "steps": [{"color": "green", "value": null}, {"color": "red", "value": 1}]}}}},
{"type": "state-timeline", "title": "Protection", "gridPos": {"x": 0, "y": 4, "w": 12, "h": 8}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
 "targets": [{"refId": "A", "expr": "label_replace(min by (engine, namespace, exported_namespace, name) (farshore_application_protected{engine=~\"$engine\"}), \"namespace\", \"$1\", \"exported_namespace\", \"(.+)\")", "legendFormat": {{`"{{namespace}}/{{name}}"`}}}],
 "fieldConfig": {"defaults": {"color": {"mode": "fixed"}, "mappings": [{"type": "value", "options": {"0": {"text": "not protected", "color": "red"}, "1": {"text": "protected", "color": "green"}}}]}}},
{"type": "timeseries", "title": "RPO", "gridPos": {"x": 12, "y": 4, "w": 12, "h": 8}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
 "targets": [{"refId": "A", "expr": "label_replace(max by (engine, namespace, exported_namespace, name) (farshore_application_rpo_seconds{engine=~\"$engine\"}), \"namespace\", \"$1\", \"exported_namespace\", \"(.+)\")", "legendFormat": {{`"{{namespace}}/{{name}}"`}}}],
 "fieldConfig": {"defaults": {"unit": "s", "min": 0}}}
{{- end }}

{{- /* The argument is a pattern of process names. Grafana moves these panels up, behind all others. */}}
{{- define "farshore.dashboard.processes" -}}
{"type": "timeseries", "title": "Reconciles", "gridPos": {"x": 0, "y": 100, "w": 8, "h": 8}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
 "targets": [{"refId": "A", "expr": "sum by (process, kind) (rate(farshore_reconciles_total{process=~\"{{ . }}\"}[$__rate_interval]))", "legendFormat": {{`"{{process}} {{kind}}"`}}}],
 "fieldConfig": {"defaults": {"unit": "ops", "min": 0}}},
{"type": "timeseries", "title": "Reconcile errors", "gridPos": {"x": 8, "y": 100, "w": 8, "h": 8}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
 "targets": [{"refId": "A", "expr": "sum by (process, kind) (rate(farshore_reconcile_errors_total{process=~\"{{ . }}\"}[$__rate_interval]))", "legendFormat": {{`"{{process}} {{kind}}"`}}}],
 "fieldConfig": {"defaults": {"unit": "ops", "min": 0}}},
{"type": "timeseries", "title": "Reconcile duration, 99th percentile", "gridPos": {"x": 16, "y": 100, "w": 8, "h": 8}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
 "targets": [{"refId": "A", "expr": "histogram_quantile(0.99, sum by (process, kind, le) (rate(farshore_reconcile_duration_seconds_bucket{process=~\"{{ . }}\"}[$__rate_interval])))", "legendFormat": {{`"{{process}} {{kind}}"`}}}],
 "fieldConfig": {"defaults": {"unit": "s", "min": 0}}},
{"type": "stat", "title": "Pods by version", "gridPos": {"x": 0, "y": 108, "w": 24, "h": 4}, "datasource": {"type": "prometheus", "uid": "${datasource}"},
 "targets": [{"refId": "A", "expr": "count by (process, version) (farshore_build_info{process=~\"{{ . }}\"})", "legendFormat": {{`"{{process}} {{version}}"`}}, "instant": true}],
 "fieldConfig": {"defaults": {"unit": "none", "color": {"mode": "fixed", "fixedColor": "text"}}}, "options": {"textMode": "value_and_name"}}
{{- end }}
