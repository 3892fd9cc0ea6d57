apiVersion: v1
kind: Service
metadata:
  name: ramen-hub-operator-metrics-service
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ramen-hub.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "ramen-hub.selector" . | nindent 4 }}
  ports:
    - name: metrics
      port: 9289
      targetPort: metrics
