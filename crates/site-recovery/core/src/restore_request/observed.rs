//! What the decisions about a RestoreRequest need.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use farshore_common::{Cause, Seen, meta, object};
use farshore_site_recovery_api::restore_request::{ACCEPT_COPIES, RESTORED_BY};
use farshore_site_recovery_api::{
    DRBDResource, ProtectionGroup, ProtectionRequest, RestoreRequest, VmRef,
};
use k8s_openapi::api::storage::v1::StorageClass;
use serde_json::Value;

use super::{Manifests, target};
use crate::activity::Lock;
use crate::points::contents::Contents;

/// The hub and both sites.
pub struct Observed {
    /// The request.
    pub request: RestoreRequest,
    /// The zone's identity, which is part of the replicas' names.
    pub identity: String,
    /// The zone's other cluster. None if the request's cluster is not in the zone.
    pub peer: Option<String>,
    /// The point. It is not read once the VMs exist.
    pub point: Seen<Contents>,
    /// The VMs in question, as the point names them.
    pub vms: BTreeMap<VmRef, VmSeen>,
    /// The VMs that the request's undo point has; read if the other site's replica of one is to be overwritten.
    pub undone: BTreeSet<VmRef>,
    /// The classes of the point's site; read for the checks.
    pub classes: Vec<StorageClass>,
    /// The zone's other RestoreRequests; read for the checks.
    pub others: Vec<RestoreRequest>,
    /// The zone's ProtectionRequests.
    pub requests: Vec<Arc<ProtectionRequest>>,
    /// The zone's groups.
    pub groups: Vec<ProtectionGroup>,
    /// The locks of the groups that the restore would change.
    pub locks: Vec<Lock>,
}

/// One VM, under the name that it is to have.
#[derive(Clone, Debug)]
pub struct VmSeen {
    /// On the point's site.
    pub here: Result<OnSite, Cause>,
    /// On the other site.
    pub there: Result<OnSite, Cause>,
    /// The titles of the objects that it needs, and that the site has; read for the checks.
    pub existing: BTreeSet<String>,
    /// The same for the point.
    pub recorded: BTreeSet<String>,
    /// The network policies that would end the isolation of a copy; read for the checks.
    pub opening_policies: Vec<String>,
    /// The kinds of such policies that the credential may not list.
    pub unread_policies: Vec<&'static str>,
    /// Why a dry run of the VM or of a claim was refused.
    pub refusal: Option<Cause>,
}

impl VmSeen {
    /// One whose dependencies were not read.
    pub fn new(here: Result<OnSite, Cause>, there: Result<OnSite, Cause>) -> Self {
        Self {
            here,
            there,
            existing: BTreeSet::new(),
            recorded: BTreeSet::new(),
            opening_policies: Vec::new(),
            unread_policies: Vec::new(),
            refusal: None,
        }
    }
}

/// What one site has of a VM.
#[derive(Clone, Debug, Default)]
pub struct OnSite {
    /// Whether its namespace exists.
    pub has_namespace: bool,
    /// The labels of that.
    pub namespace_labels: BTreeMap<String, String>,
    /// Whether that is being deleted.
    pub is_terminating: bool,
    /// The VirtualMachine.
    pub machine: Option<Value>,
    /// Whether it has an instance.
    pub has_instance: bool,
    /// Its DRBDResource.
    pub replica: Option<DRBDResource>,
    /// The claims that it would use, each with whether it is being deleted; read for the checks.
    pub claims: BTreeMap<String, bool>,
    /// Whether a group's mirror lists it, and so would stop it.
    pub is_mirrored: bool,
}

impl OnSite {
    /// The VirtualMachine, unless it is being deleted.
    pub(super) fn live_machine(&self) -> Option<&Value> {
        let machine = self.machine.as_ref();
        machine.filter(|it| !self.is_terminating && !object::is_deleted(*it))
    }

    /// The DRBDResource, unless it is being deleted.
    pub(super) fn live_replica(&self) -> Option<&DRBDResource> {
        let replica = self.replica.as_ref();
        replica.filter(|it| !self.is_terminating && it.metadata.deletion_timestamp.is_none())
    }
}

impl Observed {
    /// The point's site.
    pub fn site(&self) -> &str {
        &self.request.spec.target_cluster
    }

    pub(super) fn other_site(&self) -> &str {
        self.peer.as_deref().unwrap_or_default()
    }

    /// Whether a site is known to keep a replica of a VM, even one that it has only left behind.
    pub(super) fn has_replica(&self, vm: &VmRef) -> bool {
        let sites = self.vms.get(vm).into_iter();
        let mut sites = sites.flat_map(|it| [&it.here, &it.there]).flatten();
        sites.any(|it| it.live_replica().is_some())
    }

    /// The objects that restore a VM of the point.
    pub fn manifests(&self, vm: &VmRef) -> Option<Manifests<'_>> {
        Some(Manifests {
            request: &self.request,
            identity: &self.identity,
            record: self.point.present()?.vms.get(vm)?,
        })
    }

    /// Whether a VM of the point may be created in its target namespace, which exists with these labels. A VM can mount
    /// whatever its namespace has, and a permission on the hub says nothing of that namespace.
    pub(super) fn may_enter(&self, vm: &VmRef, labels: &BTreeMap<String, String>) -> bool {
        let has = |key: &str, value: &str| labels.get(key).is_some_and(|found| found == value);
        target(&self.request.spec, vm).namespace == vm.namespace
            || has(RESTORED_BY, meta::uid(&self.request.metadata))
            || has(ACCEPT_COPIES, "true")
    }

    /// The VirtualMachine, if this request has created it.
    pub(super) fn created(&self, vm: &VmRef) -> Option<&Value> {
        let machine = self.vms.get(vm)?.here.as_ref().ok()?.machine.as_ref();
        machine.filter(|it| object::label(*it, RESTORED_BY) == meta::uid(&self.request.metadata))
    }

    /// The request that protects a VM. A second one for it was refused, and has no volumes.
    pub(super) fn protection(&self, vm: &VmRef) -> Option<&ProtectionRequest> {
        let all = self
            .requests
            .iter()
            .map(Arc::as_ref)
            .filter(|it| it.spec.vm_name == vm.name && it.spec.vm_namespace == vm.namespace);
        all.min_by_key(|it| (it.volumes().is_empty(), crate::age(&it.metadata)))
    }
}
