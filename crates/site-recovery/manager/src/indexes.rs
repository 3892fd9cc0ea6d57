//! The indexes by which the manager finds the objects of one VM or one group.

use farshore_runtime::frame::Index;

/// ProtectionRequests by the name of their VM.
pub const REQUEST_BY_VM: Index = Index::of(&["/spec/vmName"]);
/// DRBDResources by the name of their VM.
pub const RESOURCE_BY_VM: Index = Index::unique(&["/spec/vmRef/name"]);
/// FailoverRequests by their group, as it is written and as it was accepted.
pub const FAILOVER_BY_GROUP: Index = Index::of(&[
    "/spec/protectionGroupRef/name",
    "/status/accepted/protectionGroupRef/name",
]);
/// ProtectionGroups by the names of their members' requests and VMs.
pub const GROUP_BY_MEMBER: Index = Index::of(&[
    "/spec/members/*/protectionRequestRef",
    "/spec/members/*/vmRef/name",
]);
/// VirtualMachines by the claims that they name.
pub const VM_BY_CLAIM: Index = Index::of(&[
    "/spec/template/spec/volumes/*/persistentVolumeClaim/claimName",
    "/spec/template/spec/volumes/*/dataVolume/name",
]);
