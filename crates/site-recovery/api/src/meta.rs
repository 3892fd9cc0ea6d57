//! Labels, annotations, finalizers, taints, namespaces, field managers and images.

/// Labels on what the product creates.
pub mod labels {
    /// Name of the zone.
    pub const ZONE: &str = "siterecovery.trilio.io/zone";
    /// Name of the ProtectionRequest.
    pub const PROTECTION_REQUEST: &str = "siterecovery.trilio.io/protection-request";
    /// UID of the ProtectionRequest, on what may hold data: a request that is made again under a name
    /// takes nothing for its own that an earlier one made.
    pub const PROTECTION_REQUEST_UID: &str = "siterecovery.trilio.io/protection-request-uid";
    /// Name of the ProtectionGroup.
    pub const PROTECTION_GROUP: &str = "siterecovery.trilio.io/protection-group";
    /// Name of the TestFailover.
    pub const TEST_FAILOVER: &str = "siterecovery.trilio.io/test-failover";
    /// Name of the FailoverRequest, on hook Jobs.
    pub const FAILOVER_REQUEST: &str = "siterecovery.trilio.io/failover-request";
    /// "true" on a ProtectionGroup that is the copy of the hub's on a workload cluster.
    pub const MIRROR: &str = "siterecovery.trilio.io/mirror";
    /// Velero's: "true" on what must not be restored, because it leads to a DRBD device.
    pub const NO_BACKUP: &str = "velero.io/exclude-from-backup";
    /// Velero's: on each object that it restores.
    pub const RESTORED_BY_VELERO: &str = "velero.io/restore-name";
    /// Component of a pod or workload.
    pub const COMPONENT: &str = "app.kubernetes.io/component";
}

/// Values of [`labels::COMPONENT`].
pub mod components {
    pub const PROTECTIONZONE_CONTROLLER: &str = "protectionzone-controller";
    pub const MANAGER_CONTROL_PLANE: &str = "manager-control-plane";
    pub const WORKLOAD_CONTROL_PLANE: &str = "workload-control-plane";
    pub const DRBD_NODE_AGENT: &str = "drbd-node-agent";
    pub const DRBD_ANCHOR: &str = "drbd-anchor";
}

