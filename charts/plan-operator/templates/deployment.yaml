apiVersion: apps/v1
kind: Deployment
metadata:
  name: plan-operator
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "plan.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels:
      {{- include "plan.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "plan.labels" . | nindent 8 }}
    spec:
      serviceAccountName: plan-operator
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: plan-operator
          image: "{{ required "image.registry: name the registry that holds the images" .Values.image.registry }}/plan-operator:{{ .Values.image.tag | default .Chart.AppVersion }}"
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
            - name: HEALTH_ADDRESS
              value: "[::]:8081"
            - name: RUST_LOG
              value: {{ .Values.logLevel | default "info" | quote }}
            - name: WEBHOOK_CERT_DIR
              value: /run/webhook
            # For the sites' copies, from which `kubectl dr recover` installs the same images.
            - name: CHART_VALUES
              value: {{ printf "{\"image\":%s,\"imagePullSecrets\":%s,\"probe\":{\"image\":%s,\"siteImages\":%s,\"runAsUser\":%s}}" (toJson .Values.image) (toJson .Values.imagePullSecrets) (toJson (.Values.probe).image) (toJson (.Values.probe).siteImages) (toJson ((.Values.probe).runAsUser | default "")) | quote }}
            - name: PROBE_IMAGE
              value: {{ (.Values.probe).image | default "docker.io/library/busybox:1.36" | quote }}
            {{- with (.Values.probe).siteImages }}
            - name: PROBE_SITE_IMAGES
              value: {{ toJson . | quote }}
            {{- end }}
            {{- with (.Values.probe).runAsUser }}
            - name: PROBE_USER
              value: {{ . | quote }}
            {{- end }}
            {{- with (.Values.metrics).address }}
            - name: METRICS_ADDRESS
              value: {{ . | quote }}
            {{- end }}
          ports:
            - name: metrics
              containerPort: 8080
              protocol: TCP
            - name: health
              containerPort: 8081
              protocol: TCP
            - name: webhook
              containerPort: 9443
              protocol: TCP
          readinessProbe:
            httpGet:
              scheme: HTTPS
              path: /readyz
              port: webhook
            periodSeconds: 2
            # A pod that is short of CPU must stay in the Service: without it the webhooks are unreachable.
            timeoutSeconds: 10
            failureThreshold: 6
          # Restarts only a process that has not answered for five minutes, so that a starved node loses none.
          livenessProbe:
            httpGet:
              port: health
              path: /healthz
            periodSeconds: 30
            timeoutSeconds: 20
            failureThreshold: 10
          volumeMounts:
            - name: webhook
              mountPath: /run/webhook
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
      volumes:
        - name: webhook
          emptyDir:
            medium: Memory
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
