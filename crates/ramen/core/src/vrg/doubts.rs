//! What only a cluster can see of the hub's [doubts](farshore_common::doubt).

use farshore_common::doubt::{self, Kind};
use farshore_common::inventory::Id;
use farshore_common::object::{annotation, creation_time, name, namespace, path};
use farshore_ramen_api::meta::UNSCHEDULED;
use farshore_ramen_api::meta::annotations::RESTORED;

use super::replication::ReplicationRef;
use super::verdict::condition;
use super::{Observed, Pass, other_engine, pools, pvc, summary};
use crate::kinds::PERSISTENT_VOLUME_CLAIM;
use crate::stored::Pvc;

/// The most PVCs in the status. Others follow when these are settled.
const MOST_PVCS: usize = 50;

/// Updates the status. `named` are the objects that other findings name.
pub(super) fn record(pass: &mut Pass, named: &[String]) {
    let o = pass.o;
    let applies = o.is_home();
    // With a schedule, a late sync shows a broken link.
    let is_unscheduled = (o.vrg.spec.async_.iter()).any(|it| it.scheduling_interval == UNSCHEDULED);
    pass.status.link_reported = (applies && is_unscheduled).then(|| is_link_reported(pass));
    pools::record(pass);
    pass.status.unselected_pvcs = if applies {
        unselected(o, named)
    } else {
        Vec::new()
    };
}

fn is_link_reported(pass: &Pass) -> bool {
    let o = pass.o;
    // A global group has one sync time, which may be older than a new PVC. A restored PVC has come with its data.
    let has_synced = |claim: &Pvc| {
        let last = summary::entry(pass, claim).and_then(|it| it.last_sync_time.as_ref());
        last.is_some_and(|last| {
            !annotation(claim, RESTORED).is_empty() || Some(last.0) >= creation_time(claim)
        })
    };
    let is_reported = |claim: &Pvc| {
        let replication = ReplicationRef::of_held(o, claim);
        let answer = (replication.find(o)).map(|it| replication.inner(o, it).unwrap_or(it));
        let replicating = answer.and_then(|it| condition(it, "Replicating"));
        // csi-addons reports Unknown for every driver that does not tell.
        replicating.is_some_and(|it| it["status"] != "Unknown")
    };
    o.mirrored()
        .all(|claim| is_reported(claim) && has_synced(claim))
}

fn unselected(o: &Observed, named: &[String]) -> Vec<String> {
    let is_unprotected = |claim: &&Pvc| {
        o.namespaces().contains(&namespace(*claim))
            && o.leaves_out(claim)
            && other_engine(claim).is_none()
    };
    let keeps_data = |claim: &&Pvc| claim.status.phase == "Bound" && !pvc::is_ephemeral(claim);
    let is_open = |claim: &&Pvc| {
        let id = Id::new(
            PERSISTENT_VOLUME_CLAIM.kind,
            namespace(*claim),
            name(*claim),
        );
        !named.contains(&id.to_string())
            && !o.ignores(&id.to_string())
            && !doubt::names_object(&o.vrg.metadata, &id.kind, &path(*claim))
            && !doubt::is_accepted(&o.vrg.metadata, Kind::UnselectedPvc, &path(*claim))
    };
    let open = (o.claims.iter().filter(is_unprotected))
        .filter(keeps_data)
        .filter(is_open);
    let mut all = Vec::from_iter(open.map(path));
    all.sort();
    all.truncate(MOST_PVCS);
    all
}
