{{- /* Roles for people; the chart binds none. Testudo's Clusters are left out: one can hold a credential. */}}
{{- define "console.viewer" -}}
- apiGroups: ["siterecovery.trilio.io"]
  resources: ["protectionzones", "protectionrequests", "protectiongroups", "failoverrequests", "testfailovers", "restorerequests", "replicationgroupstatuses", "rpoevents"]
  verbs: ["get", "list", "watch"]
- apiGroups: ["testudo.softcdata.com"]
  resources: ["disasterconfigs", "disasterinstances", "disastergroups", "disasterpolicies", "datasyncs", "disasteroperations", "disasterdrills"]
  verbs: ["get", "list", "watch"]
- apiGroups: ["ramendr.openshift.io"]
  resources: ["drclusters", "drpolicies", "drplacementcontrols", "drtests"]
  verbs: ["get", "list", "watch"]
- apiGroups: ["farshore.io"]
  resources: ["recoveryplans", "recoveryruns"]
  verbs: ["get", "list", "watch"]
- apiGroups: ["coordination.k8s.io"]
  resources: ["leases"]
  resourceNames: ["protectionzone-controller", "tsr-manager", "testudo-operator", "ramen-hub", "plan-operator"]
  verbs: ["list", "watch"]
- apiGroups: [""]
  resources: ["events"]
  verbs: ["list", "watch"]
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: farshore-console-viewer
  labels:
    {{- include "console.labels" . | nindent 4 }}
rules:
  {{- include "console.viewer" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: farshore-console-operator
  labels:
    {{- include "console.labels" . | nindent 4 }}
rules:
  {{- include "console.viewer" . | nindent 2 }}
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["failoverrequests", "testfailovers", "restorerequests"]
    verbs: ["create", "patch"]
  - apiGroups: ["testudo.softcdata.com"]
    resources: ["disasteroperations", "disasterdrills"]
    verbs: ["create", "patch"]
  - apiGroups: ["ramendr.openshift.io"]
    resources: ["drplacementcontrols"]
    verbs: ["patch"]
  - apiGroups: ["ramendr.openshift.io"]
    resources: ["drtests"]
    verbs: ["create", "patch"]
  - apiGroups: ["farshore.io"]
    resources: ["recoveryruns"]
    verbs: ["create", "patch"]
  # A run may then do what the plan's author has written into it and may do: its Jobs, probes and DNS steps.
  - apiGroups: ["farshore.io"]
    resources: ["recoveryplans"]
    verbs: ["run"]
  # The console's audit Events are made with the user's token too.
  - apiGroups: [""]
    resources: ["events"]
    verbs: ["create"]
