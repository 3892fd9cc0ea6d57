# Lets a site keep recovery points, and keeps the zones' credentials from deleting them. The site's administrator applies
# it on each site before you set spec.recoveryPoints of a ProtectionGroup:
#
#   kubectl --context east apply -f charts/zone-points-access.yaml
#
# It is no part of the workload chart, because the hub installs that and could remove it.
# Deleting this namespace deletes the records of all points.
apiVersion: v1
kind: Namespace
metadata:
  name: site-recovery-points
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: site-recovery-points
rules:
  - apiGroups: ["snapshot.storage.k8s.io"]
    resources: ["volumesnapshots"]
    verbs: ["list", "watch", "create", "delete"]
  - apiGroups: ["snapshot.storage.k8s.io"]
    resources: ["volumesnapshotclasses"]
    verbs: ["list"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: site-recovery-points
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: site-recovery-points
subjects:
  - kind: ServiceAccount
    name: workload-control-plane
    namespace: trilio-site-recovery-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: writer
  namespace: site-recovery-points
rules:
  - apiGroups: [""]
    resources: ["configmaps"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: writer
  namespace: site-recovery-points
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: writer
subjects:
  - kind: ServiceAccount
    name: workload-control-plane
    namespace: trilio-site-recovery-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: reader
  namespace: site-recovery-points
rules:
  - apiGroups: [""]
    resources: ["configmaps"]
    verbs: ["get", "list"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: reader
  namespace: site-recovery-points
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: reader
subjects:
  # The accounts of zone-access.yaml and of `tsrctl zone-credential`.
  - apiGroup: rbac.authorization.k8s.io
    kind: Group
    name: system:serviceaccounts:site-recovery-access
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: site-recovery-points
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: ["", "snapshot.storage.k8s.io", "apiextensions.k8s.io"]
        apiVersions: ["*"]
        resources: ["configmaps", "namespaces", "volumesnapshots", "volumesnapshotcontents", "customresourcedefinitions"]
        operations: ["CREATE", "UPDATE", "DELETE"]
  matchConditions:
    - name: zone-credential
      expression: request.userInfo.username.startsWith('system:serviceaccount:site-recovery-access:')
  validations:
    # An owner that does not exist would have the garbage collector delete the object.
    - expression: >-
        request.resource.resource != 'configmaps' || request.namespace != 'site-recovery-points'
        || (request.operation == 'UPDATE' && object.data == oldObject.data && object.metadata.labels == oldObject.metadata.labels
        && !has(object.metadata.ownerReferences) && !has(object.immutable))
      reason: Forbidden
      message: a zone's credential may only annotate the record of a recovery point
    - expression: >-
        request.resource.resource != 'volumesnapshots' || request.operation == 'CREATE' || !has(oldObject.metadata.labels)
        || !('siterecovery.trilio.io/recovery-point' in oldObject.metadata.labels)
      reason: Forbidden
      message: only its site expires a recovery point
    # A second content with the same handle and the policy Delete would delete the data too.
    - expression: >-
        request.resource.resource != 'volumesnapshotcontents' || (request.operation == 'DELETE'
        ? has(oldObject.spec.source.snapshotHandle) || !oldObject.spec.volumeSnapshotRef.name.startsWith('point-')
        : object.spec.deletionPolicy == 'Retain')
      reason: Forbidden
      message: only its site expires a recovery point
    - expression: >-
        request.resource.resource != 'namespaces' || request.operation == 'CREATE'
        || (has(oldObject.metadata.labels) && 'siterecovery.trilio.io/test-failover' in oldObject.metadata.labels)
        || (request.operation == 'UPDATE'
        && !(has(object.metadata.labels) && 'siterecovery.trilio.io/test-failover' in object.metadata.labels)
        && (!has(object.metadata.ownerReferences) || object.metadata.ownerReferences == oldObject.metadata.ownerReferences))
      reason: Forbidden
      message: a zone's credential may delete only the namespaces of test failovers, because others may hold a recovery point
    - expression: >-
        request.resource.resource != 'customresourcedefinitions' || !request.name.endsWith('.snapshot.storage.k8s.io')
      reason: Forbidden
      message: a zone's credential may not change the kinds that hold a recovery point
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: site-recovery-points
spec:
  policyName: site-recovery-points
  validationActions: ["Deny"]
