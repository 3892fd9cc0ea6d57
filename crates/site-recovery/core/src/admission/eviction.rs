//! Evictions of pods, on a workload cluster: how a node is emptied. Standby disks may leave, and resync what changed when
//! the node is back. A protected VM and its disks are pinned to their node.
//!
//! `kubectl drain` retries an eviction that is refused with 429 and ends at any other refusal. So 429 is for what passes
//! by itself, and 403 for what needs a decision.
//!
//! What could not be read refuses nothing: an outage of the product never keeps a node from being emptied.

use farshore_common::text::shell;
use farshore_common::{Seen, meta};
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, Role};
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::{DRBDResource, ProtectionGroup, names};
use k8s_openapi::api::core::v1::Pod;
use serde_json::Value;

use super::virtual_machine::title;
use super::{Asked, Change, Denial, Reason, Reviewed, Verdict};
use crate::drbd::node::was_up_to_date;
use crate::drbd::options::Options;
use crate::group::hub::FAILOVER;
use crate::placement::{reasons, vm_of_launcher};

/// What an eviction depends on.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The pod; looked at where its namespace has DRBDResources.
    pub pod: Seen<Pod>,
    /// The DRBDResources of its namespace.
    pub resources: Seen<Vec<DRBDResource>>,
    /// The mirrors of the zone's groups; looked at where the pod is of a resource.
    pub mirrors: Seen<Vec<ProtectionGroup>>,
}

impl Facts {
    /// The resource whose disks the pod keeps attached, or whose VM it runs.
    pub fn resource(&self) -> Option<&DRBDResource> {
        let (mut all, pod) = (self.resources.present()?.iter(), self.pod.present()?);
        all.find(|r| !r.is_leaving() && is_held(r, pod))
    }
}

/// Answers.
pub fn judge(asked: &Asked<Value>, facts: &Facts) -> Verdict {
    let Change::Create { new } = &asked.change else {
        return Verdict::default();
    };
    let Some(resource) = facts.resource() else {
        let unread = facts.resources.unknown().or_else(|| facts.pod.unknown());
        let warning = unread.map(|why| {
            format!(
                "cannot check whether Pod {} holds the disks of a protected VM ({why}); the eviction is allowed unchecked",
                title(new)
            )
        });
        return super::verdict(Ok(()), warning.into_iter().collect());
    };
    let mut warnings = vec![format!(
        "{} is not replicated until node {} is uncordoned",
        vm(resource),
        node(resource)
    )];
    let unread = facts.mirrors.unknown();
    warnings.extend(
        unread.map(|why| format!("cannot check whether a failover is in progress ({why})")),
    );
    super::verdict(refusal(resource, facts).map_or(Ok(()), Err), warnings)
}

fn is_held(resource: &DRBDResource, pod: &Pod) -> bool {
    if meta::name(&pod.metadata).starts_with(&names::anchor_pod(meta::name(&resource.metadata))) {
        return true;
    }
    // KubeVirt attaches a hotpluggable disk with a pod of its own.
    let volumes = pod.spec.iter().flat_map(|s| s.volumes.iter().flatten());
    let mut claims = volumes.filter_map(|v| v.persistent_volume_claim.as_ref());
    let is_frontend = |name: &str| {
        resource
            .spec
            .all_volumes()
            .any(|v| names::frontend_pvc(&v.pvc_name) == name)
    };
    let phase = pod.status.as_ref().and_then(|s| s.phase.as_deref());
    !matches!(phase, Some("Succeeded" | "Failed"))
        && (vm_of_launcher(&pod.metadata) == Some(&resource.spec.vm_ref.name)
            || claims.any(|c| is_frontend(&c.claim_name)))
}

fn refusal(resource: &DRBDResource, facts: &Facts) -> Option<Denial> {
    let (spec, options, vm) = (&resource.spec, Options::of(resource), vm(resource));
    let status = resource.status.clone().unwrap_or_default();
    let (wait, decide) = (Reason::TooManyRequests, Reason::Forbidden);
    let deleted = status
        .conditions
        .iter()
        .any(|c| c.reason == reasons::VOLUME_TERMINATING);
    let serves_primary = status.volumes.iter().any(|v| {
        let peer_lacks = !matches!(v.peer_disk_state, DiskState::UpToDate | DiskState::DUnknown);
        v.connection_state == ConnectionState::Connected
            && v.disk_state == DiskState::UpToDate
            && peer_lacks
    });
    let (reason, why) = if let Some(failover) = failover_of(resource, facts) {
        (
            wait,
            format!("FailoverRequest {failover} of {vm} is in progress"),
        )
    } else if options.staged {
        (wait, format!("{vm} is being protected by Site Recovery"))
    } else if spec.role == Role::Primary {
        (
            decide,
            format!("{vm} is protected by Site Recovery and pinned to it"),
        )
    } else if status.role == Some(Role::Primary) {
        (wait, format!("the disks of {vm} are being demoted"))
    } else if options.strict {
        let allow = annotations::ALLOW_SINGLE_SITE;
        let why = format!(
            "{vm} is in strict mode, so its writes would wait for the standby disks on this node. To let it write to one site, set {allow}=true on its ProtectionRequest"
        );
        (decide, why)
    } else if deleted {
        (
            decide,
            format!(
                "a standby PVC of {vm} is being deleted, and its data lasts only while this pod does"
            ),
        )
    } else if !was_up_to_date(resource) {
        (wait, format!("the first sync of {vm} is in progress"))
    } else if spec.held_until.is_some() {
        (wait, format!("a test failover is taking snapshots of {vm}"))
    } else if serves_primary {
        (
            wait,
            format!("the standby disks on it have the only up-to-date data of {vm}"),
        )
    } else {
        return None;
    };
    let (node, cluster) = (node(resource), shell(&spec.cluster));
    let message = format!(
        "node {node} cannot be drained: {why}. Run: pgctl node evacuate {node} --cluster {cluster}"
    );
    Some(Denial::new(reason, "metadata.name", message))
}

/// The failover that has locked the group of the resource's VM.
fn failover_of<'a>(resource: &DRBDResource, facts: &'a Facts) -> Option<&'a String> {
    let has_vm = |mirror: &&ProtectionGroup| {
        let mut vms = mirror.spec.members.iter().filter_map(|m| m.vm_ref.as_ref());
        vms.any(|vm| {
            vm.namespace == meta::namespace(&resource.metadata)
                && vm.name == resource.spec.vm_ref.name
        })
    };
    let mirror = facts.mirrors.present()?.iter().find(has_vm)?;
    mirror.metadata.annotations.as_ref()?.get(FAILOVER)
}

fn vm(resource: &DRBDResource) -> String {
    let namespace = meta::namespace(&resource.metadata);
    format!("VirtualMachine {namespace}/{}", resource.spec.vm_ref.name)
}

fn node(resource: &DRBDResource) -> &str {
    resource.spec.node_name.as_deref().unwrap_or("(unknown)")
}
