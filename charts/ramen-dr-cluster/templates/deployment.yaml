apiVersion: apps/v1
kind: Deployment
metadata:
  name: ramen-dr-cluster
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ramen-dr-cluster.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels:
      {{- include "ramen-dr-cluster.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "ramen-dr-cluster.labels" . | nindent 8 }}
    spec:
      serviceAccountName: ramen-dr-cluster
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: ramen-dr-cluster
          image: "{{ required "image.registry: name the registry that holds the images" .Values.image.registry }}/ramen-dr-cluster:{{ .Values.image.tag | default .Chart.AppVersion }}"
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
            {{- with (.Values.metrics).address }}
            - name: METRICS_ADDRESS
              value: {{ . | quote }}
            {{- else }}
            {{- if include "ramen-dr-cluster.monitoring" . }}
            - name: METRICS_ADDRESS
              value: "0.0.0.0:9289"
            {{- end }}
            {{- end }}
          ports:
            - name: metrics
              containerPort: 9289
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
