apiVersion: apps/v1
kind: Deployment
metadata:
  name: ramen-hub
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ramen-hub.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels:
      {{- include "ramen-hub.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "ramen-hub.labels" . | nindent 8 }}
    spec:
      serviceAccountName: ramen-hub
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: ramen-hub
          image: "{{ .Values.image.registry }}/ramen-hub:{{ .Values.image.tag | default .Chart.AppVersion }}"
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
            - name: RAMEN_TRANSPORT
              value: {{ .Values.transport | quote }}
            # For the sites' copies, from which `pgctl recover` installs the same image.
            - name: IMAGE_REGISTRY
              value: {{ .Values.image.registry | quote }}
            - name: IMAGE_TAG
              value: {{ .Values.image.tag | quote }}
            - name: RUST_LOG
              value: {{ .Values.logLevel | quote }}
            {{- with .Values.metrics.address }}
            - name: METRICS_ADDRESS
              value: {{ . | quote }}
            {{- end }}
          ports:
            - name: metrics
              containerPort: 9289
              protocol: TCP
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
