apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Release.Name }}-protectionzone-controller
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
rules:
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["protectionzones"]
    verbs: ["get", "list", "watch", "patch"]
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["protectionzones/status"]
    verbs: ["patch"]
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["protectionzones/finalizers"]
    verbs: ["update"]
  - apiGroups: ["apiextensions.k8s.io"]
    resources: ["customresourcedefinitions"]
    verbs: ["get", "list", "watch", "create", "patch"]
  # The UIDs of the zone's namespace and of kube-system. After a hand-over, an annotation keeps the zone's identity.
  - apiGroups: [""]
    resources: ["namespaces"]
    verbs: ["get", "patch"]
  # Kubeconfigs of the workload clusters, the managers' webhook certificates, and Helm's records of what was
  # installed, in the zones' namespaces.
  - apiGroups: [""]
    resources: ["secrets"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  # Which authorities the managers' webhooks are verified with.
  - apiGroups: ["admissionregistration.k8s.io"]
    resources: ["validatingwebhookconfigurations"]
    verbs: ["get"]
  # What the manager's chart consists of.
  - apiGroups: [""]
    resources: ["serviceaccounts"]
    verbs: ["get", "create", "patch", "delete"]
  - apiGroups: [""]
    resources: ["services"]
    verbs: ["get", "create", "patch", "delete"]
  - apiGroups: ["admissionregistration.k8s.io"]
    resources: ["validatingwebhookconfigurations"]
    verbs: ["get", "create", "patch", "delete"]
  - apiGroups: ["apps"]
    resources: ["deployments"]
    verbs: ["get", "create", "patch", "delete"]
  - apiGroups: ["rbac.authorization.k8s.io"]
    resources: ["roles", "rolebindings"]
    verbs: ["get", "create", "patch", "delete"]
  - apiGroups: ["monitoring.coreos.com"]
    resources: ["podmonitors", "prometheusrules"]
    resourceNames: ["site-recovery-manager"]
    verbs: ["get", "create", "patch", "delete"]
  # What the manager is granted: Kubernetes lets nobody grant what they do not hold.
  - apiGroups: ["siterecovery.trilio.io"]
    resources:
      - drbdreplicationpolicies
      - protectionrequests
      - protectiongroups
      - failoverrequests
      - testfailovers
      - restorerequests
    verbs: ["get", "list", "watch", "patch"]
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["replicationgroupstatuses", "rpoevents"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  - apiGroups: [""]
    resources: ["configmaps"]
    resourceNames: ["farshore-kinds"]
    verbs: ["get"]
  # What else it does in a zone's namespace: the default policy. The manager creates the groups that it adopts,
  # and the requests of restored VMs and of the groups' rules and witnesses.
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["drbdreplicationpolicies", "protectiongroups", "protectionrequests", "failoverrequests"]
    verbs: ["create"]
  # A rule deletes its failed requests whose VMs are gone.
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["protectionrequests"]
    verbs: ["delete"]
  - apiGroups: ["siterecovery.trilio.io"]
    resources:
      - drbdreplicationpolicies/status
      - protectionrequests/status
      - protectiongroups/status
      - failoverrequests/status
      - testfailovers/status
      - restorerequests/status
      - replicationgroupstatuses/status
    verbs: ["patch"]
  # To own what they make: Kubernetes asks for this verb of whoever blocks an owner's deletion.
  - apiGroups: ["siterecovery.trilio.io"]
    resources:
      - protectionrequests/finalizers
      - protectiongroups/finalizers
      - replicationgroupstatuses/finalizers
    verbs: ["update"]
  - apiGroups: ["drbd.io"]
    resources: ["drbdvolumes"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  - apiGroups: ["drbd.io"]
    resources: ["drbdvolumes/status"]
    verbs: ["patch"]
  - apiGroups: ["coordination.k8s.io"]
    resources: ["leases"]
    verbs: ["get", "list", "watch", "create", "update", "delete"]
  - apiGroups: [""]
    resources: ["events"]
    verbs: ["create", "patch"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ .Release.Name }}-protectionzone-controller
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ .Release.Name }}-protectionzone-controller
subjects:
  - kind: ServiceAccount
    name: protectionzone-controller
    namespace: {{ .Release.Namespace }}
---
# A zone's manager reads this CRD: while it is being deleted, a deleted request does not unprotect its VM. The managers'
# namespaces are not known here, so every ServiceAccount may. The alternative is a controller that writes ClusterRoleBindings.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Release.Name }}-crd-reader
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
rules:
  - apiGroups: ["apiextensions.k8s.io"]
    resources: ["customresourcedefinitions"]
    resourceNames:
      - protectionrequests.siterecovery.trilio.io
      - protectiongroups.siterecovery.trilio.io
    verbs: ["get"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ .Release.Name }}-crd-reader
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ .Release.Name }}-crd-reader
subjects:
  - apiGroup: rbac.authorization.k8s.io
    kind: Group
    name: system:serviceaccounts
