apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: ramen-dr-cluster
  labels:
    {{- include "ramen-dr-cluster.labels" . | nindent 4 }}
rules:
  - apiGroups: ["ramendr.openshift.io"]
    resources: ["volumereplicationgroups"]
    verbs: ["get", "list", "watch", "patch"]
  - apiGroups: ["ramendr.openshift.io"]
    resources: ["drclusterconfigs", "protectedvolumereplicationgrouplists"]
    verbs: ["get", "list", "watch"]
  - apiGroups: ["ramendr.openshift.io"]
    resources: ["volumereplicationgroups/status", "drclusterconfigs/status", "protectedvolumereplicationgrouplists/status"]
    verbs: ["update"]
  # A relocation deletes the PVCs of a removed StatefulSet. No PV is ever deleted.
  - apiGroups: ["apps"]
    resources: ["statefulsets"]
    verbs: ["list"]
  - apiGroups: [""]
    resources: ["persistentvolumeclaims"]
    verbs: ["list", "watch", "create", "patch", "delete"]
  - apiGroups: [""]
    resources: ["persistentvolumes"]
    verbs: ["get", "list", "watch", "create", "patch"]
  - apiGroups: [""]
    resources: ["pods"]
    verbs: ["list", "watch"]
  - apiGroups: ["storage.k8s.io"]
    resources: ["volumeattachments"]
    verbs: ["get", "list", "watch"]
  - apiGroups: ["replication.storage.openshift.io"]
    resources: ["volumereplications"]
    verbs: ["list", "watch", "create", "patch", "delete"]
  - apiGroups: ["replication.storage.openshift.io"]
    resources: ["volumegroupreplications"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  - apiGroups: ["replication.storage.openshift.io"]
    resources: ["volumegroupreplicationcontents"]
    verbs: ["get", "list", "watch", "create", "delete"]
  - apiGroups: ["storage.k8s.io"]
    resources: ["storageclasses"]
    verbs: ["list", "watch"]
  - apiGroups: ["replication.storage.openshift.io"]
    resources: ["volumereplicationclasses", "volumegroupreplicationclasses"]
    verbs: ["list", "watch"]
  - apiGroups: ["csiaddons.openshift.io"]
    resources: ["networkfenceclasses", "csiaddonsnodes"]
    verbs: ["list", "watch"]
  # To remove the finalizer that RamenDR has left.
  - apiGroups: ["ramendr.openshift.io"]
    resources: ["drclusterconfigs"]
    verbs: ["patch"]
  - apiGroups: ["snapshot.storage.k8s.io"]
    resources: ["volumesnapshotclasses"]
    verbs: ["list", "watch"]
  - apiGroups: ["groupsnapshot.storage.k8s.io"]
    resources: ["volumegroupsnapshotclasses"]
    verbs: ["list", "watch"]
  # To report a CRD that lacks fields.
  - apiGroups: ["apiextensions.k8s.io"]
    resources: ["customresourcedefinitions"]
    verbs: ["get", "list", "watch"]
  - apiGroups: [""]
    resources: ["events"]
    verbs: ["create", "patch"]
  {{- /* With --reuse-values, the values of release 0.1.0 lack the key. */}}
  {{- $settings := default .Values.config .Values.config.kubeObjectProtection }}
  {{- if $settings.disabled }}
  {{- else }}
  # kubeObjectProtection. Velero's namespace may not exist yet, so these cannot be in a Role there.
  - apiGroups: ["velero.io"]
    resources: ["backups", "restores"]
    verbs: ["list", "watch", "create", "delete"]
  - apiGroups: ["velero.io"]
    resources: ["backupstoragelocations"]
    verbs: ["list", "watch", "create", "patch", "delete"]
  {{- if .Values.config.s3StoreProfiles }}
  - apiGroups: [""]
    resources: ["secrets"]
    verbs: ["create"]
  - apiGroups: [""]
    resources: ["secrets"]
    resourceNames:
      {{- range .Values.config.s3StoreProfiles }}
      - {{ printf "v%s" .s3SecretRef.name | quote }}
      {{- end }}
    verbs: ["get", "patch", "delete"]
  {{- end }}
  # To report those that a capture needs and the standby lacks.
  - apiGroups: ["scheduling.k8s.io"]
    resources: ["priorityclasses"]
    verbs: ["get"]
  - apiGroups: ["node.k8s.io"]
    resources: ["runtimeclasses"]
    verbs: ["get"]
  - apiGroups: ["storage.k8s.io"]
    resources: ["csidrivers"]
    verbs: ["get"]
  - apiGroups: ["networking.k8s.io"]
    resources: ["ingressclasses"]
    verbs: ["get"]
  - apiGroups: ["rbac.authorization.k8s.io"]
    resources: ["clusterroles"]
    verbs: ["get"]
  # The hooks of Recipes.
  - apiGroups: [""]
    resources: ["pods/exec"]
    verbs: ["get", "create"]
  - apiGroups: ["apps"]
    resources: ["deployments", "statefulsets"]
    verbs: ["list", "patch"]
  - apiGroups: ["apps"]
    resources: ["daemonsets", "replicasets"]
    verbs: ["list"]
  - apiGroups: ["batch"]
    resources: ["jobs"]
    verbs: ["get", "list", "create", "patch", "delete"]
  - apiGroups: ["ramendr.openshift.io"]
    resources: ["recipes"]
    verbs: ["create", "delete"]
  {{- end }}
  - apiGroups: ["ramendr.openshift.io"]
    resources: ["recipes"]
    verbs: ["list", "watch"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: ramen-dr-cluster
  labels:
    {{- include "ramen-dr-cluster.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: ramen-dr-cluster
subjects:
  - kind: ServiceAccount
    name: ramen-dr-cluster
    namespace: {{ .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: ramen-dr-cluster
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ramen-dr-cluster.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: ["configmaps"]
    verbs: ["get", "list", "watch"]
  - apiGroups: [""]
    resources: ["secrets"]
    verbs: ["get"]
  - apiGroups: ["coordination.k8s.io"]
    resources: ["leases"]
    verbs: ["get", "create", "update"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: ramen-dr-cluster
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ramen-dr-cluster.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: ramen-dr-cluster
subjects:
  - kind: ServiceAccount
    name: ramen-dr-cluster
    namespace: {{ .Release.Namespace }}
