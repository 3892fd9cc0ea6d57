# Nothing is bound to it, and its token is not mounted: the console calls the hub with the tokens of its users only.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: site-recovery-backend
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "console.labels" . | nindent 4 }}
automountServiceAccountToken: false
