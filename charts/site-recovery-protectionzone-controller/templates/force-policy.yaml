{{- if .Values.restrictForce }}
# `force` can cost data, so it is a right of its own. The API server checks it itself: no webhook has to be up.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: site-recovery-force
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: ["siterecovery.trilio.io"]
        apiVersions: ["v1alpha1"]
        resources: ["failoverrequests"]
        operations: ["CREATE", "UPDATE"]
  validations:
    - expression: >-
        !has(object.spec.force) || !object.spec.force
        || (oldObject != null && has(oldObject.spec.force) && oldObject.spec.force)
        || authorizer.requestResource.check('force').allowed()
      reason: Forbidden
      message: a forced failover takes the verb force on failoverrequests, which the role site-recovery-admin has
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: site-recovery-force
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
spec:
  policyName: site-recovery-force
  validationActions: ["Deny"]
{{- end }}
