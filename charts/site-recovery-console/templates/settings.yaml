apiVersion: v1
kind: Secret
metadata:
  name: site-recovery-console
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "console.labels" . | nindent 4 }}
stringData:
  CONSOLE_NAMESPACES: {{ .Values.namespaces | quote }}
  REPORT_KEY: {{ .Values.reportKey | quote }}
  LOGIN_CLIENT_ID: {{ .Values.login.clientID | quote }}
  LOGIN_CLIENT_SECRET: {{ .Values.login.clientSecret | quote }}
  LOGIN_AUTHORITY: {{ .Values.login.authority | quote }}
  {{- if .Values.openshift.appsDomain }}
  LOGIN: openshift
  CONSOLE_URL: https://trilio-site-recovery.{{ .Values.openshift.appsDomain }}
  CONSOLE_CERT_DIR: /certificate
  {{- else }}
  {{- with .Values.ingress.host }}
  CONSOLE_URL: https://{{ . }}
  {{- end }}
  {{- if .Values.login.issuer }}
  LOGIN: oidc
  LOGIN_ISSUER: {{ .Values.login.issuer | quote }}
  LOGIN_SCOPES: {{ .Values.login.scopes | quote }}
  {{- end }}
  {{- end }}
