{{- if (.Values.openshift).appsDomain }}
apiVersion: route.openshift.io/v1
kind: Route
metadata:
  name: trilio-site-recovery
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "console.labels" . | nindent 4 }}
spec:
  host: trilio-site-recovery.{{ (.Values.openshift).appsDomain }}
  to:
    kind: Service
    name: site-recovery-frontend
  port:
    targetPort: console
  tls:
    termination: reencrypt
    insecureEdgeTerminationPolicy: Redirect
---
# A ServiceAccount as the client, as oauth-proxy has it, gets tokens that may do next to nothing.
apiVersion: oauth.openshift.io/v1
kind: OAuthClient
metadata:
  name: {{ (.Values.login).clientID | default "site-recovery-console" }}
  labels:
    {{- include "console.labels" . | nindent 4 }}
secret: {{ required "login.clientSecret: give any long random text" (.Values.login).clientSecret | quote }}
grantMethod: auto
redirectURIs:
  - https://trilio-site-recovery.{{ (.Values.openshift).appsDomain }}/auth/callback
{{- else if (.Values.ingress).host }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: site-recovery-frontend
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "console.labels" . | nindent 4 }}
spec:
  {{- with (.Values.ingress).className }}
  ingressClassName: {{ . }}
  {{- end }}
  tls:
    - hosts:
        - {{ (.Values.ingress).host }}
      secretName: {{ required "ingress.tlsSecret: name the Secret with the certificate; tokens pass here" (.Values.ingress).tlsSecret }}
  rules:
    - host: {{ (.Values.ingress).host }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: site-recovery-frontend
                port:
                  name: console
{{- end }}
