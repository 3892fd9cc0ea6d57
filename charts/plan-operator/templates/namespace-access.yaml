# Each of these permissions amounts to reading Secrets. The operator binds the role to itself where a plan is.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: plan-operator-namespace
  labels:
    {{- include "plan.labels" . | nindent 4 }}
rules:
  # The sites' kubeconfigs, and whether a Job's Secrets and their keys exist.
  - apiGroups: [""]
    resources: ["secrets"]
    verbs: ["get"]
  # Whether a Job's pod could start. It creates pods only as dry runs.
  - apiGroups: [""]
    resources: ["pods"]
    verbs: ["create"]
  - apiGroups: ["batch"]
    resources: ["jobs"]
    verbs: ["create"]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: plan-operator-grants
  labels:
    {{- include "plan.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: ["rbac.authorization.k8s.io"]
        apiVersions: ["v1"]
        resources: ["rolebindings"]
        operations: ["CREATE"]
      - apiGroups: ["admissionregistration.k8s.io"]
        apiVersions: ["v1"]
        resources: ["mutatingwebhookconfigurations"]
        operations: ["UPDATE"]
  matchConditions:
    - name: operator
      expression: request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:plan-operator'
  validations:
    - expression: >-
        request.resource.resource != 'rolebindings'
        || (has(object.metadata.labels) && 'farshore.io/plan-operator' in object.metadata.labels
        && object.roleRef.kind == 'ClusterRole' && object.roleRef.name == 'plan-operator-namespace'
        && object.subjects.all(it, it.kind == 'ServiceAccount' && it.name == 'plan-operator'
        && it.namespace == '{{ .Release.Namespace }}'))
      reason: Forbidden
      message: the plan operator may bind only the role plan-operator-namespace, to itself and with its label
    # A webhook for Secrets would read each one that is written.
    - expression: >-
        request.resource.resource != 'mutatingwebhookconfigurations' || !has(object.webhooks)
        || object.webhooks.all(new, oldObject.webhooks.exists(old, old.rules == new.rules))
      reason: Forbidden
      message: the plan operator may not change the rules of its webhooks
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: plan-operator-grants
  labels:
    {{- include "plan.labels" . | nindent 4 }}
spec:
  policyName: plan-operator-grants
  validationActions: ["Deny"]
---
# Its parameters are the plans in the binding's namespace, and the request is denied if there is none. Kubernetes decides that
# before any matchCondition, so only the label keeps other users' RoleBindings out of it.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: plan-operator-needs-a-plan
  labels:
    {{- include "plan.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  paramKind:
    apiVersion: farshore.io/v1alpha1
    kind: RecoveryPlan
  matchConstraints:
    objectSelector:
      matchExpressions:
        - key: farshore.io/plan-operator
          operator: Exists
    resourceRules:
      - apiGroups: ["rbac.authorization.k8s.io"]
        apiVersions: ["v1"]
        resources: ["rolebindings"]
        operations: ["CREATE"]
  validations:
    - expression: params != null
      reason: Forbidden
      message: the plan operator gets permissions only in a namespace with a RecoveryPlan
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: plan-operator-needs-a-plan
  labels:
    {{- include "plan.labels" . | nindent 4 }}
spec:
  policyName: plan-operator-needs-a-plan
  paramRef:
    selector: {}
    parameterNotFoundAction: Deny
  validationActions: ["Deny"]
