apiVersion: v1
kind: Secret
metadata:
  name: site-recovery-console
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "console.labels" . | nindent 4 }}
# Every key is always there: one that leaves stringData would stay in the Secret.
stringData:
  CONSOLE_NAMESPACES: {{ .Values.namespaces | quote }}
  REPORT_KEY: {{ .Values.reportKey | quote }}
  LOGIN_CLIENT_ID: {{ (.Values.login).clientID | default "site-recovery-console" | quote }}
  LOGIN_CLIENT_SECRET: {{ (.Values.login).clientSecret | quote }}
  LOGIN_AUTHORITY: {{ (.Values.login).authority | quote }}
  LOGIN_ISSUER: {{ (.Values.login).issuer | quote }}
  {{- if (.Values.openshift).appsDomain }}
  LOGIN: openshift
  LOGIN_SCOPES: user:full
  CONSOLE_URL: https://trilio-site-recovery.{{ (.Values.openshift).appsDomain }}
  CONSOLE_CERT_DIR: /certificate
  {{- else }}
  {{- if (.Values.login).issuer }}
  LOGIN: oidc
  CONSOLE_URL: https://{{ required "ingress.host: the provider must send browsers back to it" (.Values.ingress).host }}
  {{- else }}
  LOGIN: token
  CONSOLE_URL: "{{ with (.Values.ingress).host }}https://{{ . }}{{ end }}"
  {{- end }}
  LOGIN_SCOPES: {{ (.Values.login).scopes | quote }}
  CONSOLE_CERT_DIR: ""
  {{- end }}