/// Annotations.
pub mod annotations {
    /// On a workload cluster's product namespace: UID of the zone namespace that claims it.
    pub const OWNER_ZONE_NAMESPACE_UID: &str = "siterecovery.trilio.io/owner-zone-namespace-uid";
    /// Same place: name of the zone that claims it.
    pub const OWNER_ZONE: &str = "siterecovery.trilio.io/owner-zone";
    /// On a hub's ProtectionGroup that is stopped because the hub was lost during its failover: "true" until it is started.
    pub const INTERRUPTED: &str = "siterecovery.trilio.io/interrupted";
    /// "true" on a ProtectionGroup: its members may be on both clusters, as in a rebuilt group of which only some had failed over.
    pub const TWO_CLUSTERS: &str = "siterecovery.trilio.io/two-clusters";
    /// On a VirtualMachine: `<zone>/<protectionrequest>`.
    pub const PROTECTED_BY: &str = "siterecovery.trilio.io/protected-by";
    /// On a VirtualMachine: JSON of its volume list before protection, for unprotect.
    pub const ORIGINAL_VOLUMES: &str = "siterecovery.trilio.io/original-volumes";
    /// On a VirtualMachine that the product has stopped: the run strategy to restore at start.
    pub const RUN_STRATEGY: &str = "siterecovery.trilio.io/run-strategy";
    /// On a VirtualMachine, set by its owner: JSON of the fields that differ between the sites, by path and cluster.
    pub const SITE_VALUES: &str = "siterecovery.trilio.io/site-values";
    /// On a VirtualMachine: JSON of the networks that a mapping gave it, each with the name that the other side's VM has.
    pub const MAPPED_NETWORKS: &str = "siterecovery.trilio.io/mapped-networks";
    /// On a hook's Job: the moment at which the hook counts as failed, by the manager's clock.
    pub const HOOK_DEADLINE: &str = "siterecovery.trilio.io/hook-deadline";
    /// On a standby VirtualMachine: hash of the source VM's template that it was made from.
    pub const SOURCE_HASH: &str = "siterecovery.trilio.io/source-hash";
    /// On a standby VirtualMachine that its cluster's admission has changed: hash of what it made of it.
    pub const STANDBY_HASH: &str = "siterecovery.trilio.io/standby-hash";
    /// On a VirtualMachine: JSON of the firmware UUID and MAC addresses that were added to it from the other side's instance.
    pub const PINNED_IDENTITY: &str = "siterecovery.trilio.io/pinned-identity";
    /// On a VirtualMachine: JSON of the disks that got `io: threads` for strict mode, and of the entries added for that.
    pub const DISK_IO: &str = "siterecovery.trilio.io/disk-io";
    /// On a VirtualMachine that protection or unprotection has stopped for its own work: "true" until
    /// it has started the VM again.
    pub const RESTART: &str = "siterecovery.trilio.io/restart";
    /// On a VirtualMachine that the product itself created as a standby:
    /// `<zone>/<protectionrequest>`. Only such a VM is ever deleted.
    pub const CREATED_BY: &str = "siterecovery.trilio.io/created-by";
    /// "true" on a ProtectionRequest: unprotect keeps the standby VM and its volumes.
    pub const KEEP_STANDBY: &str = "siterecovery.trilio.io/keep-standby";
    /// "true" on a ProtectionRequest: the VM is to be deleted, so unprotect does not start it again.
    pub const RETIRE: &str = "siterecovery.trilio.io/retire";
    /// "true" on a ProtectionRequest: the halted VM and the volumes that stand on the other side under the names of this
    /// VM are an old copy of it, which becomes the standby. What they hold is overwritten; DRBD sends the blocks that differ.
    pub const REUSE_STANDBY: &str = "siterecovery.trilio.io/reuse-standby";
    /// "true" on a ProtectionRequest: its deletion may remove the last copy of the VM's data.
    pub const GIVE_UP_COPY: &str = "siterecovery.trilio.io/give-up-copy";
    /// On a ProtectionRequest that is being deleted: the standby's cluster, which is destroyed and is not waited for.
    pub const ABANDON_STANDBY: &str = "siterecovery.trilio.io/abandon-standby";
    /// On a ProtectionGroup: the VMs whose readiness probes a test does not wait for, as `NAMESPACE/NAME` with commas.
    pub const TEST_IGNORE_READINESS: &str = "siterecovery.trilio.io/test-ignore-readiness";
    /// On a DRBDResource: the label `kubernetes.io/hostname` of its node, where that is not the node's name.
    pub const NODE_HOSTNAME: &str = "siterecovery.trilio.io/node-hostname";
    /// On a PVC that placement created: name of the DRBDResource.
    pub const CREATED_FOR: &str = "siterecovery.trilio.io/created-for";
    /// On a ProtectionRequest and its DRBDResources: the role epoch that an unplanned failover answers
    /// for. In it a side may become Primary although the other cannot be asked, and the agent may promote
    /// by force, without knowing what the peer has written.
    pub const FORCE_PRIMARY: &str = "siterecovery.trilio.io/force-primary";
    /// "true" with `force-primary`, unless the failover has `force`: the agent promotes only disks from one moment.
    pub const CONSISTENT_ONLY: &str = "siterecovery.trilio.io/consistent-only";
    /// On the mirror of a group: UID and role epoch of the member that has changed sides most often when the mirror was
    /// written, as `<uid>:<epoch>`. A hub that knows of an earlier epoch was restored from an older backup.
    pub const ROLE_EPOCH: &str = "siterecovery.trilio.io/role-epoch";
    /// On what was copied for a VM from the other side: `<cluster>/<uid>/<resourceVersion>` of the original.
    pub const COPIED_FROM: &str = "siterecovery.trilio.io/copied-from";
    /// On a copy of a policy, route or Service: identifies the content of its original at that time.
    pub const COPIED_CONTENT: &str = "siterecovery.trilio.io/copied-content";
    /// On a backing claim: the labels that it got from its VM, as `key=value,key=value`.
    pub const BACKUP_LABELS: &str = "siterecovery.trilio.io/backup-labels";
    /// On a backing claim: the keys of its owner's labels that both sites' claims have, with commas between them.
    pub const SHARED_LABELS: &str = "siterecovery.trilio.io/shared-labels";
    /// On a copy of what a VM refers to: `true` if it also has its original's labels and annotations.
    pub const COPIED_METADATA: &str = "siterecovery.trilio.io/copied-metadata";
    /// "true" on a FailoverRequest that is a failback: a second failback must not move the group away again.
    pub const FAILBACK: &str = "siterecovery.trilio.io/failback";
    /// On a ProtectionRequest: the node that the standby leaves for another, or `primary/<node>` for the primary.
    pub const REPLACE_NODE: &str = "siterecovery.trilio.io/replace-node";
    /// "true" on a ProtectionRequest in strict mode: writes are acknowledged without the peer, until it is in sync again.
    pub const ALLOW_SINGLE_SITE: &str = "siterecovery.trilio.io/allow-single-site";
    /// On a ProtectionRequest, `true`: compares the replicas once.
    pub const VERIFY: &str = "siterecovery.trilio.io/verify";
    /// On a ProtectionRequest, the primary cluster: overwrites the standby's blocks that a verification found to differ.
    pub const RESYNC_FROM: &str = "siterecovery.trilio.io/resync-from";
    /// On a protected VM, `true`: its VirtualMachineSnapshots may lack its TPM and EFI state. The standby gets it too, as
    /// it would not under our own prefix.
    pub const SNAPSHOT_WITHOUT_STATE: &str = "farshore.io/snapshot-without-state";
    /// On a node agent's Lease: JSON of what the agent reports of its node.
    pub const NODE_REPORT: &str = "siterecovery.trilio.io/node-report";
    /// On a node agent's Lease: the `address:port` on the other cluster to which the agent measures the link.
    pub const PROBE_TARGET: &str = "siterecovery.trilio.io/probe-target";
    /// On a node agent's Lease: JSON of a measurement that `kubectl dr check --link` asks for.
    pub const LINK_TEST: &str = "siterecovery.trilio.io/link-test";
    /// On a node agent's Lease: JSON of the agent's response to that.
    pub const LINK_TEST_RESULT: &str = "siterecovery.trilio.io/link-test-result";
    /// On a zone's namespace, after a hand-over: the UID of the earlier namespace, which is part of the replicas' names.
    pub const ZONE_IDENTITY: &str = "siterecovery.trilio.io/zone-identity";
    /// On a DRBDResource in split brain: name of the cluster whose data is kept. The other side's
    /// changes since the split are given up.
    pub const RESOLVE_SPLIT_BRAIN: &str = "siterecovery.trilio.io/resolve-split-brain";
}

