apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ include "site-recovery.agent.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "site-recovery.agent.labels" . | nindent 4 }}
spec:
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: {{ .Values.agent.maxUnavailable }}
  selector:
    matchLabels:
      {{- include "site-recovery.agent.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "site-recovery.agent.labels" . | nindent 8 }}
    spec:
      serviceAccountName: drbd-node-agent
      hostNetwork: true
      # To kill a guest that is frozen in strict mode, before its disks are demoted.
      hostPID: true
      dnsPolicy: ClusterFirstWithHostNet
      {{- with .Values.agent.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if .Values.moduleLoader.enabled }}
      # None fails: an agent without a module still has to report that, and to release deleted resources.
      initContainers:
        {{- if .Values.moduleLoader.driverToolkitImage }}
        # RHEL CoreOS has no kernel headers. During an upgrade, its nodes run two kernels.
        {{- range $n, $image := splitList "," .Values.moduleLoader.driverToolkitImage }}
        - name: kernel-headers{{ if $n }}-{{ $n }}{{ end }}
          image: {{ $image | quote }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          command:
            - /bin/sh
            - -c
            - '[ -e /proc/drbd ] || cp -a /usr/src/kernels /headers/ || echo "Cannot copy the kernel headers."'
          securityContext:
            privileged: true
          volumeMounts:
            - name: kernel-headers
              mountPath: /headers
        {{- end }}
        {{- end }}
        - name: drbd-module-loader
          image: {{ required "moduleLoader.image: name a DRBD module loader image" .Values.moduleLoader.image | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command:
            - /bin/sh
            - -c
            - |
              {{- include "site-recovery.loader" . | nindent 14 }}
          env:
            - name: LOADER_IMAGE
              value: {{ .Values.moduleLoader.image | quote }}
            # In a Secret, because a URL may hold a password. curl reads http_proxy only in lower case.
            {{- range splitList "," "http_proxy,https_proxy,no_proxy,SPAAS_URL" }}
            - name: {{ . }}
              valueFrom:
                secretKeyRef:
                  name: drbd-module-loader
                  key: {{ . }}
                  optional: true
            {{- end }}
            # SELinux lets the kernel load only files of this type.
            - name: LB_SELINUX_AS
              value: modules_object_t
          securityContext:
            privileged: true
          volumeMounts:
            - name: modules
              mountPath: /lib/modules
              readOnly: true
            - name: kernel-headers
              mountPath: /usr/src
              readOnly: true
            - name: kept-modules
              mountPath: /var/lib/drbd/modules
            - name: signing-key
              mountPath: /var/run/signing-key
              readOnly: true
      {{- end }}
      containers:
        - name: agent
          image: "{{ required "agent.image.repository: name the image, with its registry" .Values.agent.image.repository }}:{{ .Values.agent.image.tag | default .Chart.AppVersion }}"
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
            - name: NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: ZONE_NAME
              value: {{ .Values.zone.name | quote }}
            - name: CLUSTER_NAME
              value: {{ required "cluster.name: name this cluster as the ProtectionZone does" .Values.cluster.name | quote }}
            - name: LOAD_MODULE
              {{- if .Values.moduleLoader.enabled }}
              # After a failed build the agent would load the 8.4 that comes with Linux, and the loader would keep it.
              value: "false"
              {{- else }}
              value: {{ .Values.agent.loadModule | quote }}
              {{- end }}
            - name: HEALTH_FILE
              value: /run/liveness/live
            - name: RUST_LOG
              value: {{ .Values.logLevel | default "info" | quote }}
          {{- with .Values.agent.metricsPort }}
            - name: METRICS_ADDRESS
              value: "0.0.0.0:{{ . }}"
          ports:
            - name: metrics
              containerPort: {{ . }}
              hostPort: {{ . }}
              protocol: TCP
          {{- end }}
          securityContext:
            privileged: true
          # The file exists while a DRBD module is loaded. An HTTP probe would take a port of the node.
          readinessProbe:
            exec:
              command: ["test", "-e", "/run/drbd-node-agent/ready"]
            periodSeconds: 5
            timeoutSeconds: 5
          # The agent creates the file every 5 s, and is restarted after five minutes without it. DRBD replicates meanwhile.
          livenessProbe:
            exec:
              command: ["rm", "/run/liveness/live"]
            initialDelaySeconds: 30
            periodSeconds: 30
            timeoutSeconds: 20
            failureThreshold: 10
          {{- with .Values.agent.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts:
            - name: dev
              mountPath: /dev
            # With the host's network, a container's own /sys may be read-only. The agent sets a parameter of the module.
            - name: module-parameters
              mountPath: /sys/module
            - name: drbd-state
              mountPath: /var/lib/drbd
            - name: modules
              mountPath: /lib/modules
              readOnly: true
            # For the settings of LVM and multipath. A mount of those alone would fail, or create them, on a node without.
            - name: etc
              mountPath: /host/etc
              readOnly: true
            - name: kubelet
              mountPath: /var/lib/kubelet
              mountPropagation: HostToContainer
            - name: run
              mountPath: /run/drbd-node-agent
            - name: liveness
              mountPath: /run/liveness
        {{- if .Values.tls.enabled }}
        - name: tlshd
          image: "{{ required "agent.image.repository: name the image, with its registry" .Values.agent.image.repository }}:{{ .Values.agent.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          # The container never fails, so that a node without TLS holds up no rollout. Its agent reports it.
          command:
            - /bin/sh
            - -c
            - 'while true; do tlshd --stderr; sleep 10; done'
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: ["ALL"]
              add: ["NET_ADMIN"]
          resources:
            requests:
              cpu: 1m
              memory: 8Mi
          volumeMounts:
            - name: replication-tls
              mountPath: /etc/replication-tls
              readOnly: true
        {{- end }}
      {{- with .Values.agent.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      # The agent is what removes these taints, or what a node under them needs to recover.
      tolerations:
        - key: siterecovery.trilio.io/not-ready
          operator: Exists
          effect: NoSchedule
        - key: siterecovery.trilio.io/quorum-lost
          operator: Exists
        - key: drbd.linbit.com/lost-quorum
          operator: Exists
        - key: drbd.linbit.com/force-io-error
          operator: Exists
        {{- with .Values.agent.tolerations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        - name: dev
          hostPath:
            path: /dev
        - name: module-parameters
          hostPath:
            path: /sys/module
        - name: drbd-state
          hostPath:
            path: /var/lib/drbd
            type: DirectoryOrCreate
        - name: modules
          hostPath:
            path: /lib/modules
        - name: etc
          hostPath:
            path: /etc
        - name: kubelet
          hostPath:
            path: /var/lib/kubelet
        - name: run
          emptyDir: {}
        # A full disk must not fail the probe.
        - name: liveness
          emptyDir:
            medium: Memory
        {{- if .Values.tls.enabled }}
        - name: replication-tls
          secret:
            secretName: replication-tls
            optional: true
            items:
              - key: ca.crt
                path: ca.crt
              - key: tls.crt
                path: tls.crt
              - key: tls.key
                path: tls.key
                mode: 384
        {{- end }}
        {{- if .Values.moduleLoader.enabled }}
        # For Secure Boot. Only the loader mounts it.
        - name: signing-key
          secret:
            secretName: drbd-signing-key
            optional: true
            defaultMode: 256
        - name: kept-modules
          hostPath:
            path: /var/lib/drbd/modules
            type: DirectoryOrCreate
        - name: kernel-headers
          {{- if .Values.moduleLoader.driverToolkitImage }}
          emptyDir: {}
          {{- else }}
          hostPath:
            path: /usr/src
          {{- end }}
        {{- end }}
