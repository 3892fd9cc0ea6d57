# Four of OpenShift's default SecurityContextConstraints, with the fields that the embedded API server reads.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: { name: securitycontextconstraints.security.openshift.io }
spec:
  group: security.openshift.io
  scope: Cluster
  names: { kind: SecurityContextConstraints, plural: securitycontextconstraints, singular: securitycontextconstraints, shortNames: [scc] }
  versions:
    - name: v1
      served: true
      storage: true
      schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } }
---
apiVersion: security.openshift.io/v1
kind: SecurityContextConstraints
metadata: { name: restricted-v2 }
runAsUser: { type: MustRunAsRange }
fsGroup: { type: MustRunAs }
seLinuxContext: { type: MustRunAs }
allowPrivilegeEscalation: false
allowedCapabilities: [NET_BIND_SERVICE]
requiredDropCapabilities: [ALL]
seccompProfiles: [runtime/default]
---
apiVersion: security.openshift.io/v1
kind: SecurityContextConstraints
metadata: { name: nonroot-v2 }
runAsUser: { type: MustRunAsNonRoot }
fsGroup: { type: RunAsAny }
seLinuxContext: { type: MustRunAs }
allowPrivilegeEscalation: false
allowedCapabilities: [NET_BIND_SERVICE]
requiredDropCapabilities: [ALL]
seccompProfiles: [runtime/default]
---
apiVersion: security.openshift.io/v1
kind: SecurityContextConstraints
metadata: { name: anyuid }
priority: 10
runAsUser: { type: RunAsAny }
fsGroup: { type: RunAsAny }
seLinuxContext: { type: MustRunAs }
requiredDropCapabilities: [MKNOD]
---
apiVersion: security.openshift.io/v1
kind: SecurityContextConstraints
metadata: { name: privileged }
runAsUser: { type: RunAsAny }
fsGroup: { type: RunAsAny }
seLinuxContext: { type: RunAsAny }
allowPrivilegedContainer: true
allowHostDirVolumePlugin: true
allowHostIPC: true
allowHostNetwork: true
allowHostPID: true
allowHostPorts: true
allowedCapabilities: ["*"]
seccompProfiles: ["*"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: "system:openshift:scc:restricted-v2" }
rules: [{ apiGroups: [security.openshift.io], resources: [securitycontextconstraints], resourceNames: [restricted-v2], verbs: [use] }]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: "system:openshift:scc:nonroot-v2" }
rules: [{ apiGroups: [security.openshift.io], resources: [securitycontextconstraints], resourceNames: [nonroot-v2], verbs: [use] }]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: "system:openshift:scc:anyuid" }
rules: [{ apiGroups: [security.openshift.io], resources: [securitycontextconstraints], resourceNames: [anyuid], verbs: [use] }]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: "system:openshift:scc:privileged" }
rules: [{ apiGroups: [security.openshift.io], resources: [securitycontextconstraints], resourceNames: [privileged], verbs: [use] }]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: "system:openshift:scc:restricted-v2" }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "system:openshift:scc:restricted-v2" }
subjects: [{ apiGroup: rbac.authorization.k8s.io, kind: Group, name: "system:authenticated" }]
