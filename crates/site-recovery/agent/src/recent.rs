//! How old a look may take those of a resource's objects that have no watch: its Secret, its PVs and a VM's own claims.
//!
//! A role change takes several looks on each side, and changes none of these. Reading them each time would be most of a
//! failover's requests. The kernel and the disks are always looked at afresh.

use std::sync::Mutex;
use std::time::Duration;

use farshore_runtime::frame::{LONGEST_MEMORY, Objects, lock};
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_core::drbd::model::ResourceState;
use serde_json::{Value, json};

/// For any other look. A claim cannot be replaced while the anchor pod has it, and a volume is found by that pod's UID.
const MAX_AGE: Duration = Duration::from_secs(30);

/// The last look at one resource.
#[derive(Default)]
pub(crate) struct Recent(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    /// The resource's version, the kernel's state, and both without what a role change alters.
    version: Option<String>,
    states: Vec<ResourceState>,
    without_roles: String,
    is_role_change: bool,
    /// PVCs of ours that lack the label of this node.
    unlabelled: Vec<String>,
}

impl Recent {
    /// Begins a look.
    pub fn begin(&self, resource: &DRBDResource, states: Vec<ResourceState>) {
        let without_roles = without_roles(resource, &states).to_string();
        let (version, mut inner) = (resource.metadata.resource_version.clone(), lock(&self.0));
        inner.is_role_change = (inner.version != version || inner.states != states)
            && inner.without_roles == without_roles;
        (inner.version, inner.states, inner.without_roles) = (version, states, without_roles);
        inner.unlabelled.clear();
    }

    pub fn note_unlabelled(&self, claim: &str) {
        lock(&self.0).unlabelled.push(claim.into());
    }

    pub fn unlabelled(&self) -> Vec<String> {
        lock(&self.0).unlabelled.clone()
    }

    /// Whether the last look has seen a resource of the kernel in this state.
    pub fn has_seen(&self, state: &ResourceState) -> bool {
        lock(&self.0).states.contains(state)
    }

    /// Whether nothing but a role change explains this look. A repetition of it is not one.
    pub fn is_role_change(&self) -> bool {
        lock(&self.0).is_role_change
    }

    /// These objects, as old as this look may take them.
    pub fn of<T>(&self, objects: Objects<T>) -> Objects<T> {
        objects.max_age(match self.is_role_change() {
            true => LONGEST_MEMORY,
            false => MAX_AGE,
        })
    }
}

fn without_roles(resource: &DRBDResource, states: &[ResourceState]) -> Value {
    let mut spec = resource.spec.clone();
    (spec.role, spec.role_epoch) = (Role::Unknown, 0);
    let state = |state: &ResourceState| ResourceState {
        role: Role::Unknown,
        peer_role: Role::Unknown,
        open: false,
        comparison: None,
        ..state.clone()
    };
    let meta = &resource.metadata;
    json!([
        meta.uid,
        meta.annotations,
        spec,
        Vec::from_iter(states.iter().map(state))
    ])
}
