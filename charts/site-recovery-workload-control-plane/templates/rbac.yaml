# Creating pods and changing VMs amount to reading Secrets. The hub grants both with a Role in each namespace that has a protected VM.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Release.Name }}-workload-control-plane
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
rules:
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["drbdresources", "protectiongroups"]
    verbs: ["get", "list", "watch", "patch"]
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["drbdresources/status", "protectiongroups/status"]
    verbs: ["patch"]
  # To own what it makes: Kubernetes asks for this verb of whoever blocks an owner's deletion.
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["drbdresources/finalizers"]
    verbs: ["update"]
  - apiGroups: ["kubevirt.io"]
    resources: ["virtualmachines"]
    verbs: ["get", "list", "watch"]
  - apiGroups: ["kubevirt.io"]
    resources: ["virtualmachineinstances"]
    verbs: ["get", "list", "watch"]
  # Backing and metadata volumes, and the pods that keep them attached.
  - apiGroups: [""]
    resources: ["pods"]
    verbs: ["get", "list", "watch", "delete"]
  # Patched to enlarge the claims of a disk that was grown on the other side.
  - apiGroups: [""]
    resources: ["persistentvolumeclaims"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  # To choose a node that can reach the volumes.
  - apiGroups: [""]
    resources: ["nodes"]
    verbs: ["get", "list", "watch"]
  - apiGroups: [""]
    resources: ["persistentvolumes"]
    verbs: ["get"]
  - apiGroups: ["storage.k8s.io"]
    resources: ["storageclasses"]
    verbs: ["list"]
  # A recovery point keeps those that select its VM.
  - apiGroups: ["networking.k8s.io"]
    resources: ["networkpolicies"]
    verbs: ["list"]
  # A restore imports a recovery point's snapshots, and gives their clones to the VM's claims.
  - apiGroups: [""]
    resources: ["persistentvolumes"]
    verbs: ["list", "patch"]
  - apiGroups: ["snapshot.storage.k8s.io"]
    resources: ["volumesnapshotcontents"]
    verbs: ["get", "create", "delete"]
  {{- if .Values.webhook.enabled }}
  {{- if .Values.webhook.mutating }}
  # Snapshots and clones of protected VMs.
  - apiGroups: ["snapshot.kubevirt.io"]
    resources: ["virtualmachinesnapshots"]
    verbs: ["get", "create"]
  - apiGroups: ["clone.kubevirt.io"]
    resources: ["virtualmachineclones"]
    verbs: ["get"]
  - apiGroups: ["cdi.kubevirt.io"]
    resources: ["storageprofiles"]
    verbs: ["list"]
  - apiGroups: ["snapshot.storage.k8s.io"]
    resources: ["volumesnapshotclasses"]
    verbs: ["list"]
  {{- end }}
  {{- end }}
  # Listed to report why a claim is Pending.
  - apiGroups: [""]
    resources: ["events"]
    verbs: ["list", "create", "patch"]
  {{- if .Values.openshift }}
  # An anchor that mounts a VM's claim must keep KubeVirt's group, which the restricted constraints would replace.
  - apiGroups: ["security.openshift.io"]
    resources: ["securitycontextconstraints"]
    resourceNames: ["privileged"]
    verbs: ["use"]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ .Release.Name }}-workload-control-plane
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ .Release.Name }}-workload-control-plane
subjects:
  - kind: ServiceAccount
    name: workload-control-plane
    namespace: {{ .Release.Namespace }}
---
# Leader election, and the node agents' Leases.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: workload-control-plane
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
rules:
  - apiGroups: ["coordination.k8s.io"]
    resources: ["leases"]
    verbs: ["get", "list", "watch", "create", "update"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: workload-control-plane
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: workload-control-plane
subjects:
  - kind: ServiceAccount
    name: workload-control-plane
    namespace: {{ .Release.Namespace }}
