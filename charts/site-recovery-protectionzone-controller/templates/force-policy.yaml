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
---
# A group's rule and its witness have the manager create requests, so its author needs the permission to create them.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: site-recovery-rule
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: ["siterecovery.trilio.io"]
        apiVersions: ["v1alpha1"]
        resources: ["protectiongroups"]
        operations: ["CREATE", "UPDATE"]
  validations:
    - expression: >-
        !has(object.spec) || !has(object.spec.rule)
        || (oldObject != null && has(oldObject.spec) && has(oldObject.spec.rule) && oldObject.spec.rule == object.spec.rule)
        || authorizer.group('siterecovery.trilio.io').resource('protectionrequests').namespace(request.namespace).check('create').allowed()
      reason: Forbidden
      message: spec.rule takes the verb create on protectionrequests, which the role site-recovery-admin has
    - expression: >-
        !has(object.spec) || !has(object.spec.witness) || object.spec.witness.failover != 'Automatic'
        || (oldObject != null && has(oldObject.spec) && has(oldObject.spec.witness) && oldObject.spec.witness.failover == 'Automatic')
        || authorizer.group('siterecovery.trilio.io').resource('failoverrequests').namespace(request.namespace).check('create').allowed()
      reason: Forbidden
      message: an automatic spec.witness takes the verb create on failoverrequests, which the role site-recovery-admin has
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: site-recovery-rule
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
spec:
  policyName: site-recovery-rule
  validationActions: ["Deny"]
{{- end }}
