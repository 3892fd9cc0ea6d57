apiVersion: v1
kind: ConfigMap
metadata:
  name: ramen-dr-cluster-operator-config
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ramen-dr-cluster.labels" . | nindent 4 }}
data:
  ramen_manager_config.yaml: |
    {{- toYaml .Values.config | nindent 4 }}
