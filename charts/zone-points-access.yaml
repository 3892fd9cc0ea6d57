# Lets a site keep recovery points, and keeps the zones' credentials and the namespaces' users from deleting them. The site's
# administrator applies it on each site before you set spec.recoveryPoints of a ProtectionGroup, and again with each new version:
#
#   kubectl --context east apply -f charts/zone-points-access.yaml
#
# It is no part of the workload chart, because the hub installs that and could remove it.
# Before you delete it, delete the points (docs/operations/delete-points.md). Otherwise they are lost, and their storage is never freed.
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
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  # A point retains its contents and their volumes, so that it outlives the VM's namespace.
  - apiGroups: ["snapshot.storage.k8s.io"]
    resources: ["volumesnapshotcontents"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  - apiGroups: [""]
    resources: ["persistentvolumes"]
    verbs: ["get", "list", "patch"]
  - apiGroups: ["groupsnapshot.storage.k8s.io"]
    resources: ["volumegroupsnapshotclasses"]
    verbs: ["list"]
  - apiGroups: ["groupsnapshot.storage.k8s.io"]
    resources: ["volumegroupsnapshots"]
    verbs: ["get", "list", "create", "delete"]
  - apiGroups: ["groupsnapshot.storage.k8s.io"]
    resources: ["volumegroupsnapshotcontents"]
    verbs: ["get", "list", "patch", "delete"]
  # A restore recreates the claim of a DataVolume, which CDI must not fill again.
  - apiGroups: ["cdi.kubevirt.io"]
    resources: ["datavolumes"]
    verbs: ["get", "patch"]
  # A point also has the labels of the VM's namespace, and the objects that the VM depends on. The hub permits
  # reading Secrets, only in the namespaces of protected VMs.
  - apiGroups: [""]
    resources: ["namespaces", "configmaps"]
    verbs: ["get"]
  - apiGroups: [""]
    resources: ["services"]
    verbs: ["list"]
  - apiGroups: ["instancetype.kubevirt.io"]
    resources: ["virtualmachineinstancetypes", "virtualmachinepreferences"]
    verbs: ["get"]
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
  # Points share a Secret as its owners. OpenShift lets only those add an owner who may delete the object.
  - apiGroups: [""]
    resources: ["secrets"]
    verbs: ["get", "create", "patch", "delete"]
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
        resources:
          - configmaps
          - secrets
          - namespaces
          - pods
          - persistentvolumeclaims
          - persistentvolumes
          - volumesnapshots
          - volumesnapshotcontents
          - customresourcedefinitions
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
        request.resource.resource == 'configmaps' || [object, oldObject].all(it,
        it == null || !has(it.metadata.labels) || !('siterecovery.trilio.io/recovery-point' in it.metadata.labels))
      reason: Forbidden
      message: only its site changes or expires a recovery point
    # The site would take an object of such a name for its own. A pod could write to the disks of an undo point.
    - expression: >-
        request.operation != 'CREATE' || !has(request.namespace) || request.namespace != 'site-recovery-points'
        || (request.resource.resource != 'pods' && !object.metadata.name.startsWith('point-'))
        || (request.resource.resource == 'pods' && (!has(object.spec.volumes) || object.spec.volumes.all(it,
        !has(it.persistentVolumeClaim) || !it.persistentVolumeClaim.claimName.startsWith('point-'))))
      reason: Forbidden
      message: a zone's credential may use only clones of a recovery point
    # Some storage deletes a volume's snapshots with it, also through a second PersistentVolume with the same handle.
    - expression: >-
        request.resource.resource != 'persistentvolumes' || (request.operation == 'CREATE' ? !has(object.spec.csi)
        : !has(oldObject.metadata.labels) || !('retain.siterecovery.trilio.io/points' in oldObject.metadata.labels)
        || (request.operation == 'UPDATE' && object.spec == oldObject.spec && has(object.metadata.labels)
        && object.metadata.labels == oldObject.metadata.labels && !has(object.metadata.ownerReferences)))
      reason: Forbidden
      message: only its site releases the volume of a recovery point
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
        request.resource.resource != 'customresourcedefinitions' || !request.name.endsWith('snapshot.storage.k8s.io')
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
---
# Until the site has retained a snapshot's content, deleting the snapshot would delete its data. Administrators and Kubernetes'
# own controllers pass, so a namespace can still be deleted.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: site-recovery-point-snapshots
spec:
  failurePolicy: Fail
  matchConstraints:
    objectSelector:
      matchExpressions:
        - key: siterecovery.trilio.io/recovery-point
          operator: Exists
    resourceRules:
      - apiGroups: ["snapshot.storage.k8s.io", "groupsnapshot.storage.k8s.io"]
        apiVersions: ["*"]
        resources: ["volumesnapshots", "volumegroupsnapshots"]
        operations: ["CREATE", "UPDATE", "DELETE"]
  validations:
    # A provisioner may add a finalizer to the snapshot that it clones.
    - expression: >-
        (request.operation == 'UPDATE' && object.spec == oldObject.spec && !has(object.metadata.ownerReferences)
        && has(object.metadata.labels) && has(oldObject.metadata.labels) && object.metadata.labels == oldObject.metadata.labels)
        || authorizer.group('snapshot.storage.k8s.io').resource('volumesnapshotcontents').check('delete').allowed()
      reason: Forbidden
      message: this snapshot belongs to a recovery point, which only the cluster's administrator may change or delete
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: site-recovery-point-snapshots
spec:
  policyName: site-recovery-point-snapshots
  validationActions: ["Deny"]
