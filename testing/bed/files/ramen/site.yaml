# The peers and the storage of a site.
apiVersion: v1
kind: List
items:
  # The work agent has about the permissions that a klusterlet gives it, so Ramen must grant those for its own kinds.
  - {apiVersion: v1, kind: ServiceAccount, metadata: {name: work, namespace: peers}}
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRole
    metadata: {name: work}
    aggregationRule:
      clusterRoleSelectors:
        - matchLabels: {open-cluster-management.io/aggregate-to-work: "true"}
        - matchLabels: {rbac.authorization.k8s.io/aggregate-to-admin: "true"}
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRole
    metadata: {name: work-own, labels: {open-cluster-management.io/aggregate-to-work: "true"}}
    rules:
      - {apiGroups: [work.open-cluster-management.io, rbac.authorization.k8s.io], resources: ["*"], verbs: ["*"]}
      - {apiGroups: [""], resources: [namespaces, configmaps, events], verbs: ["*"]}
      - {apiGroups: [apiextensions.k8s.io], resources: [customresourcedefinitions], verbs: [get, list, watch]}
      - {apiGroups: [authorization.k8s.io], resources: [subjectaccessreviews], verbs: [create]}
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRoleBinding
    metadata: {name: work}
    roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: work}
    subjects: [{kind: ServiceAccount, name: work, namespace: peers}]
  - apiVersion: cluster.open-cluster-management.io/v1alpha1
    kind: ClusterClaim
    metadata: {name: id.k8s.io}
    spec: {value: id-of-@SITE}
  - apiVersion: v1
    kind: Pod
    metadata: {name: registration, namespace: peers}
    spec:
      serviceAccountName: peer
      containers:
        - name: registration
          image: peer
          command: [registration, agent, --disable-leader-election, --spoke-cluster-name=@SITE, --agent-id=@SITE,
            --bootstrap-kubeconfig=../hub/pods.kubeconfig, --hub-kubeconfig-dir=hub-kubeconfig]
  - apiVersion: v1
    kind: Pod
    metadata: {name: work, namespace: peers}
    spec:
      serviceAccountName: work
      containers:
        - name: work
          image: peer
          command: [work, agent, --disable-leader-election, --spoke-cluster-name=@SITE, --agent-id=@SITE,
            --workload-source-driver=kube, --workload-source-config=hub-kubeconfig/kubeconfig]
  - apiVersion: v1
    kind: Pod
    metadata: {name: view-agent, namespace: peers}
    spec:
      serviceAccountName: peer
      containers:
        - name: view-agent
          image: peer
          command: [view-agent, --cluster-name=@SITE, --hub-kubeconfig=../hub/pods.kubeconfig]
  - apiVersion: v1
    kind: Pod
    metadata: {name: csi-addons, namespace: peers}
    spec:
      serviceAccountName: peer
      containers:
        - name: csi-addons
          image: peer
          command: [csi-addons-manager, --enable-auth=false, --namespace=peers, --zap-log-level=error]
  # The driver's sidecar, as it announces itself to csi-addons.
  - apiVersion: v1
    kind: Pod
    metadata: {name: array, namespace: peers}
    spec: {serviceAccountName: peer, containers: [{name: array, image: array}]}
  - apiVersion: csiaddons.openshift.io/v1alpha1
    kind: CSIAddonsNode
    metadata: {name: array, namespace: peers}
    spec: {driver: {name: array.bed.example, nodeID: stand-in, endpoint: "pod://array.peers:@PORT"}}
  - apiVersion: coordination.k8s.io/v1
    kind: Lease
    metadata: {name: array-bed-example-csi-addons, namespace: peers}
    spec: {holderIdentity: array}
  # Each volume by itself, with another handle on each site.
  - apiVersion: storage.k8s.io/v1
    kind: StorageClass
    metadata:
      name: volume
      labels:
        ramendr.openshift.io/storageid: "@SITE-volume"
        ramendr.openshift.io/replicationid: "volume"
    provisioner: array.bed.example
    parameters: {kind: mirrored, handles: per-site}
  - apiVersion: replication.storage.openshift.io/v1alpha1
    kind: VolumeReplicationClass
    metadata:
      name: volume
      labels:
        ramendr.openshift.io/storageid: "@SITE-volume"
        ramendr.openshift.io/replicationid: "volume"
    spec: {provisioner: array.bed.example, parameters: {schedulingInterval: 1m}}
  # A group of csi-addons for each application.
  - apiVersion: storage.k8s.io/v1
    kind: StorageClass
    metadata:
      name: group
      labels:
        ramendr.openshift.io/storageid: "@SITE-group"
        ramendr.openshift.io/replicationid: "group"
        ramendr.openshift.io/groupreplicationid: "group"
    provisioner: array.bed.example
    parameters: {kind: mirrored}
  - apiVersion: replication.storage.openshift.io/v1alpha1
    kind: VolumeReplicationClass
    metadata:
      name: group
      labels:
        ramendr.openshift.io/storageid: "@SITE-group"
        ramendr.openshift.io/replicationid: "group"
    spec: {provisioner: array.bed.example, parameters: {schedulingInterval: 1m}}
  - apiVersion: replication.storage.openshift.io/v1alpha1
    kind: VolumeGroupReplicationClass
    metadata:
      name: group
      labels:
        ramendr.openshift.io/storageid: "@SITE-group"
        ramendr.openshift.io/groupreplicationid: "group"
    spec: {provisioner: array.bed.example, parameters: {schedulingInterval: 1m}}
  # The same, with other handles on each site.
  - apiVersion: storage.k8s.io/v1
    kind: StorageClass
    metadata:
      name: handles
      labels:
        ramendr.openshift.io/storageid: "@SITE-handles"
        ramendr.openshift.io/replicationid: "handles"
        ramendr.openshift.io/groupreplicationid: "handles"
    provisioner: array.bed.example
    parameters: {kind: mirrored, handles: per-site}
  - apiVersion: replication.storage.openshift.io/v1alpha1
    kind: VolumeReplicationClass
    metadata:
      name: handles
      labels:
        ramendr.openshift.io/storageid: "@SITE-handles"
        ramendr.openshift.io/replicationid: "handles"
    spec: {provisioner: array.bed.example, parameters: {schedulingInterval: 1m}}
  - apiVersion: replication.storage.openshift.io/v1alpha1
    kind: VolumeGroupReplicationClass
    metadata:
      name: handles
      labels:
        ramendr.openshift.io/storageid: "@SITE-handles"
        ramendr.openshift.io/groupreplicationid: "handles"
    spec: {provisioner: array.bed.example, parameters: {schedulingInterval: 1m}}
  # One group of the vendor's for all applications.
  - apiVersion: storage.k8s.io/v1
    kind: StorageClass
    metadata:
      name: global
      labels:
        ramendr.openshift.io/storageid: "@SITE-global"
        ramendr.openshift.io/groupreplicationid: "lun"
        ramendr.openshift.io/offloaded: "true"
    provisioner: array.bed.example
    parameters: {kind: global}
  - apiVersion: replication.storage.openshift.io/v1alpha1
    kind: VolumeGroupReplicationClass
    metadata:
      name: global
      labels:
        ramendr.openshift.io/storageid: "@SITE-global"
        ramendr.openshift.io/groupreplicationid: "lun"
        ramendr.openshift.io/global: "true"
    spec: {provisioner: array.bed.example, parameters: {schedulingInterval: 0m}}
