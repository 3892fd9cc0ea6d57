apiVersion: v1
kind: Service
metadata:
  name: plan-operator
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "plan.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "plan.selector" . | nindent 4 }}
  ports:
    - name: webhook
      port: 443
      targetPort: webhook
---
# These record who asks. Without them, a run could name any user.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata:
  name: plan-operator
  labels:
    {{- include "plan.labels" . | nindent 4 }}
webhooks:
  - name: recoveryplans.farshore.io
    admissionReviewVersions: ["v1"]
    sideEffects: None
    failurePolicy: Fail
    timeoutSeconds: 15
    clientConfig:
      service:
        name: plan-operator
        namespace: {{ .Release.Namespace }}
        path: /recoveryplans
    rules:
      - apiGroups: ["farshore.io"]
        apiVersions: ["v1alpha1"]
        resources: ["recoveryplans"]
        operations: ["CREATE", "UPDATE"]
    # Its finalizer can be removed while the operator is down. Only the stored object counts: a sent one can have any timestamp.
    matchConditions:
      - name: is-not-being-deleted
        expression: oldObject == null || !has(oldObject.metadata.deletionTimestamp) || object.spec != oldObject.spec
  - name: recoveryruns.farshore.io
    admissionReviewVersions: ["v1"]
    sideEffects: None
    failurePolicy: Fail
    timeoutSeconds: 15
    clientConfig:
      service:
        name: plan-operator
        namespace: {{ .Release.Namespace }}
        path: /recoveryruns
    rules:
      - apiGroups: ["farshore.io"]
        apiVersions: ["v1alpha1"]
        resources: ["recoveryruns"]
        operations: ["CREATE", "UPDATE"]
    # Its finalizer can be removed while the operator is down.
    matchConditions:
      - name: spec-changes
        expression: >-
          oldObject == null || object.spec != oldObject.spec ||
          (has(object.metadata.annotations) && 'farshore.io/aborted-by' in object.metadata.annotations ? object.metadata.annotations['farshore.io/aborted-by'] : '') !=
          (has(oldObject.metadata.annotations) && 'farshore.io/aborted-by' in oldObject.metadata.annotations ? oldObject.metadata.annotations['farshore.io/aborted-by'] : '')
