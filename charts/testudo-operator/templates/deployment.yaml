apiVersion: apps/v1
kind: Deployment
metadata:
  name: testudo-operator
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "testudo.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels:
      {{- include "testudo.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "testudo.labels" . | nindent 8 }}
    spec:
      serviceAccountName: testudo-operator
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: testudo-operator
          image: "{{ required "image.registry: name the registry that holds the images" .Values.image.registry }}/testudo-operator:{{ .Values.image.tag | default .Chart.AppVersion }}"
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
            # For the sites' copies, from which `kubectl dr recover` installs the same image.
            - name: IMAGE_REGISTRY
              value: {{ .Values.image.registry | quote }}
            - name: IMAGE_TAG
              value: {{ .Values.image.tag | quote }}
            - name: IMAGE_PULL_SECRETS
              value: {{ toJson .Values.imagePullSecrets | quote }}
            - name: HEALTH_ADDRESS
              value: "[::]:8081"
            - name: RUST_LOG
              value: {{ .Values.logLevel | default "info" | quote }}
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
          readinessProbe:
            httpGet:
              port: health
              path: /readyz
            periodSeconds: 5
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
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
