{{- if .Values.webhook.enabled }}
# What a person hears at once instead of reading it in a condition later. Every rule is checked again by a
# reconciler, or keeps a person from a mistake; none is needed to keep data. So failurePolicy is Fail only
# where nothing that the product, Kubernetes or a disaster has to finish goes through it while nobody
# answers: creations by people, and deletions that the same process has to finish anyway, since it holds
# their finalizers. All updates are Ignore: finalizers, role flips and desired states are updates.
#
# Objects in the product's own namespace and in Kubernetes' are never asked about. kubernetes.io/metadata.name is there
# from Kubernetes 1.21 on; before, they are asked about as any other, which finds nothing to refuse.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: site-recovery-workload
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
webhooks:
  # The manager makes them and turns their roles in a failover: with this process down on the target that
  # has to be possible, so that it goes on as soon as it is back.
  - name: changed.drbdresources.siterecovery.trilio.io
    failurePolicy: Ignore
    {{- include "site-recovery.webhook" . | nindent 4 }}
    {{- with .Values.webhook.managerUsers }}
    # A failover's role changes do not wait for it.
    matchConditions:
      - name: is-not-a-role-change-by-the-manager
        expression: >-
          !(request.userInfo.username in {{ toJson . }}.split(',')) ||
          request.operation == 'CREATE' || object.spec.roleEpoch <= oldObject.spec.roleEpoch
    {{- end }}
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: workload-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /drbdresources
    rules:
      - apiGroups: ["siterecovery.trilio.io"]
        apiVersions: ["v1alpha1"]
        resources: ["drbdresources"]
        operations: ["CREATE", "UPDATE"]
        scope: Namespaced
  # The only record of which side holds the newest data. A deletion waits for this very process in any
  # case, which holds a finalizer; no failover deletes one.
  - name: deleted.drbdresources.siterecovery.trilio.io
    failurePolicy: Fail
    {{- include "site-recovery.webhook" . | nindent 4 }}
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: workload-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /drbdresources
    rules:
      - apiGroups: ["siterecovery.trilio.io"]
        apiVersions: ["v1alpha1"]
        resources: ["drbdresources"]
        operations: ["DELETE"]
        scope: Namespaced
  # Only VMs that carry the mark of protection, as they were or as they shall be: an outage of the product
  # never touches others. A failover starts and stops VMs by updates, and a namespace that is deleted takes
  # its VMs along.
  - name: virtualmachines.siterecovery.trilio.io
    failurePolicy: Ignore
    {{- include "site-recovery.webhook" . | nindent 4 }}
    objectSelector:
      matchExpressions:
        - key: siterecovery.trilio.io/protection-request
          operator: Exists
    # A failover's stops and starts do not wait for it.
    matchConditions:
      - name: is-not-the-workload-manager
        expression: request.userInfo.username != 'system:serviceaccount:{{ .Release.Namespace }}:workload-control-plane'
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: workload-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /virtualmachines
    rules:
      - apiGroups: ["kubevirt.io"]
        apiVersions: ["*"]
        resources: ["virtualmachines"]
        operations: ["CREATE", "UPDATE", "DELETE"]
        scope: Namespaced
  # A migration carries no mark of its VM, so that all are asked about and none may hang on an answer. What
  # slips through is stopped by the pin of the VM to its node, and by DRBD, which has one Primary.
  - name: virtualmachineinstancemigrations.siterecovery.trilio.io
    failurePolicy: Ignore
    {{- include "site-recovery.webhook" . | nindent 4 }}
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: workload-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /virtualmachineinstancemigrations
    rules:
      - apiGroups: ["kubevirt.io"]
        apiVersions: ["*"]
        resources: ["virtualmachineinstancemigrations"]
        operations: ["CREATE"]
        scope: Namespaced
  # Who empties a node hears at once which protected VM has its disks there. An eviction carries no mark of its
  # pod, so that all are asked about and none may hang on an answer.
  - name: evictions.siterecovery.trilio.io
    failurePolicy: Ignore
    timeoutSeconds: 15
    sideEffects: None
    matchPolicy: Equivalent
    admissionReviewVersions: ["v1"]
    # Also in this namespace: a drain must not take the pod that answers before those that it guards.
    namespaceSelector:
      matchExpressions:
        - key: kubernetes.io/metadata.name
          operator: NotIn
          values: [kube-system]
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: workload-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /evictions
    rules:
      - apiGroups: [""]
        apiVersions: ["v1"]
        resources: ["pods/eviction"]
        operations: ["CREATE"]
        scope: Namespaced
  # A snapshot or clone of a protected VM needs its backing claims, and a restore would replace them.
  - name: virtualmachinesnapshots.siterecovery.trilio.io
    failurePolicy: Ignore
    timeoutSeconds: 5
    sideEffects: None
    admissionReviewVersions: ["v1"]
    namespaceSelector:
      matchExpressions:
        - key: kubernetes.io/metadata.name
          operator: NotIn
          values:
            - kube-system
            - {{ .Release.Namespace }}
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: workload-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /virtualmachinesnapshots
    rules:
      - apiGroups: ["snapshot.kubevirt.io"]
        apiVersions: ["*"]
        resources: ["virtualmachinesnapshots", "virtualmachinerestores"]
        operations: ["CREATE"]
        scope: Namespaced
      - apiGroups: ["clone.kubevirt.io"]
        apiVersions: ["*"]
        resources: ["virtualmachineclones"]
        operations: ["CREATE"]
        scope: Namespaced
  # A backing claim is its owner's and carries no mark of ours. So all are asked about, with a short timeout.
  - name: persistentvolumeclaims.siterecovery.trilio.io
    failurePolicy: Ignore
    timeoutSeconds: 5
    sideEffects: None
    admissionReviewVersions: ["v1"]
    namespaceSelector:
      matchExpressions:
        - key: kubernetes.io/metadata.name
          operator: NotIn
          values:
            - kube-system
            - {{ .Release.Namespace }}
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: workload-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /persistentvolumeclaims
    rules:
      - apiGroups: [""]
        apiVersions: ["v1"]
        resources: ["persistentvolumeclaims"]
        operations: ["DELETE"]
        scope: Namespaced
  # A pod or VM that would write to a backing claim, bypassing DRBD. One without a claim is answered without a read.
  - name: claimusers.siterecovery.trilio.io
    failurePolicy: Ignore
    timeoutSeconds: 2
    sideEffects: None
    admissionReviewVersions: ["v1"]
    namespaceSelector:
      matchExpressions:
        - key: kubernetes.io/metadata.name
          operator: NotIn
          values:
            - kube-system
            - {{ .Release.Namespace }}
    # A failover does not wait for it. No label exempts an object: a copy of a protected VM's manifest has ours.
    matchConditions:
      - name: is-not-the-workload-manager
        expression: request.userInfo.username != 'system:serviceaccount:{{ .Release.Namespace }}:workload-control-plane'
      - name: spec-changes
        expression: oldObject == null || object.spec != oldObject.spec
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: workload-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /claimusers
    rules:
      - apiGroups: [""]
        apiVersions: ["v1"]
        resources: ["pods"]
        operations: ["CREATE"]
        scope: Namespaced
      - apiGroups: ["kubevirt.io"]
        apiVersions: ["*"]
        resources: ["virtualmachines"]
        operations: ["CREATE", "UPDATE"]
        scope: Namespaced
  # The product's namespaces are kept while VMs are protected. Deleting a VM's namespace gets a warning.
  - name: namespaces.siterecovery.trilio.io
    failurePolicy: Ignore
    timeoutSeconds: 5
    sideEffects: None
    admissionReviewVersions: ["v1"]
    namespaceSelector: {}
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: workload-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /namespaces
    rules:
      - apiGroups: [""]
        apiVersions: ["v1"]
        resources: ["namespaces"]
        operations: ["DELETE"]
        scope: Cluster
  # Deleting a CRD deletes all its objects. Other CRDs come here too, so the timeout is short.
  - name: customresourcedefinitions.siterecovery.trilio.io
    failurePolicy: Ignore
    timeoutSeconds: 5
    sideEffects: None
    admissionReviewVersions: ["v1"]
    namespaceSelector: {}
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: workload-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /customresourcedefinitions
    rules:
      - apiGroups: ["apiextensions.k8s.io"]
        apiVersions: ["v1"]
        resources: ["customresourcedefinitions"]
        operations: ["DELETE"]
        scope: Cluster
{{- end }}
