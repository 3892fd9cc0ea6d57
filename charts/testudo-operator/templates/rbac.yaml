apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: testudo-operator
  labels:
    {{- include "testudo.labels" . | nindent 4 }}
rules:
  - apiGroups: ["testudo.softcdata.com"]
    resources: ["clusters", "disasterconfigs"]
    verbs: ["get", "list", "watch", "patch"]
  - apiGroups: ["testudo.softcdata.com"]
    resources: ["clusters/status", "disasterconfigs/status"]
    verbs: ["update", "patch"]
  # Helm does not upgrade CRDs, so the operator applies its own.
  - apiGroups: ["apiextensions.k8s.io"]
    resources: ["customresourcedefinitions"]
    resourceNames:
      - appbackups.testudo.softcdata.com
      - apprestores.testudo.softcdata.com
      - backuppolicies.testudo.softcdata.com
      - backuprestorestatisticses.testudo.softcdata.com
      - clusters.testudo.softcdata.com
      - datasyncs.testudo.softcdata.com
      - disasterbackups.testudo.softcdata.com
      - disasterconfigs.testudo.softcdata.com
      - disasterdrills.testudo.softcdata.com
      - disastergroups.testudo.softcdata.com
      - disasterinstances.testudo.softcdata.com
      - disasterjobs.testudo.softcdata.com
      - disasteroperations.testudo.softcdata.com
      - disasterpolicies.testudo.softcdata.com
      - operatorruntimeconfigs.testudo.softcdata.com
      - resourcesyncs.testudo.softcdata.com
      - storagerepositories.testudo.softcdata.com
    verbs: ["get", "create", "patch"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: testudo-operator
  labels:
    {{- include "testudo.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: testudo-operator
subjects:
  - kind: ServiceAccount
    name: testudo-operator
    namespace: {{ .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: testudo-operator
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "testudo.labels" . | nindent 4 }}
rules:
  - apiGroups: ["testudo.softcdata.com"]
    resources:
      - storagerepositories
      - disasterpolicies
      - disasterinstances
      - datasyncs
      - resourcesyncs
      - appbackups
      - apprestores
      - disasteroperations
      - disasterdrills
      - disastergroups
      - backuprestorestatisticses
      - operatorruntimeconfigs
    verbs: ["get", "list", "watch", "patch"]
  - apiGroups: ["testudo.softcdata.com"]
    resources:
      - storagerepositories/status
      - disasterpolicies/status
      - disasterinstances/status
      - datasyncs/status
      - resourcesyncs/status
      - appbackups/status
      - apprestores/status
      - disasteroperations/status
      - disasterdrills/status
      - disastergroups/status
      - backuprestorestatisticses/status
      - operatorruntimeconfigs/status
    verbs: ["update", "patch"]
  - apiGroups: ["testudo.softcdata.com"]
    resources: ["datasyncs", "resourcesyncs", "appbackups", "apprestores", "disasteroperations"]
    verbs: ["create", "delete"]
  - apiGroups: ["testudo.softcdata.com"]
    resources: ["backuprestorestatisticses"]
    verbs: ["create"]
  # Kubeconfigs and the keys of object stores.
  - apiGroups: [""]
    resources: ["secrets"]
    verbs: ["get"]
  # The records of syncs and instances, and your table of kinds.
  - apiGroups: [""]
    resources: ["configmaps"]
    verbs: ["get", "list", "create", "patch", "delete"]
  - apiGroups: [""]
    resources: ["events"]
    verbs: ["create", "patch"]
  - apiGroups: ["coordination.k8s.io"]
    resources: ["leases"]
    verbs: ["get", "create", "update"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: testudo-operator
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "testudo.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: testudo-operator
subjects:
  - kind: ServiceAccount
    name: testudo-operator
    namespace: {{ .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: testudo-operator-events
  namespace: default
  labels:
    {{- include "testudo.labels" . | nindent 4 }}
rules:
  # Kubernetes keeps the events of cluster-scoped objects in this namespace.
  - apiGroups: [""]
    resources: ["events"]
    verbs: ["create", "patch"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: testudo-operator-events
  namespace: default
  labels:
    {{- include "testudo.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: testudo-operator-events
subjects:
  - kind: ServiceAccount
    name: testudo-operator
    namespace: {{ .Release.Namespace }}
---
# The hub's epoch, which all engines share. RBAC cannot limit `create` to a name.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: testudo-operator-hub-record
  namespace: kube-system
  labels:
    {{- include "testudo.labels" . | nindent 4 }}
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
  name: testudo-operator-hub-record
  namespace: kube-system
  labels:
    {{- include "testudo.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: testudo-operator-hub-record
subjects:
  - kind: ServiceAccount
    name: testudo-operator
    namespace: {{ .Release.Namespace }}
