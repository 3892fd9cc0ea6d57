apiVersion: apps/v1
kind: Deployment
metadata:
  name: protectionzone-controller
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
spec:
  replicas: 1
  strategy:
    # An older version beside a newer one would take turns applying different CRDs.
    type: Recreate
  selector:
    matchLabels:
      {{- include "site-recovery.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "site-recovery.labels" . | nindent 8 }}
    spec:
      serviceAccountName: protectionzone-controller
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: protectionzone
          image: "{{ required "image.registry: name the registry that holds the images" .Values.image.registry }}/protectionzone:{{ .Values.image.tag | default .Chart.AppVersion }}"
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
            - name: WEBHOOKS
              value: {{ .Values.webhooks | quote }}
            - name: STACK_VALUES
              value: |
                image:
                  registry: {{ required "image.registry: name the registry that holds the images" .Values.image.registry | quote }}
                  tag: {{ .Values.image.tag | default .Chart.AppVersion | quote }}
                  pullPolicy: {{ .Values.image.pullPolicy }}
                {{- with .Values.imagePullSecrets }}
                imagePullSecrets:
                  {{- toYaml . | nindent 18 }}
                {{- end }}
                {{- with .Values.manager }}
                manager:
                  {{- toYaml . | nindent 18 }}
                {{- end }}
                {{- with .Values.workload }}
                workload:
                  {{- toYaml . | nindent 18 }}
                {{- end }}
            # Never `true`: the controller sees for itself whether the hub has the CRDs, and no zone depends on them.
            - name: MANAGER_MONITORING
              value: |
                enabled: {{ if (.Values.monitoring).enabled }}auto{{ else }}false{{ end }}
                runbookBaseURL: {{ (.Values.monitoring).runbookBaseURL | default "docs" | quote }}
                {{- if (.Values.monitoring).labels }}
                labels:
                  {{- range $key, $value := .Values.monitoring.labels }}
                  {{ $key | quote }}: {{ $value | quote }}
                  {{- end }}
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
