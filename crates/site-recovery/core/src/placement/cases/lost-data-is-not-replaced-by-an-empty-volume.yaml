# The data PVC is gone, its metadata is there.
resource:
  apiVersion: siterecovery.trilio.io/v1alpha1
  kind: DRBDResource
  metadata: { name: drbd-shop-db01-0011aabb, namespace: shop, uid: u1, generation: 3, finalizers: [siterecovery.trilio.io/placement-cleanup] }
  spec:
    vmRef: { name: db01 }
    zone: metro1
    cluster: east
    peerCluster: west
    role: Secondary
    roleEpoch: 1
    initialSource: false
    nodeName: n2
    local: { nodeName: n2, address: 10.0.0.2 }
    volumes:
      - { index: 0, name: root, pvcName: db01-root, storageClass: lab-block, sizeBytes: 10737418240, port: 7000 }
      - { index: 1, name: data, pvcName: db01-data, storageClass: lab-block, sizeBytes: 107374182400, port: 7001 }
cluster: east
nodes:
  - { name: n1, labels: { kubernetes.io/hostname: n1, kubevirt.io/schedulable: "true" }, address: 10.0.0.1, ready: true, bound: 2 }
  - { name: n2, labels: { kubernetes.io/hostname: n2, kubevirt.io/schedulable: "true" }, address: 10.0.0.2, ready: true, bound: 1 }
  - { name: n3, labels: { kubernetes.io/hostname: n3, kubevirt.io/schedulable: "true" }, address: 10.0.0.3, ready: true, bound: 1 }
volumes:
  - metadata: { uid: m0, bytes: 1048576, block: true, bound: true, owner: u1 }
  - backing: { uid: b1, bytes: 107374182400, block: true, bound: true, metadata: { annotations: { farshore.io/owner: site-recovery/drbd-shop-db01-0011aabb, farshore.io/role: standby } } }
    metadata: { uid: m1, bytes: 4194304, block: true, bound: true, owner: u1 }
