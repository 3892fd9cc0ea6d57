apiVersion: v1
kind: ServiceAccount
metadata:
  name: ramen-hub
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ramen-hub.labels" . | nindent 4 }}
