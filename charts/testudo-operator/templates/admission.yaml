{{- if .Values.admissionPolicies }}
# The API server checks these itself: no webhook has to be up for a failover to be requested.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: testudo-namespace
  labels:
    {{- include "testudo.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: ["testudo.softcdata.com"]
        apiVersions: ["v1"]
        resources: ["*"]
        operations: ["CREATE"]
        scope: Namespaced
  validations:
    - expression: >-
        request.namespace == '{{ .Release.Namespace }}'
      message: the operator serves only the namespace {{ .Release.Namespace }}; create the object there
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: testudo-namespace
  labels:
    {{- include "testudo.labels" . | nindent 4 }}
spec:
  policyName: testudo-namespace
  validationActions: ["Deny"]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: testudo-warnings
  labels:
    {{- include "testudo.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: ["testudo.softcdata.com"]
        apiVersions: ["v1"]
        resources: ["clusters", "storagerepositories", "disasterconfigs", "disasterpolicies", "appbackups"]
        operations: ["CREATE", "UPDATE"]
  validations:
    - expression: >-
        !has(object.spec.kubeConfig) && !has(object.spec.token)
      message: anyone who can read Clusters can read this credential; move it to a Secret and set kubeConfigSecretRef
    - expression: >-
        !has(object.spec.secretKey)
      message: anyone who can read StorageRepositories can read these keys; move them to a Secret and set credentialSecretRef
    - expression: >-
        !has(object.spec.imageSources)
      message: imageSources has no effect; rewrite images in the instance's restorePolicy
    - expression: >-
        !has(object.spec.dataSyncInterval) && !has(object.spec.resourcesSyncInterval) && !has(object.spec.resourcesSyncPolicy)
      message: the interval fields have no effect; set DisasterPolicies in dataSyncPolicy and resourceSyncPolicy
    - expression: >-
        !has(object.spec.ttl) || object.spec.type == 'AutoBackup'
      message: ttl has no effect on syncs, which use their own retention
    - expression: >-
        !has(object.spec.schedule)
        || !object.spec.schedule.matches('^ *((CRON_)?TZ=[^ ]+ +)?([^ ]*/(6[1-9]|[7-9][0-9]|[1-9][0-9][0-9])|[^ =]+ +[^ ]*/(2[5-9]|[3-9][0-9]|[1-9][0-9][0-9]))')
      message: a step above 60 minutes or 24 hours matches only the first minute or hour; for a fixed interval use a value such as @every 90m
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: testudo-warnings
  labels:
    {{- include "testudo.labels" . | nindent 4 }}
spec:
  policyName: testudo-warnings
  validationActions: ["Warn"]
{{- end }}
