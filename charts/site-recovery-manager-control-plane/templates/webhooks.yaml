{{- if .Values.webhook.enabled }}
# What a person hears at once instead of reading it in a condition later. Every rule is checked again by a
# reconciler, or keeps a person from a mistake; none is needed to keep data. So failurePolicy is Fail only
# where nothing that the product, Kubernetes or a disaster has to finish goes through it while nobody
# answers: creations by people, and deletions that the same process has to finish anyway, since it holds
# their finalizers. All updates are Ignore: finalizers, role flips and desired states are updates.
#
# Apart from the last two, only the namespace of this zone is asked about: a hub has a manager for each zone, and one that is down
# must not stand in the way of another's. Kubernetes gives each namespace this label from 1.21 on; before,
# whoever wants the webhooks to be asked puts it on. Without it nothing is asked, and nothing is refused.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: site-recovery-manager-{{ .Values.zone.name }}
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
webhooks:
  # People make and delete them. A deletion waits for the manager in any case: it holds the finalizer.
  - name: made.protectionrequests.siterecovery.trilio.io
    failurePolicy: Fail
    {{- include "site-recovery.webhook" . | nindent 4 }}
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: manager-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /protectionrequests
    rules:
      - apiGroups: ["siterecovery.trilio.io"]
        apiVersions: ["v1alpha1"]
        resources: ["protectionrequests"]
        operations: ["CREATE", "DELETE"]
        scope: Namespaced
  # A failover flips roles by changing spec.sourceCluster; it must not stand still between two sites.
  - name: changed.protectionrequests.siterecovery.trilio.io
    failurePolicy: Ignore
    {{- include "site-recovery.webhook" . | nindent 4 }}
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: manager-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /protectionrequests
    rules:
      - apiGroups: ["siterecovery.trilio.io"]
        apiVersions: ["v1alpha1"]
        resources: ["protectionrequests"]
        operations: ["UPDATE"]
        scope: Namespaced
  # People make them. Their deletion has no rule.
  - name: made.protectiongroups.siterecovery.trilio.io
    failurePolicy: Fail
    {{- include "site-recovery.webhook" . | nindent 4 }}
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: manager-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /protectiongroups
    rules:
      - apiGroups: ["siterecovery.trilio.io"]
        apiVersions: ["v1alpha1"]
        resources: ["protectiongroups"]
        operations: ["CREATE"]
        scope: Namespaced
  # A failover stops and starts a group by changing spec.desiredState.
  - name: changed.protectiongroups.siterecovery.trilio.io
    failurePolicy: Ignore
    {{- include "site-recovery.webhook" . | nindent 4 }}
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: manager-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /protectiongroups
    rules:
      - apiGroups: ["siterecovery.trilio.io"]
        apiVersions: ["v1alpha1"]
        resources: ["protectiongroups"]
        operations: ["UPDATE"]
        scope: Namespaced
  # They come in a disaster. A manager that is about to be started again must find the request there, and
  # spec.abort must be heard.
  - name: failoverrequests.siterecovery.trilio.io
    failurePolicy: Ignore
    {{- include "site-recovery.webhook" . | nindent 4 }}
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: manager-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /failoverrequests
    rules:
      - apiGroups: ["siterecovery.trilio.io"]
        apiVersions: ["v1alpha1"]
        resources: ["failoverrequests"]
        operations: ["CREATE", "UPDATE"]
        scope: Namespaced
  # It answers a dry run with the plan.
  - name: restorerequests.siterecovery.trilio.io
    failurePolicy: Ignore
    {{- include "site-recovery.webhook" . | nindent 4 }}
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: manager-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /restorerequests
    rules:
      - apiGroups: ["siterecovery.trilio.io"]
        apiVersions: ["v1alpha1"]
        resources: ["restorerequests"]
        operations: ["CREATE"]
        scope: Namespaced
  # A test can wait.
  - name: made.testfailovers.siterecovery.trilio.io
    failurePolicy: Fail
    {{- include "site-recovery.webhook" . | nindent 4 }}
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: manager-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /testfailovers
    rules:
      - apiGroups: ["siterecovery.trilio.io"]
        apiVersions: ["v1alpha1"]
        resources: ["testfailovers"]
        operations: ["CREATE"]
        scope: Namespaced
  # The manager writes their status.
  - name: changed.testfailovers.siterecovery.trilio.io
    failurePolicy: Ignore
    {{- include "site-recovery.webhook" . | nindent 4 }}
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: manager-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /testfailovers
    rules:
      - apiGroups: ["siterecovery.trilio.io"]
        apiVersions: ["v1alpha1"]
        resources: ["testfailovers", "testfailovers/status"]
        operations: ["UPDATE"]
        scope: Namespaced
  # The zone controller makes the default policy while the manager may only be starting.
  - name: drbdreplicationpolicies.siterecovery.trilio.io
    failurePolicy: Ignore
    {{- include "site-recovery.webhook" . | nindent 4 }}
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: manager-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /drbdreplicationpolicies
    rules:
      - apiGroups: ["siterecovery.trilio.io"]
        apiVersions: ["v1alpha1"]
        resources: ["drbdreplicationpolicies"]
        operations: ["CREATE", "UPDATE", "DELETE"]
        scope: Namespaced
  # A zone whose manager does not run must stay one that can be changed and deleted. Nobody is asked about
  # the creation of a zone: there is no manager before.
  - name: protectionzones.siterecovery.trilio.io
    failurePolicy: Ignore
    {{- include "site-recovery.webhook" . | nindent 4 }}
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: manager-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /protectionzones
    rules:
      - apiGroups: ["siterecovery.trilio.io"]
        apiVersions: ["v1alpha1"]
        resources: ["protectionzones"]
        operations: ["UPDATE", "DELETE"]
        scope: Namespaced
  # Nothing of ours updates them; their CRD has the rule too, for API servers that know such rules.
  - name: rpoevents.siterecovery.trilio.io
    failurePolicy: Ignore
    {{- include "site-recovery.webhook" . | nindent 4 }}
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: manager-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /rpoevents
    rules:
      - apiGroups: ["siterecovery.trilio.io"]
        apiVersions: ["v1alpha1"]
        resources: ["rpoevents"]
        operations: ["UPDATE"]
        scope: Namespaced
  # Strict mode, which excludes paused requests, and network mappings.
  - name: strict.drbdreplicationpolicies.siterecovery.trilio.io
    failurePolicy: Ignore
    {{- include "site-recovery.webhook" . | nindent 4 }}
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: manager-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /strictpolicies
    rules:
      - apiGroups: ["siterecovery.trilio.io"]
        apiVersions: ["v1alpha1"]
        resources: ["drbdreplicationpolicies"]
        operations: ["CREATE", "UPDATE"]
        scope: Namespaced
  # The zone's kubeconfigs, while VMs are protected. No other Secret is sent to the manager or waits for it.
  - name: secrets.siterecovery.trilio.io
    failurePolicy: Ignore
    {{- include "site-recovery.webhook" . | nindent 4 }}
    objectSelector:
      matchExpressions:
        - key: siterecovery.trilio.io/cluster
          operator: Exists
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: manager-control-plane
        namespace: {{ .Release.Namespace }}
        port: 443
        path: /secrets
    rules:
      - apiGroups: [""]
        apiVersions: ["v1"]
        resources: ["secrets"]
        operations: ["DELETE"]
        scope: Namespaced
  # The zone's namespace and the zone controller's, while VMs are protected.
  - name: namespaces.siterecovery.trilio.io
    failurePolicy: Ignore
    timeoutSeconds: 5
    sideEffects: None
    admissionReviewVersions: ["v1"]
    namespaceSelector:
      matchExpressions:
        - key: kubernetes.io/metadata.name
          operator: In
          values:
            - {{ .Release.Namespace }}
            - {{ .Values.webhook.controllerNamespace | default "site-recovery-system" | quote }}
    clientConfig:
      caBundle: {{ .Values.webhook.caBundle }}
      service:
        name: manager-control-plane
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
        name: manager-control-plane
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
