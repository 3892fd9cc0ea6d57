apiVersion: apps/v1
kind: Deployment
metadata:
  name: manager-control-plane
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
spec:
  replicas: 1
  strategy:
    type: Recreate
  selector:
    matchLabels:
      {{- include "site-recovery.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "site-recovery.labels" . | nindent 8 }}
    spec:
      serviceAccountName: manager-control-plane
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: manager
          image: "{{ required "image.repository: name the image, with its registry" .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: ZONE_NAME
              value: {{ .Values.zone.name | quote }}
            - name: HEALTH_ADDRESS
              value: "[::]:8081"
            - name: RUST_LOG
              value: {{ .Values.logLevel | default "info" | quote }}
            {{- with (.Values.metrics).address }}
            - name: METRICS_ADDRESS
              value: {{ . | quote }}
            {{- end }}
            {{- if .Values.webhook.enabled }}
            - name: WEBHOOK_CERT_DIR
              value: /etc/webhook-certs
            - name: WEBHOOK_ADDRESS
              value: {{ .Values.webhook.address | quote }}
            # Whose default policy is not refused.
            - name: CONTROLLER_NAMESPACE
              value: {{ .Values.webhook.controllerNamespace | quote }}
            {{- end }}
          ports:
            - name: metrics
              containerPort: 8080
              protocol: TCP
            - name: health
              containerPort: 8081
              protocol: TCP
            {{- if .Values.webhook.enabled }}
            - name: webhooks
              containerPort: 9443
              protocol: TCP
            {{- end }}
          {{- if .Values.webhook.enabled }}
          # The pod is ready when it can answer: a Service sends nobody to one that cannot.
          readinessProbe:
            httpGet:
              scheme: HTTPS
              port: webhooks
              path: /readyz
            # A pod that is short of CPU must stay in the Service: without it the webhooks are unreachable.
            timeoutSeconds: 10
            failureThreshold: 6
          volumeMounts:
            - name: webhook-certs
              mountPath: /etc/webhook-certs
              readOnly: true
          {{- else }}
          readinessProbe:
            httpGet:
              port: health
              path: /readyz
            periodSeconds: 5
            timeoutSeconds: 10
            failureThreshold: 6
          {{- end }}
          # Restarts only a process that has not answered for five minutes, so that a starved node loses none.
          livenessProbe:
            httpGet:
              port: health
              path: /healthz
            periodSeconds: 30
            timeoutSeconds: 20
            failureThreshold: 10
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop:
                - ALL
          {{- with .Values.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
      {{- if .Values.webhook.enabled }}
      volumes:
        - name: webhook-certs
          secret:
            secretName: webhook-server-cert
            # The work goes on without webhooks if it is lost.
            optional: true
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