/// Finalizers.
pub mod finalizers {
    pub const ZONE_CLEANUP: &str = "siterecovery.trilio.io/zone-cleanup";
    pub const UNPROTECT: &str = "siterecovery.trilio.io/unprotect";
    pub const GROUP_CLEANUP: &str = "siterecovery.trilio.io/group-cleanup";
    pub const FAILOVER_LOCK: &str = "siterecovery.trilio.io/failover-lock";
    /// On a TestFailover: held until everything that it made is gone.
    pub const TEST_CLEANUP: &str = "siterecovery.trilio.io/test-cleanup";
    pub const DRBD_TEARDOWN: &str = "siterecovery.trilio.io/drbd-teardown";
    /// On a DRBDResource: held by placement until the anchor pod and the standby's PVCs are gone.
    pub const PLACEMENT: &str = "siterecovery.trilio.io/placement-cleanup";
    /// On a DRBDResource: held until its site has carried out `spec.retirement`.
    pub const RETIREMENT: &str = "siterecovery.trilio.io/retirement";
}

/// Node taints.
pub mod taints {
    /// Startup taint, NoSchedule: set and removed by the node agent.
    pub const NOT_READY: &str = "siterecovery.trilio.io/not-ready";
    /// Taint keys that a failover removes from the target's nodes after the safety check.
    pub const QUORUM: [&str; 3] = [
        "siterecovery.trilio.io/quorum-lost",
        "drbd.linbit.com/lost-quorum",
        "drbd.linbit.com/force-io-error",
    ];
}

/// Lease of the zone controller, in its namespace.
pub const CONTROLLER_LEASE: &str = "protectionzone-controller";
/// Lease of a zone's manager, in the zone's namespace on the hub.
pub const MANAGER_LEASE: &str = "tsr-manager";
/// Namespace of the product on each workload cluster.
pub const WORKLOAD_NAMESPACE: &str = "trilio-site-recovery-system";
/// Prefix of a zone's namespace on the hub.
pub const ZONE_NAMESPACE_PREFIX: &str = "dr-";
/// Default key of a kubeconfig in its Secret.
pub const KUBECONFIG_KEY: &str = "kubeconfig";

/// Field managers: who wrote what can be read in `metadata.managedFields`. The reconcilers of the
/// older generation keep their names.
pub mod managers {
    /// Applies CRDs and provisions zones.
    pub const ZONE: &str = "site-recovery-pz-controller";
    /// The protectionrequest reconciler.
    pub const PROTECTION: &str = "protection-controller";
    /// The failoverrequest reconciler. It never writes a VirtualMachine.
    pub const FAILOVER: &str = "failover-controller";
    /// The testfailover reconciler.
    pub const TEST_FAILOVER: &str = "test-failover-controller";
    /// The hub's protectiongroup reconciler.
    pub const PG_SYNC: &str = "pg-sync-controller";
    /// A workload cluster's protectiongroup reconciler.
    pub const PROTECTION_GROUP: &str = "protection-group-controller";
    /// The replication monitor.
    pub const REPLICATION_MONITOR: &str = "replication-monitor";
    /// The drbdreplicationpolicy reconciler.
    pub const POLICY: &str = "drbdreplicationpolicy-controller";
    /// The DRBDResource placement reconciler.
    pub const PLACEMENT: &str = "drbdresource-placement";
    /// The node agent.
    pub const NODE_AGENT: &str = "drbd-node-agent";

    /// All of them.
    pub const ALL: [&str; 10] = [
        ZONE,
        PROTECTION,
        FAILOVER,
        TEST_FAILOVER,
        PG_SYNC,
        PROTECTION_GROUP,
        REPLICATION_MONITOR,
        POLICY,
        PLACEMENT,
        NODE_AGENT,
    ];
}

/// Container images of the product's processes, without tag.
pub mod images {
    pub const PROTECTIONZONE: &str = "farshore/protectionzone";
    pub const TSR_MANAGER: &str = "farshore/tsr-manager";
    pub const WORKLOAD_MANAGER: &str = "farshore/workload-manager";
    pub const DRBD_NODE_AGENT: &str = "farshore/drbd-node-agent";
    /// The web console: its back end, with the front end inside.
    pub const CONSOLE: &str = "farshore/console";
    /// The anchor pod's container, which only sleeps.
    pub const ANCHOR: &str = "farshore/anchor";
}
