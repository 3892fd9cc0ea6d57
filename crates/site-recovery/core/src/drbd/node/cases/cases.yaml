# Each case is the base, changed by a merge patch. `now` is 2026-01-01T01:00:00Z.
base:
  resource:
    apiVersion: siterecovery.trilio.io/v1alpha1
    kind: DRBDResource
    metadata: {name: drbd-shop-db01-1a2b3c4d, namespace: shop, uid: u1, generation: 3, finalizers: [siterecovery.trilio.io/drbd-teardown]}
    spec:
      nodeName: east-1
      vmRef: {name: db01}
      zone: metro1
      cluster: east
      peerCluster: west
      role: Primary
      roleEpoch: 1
      initialSource: true
      volumes: [{index: 0, name: root, pvcName: db01-root, storageClass: lab-block, sizeBytes: 1048576, port: 7003}]
      local: {nodeName: east-1, address: 10.1.0.1}
      peer: {nodeName: west-1, address: 10.2.0.1}
      resyncRate: {minKiBps: 4096}
  anchor: {name: drbd-anchor-1a2b3c4d, running: true}
  secret: s3cret
  volumes: [{data: /dev/x/data, meta: /dev/x/meta, hasMetadata: true, frontend: true}]
  kernel:
    drbd-shop-db01-1a2b3c4d: &ready
      name: drbd-shop-db01-1a2b3c4d
      minor: 1003
      role: Primary
      diskState: UpToDate
      sizeBytes: 1048576
      open: false
      connectionState: Connected
      peerRole: Secondary
      replicationState: Established
      peerDiskState: UpToDate
      outOfSyncBytes: 0
      syncPercent: 100
      splitBrain: false
  applied:
    drbd-shop-db01-1a2b3c4d:
      at: 2026-01-01T00:30:00Z
      config:
        name: drbd-shop-db01-1a2b3c4d
        owner: u1
        minor: 1003
        protocol: C
        sharedSecret: s3cret
        local: {cluster: east, node: east-1, nodeId: 0, address: 10.1.0.1, port: 7003}
        peer: {cluster: west, node: west-1, nodeId: 1, address: 10.2.0.1, port: 7003}
        disk: /dev/x/data
        metaDisk: /dev/x/meta
        sizeBytes: 1048576
        net: {pingIntervalSeconds: 10, pingTimeoutTenths: 5, connectIntervalSeconds: 10, timeoutTenths: 60, verifyAlgorithm: sha256, csumsAlgorithm: sha256}
        resyncRate: {minKiBps: 4096, maxKiBps: 0}
