# The manager sees its zone's namespace and nothing else of this cluster.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: manager-control-plane
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
rules:
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["protectionzones"]
    verbs: ["get", "list", "watch"]
  - apiGroups: ["siterecovery.trilio.io"]
    resources:
      - drbdreplicationpolicies
      - protectionrequests
      - protectiongroups
      - failoverrequests
      - testfailovers
    verbs: ["get", "list", "watch", "patch"]
  # For the groups that it adopts from a site.
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["protectiongroups"]
    verbs: ["create"]
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["replicationgroupstatuses", "rpoevents"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  - apiGroups: ["siterecovery.trilio.io"]
    resources:
      - drbdreplicationpolicies/status
      - protectionrequests/status
      - protectiongroups/status
      - failoverrequests/status
      - testfailovers/status
      - replicationgroupstatuses/status
    verbs: ["patch"]
  # A restore and a group's rule create ProtectionRequests, and a rule deletes its failed ones whose VMs are gone.
  # The zone's status lists the points of deleted groups.
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["restorerequests"]
    verbs: ["get", "list", "watch", "patch"]
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["restorerequests/status", "protectionzones/status"]
    verbs: ["patch"]
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["protectionrequests"]
    verbs: ["create", "delete"]
  # For a witness's automatic failover.
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["failoverrequests"]
    verbs: ["create"]
  # Your table of kinds.
  - apiGroups: [""]
    resources: ["configmaps"]
    resourceNames: ["farshore-kinds"]
    verbs: ["get"]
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
  # Kubeconfigs of the two workload clusters.
  - apiGroups: [""]
    resources: ["secrets"]
    verbs: ["get", "list", "watch"]
  # Its own namespace, by its UID.
  - apiGroups: [""]
    resources: ["namespaces"]
    verbs: ["get"]
  - apiGroups: ["coordination.k8s.io"]
    resources: ["leases"]
    verbs: ["get", "list", "watch", "create", "update", "delete"]
  - apiGroups: [""]
    resources: ["events"]
    verbs: ["create", "patch"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: manager-control-plane
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: manager-control-plane
subjects:
  - kind: ServiceAccount
    name: manager-control-plane
    namespace: {{ .Release.Namespace }}
