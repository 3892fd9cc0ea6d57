apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: plan-operator
  labels:
    {{- include "plan.labels" . | nindent 4 }}
rules:
  - apiGroups: ["farshore.io"]
    resources: ["recoveryplans"]
    verbs: ["get", "list", "watch", "patch"]
  - apiGroups: ["farshore.io"]
    resources: ["recoveryruns"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  - apiGroups: ["farshore.io"]
    resources: ["recoveryplans/status", "recoveryruns/status"]
    verbs: ["update"]
  # It uses all below only after it has checked that the run's user may do the same.
  - apiGroups: ["authorization.k8s.io"]
    resources: ["subjectaccessreviews"]
    verbs: ["create"]
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["protectiongroups"]
    verbs: ["get", "list", "watch"]
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["failoverrequests"]
    verbs: ["get", "list", "watch", "create", "patch"]
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["testfailovers"]
    verbs: ["get", "list", "watch", "create", "delete"]
  - apiGroups: ["testudo.softcdata.com"]
    resources: ["disasterinstances", "disastergroups"]
    verbs: ["get", "list", "watch"]
  - apiGroups: ["testudo.softcdata.com"]
    resources: ["disasteroperations"]
    verbs: ["get", "list", "watch", "create", "patch"]
  - apiGroups: ["testudo.softcdata.com"]
    resources: ["disasterdrills"]
    verbs: ["get", "list", "watch", "create", "delete"]
  - apiGroups: ["ramendr.openshift.io"]
    resources: ["drplacementcontrols"]
    verbs: ["get", "list", "watch", "patch"]
  - apiGroups: ["batch"]
    resources: ["jobs"]
    verbs: ["get", "create", "delete"]
  # The sites' kubeconfigs.
  - apiGroups: [""]
    resources: ["secrets"]
    verbs: ["get"]
  - apiGroups: [""]
    resources: ["events"]
    verbs: ["create", "patch"]
  # It sets the caBundle.
  - apiGroups: ["admissionregistration.k8s.io"]
    resources: ["mutatingwebhookconfigurations"]
    resourceNames: ["plan-operator"]
    verbs: ["get", "update"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: plan-operator
  labels:
    {{- include "plan.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: plan-operator
subjects:
  - kind: ServiceAccount
    name: plan-operator
    namespace: {{ .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: plan-operator
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "plan.labels" . | nindent 4 }}
rules:
  # The webhooks' certificate.
  - apiGroups: [""]
    resources: ["secrets"]
    verbs: ["create"]
  - apiGroups: ["coordination.k8s.io"]
    resources: ["leases"]
    verbs: ["get", "create", "update"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: plan-operator
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "plan.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: plan-operator
subjects:
  - kind: ServiceAccount
    name: plan-operator
    namespace: {{ .Release.Namespace }}
