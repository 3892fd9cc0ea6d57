apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: ramen-hub
  labels:
    {{- include "ramen-hub.labels" . | nindent 4 }}
rules:
  - apiGroups: ["ramendr.openshift.io"]
    resources: ["drpolicies", "drclusters", "drtests"]
    verbs: ["get", "list", "watch", "patch"]
  # A DRPC is deleted with its placement.
  - apiGroups: ["ramendr.openshift.io"]
    resources: ["drplacementcontrols"]
    verbs: ["get", "list", "watch", "patch", "delete"]
  - apiGroups: ["ramendr.openshift.io"]
    resources: ["drglobalgroups"]
    verbs: ["get", "list", "watch", "create", "delete"]
  - apiGroups: ["ramendr.openshift.io"]
    resources: ["drpolicies/status", "drclusters/status", "drplacementcontrols/status", "drglobalgroups/status", "drtests/status"]
    verbs: ["update"]
  # To store what an upgrade has migrated.
  - apiGroups: ["ramendr.openshift.io"]
    resources: ["drclusters/status", "drplacementcontrols/status"]
    verbs: ["patch"]
  - apiGroups: ["cluster.open-cluster-management.io"]
    resources: ["placements"]
    verbs: ["get", "list", "watch", "patch"]
  - apiGroups: ["cluster.open-cluster-management.io"]
    resources: ["placementdecisions"]
    verbs: ["list", "watch", "create", "patch"]
  - apiGroups: ["cluster.open-cluster-management.io"]
    resources: ["placementdecisions/status"]
    verbs: ["patch"]
  - apiGroups: ["apps.open-cluster-management.io"]
    resources: ["placementrules"]
    verbs: ["get", "list", "watch", "patch"]
  - apiGroups: ["apps.open-cluster-management.io"]
    resources: ["placementrules/status"]
    verbs: ["patch"]
  - apiGroups: ["argoproj.io"]
    resources: ["applicationsets"]
    verbs: ["list"]
  # It keeps its own CRDs current, which Helm does not.
  - apiGroups: ["apiextensions.k8s.io"]
    resources: ["customresourcedefinitions"]
    verbs: ["get", "list", "watch"]
  - apiGroups: ["apiextensions.k8s.io"]
    resources: ["customresourcedefinitions"]
    resourceNames:
      - drclusters.ramendr.openshift.io
      - drglobalgroups.ramendr.openshift.io
      - drplacementcontrols.ramendr.openshift.io
      - drpolicies.ramendr.openshift.io
      - drtests.ramendr.openshift.io
    verbs: ["create", "patch"]
  - apiGroups: [""]
    resources: ["events"]
    verbs: ["create", "patch"]
  {{- if eq .Values.transport "ocm" }}
  - apiGroups: ["cluster.open-cluster-management.io"]
    resources: ["managedclusters"]
    verbs: ["get", "list", "watch"]
  - apiGroups: ["work.open-cluster-management.io"]
    resources: ["manifestworks"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  - apiGroups: ["view.open-cluster-management.io"]
    resources: ["managedclusterviews"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: ramen-hub
  labels:
    {{- include "ramen-hub.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: ramen-hub
subjects:
  - kind: ServiceAccount
    name: ramen-hub
    namespace: {{ .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: ramen-hub
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ramen-hub.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: ["configmaps"]
    verbs: ["get", "list", "watch"]
  # It creates the key for VolSync.
  - apiGroups: [""]
    resources: ["secrets"]
    verbs: ["get", "create"]
  - apiGroups: ["coordination.k8s.io"]
    resources: ["leases"]
    verbs: ["get", "create", "update"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: ramen-hub
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ramen-hub.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: ramen-hub
subjects:
  - kind: ServiceAccount
    name: ramen-hub
    namespace: {{ .Release.Namespace }}
---
# The hub's epoch, which all engines share. RBAC cannot limit `create` to a name.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: ramen-hub-record
  namespace: kube-system
  labels:
    {{- include "ramen-hub.labels" . | nindent 4 }}
rules:
  - apiGroups: ["coordination.k8s.io"]
    resources: ["leases"]
    verbs: ["create"]
  - apiGroups: ["coordination.k8s.io"]
    resources: ["leases"]
    resourceNames: ["farshore-hub"]
    verbs: ["get", "update"]
  # Its UID is the hub's identity.
  - apiGroups: [""]
    resources: ["namespaces"]
    resourceNames: ["kube-system"]
    verbs: ["get"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: ramen-hub-record
  namespace: kube-system
  labels:
    {{- include "ramen-hub.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: ramen-hub-record
subjects:
  - kind: ServiceAccount
    name: ramen-hub
    namespace: {{ .Release.Namespace }}
