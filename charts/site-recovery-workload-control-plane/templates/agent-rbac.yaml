# The hub lets the agents read the shared secrets, by name, with a Role in each namespace that has a protected VM.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "site-recovery.agent.name" . }}
  labels:
    {{- include "site-recovery.agent.labels" . | nindent 4 }}
rules:
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["drbdresources"]
    verbs: ["get", "list", "watch", "patch"]
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["drbdresources/status"]
    verbs: ["patch"]
  # To own what it makes: Kubernetes asks for this verb of whoever blocks an owner's deletion.
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["drbdresources/finalizers"]
    verbs: ["update"]
  # The startup taint of its own node.
  - apiGroups: [""]
    resources: ["nodes"]
    verbs: ["get", "patch"]
  # Frontend volumes.
  - apiGroups: [""]
    resources: ["persistentvolumes", "persistentvolumeclaims"]
    verbs: ["get", "create", "patch", "delete"]
  - apiGroups: [""]
    resources: ["persistentvolumeclaims"]
    verbs: ["list", "watch"]
  # Anchor pods, for the devices of their volumes.
  - apiGroups: [""]
    resources: ["pods"]
    verbs: ["get", "list", "watch"]
  - apiGroups: [""]
    resources: ["events"]
    verbs: ["create", "patch"]
  {{- if .Values.openshift }}
  - apiGroups: ["security.openshift.io"]
    resources: ["securitycontextconstraints"]
    resourceNames: ["privileged"]
    verbs: ["use"]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "site-recovery.agent.name" . }}
  labels:
    {{- include "site-recovery.agent.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "site-recovery.agent.name" . }}
subjects:
  - kind: ServiceAccount
    name: drbd-node-agent
    namespace: {{ .Release.Namespace }}
---
# Each agent renews a Lease, with a report of its node.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: drbd-node-agent
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "site-recovery.agent.labels" . | nindent 4 }}
rules:
  - apiGroups: ["coordination.k8s.io"]
    resources: ["leases"]
    verbs: ["get", "create", "update"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: drbd-node-agent
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "site-recovery.agent.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: drbd-node-agent
subjects:
  - kind: ServiceAccount
    name: drbd-node-agent
    namespace: {{ .Release.Namespace }}
