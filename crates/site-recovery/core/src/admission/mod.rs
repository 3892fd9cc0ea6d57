//! What the webhooks answer, as pure decisions: those of the manager about the hub's kinds, and
//! those of the workload control plane about DRBDResources, VirtualMachines, their claims, snapshots, migrations
//! and evictions from their nodes; and those of both about the deletion of our CRDs and namespaces.
//! A server in front of them reads the facts and carries the answer; nothing here asks anybody.
//!
//! Admission is an early voice. What it refuses, a reconciler would say in a condition later; what it
//! lets through, a reconciler still checks. So it may be strict about what a person asks, and must never
//! stand in the way of what the product or Kubernetes has to finish. The rules that hold for every kind:
//!
//! - An update that leaves `spec` as it is passes unseen: finalizers, owners, labels and status are
//!   written by controllers, and an object that cannot lose its finalizer can never be deleted.
//! - A deletion that Kubernetes itself asks for passes: its namespace controller and its garbage
//!   collector finish what was begun elsewhere and cannot be undone. To refuse them saves nothing, since
//!   nothing can be made in that namespace and no owner comes back; it only leaves the namespace
//!   Terminating for ever. Where removal has an order, finalizers keep it.
//! - A second deletion of what is already being deleted passes.
//! - Unknown is never taken for absent: what depends on a fact that could not be read is refused with
//!   [`Reason::Unavailable`] and a sentence that says what could not be read. A fact that an answer does
//!   not depend on may be `Unknown`: a server need not read what the operation does not need.
//! - A dry run gets the answer of the real thing: the verdict has no effects, so there is nothing to
//!   leave out.
//! - A creation is never refused with 409: clients, ours among them, take that for "it is there already".
//!
//! Messages that are agreed on stand alone. What the reader can do about it goes with the answer as a
//! warning, which `kubectl` prints for refused requests too.

pub mod claim;
pub mod deletion;
pub mod drbd_resource;
pub mod eviction;
pub mod failover_request;
mod identity;
pub mod manifest;
pub mod migration;
pub mod networks;
pub mod points;
pub mod policy;
pub mod protection_group;
pub mod protection_request;
mod request_facts;
pub mod restored_volume;
pub mod rpo_event;
pub mod rule;
pub mod snapshot;
mod source_cluster;
pub mod split_brain;
mod standby;
pub mod strict;
pub mod test_failover;
pub mod virtual_machine;
mod vm_volumes;
pub mod zone;

use farshore_common::Seen;
pub use farshore_common::admission::{
    Asked, Change, Reason, Refusal, Requester, Reviewed, Verdict,
};
use farshore_common::meta::{name, namespace};
use farshore_site_recovery_api::ProtectionZone;
pub use identity::{OwnIdentities, Subjects};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use crate::activity::{Activity, Lock};

/// The verdict of rules that ran until the first refusal.
fn verdict(rules: Result<(), Denial>, warnings: Vec<String>) -> Verdict {
    match rules {
        Ok(()) => Verdict {
            refusal: None,
            warnings,
        },
        Err(stop) => Verdict {
            refusal: Some(stop.refusal),
            warnings: stop.help.into_iter().collect(),
        },
    }
}

/// A rule's no, with what the reader can do about it.
#[derive(Debug)]
struct Denial {
    refusal: Refusal,
    help: Option<String>,
}

impl Denial {
    fn new(reason: Reason, field: &str, message: impl Into<String>) -> Self {
        Self {
            refusal: Refusal {
                reason,
                message: message.into(),
                field: (!field.is_empty()).then(|| field.into()),
            },
            help: None,
        }
    }

    fn invalid(field: &str, message: impl Into<String>) -> Self {
        Self::new(Reason::Invalid, field, message)
    }

    fn forbidden(field: &str, message: impl Into<String>) -> Self {
        Self::new(Reason::Forbidden, field, message)
    }

    fn conflict(field: &str, message: impl Into<String>) -> Self {
        Self::new(Reason::Conflict, field, message)
    }

    /// What to do next, for a message that is agreed on and does not say so.
    fn help(mut self, what: impl Into<String>) -> Self {
        self.help = Some(what.into());
        self
    }
}

/// A fact that the answer depends on: there, or known not to be there.
fn known<'a, T>(fact: &'a Seen<T>, what: &str) -> Result<Option<&'a T>, Denial> {
    match fact {
        Seen::Present(value) => Ok(Some(value)),
        Seen::Absent => Ok(None),
        Seen::Unknown(why) => Err(Denial::new(
            Reason::Unavailable,
            "",
            format!("cannot read {what} ({why}). Nothing was changed; try again"),
        )),
    }
}

/// The FailoverRequest whose lock keeps an activity from beginning.
fn blocking_failover<'a>(
    holder: &'a Seen<String>,
    wanted: Activity,
    what: &str,
) -> Result<Option<&'a String>, Denial> {
    Ok(known(holder, what)?.filter(|name| Lock::named(name).blocks(wanted)))
}

/// A list of which none is as good as empty.
fn known_all<'a, T>(fact: &'a Seen<Vec<T>>, what: &str) -> Result<&'a [T], Denial> {
    Ok(known(fact, what)?.map_or(&[], Vec::as_slice))
}

/// A field that keeps the value it was created with.
fn fixed<T: PartialEq>(old: &T, new: &T, field: &str, message: &str) -> Result<(), Denial> {
    if old == new {
        return Ok(());
    }
    Err(Denial::invalid(field, message))
}

/// The zone that a new object of its namespace needs: there, staying, its clusters validated.
fn open_zone<'a>(
    zone: &'a Seen<ProtectionZone>,
    namespace: &str,
) -> Result<&'a ProtectionZone, Denial> {
    let zone = any_zone(zone, namespace)?;
    let named = name(&zone.metadata);
    if zone.is_leaving() {
        let message = format!(
            "ProtectionZone {named} is being deleted; recreate it before you create objects in namespace {namespace}"
        );
        return Err(Denial::forbidden("metadata.namespace", message));
    }
    match crate::protection::zone_refusal(zone) {
        None => Ok(zone),
        Some(message) => Err(
            Denial::forbidden("metadata.namespace", message).help(format!(
                "Try again when the condition ClustersValidated is True. Run: kubectl -n {namespace} describe protectionzone {named}"
            )),
        ),
    }
}

/// The zone of a namespace, in whatever state.
fn any_zone<'a>(
    zone: &'a Seen<ProtectionZone>,
    namespace: &str,
) -> Result<&'a ProtectionZone, Denial> {
    let what = format!("the ProtectionZone of namespace {namespace}");
    known(zone, &what)?.ok_or_else(|| {
        let message = format!("there is no ProtectionZone in namespace {namespace}; create one first, or use the namespace of a zone");
        Denial::forbidden("metadata.namespace", message)
    })
}

/// Objects of a namespace, as a refusal names what could not be read.
fn beside(object: &ObjectMeta, kind: &str) -> String {
    format!("the {kind} of namespace {}", namespace(object))
}

/// PR-4 and FR-3: the cluster that a field names is one of the zone.
fn in_zone(field: &str, cluster: &str, zone: &ProtectionZone) -> Result<(), Denial> {
    let all = zone.cluster_names();
    if all.contains(&cluster) {
        return Ok(());
    }
    let zone = name(&zone.metadata);
    let message = format!("{field} \"{cluster}\" is not a cluster of ProtectionZone {zone}");
    Err(Denial::invalid(field, message).help(format!("Set it to {}.", all.join(" or "))))
}

/// A fact that the verdict does not depend on.
pub fn unasked<T>() -> Seen<T> {
    Seen::Unknown("it was not read".into())
}