cases:
  all-well: {}
  the-finalizer-comes-first:
    resource: {metadata: {finalizers: null}}
    kernel: null
  fresh-volumes-get-metadata-and-a-configuration:
    kernel: null
    applied: null
    volumes: [{data: /dev/x/data, meta: /dev/x/meta, hasMetadata: false}]
  metadata-that-is-there-is-kept:
    kernel: null
    applied: null
  metadata-that-cannot-be-read-is-waited-for:
    kernel: null
    volumes: [{data: /dev/x/data, meta: /dev/x/meta}]
  lost-metadata-of-the-primary-is-not-made-anew:
    resource: {status: {roleEpoch: 1, conditions: [{type: UpToDate, status: "True", reason: UpToDate, message: "", lastTransitionTime: 2026-01-01T00:00:00Z}]}}
    kernel: null
    volumes: [{data: /dev/x/data, meta: /dev/x/meta, hasMetadata: false}]
  the-peer-is-waited-for:
    resource: {spec: {peer: null}}
    kernel: null
  the-anchor-pod-is-waited-for:
    anchor: {running: false}
    kernel: null
    volumes: [{}]
  the-secret-is-waited-for:
    secret: null
    kernel: null
  the-source-of-the-first-sync-is-forced:
    kernel: {drbd-shop-db01-1a2b3c4d: {role: Secondary, diskState: Inconsistent, peerDiskState: Inconsistent, outOfSyncBytes: 1048576, syncPercent: 0}}
  the-first-sync-does-not-overwrite-a-peer-that-is-up-to-date:
    kernel: {drbd-shop-db01-1a2b3c4d: {role: Secondary, diskState: Inconsistent, replicationState: SyncTarget}}
  an-old-source-is-never-forced-again:
    resource: {spec: {roleEpoch: 3}}
    kernel: {drbd-shop-db01-1a2b3c4d: {role: Secondary, diskState: Inconsistent, peerDiskState: DUnknown, peerRole: Unknown, connectionState: Connecting, replicationState: "Off"}}
  a-side-that-was-in-sync-before-is-never-forced-again:
    resource: {status: {roleEpoch: 1, conditions: [{type: UpToDate, status: "False", reason: NotUpToDate, message: "", lastTransitionTime: 2026-01-01T00:00:00Z}]}}
    kernel: {drbd-shop-db01-1a2b3c4d: {role: Secondary, diskState: Inconsistent, peerDiskState: DUnknown, peerRole: Unknown, connectionState: Connecting, replicationState: "Off"}}
  the-standby-does-not-take-over-by-itself:
    resource: {spec: {roleEpoch: 2, initialSource: false}}
    kernel: {drbd-shop-db01-1a2b3c4d: {role: Secondary, diskState: Consistent, peerDiskState: DUnknown, peerRole: Unknown, connectionState: Connecting, replicationState: "Off"}}
  the-managers-word-for-this-epoch-forces:
    resource: {metadata: {annotations: {siterecovery.trilio.io/force-primary: "2"}}, spec: {roleEpoch: 2, initialSource: false}}
    kernel: {drbd-shop-db01-1a2b3c4d: {role: Secondary, diskState: Consistent, peerDiskState: DUnknown, peerRole: Unknown, connectionState: Connecting, replicationState: "Off"}}
  a-word-for-another-epoch-does-not:
    resource: {metadata: {annotations: {siterecovery.trilio.io/force-primary: "2"}}, spec: {roleEpoch: 3, initialSource: false}}
    kernel: {drbd-shop-db01-1a2b3c4d: {role: Secondary, diskState: Consistent, peerDiskState: DUnknown, peerRole: Unknown, connectionState: Connecting, replicationState: "Off"}}
  a-primary-peer-is-waited-for:
    resource: {spec: {roleEpoch: 2}}
    kernel: {drbd-shop-db01-1a2b3c4d: {role: Secondary, peerRole: Primary}}
  after-a-boot-the-peer-gets-time-to-show-up:
    applied: {drbd-shop-db01-1a2b3c4d: {at: 2026-01-01T00:59:55Z}}
    kernel: {drbd-shop-db01-1a2b3c4d: {role: Secondary, peerDiskState: DUnknown, peerRole: Unknown, connectionState: Connecting, replicationState: "Off"}}
  then-it-becomes-primary-alone:
    kernel: {drbd-shop-db01-1a2b3c4d: {role: Secondary, peerDiskState: DUnknown, peerRole: Unknown, connectionState: Connecting, replicationState: "Off"}}
  a-role-that-was-found-at-the-start-needs-the-managers-word:
    found: {epoch: 1, at: 2026-01-01T00:50:00.5Z}
    resource: {status: {roleEpoch: 1}}
    kernel: {drbd-shop-db01-1a2b3c4d: {role: Secondary, peerDiskState: DUnknown, peerRole: Unknown, connectionState: Connecting, replicationState: "Off"}}
  the-managers-word-for-an-earlier-start-is-none:
    found: {epoch: 1, at: 2026-01-01T00:50:00.5Z}
    resource: {spec: {roleConfirmedFor: 2026-01-01T00:10:00Z}, status: {roleEpoch: 1}}
    kernel: {drbd-shop-db01-1a2b3c4d: {role: Secondary, peerDiskState: DUnknown, peerRole: Unknown, connectionState: Connecting, replicationState: "Off"}}
  with-the-managers-word-it-becomes-primary-alone:
    found: {epoch: 1, at: 2026-01-01T00:50:00.5Z}
    resource: {spec: {roleConfirmedFor: 2026-01-01T00:50:00Z}, status: {roleEpoch: 1}}
    kernel: {drbd-shop-db01-1a2b3c4d: {role: Secondary, peerDiskState: DUnknown, peerRole: Unknown, connectionState: Connecting, replicationState: "Off"}}
  a-role-of-an-older-epoch-is-refused:
    resource: {spec: {role: Secondary, roleEpoch: 1}, status: {role: Primary, roleEpoch: 2}}
  it-gives-way:
    resource: {spec: {role: Secondary, roleEpoch: 2}, status: {role: Primary, roleEpoch: 1}}
  it-gives-way-even-when-its-devices-cannot-be-seen:
    resource: {spec: {role: Secondary, roleEpoch: 2, peer: null}}
    anchor: null
    volumes: [{frontend: true}]
  an-open-device-is-waited-for:
    resource: {spec: {role: Secondary, roleEpoch: 2}, status: {role: Primary, roleEpoch: 1}}
    failure: {why: "DRBD device of drbd-shop-db01-1a2b3c4d is held open by qemu; stop what uses it", heldOpen: true}
  a-changed-configuration-is-adjusted:
    resource: {spec: {peer: {address: 10.2.0.9}}}
  a-pause-disconnects:
    resource: {spec: {paused: true}}
  a-paused-pair-rests:
    resource: {spec: {paused: true}}
    kernel: {drbd-shop-db01-1a2b3c4d: {connectionState: StandAlone, replicationState: "Off", peerDiskState: DUnknown, peerRole: Unknown}}
  a-hold-stops-all-volumes-at-once:
    resource: {spec: {role: Secondary, heldUntil: 2026-01-01T05:00:00Z}}
    kernel: {drbd-shop-db01-1a2b3c4d: {role: Secondary, peerRole: Primary}}
  a-hold-waits-until-every-disk-is-whole:
    resource: {spec: {role: Secondary, heldUntil: 2026-01-01T05:00:00Z}}
    kernel: {drbd-shop-db01-1a2b3c4d: {role: Secondary, peerRole: Primary, replicationState: SyncTarget, diskState: Inconsistent}}
  a-hold-that-stands-is-told:
    resource: {spec: {role: Secondary, heldUntil: 2026-01-01T05:00:00Z}}
    held: 2026-01-01T05:00:00Z
    kernel: {drbd-shop-db01-1a2b3c4d: {role: Secondary, connectionState: StandAlone, replicationState: "Off", peerDiskState: DUnknown, peerRole: Primary}}
  the-end-of-a-hold-is-told-before-anything-moves:
    resource: {spec: {role: Secondary, heldUntil: 2026-01-01T00:59:59Z}, status: {heldUntil: 2026-01-01T00:59:59Z}}
    held: 2026-01-01T00:59:59Z
    kernel: {drbd-shop-db01-1a2b3c4d: {role: Secondary, connectionState: StandAlone, replicationState: "Off", peerDiskState: DUnknown, peerRole: Primary}}
  a-hold-of-an-earlier-process-is-ended:
    resource: {spec: {role: Secondary, heldUntil: 2026-01-01T05:00:00Z}, status: {heldUntil: 2026-01-01T05:00:00Z}}
    kernel: {drbd-shop-db01-1a2b3c4d: {role: Secondary, connectionState: StandAlone, replicationState: "Off", peerDiskState: DUnknown, peerRole: Primary}}
  after-a-hold-it-connects-at-once:
    resource: {spec: {role: Secondary}}
    held: 2026-01-01T00:59:59Z
    applied: {drbd-shop-db01-1a2b3c4d: {at: 2026-01-01T00:59:57Z}}
    kernel: {drbd-shop-db01-1a2b3c4d: {role: Secondary, connectionState: StandAlone, replicationState: "Off", peerDiskState: DUnknown, peerRole: Primary}}
  nobody-holds-a-primary:
    resource: {spec: {heldUntil: 2026-01-01T05:00:00Z}}
  a-connection-that-was-given-up-is-tried-again:
    kernel: {drbd-shop-db01-1a2b3c4d: {connectionState: StandAlone, replicationState: "Off", peerDiskState: DUnknown, peerRole: Unknown}}
  but-not-at-once:
    applied: {drbd-shop-db01-1a2b3c4d: {at: 2026-01-01T00:59:57Z}}
    kernel: {drbd-shop-db01-1a2b3c4d: {connectionState: StandAlone, replicationState: "Off", peerDiskState: DUnknown, peerRole: Unknown}}
  split-brain-is-told-and-left-alone:
    kernel: {drbd-shop-db01-1a2b3c4d: {connectionState: StandAlone, replicationState: "Off", peerDiskState: DUnknown, peerRole: Unknown, splitBrain: true}}
  the-victim-of-a-split-brain-gives-up-its-changes:
    resource: {metadata: {annotations: {siterecovery.trilio.io/resolve-split-brain: west}}}
    kernel: {drbd-shop-db01-1a2b3c4d: {connectionState: StandAlone, replicationState: "Off", peerDiskState: DUnknown, peerRole: Unknown, splitBrain: true}}
  the-survivor-of-a-split-brain-connects:
    resource: {metadata: {annotations: {siterecovery.trilio.io/resolve-split-brain: east}}}
    kernel: {drbd-shop-db01-1a2b3c4d: {connectionState: StandAlone, replicationState: "Off", peerDiskState: DUnknown, peerRole: Unknown, splitBrain: true}}
  a-word-about-no-cluster-of-the-pair-resolves-nothing:
    resource: {metadata: {annotations: {siterecovery.trilio.io/resolve-split-brain: north}}}
    kernel: {drbd-shop-db01-1a2b3c4d: {connectionState: StandAlone, replicationState: "Off", peerDiskState: DUnknown, peerRole: Unknown, splitBrain: true}}
  a-clipped-device-is-not-used:
    kernel: {drbd-shop-db01-1a2b3c4d: {role: Secondary, sizeBytes: 524288}}
  a-grown-disk-is-taken-over:
    resource: {spec: {volumes: [{index: 0, name: root, pvcName: db01-root, storageClass: lab-block, sizeBytes: 2097152, port: 7003}]}, status: {roleEpoch: 1, conditions: [{type: UpToDate, status: "True", reason: UpToDate, message: "", lastTransitionTime: 2026-01-01T00:00:00Z}]}}
  a-grown-disk-waits-for-room-on-the-other-side:
    resource: {spec: {volumes: [{index: 0, name: root, pvcName: db01-root, storageClass: lab-block, sizeBytes: 2097152, port: 7003}]}, status: {roleEpoch: 1, conditions: [{type: UpToDate, status: "True", reason: UpToDate, message: "", lastTransitionTime: 2026-01-01T00:00:00Z}]}}
    applied: {drbd-shop-db01-1a2b3c4d: {at: 2026-01-01T00:59:57Z, config: {sizeBytes: 2097152}}}
  a-disk-that-joins-begins-with-fresh-metadata:
    resource: {spec: {joining: {index: 1, name: extra, pvcName: db01-extra, storageClass: lab-block, sizeBytes: 1048576, port: 7004}}}
    volumes: [{data: /dev/x/data, meta: /dev/x/meta, hasMetadata: true, frontend: true}, {data: /dev/x/extra, meta: /dev/x/extra-meta, hasMetadata: true}]
  a-disk-that-joins-is-primary-where-the-vm-runs:
    resource: {spec: {joining: {index: 1, name: extra, pvcName: db01-extra, storageClass: lab-block, sizeBytes: 1048576, port: 7004}}}
    volumes: [{data: /dev/x/data, meta: /dev/x/meta, hasMetadata: true, frontend: true}, {data: /dev/x/extra, meta: /dev/x/extra-meta, hasMetadata: true}]
    kernel: {drbd-shop-db01-1a2b3c4d-v1: {name: drbd-shop-db01-1a2b3c4d-v1, minor: 1004, role: Secondary, diskState: UpToDate, sizeBytes: 1048576, open: false, connectionState: Connecting, peerRole: Unknown, replicationState: "Off", peerDiskState: DUnknown, outOfSyncBytes: 1048576, syncPercent: 0, splitBrain: false}}
  a-disk-that-joins-keeps-its-metadata-once-it-was-reported:
    resource: {spec: {joining: {index: 1, name: extra, pvcName: db01-extra, storageClass: lab-block, sizeBytes: 1048576, port: 7004}}, status: {joining: {index: 1, minor: 1004, role: Secondary, connectionState: Connecting, diskState: Inconsistent, peerDiskState: DUnknown, replicationState: "Off", outOfSyncBytes: 1048576, syncPercent: 0}}}
    volumes: [{data: /dev/x/data, meta: /dev/x/meta, hasMetadata: true, frontend: true}, {data: /dev/x/extra, meta: /dev/x/extra-meta, hasMetadata: true}]
  a-disk-that-has-left-is-taken-down:
    left: {index: 1, kernel: drbd-shop-db01-1a2b3c4d-v1}
  a-disk-that-has-left-is-waited-for-while-the-vm-has-it:
    resource: {status: {joining: {index: 1, minor: 1004, role: Primary, connectionState: Connected, diskState: UpToDate, peerDiskState: UpToDate, replicationState: Established, outOfSyncBytes: 0, syncPercent: 100}}}
    left: {index: 1, kernel: drbd-shop-db01-1a2b3c4d-v1, open: true}
  what-is-left-of-a-disk-keeps-nothing-from-being-reported:
    resource: {status: {joining: {index: 1, minor: 1004, role: Primary, connectionState: Connected, diskState: UpToDate, peerDiskState: UpToDate, replicationState: Established, outOfSyncBytes: 0, syncPercent: 100}}}
    left: {index: 1, going: true}
  a-kernel-that-does-not-answer-is-unknown:
    kernel: null
    kernelError: "drbdsetup did not end within 5 s"
  what-drbdadm-would-accept-is-refused:
    kernel: null
    secret: "0123456789012345678901234567890123456789012345678901234567890123"
    resource: {spec: {local: {address: vm.example.com}, peer: {nodeName: east-1}, net: {verifyAlgorithm: nonesuch}, volumes: [{index: 0, name: root, pvcName: db01-root, storageClass: lab-block, sizeBytes: 1048576, port: 7003}, {index: 1, name: data, pvcName: db01-root, storageClass: lab-block, sizeBytes: 1048576, port: 7003}]}}
    others: [{owner: shop/drbd-shop-web-2b3c4d5e, ports: [7003], claims: [shop/db01-root]}]
  the-frontend-follows-the-device:
    volumes: [{data: /dev/x/data, meta: /dev/x/meta, hasMetadata: true}]
  a-sync-begins:
    kernel: {drbd-shop-db01-1a2b3c4d: {replicationState: SyncSource, peerDiskState: Inconsistent, outOfSyncBytes: 524288, syncPercent: 50}}
  deletion-takes-the-device-down:
    resource: {metadata: {deletionTimestamp: 2026-01-01T00:59:00Z}}
    anchor: null
    volumes: null
  deletion-waits-for-the-vm:
    resource: {metadata: {deletionTimestamp: 2026-01-01T00:59:00Z}}
    anchor: null
    volumes: null
    failure: {why: "DRBD device of drbd-shop-db01-1a2b3c4d is held open by qemu; stop what uses it", heldOpen: true}
  a-leftover-goes-before-anything-is-configured:
    kernel: null
    applied: null
    leftovers: [drbd-shop-old-99999999]
  a-disk-that-was-not-attached-is-tried-again:
    kernel: {drbd-shop-db01-1a2b3c4d: {role: Secondary, diskState: Diskless, sizeBytes: 0}}
  a-disk-is-not-attached-below-a-running-vm:
    resource: {spec: {resyncRate: {maxKiBps: 1000}}}
    kernel: {drbd-shop-db01-1a2b3c4d: {diskState: Diskless}}
  the-end-of-a-disk-that-is-larger-than-its-claim-is-not-cut-off:
    kernel: {drbd-shop-db01-1a2b3c4d: {role: Secondary, diskState: Inconsistent, peerDiskState: Inconsistent, backingBytes: 4194304}}
  why-metadata-cannot-be-read-is-said:
    kernel: null
    volumes: [{data: /dev/x/data, meta: /dev/x/meta, error: "/dev/x/meta has the metadata of DRBD 9"}]
  a-command-that-hangs-is-a-condition:
    resource: {spec: {role: Secondary, roleEpoch: 2}, status: {role: Primary, roleEpoch: 1}}
    failure: {why: "`drbdsetup secondary` did not end within 45 s", timedOut: true}
  the-old-module-is-a-condition:
    series: V84
  nodes-of-two-clusters-may-have-one-name:
    resource: {spec: {peer: {nodeName: east-1}}}
  a-detached-standby-gets-the-metadata-that-it-lacks:
    resource: {spec: {role: Secondary}}
    kernel: {drbd-shop-db01-1a2b3c4d: {role: Secondary, diskState: Diskless}}
    volumes: [{data: /dev/x/data, meta: /dev/x/meta, hasMetadata: false, frontend: true}]
  a-clipped-device-is-deleted-like-any-other:
    resource: {metadata: {deletionTimestamp: 2026-01-01T00:59:00Z}}
    kernel: {drbd-shop-db01-1a2b3c4d: {role: Secondary, diskState: Inconsistent, sizeBytes: 4096}}
  deletion-needs-no-module:
    resource: {metadata: {deletionTimestamp: 2026-01-01T00:59:00Z}}
    kernel: null
    kernelError: the kernel module drbd is not loaded
    noModule: true
  strict-mode-is-not-applied-on-the-old-module:
    resource: {spec: {options: {strict: true}}}
    series: V84
  strict-mode-promotes-nothing-without-the-peer:
    resource: {spec: {options: {strict: true}}}
    kernel: {drbd-shop-db01-1a2b3c4d: {role: Secondary, connectionState: Connecting, peerRole: Unknown, replicationState: "Off", peerDiskState: DUnknown, noQuorum: true}}
    applied: {drbd-shop-db01-1a2b3c4d: {config: {strict: true, twoCopies: true}}}
  staged-a-minor-of-another-resource-is-named:
    resource: {spec: {options: {staged: true}}}
    kernel: null
    volumes: [{conflict: Minor}]
  staged-a-host-path-volume-is-named:
    resource: {spec: {options: {staged: true}}}
    kernel: null
    volumes: [{hostPathClaim: db01-root}]
  staged-a-claim-that-the-vm-holds-alone-has-no-size-yet:
    resource:
      spec: {options: {staged: true}}
      status: {conditions: [{type: BackingReady, status: "False", reason: ExclusiveClaimInUse, message: "", lastTransitionTime: 2026-01-01T00:00:00Z}]}
    kernel: null
    volumes: [{frontend: true}]
