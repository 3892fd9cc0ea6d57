{{- if .Values.webhook.enabled }}
{{- if .Values.webhook.mutating }}
# Gives the owner's manifest of a protected VM its protected form, and removes the marks of protection from a copy.
# The product's own writes never wait for it. The hub's are also known by their field manager, because its credential may have
# changed, and may not be allowed to update this object. The validating webhook goes by the user alone.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata:
  name: site-recovery-workload
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
webhooks:
  - name: manifests.virtualmachines.siterecovery.trilio.io
    failurePolicy: Ignore
    {{- include "site-recovery.webhook" . | nindent 4 }}
    objectSelector:
      matchExpressions:
        - key: siterecovery.trilio.io/protection-request
          operator: Exists
    matchConditions:
      - name: is-not-the-workload-manager
        expression: request.userInfo.username != 'system:serviceaccount:{{ .Release.Namespace }}:workload-control-plane'
      - name: is-not-the-zone-manager
        expression: >-
          !(request.userInfo.username in '{{ .Values.webhook.managerUsers }}'.split(','))
      - name: is-not-the-protection-controller
        expression: >-
          !has(request.options.fieldManager) || request.options.fieldManager != 'protection-controller'
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: workload-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /virtualmachinemanifests
    rules:
      - apiGroups: ["kubevirt.io"]
        apiVersions: ["*"]
        resources: ["virtualmachines"]
        operations: ["CREATE", "UPDATE"]
        scope: Namespaced
  # It changes nothing. Kubernetes refuses to enlarge a frontend claim before any validating webhook could name the right one.
  - name: sizes.persistentvolumeclaims.siterecovery.trilio.io
    failurePolicy: Ignore
    {{- include "site-recovery.webhook" . | nindent 4 }}
    objectSelector:
      matchExpressions:
        - key: siterecovery.trilio.io/protection-request
          operator: Exists
    matchConditions:
      - name: size-of-a-frontend-changes
        expression: object.metadata.name.endsWith('-drbd') && object.spec.resources != oldObject.spec.resources
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: workload-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /claimsizes
    rules:
      - apiGroups: [""]
        apiVersions: ["v1"]
        resources: ["persistentvolumeclaims"]
        operations: ["UPDATE"]
        scope: Namespaced
  # Makes ordinary volumes of those that Velero restores, and keeps a restored frontend away from DRBD's devices.
  - name: restored.volumes.siterecovery.trilio.io
    failurePolicy: Ignore
    {{- include "site-recovery.webhook" . | nindent 4 }}
    objectSelector:
      matchExpressions:
        - key: siterecovery.trilio.io/protection-request
          operator: Exists
        - key: velero.io/restore-name
          operator: Exists
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: workload-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /restoredvolumes
    rules:
      - apiGroups: [""]
        apiVersions: ["v1"]
        resources: ["persistentvolumeclaims", "persistentvolumes"]
        operations: ["CREATE"]
        scope: "*"
  # Adds a protected VM's replicated disks to its snapshot. Without an answer the snapshot would succeed and lack them.
  - name: virtualmachinesnapshotcontents.siterecovery.trilio.io
    failurePolicy: Fail
    {{- include "site-recovery.webhook" . | nindent 4 }}
    matchConditions:
      - name: vm-is-protected
        expression: >-
          has(object.spec.source.virtualMachine) && has(object.spec.source.virtualMachine.metadata) &&
          has(object.spec.source.virtualMachine.metadata.labels) &&
          'siterecovery.trilio.io/protection-request' in object.spec.source.virtualMachine.metadata.labels
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: workload-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /snapshotcontents
    rules:
      - apiGroups: ["snapshot.kubevirt.io"]
        apiVersions: ["*"]
        resources: ["virtualmachinesnapshotcontents"]
        operations: ["CREATE"]
        scope: Namespaced
  # Creates the snapshot for a stored clone of a protected VM. KubeVirt reports a pending clone only once, unless that write fails.
  - name: pending.virtualmachineclones.siterecovery.trilio.io
    failurePolicy: Fail
    timeoutSeconds: 15
    sideEffects: NoneOnDryRun
    admissionReviewVersions: ["v1"]
    matchConditions:
      - name: is-pending
        expression: has(object.status) && !has(object.status.phase) && !has(object.status.snapshotName)
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: workload-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /pendingclones
    rules:
      - apiGroups: ["clone.kubevirt.io"]
        apiVersions: ["*"]
        resources: ["virtualmachineclones/status"]
        operations: ["UPDATE"]
        scope: Namespaced
  {{- if .Values.webhook.managerUsers }}
  # A GitOps tool may reach a site that returns before this process runs. The manifest would then start a second VM on
  # the backing claims, so a change of the volumes fails closed.
  - name: volumes.virtualmachines.siterecovery.trilio.io
    failurePolicy: Fail
    {{- include "site-recovery.webhook" . | nindent 4 }}
    objectSelector:
      matchExpressions:
        - key: siterecovery.trilio.io/protection-request
          operator: Exists
    matchConditions:
      - name: is-not-the-workload-manager
        expression: request.userInfo.username != 'system:serviceaccount:{{ .Release.Namespace }}:workload-control-plane'
      - name: is-not-the-zone-manager
        expression: >-
          !(request.userInfo.username in '{{ .Values.webhook.managerUsers }}'.split(','))
      - name: is-not-the-protection-controller
        expression: >-
          !has(request.options.fieldManager) || request.options.fieldManager != 'protection-controller'
      - name: volumes-change
        expression: >-
          has(object.spec.template.spec.volumes) && has(oldObject.spec.template.spec.volumes) &&
          object.spec.template.spec.volumes != oldObject.spec.template.spec.volumes
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: workload-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /virtualmachinemanifests
    rules:
      - apiGroups: ["kubevirt.io"]
        apiVersions: ["*"]
        resources: ["virtualmachines"]
        operations: ["UPDATE"]
        scope: Namespaced
  {{- end }}
{{- end }}
{{- end }}
