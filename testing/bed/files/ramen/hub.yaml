# The hub of Open Cluster Management. Its webhooks do not run, so each ManagedCluster has what they would add.
apiVersion: v1
kind: List
items:
  - apiVersion: v1
    kind: Pod
    metadata: {name: registration, namespace: peers}
    spec:
      serviceAccountName: peer
      containers:
        - name: registration
          image: peer
          command: [registration, controller, --disable-leader-election]
  - apiVersion: v1
    kind: Pod
    metadata: {name: placement, namespace: peers}
    spec:
      serviceAccountName: peer
      containers:
        - name: placement
          image: peer
          command: [placement, controller, --disable-leader-election]
  - apiVersion: cluster.open-cluster-management.io/v1
    kind: ManagedCluster
    metadata: {name: east, labels: {name: east}}
    spec: {hubAcceptsClient: true, leaseDurationSeconds: 60}
  - apiVersion: cluster.open-cluster-management.io/v1
    kind: ManagedCluster
    metadata: {name: west, labels: {name: west}}
    spec: {hubAcceptsClient: true, leaseDurationSeconds: 60}
