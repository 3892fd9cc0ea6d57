apiVersion: v1
kind: ConfigMap
metadata:
  name: ramen-hub-operator-config
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ramen-hub.labels" . | nindent 4 }}
data:
  ramen_manager_config.yaml: |
    {{- toYaml .Values.config | nindent 4 }}
