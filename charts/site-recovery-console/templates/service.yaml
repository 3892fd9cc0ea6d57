apiVersion: v1
kind: Service
metadata:
  name: site-recovery-frontend
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "console.labels" . | nindent 4 }}
  annotations:
    service.beta.openshift.io/serving-cert-secret-name: site-recovery-console-tls
spec:
  selector:
    {{- include "console.selector" . | nindent 4 }}
  ports:
    - name: console
      port: 8443
      targetPort: console
