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
    verbs: ["update", "patch"]
  # It applies its own CRDs, which Helm does not upgrade.
  - apiGroups: ["apiextensions.k8s.io"]
    resources: ["customresourcedefinitions"]
    resourceNames: ["recoveryplans.farshore.io", "recoveryruns.farshore.io"]
    verbs: ["get", "create", "patch"]
  # The clusters that the engines know, against which it checks a plan's sites.
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["protectionzones"]
    verbs: ["list", "watch"]
  - apiGroups: ["testudo.softcdata.com"]
    resources: ["clusters"]
    verbs: ["list", "watch"]
  - apiGroups: ["ramendr.openshift.io"]
    resources: ["drclusters", "drpolicies"]
    verbs: ["get", "list", "watch"]
  # The progress of the resync that a restore's failback waits for.
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["protectionrequests"]
    verbs: ["list", "watch"]
  # The users that a probe may have on the hub.
  - apiGroups: [""]
    resources: ["namespaces"]
    verbs: ["get"]
  # Whether a Job's pod could start.
  - apiGroups: [""]
    resources: ["serviceaccounts", "configmaps", "persistentvolumeclaims", "services"]
    verbs: ["get"]
  - apiGroups: ["scheduling.k8s.io", "node.k8s.io", "storage.k8s.io"]
    resources: ["priorityclasses", "runtimeclasses", "csidrivers"]
    verbs: ["get"]
  # Each plan with a step dns has one DNSEndpoint. It gets its targets only from a run whose user may write it.
  - apiGroups: ["externaldns.k8s.io"]
    resources: ["dnsendpoints"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  - apiGroups: ["apiextensions.k8s.io"]
    resources: ["customresourcedefinitions"]
    resourceNames: ["dnsendpoints.externaldns.k8s.io"]
    verbs: ["get"]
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
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  - apiGroups: ["testudo.softcdata.com"]
    resources: ["disasterinstances", "disastergroups"]
    verbs: ["get", "list", "watch"]
  - apiGroups: ["testudo.softcdata.com"]
    resources: ["disasteroperations"]
    verbs: ["get", "list", "watch", "create", "patch"]
  - apiGroups: ["testudo.softcdata.com"]
    resources: ["disasterdrills"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  - apiGroups: ["ramendr.openshift.io"]
    resources: ["drplacementcontrols"]
    verbs: ["get", "list", "watch", "patch"]
  - apiGroups: ["ramendr.openshift.io"]
    resources: ["drtests"]
    verbs: ["get", "list", "watch", "create", "delete"]
  - apiGroups: ["batch"]
    resources: ["jobs"]
    verbs: ["get", "delete"]
  # The permissions of namespace-access.yaml. The admission policies there limit both rules.
  - apiGroups: ["rbac.authorization.k8s.io"]
    resources: ["rolebindings"]
    verbs: ["get", "create"]
  - apiGroups: ["rbac.authorization.k8s.io"]
    resources: ["clusterroles"]
    resourceNames: ["plan-operator-namespace"]
    verbs: ["bind"]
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
  - apiGroups: [""]
    resources: ["secrets"]
    resourceNames: ["plan-operator-webhook"]
    verbs: ["get"]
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
---
# The hub's epoch, which all engines share.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: plan-operator-hub-record
  namespace: kube-system
  labels:
    {{- include "plan.labels" . | nindent 4 }}
rules:
  - apiGroups: ["coordination.k8s.io"]
    resources: ["leases"]
    resourceNames: ["farshore-hub"]
    verbs: ["get"]
  # Its UID is the hub's identity.
  - apiGroups: [""]
    resources: ["namespaces"]
    resourceNames: ["kube-system"]
    verbs: ["get"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: plan-operator-hub-record
  namespace: kube-system
  labels:
    {{- include "plan.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: plan-operator-hub-record
subjects:
  - kind: ServiceAccount
    name: plan-operator
    namespace: {{ .Release.Namespace }}
