//! What would keep the application from starting on the standby with its data, beyond what its primary VRG reports. Each
//! gap makes Protected False, and holds a relocation before it stops anything.

use farshore_common::words::moment;
use farshore_common::{Cause, ObjectRef, Problem, meta};
use farshore_ramen_api::conditions::{KUBE_OBJECTS_PROTECTED, STANDBY_READY, VOLSYNC_READY};
use farshore_ramen_api::policy::{PeerClass, PeerClasses};
use jiff::Timestamp;

use super::desired_vrg::is_metro;
use super::{Observed, Site, namespaces, recoverable, removed, syncing};
use crate::{fence, lateness};

pub(super) struct Gap {
    pub problem: Problem,
    /// Whether it closes by itself.
    pub passing: bool,
}

impl From<Problem> for Gap {
    fn from(problem: Problem) -> Self {
        Self {
            problem,
            passing: false,
        }
    }
}

pub(super) fn first(o: &Observed, home: &Site, standby: &Site, now: Timestamp) -> Option<Gap> {
    let unusable = |cause: Cause| {
        let fact = format!("The application could not start on {}", standby.name);
        Problem::new(fact, cause)
    };
    let problem = removed::deleted_namespace(home)
        .or_else(|| late(home, now))
        .or_else(|| Some(o.invalid("A namespace is not protected", namespaces::left_out(o)?)))
        .or_else(|| standby.retirement().map(unusable))
        .or_else(|| fenced(o, standby))
        .or_else(|| standby.foreign_pvcs().map(unusable))
        .or_else(|| standby.denies(STANDBY_READY).map(unusable))
        .or_else(|| lost_class(o, home).map(unusable))
        .or_else(|| recoverable::gap(home, standby));
    if let Some(problem) = problem {
        return Some(problem.into());
    }
    let (cause, passing) = namespaces::lacking(standby)
        .or_else(|| [home, standby].into_iter().find_map(|site| lags(o, site)))
        .or_else(|| {
            let said = standby.condition(VOLSYNC_READY)?;
            Some((standby.quote(said), said.reason == "Progressing"))
        })
        // A prepared relocation cannot wait for hours if its last capture ages, or other members of its group are stopped.
        .or_else(|| {
            Some((
                first_sync(home)?,
                !o.protects_kube_objects() && o.group().is_none(),
            ))
        })?;
    Some(Gap {
        problem: unusable(cause),
        passing,
    })
}

/// A relocation would keep the application stopped until the whole of these volumes is copied.
pub(super) fn first_sync(home: &Site) -> Option<Cause> {
    let unsynced = syncing::unsynced(home);
    if unsynced.is_empty() {
        return None;
    }
    let state = format!("waits for {}", syncing::awaited(home, &unsynced));
    Some(Cause::of(home.object(), state))
}

fn fenced(o: &Observed, standby: &Site) -> Option<Problem> {
    let shared = standby.cluster.as_ref().filter(|_| is_metro(o));
    let fact = format!("The application could not start on {}", standby.name);
    Some(*fence::target_is_unfenced(&fact, shared).err()?)
}

/// When the replica turns late, unless the storage syncs again.
pub(super) fn late_from(home: &Site) -> Option<Timestamp> {
    let interval = &home.vrg()?.spec.async_.as_ref()?.scheduling_interval;
    lateness::deadline(interval, syncing::newest_group_sync(home)?)
}

/// The hub judges this too: a VRG whose operator is down keeps its last verdict.
fn late(home: &Site, now: Timestamp) -> Option<Problem> {
    late_from(home).filter(|from| now >= *from)?;
    let last = moment(syncing::newest_group_sync(home)?);
    let interval = &home.vrg()?.spec.async_.as_ref()?.scheduling_interval;
    let state = format!("reports its last sync at {last}, but the interval is {interval}");
    let problem = Problem::new(
        "The replica is out of date",
        Cause::of(home.object(), state),
    );
    Some(problem.advise("Check the storage's replication link, and the operator on that cluster"))
}

/// A class of a protected PVC that the clusters no longer have in common. The VRGs keep the classes that they began with.
fn lost_class(o: &Observed, home: &Site) -> Option<Cause> {
    fn classes(all: &Option<PeerClasses>) -> impl Iterator<Item = &PeerClass> {
        all.iter().flat_map(|all| &all.peer_classes)
    }
    let (policy, spec) = (o.policy.as_ref()?, &home.vrg()?.spec);
    let status = policy.status.as_ref()?;
    let replicated = spec.async_.iter().flat_map(|spec| &spec.peer_classes);
    let lost = replicated.chain(classes(&spec.sync)).filter(|old| {
        let mut offered = classes(&status.async_).chain(classes(&status.sync));
        !offered.any(|new| {
            new.storage_class_name == old.storage_class_name
                && (old.replication_id.is_empty() || !new.replication_id.is_empty())
                && (!old.grouping || new.grouping)
        })
    });
    let lost: Vec<&String> = lost.map(|class| &class.storage_class_name).collect();
    let mut pvcs = home.status()?.protected_pvcs.iter();
    let pvc = pvcs.find(|pvc| lost.contains(&&pvc.storage_class_name))?;
    let state = format!(
        "no longer finds StorageClass {} of PVC {}/{}, with its replication classes, on both clusters",
        pvc.storage_class_name, pvc.namespace, pvc.name
    );
    let policy = ObjectRef::new("DRPolicy", "", meta::name(&policy.metadata));
    Some(Cause::of(policy, state))
}

/// What a VRG has not taken over from the DRPC yet.
fn lags(o: &Observed, site: &Site) -> Option<(Cause, bool)> {
    let spec = &site.view.present()?.spec;
    if spec.protected_namespaces != o.protected_namespaces() {
        let state = "has not received spec.protectedNamespaces yet";
        return Some((Cause::of(site.object(), state), true));
    }
    if !o.protects_kube_objects() {
        return None;
    }
    let said = site.condition(KUBE_OBJECTS_PROTECTED);
    let (state, passing) = match said {
        _ if spec.kube_object_protection != o.drpc.spec.kube_object_protection => {
            ("has not received spec.kubeObjectProtection yet", true)
        }
        Some(said) if said.status == "True" => return None,
        Some(said) => {
            let passing = ["Progressing", "Uploading"].contains(&&*said.reason);
            return Some((site.quote(said), passing));
        }
        None if site.status().is_none() => ("has not confirmed spec.kubeObjectProtection", true),
        None => (
            "reports nothing about spec.kubeObjectProtection; check or upgrade that cluster's operator",
            false,
        ),
    };
    Some((Cause::of(site.object(), state), passing))
}
