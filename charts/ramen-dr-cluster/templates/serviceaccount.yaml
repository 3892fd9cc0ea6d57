apiVersion: v1
kind: ServiceAccount
metadata:
  name: ramen-dr-cluster
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ramen-dr-cluster.labels" . | nindent 4 }}
