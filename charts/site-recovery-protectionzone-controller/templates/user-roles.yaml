{{- /* Roles for people. Each holds the one before it; bind them in a zone's namespace. */}}
{{- define "site-recovery.viewer" -}}
- apiGroups: ["siterecovery.trilio.io"]
  resources:
    - protectionzones
    - drbdreplicationpolicies
    - protectionrequests
    - protectiongroups
    - failoverrequests
    - testfailovers
    - restorerequests
    - replicationgroupstatuses
    - rpoevents
  verbs: ["get", "list", "watch"]
- apiGroups: ["drbd.io"]
  resources: ["drbdvolumes"]
  verbs: ["get", "list", "watch"]
- apiGroups: ["coordination.k8s.io"]
  resources: ["leases"]
  verbs: ["get", "list", "watch"]
- apiGroups: [""]
  resources: ["events"]
  verbs: ["get", "list", "watch"]
{{- end }}

{{- define "site-recovery.operator" -}}
{{ include "site-recovery.viewer" . }}
- apiGroups: ["siterecovery.trilio.io"]
  resources: ["failoverrequests"]
  verbs: ["create", "patch"]
- apiGroups: ["siterecovery.trilio.io"]
  resources: ["testfailovers", "restorerequests"]
  verbs: ["create", "patch", "delete"]
# Hooks are Jobs on a site, with any ServiceAccount.
- apiGroups: ["siterecovery.trilio.io"]
  resources: ["failoverrequests", "testfailovers"]
  verbs: ["run-code"]
- apiGroups: [""]
  resources: ["events"]
  verbs: ["create"]
{{- end }}

{{- define "site-recovery.admin" -}}
{{ include "site-recovery.operator" . }}
- apiGroups: ["siterecovery.trilio.io"]
  resources: ["failoverrequests"]
  verbs: ["force", "delete"]
- apiGroups: ["siterecovery.trilio.io"]
  resources: ["protectionrequests", "protectiongroups", "drbdreplicationpolicies"]
  verbs: ["create", "update", "patch", "delete"]
- apiGroups: ["siterecovery.trilio.io"]
  resources: ["protectiongroups"]
  verbs: ["run-code"]
{{- end }}

{{- define "site-recovery.zone-admin" -}}
{{ include "site-recovery.admin" . }}
- apiGroups: ["siterecovery.trilio.io"]
  resources: ["protectionzones"]
  verbs: ["create", "update", "patch", "delete"]
# `kubectl dr check --link` stores the throughput.
- apiGroups: ["siterecovery.trilio.io"]
  resources: ["protectionzones/status"]
  verbs: ["patch"]
- apiGroups: [""]
  resources: ["secrets"]
  verbs: ["get", "list", "create", "update", "patch", "delete"]
- apiGroups: [""]
  resources: ["pods", "pods/log"]
  verbs: ["get", "list"]
- apiGroups: ["apps"]
  resources: ["deployments"]
  verbs: ["get", "list"]
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: site-recovery-viewer
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
rules:
  {{- include "site-recovery.viewer" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: site-recovery-operator
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
rules:
  {{- include "site-recovery.operator" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: site-recovery-admin
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
rules:
  {{- include "site-recovery.admin" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: site-recovery-zone-admin
  labels:
    {{- include "site-recovery.labels" . | nindent 4 }}
rules:
  {{- include "site-recovery.zone-admin" . | nindent 2 }}
