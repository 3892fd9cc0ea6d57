//! What the plan of a restore adds: its downtime, the resync after it, and the data that it discards.

use farshore_common::progress::rounded;
use farshore_common::words;
use farshore_site_recovery_api::failover_request::plan::{DOWNTIME, RISKS};
use farshore_site_recovery_api::{DRBDResource, VmRef, restore};

use crate::drbd::link_test;
use crate::drbd::sync::Link;
use crate::failover::observed::Observed;
use crate::failover::restore_scope::Scope;
use crate::points::contents::Match;

/// The time to delete an anchor pod, to rebind its claims and to attach them again.
const SWAP_SECONDS: i64 = 20;

fn scope(seen: &Observed) -> Option<Scope<'_>> {
    Scope::new(seen, seen.point.present()?).ok()
}

/// The target's resources of the VMs that go back to the point.
fn restored(seen: &Observed) -> Vec<&DRBDResource> {
    let scope = scope(seen);
    let all = seen.target.resources.present().into_iter().flatten();
    let all = all.filter(|(vm, _)| scope.as_ref().is_some_and(|it| it.restores(vm)));
    all.map(|(_, it)| &**it).collect()
}

/// For how long the VMs are down, and then have one copy. `last` is the group's last failover, with its downtime.
pub(super) fn downtime(seen: &Observed, last: Option<&(String, i64)>) -> String {
    let restart = match last {
        Some((name, seconds)) => format!("{seconds} s, as in the group's last failover ({name})"),
        None => "a restart".into(),
    };
    let restored = restored(seen);
    let volumes = restored.iter().flat_map(|it| &it.spec.volumes);
    let disks = Vec::from_iter(volumes.map(|it| it.size_bytes));
    let rate = restored.first().map(|it| &it.spec.resync_rate);
    let link = Link {
        max_kibps: rate.map_or(0, |it| it.max_kibps),
        min_kibps: rate.map_or(0, |it| it.min_kibps),
        // The maximum of a replica at rest is at most the budget.
        budget_kibps: None,
        measured: link_test::throughputs(&seen.zone).remove(&seen.target.cluster),
        others: Vec::new(),
    };
    let mut text = format!(
        "{DOWNTIME}{restart}, and about {SWAP_SECONDS} s to replace the disks. The VMs then have one copy until {} is resynced. Only blocks that differ are sent; if all do, that takes {}: {}.",
        seen.source.cluster,
        rounded(link.seconds(&disks)),
        link.describe(&disks)
    );
    if let Some(warning) = link.busy_guest_warning(&disks) {
        text = format!("{text} {warning}");
    }
    if restored.iter().any(|it| it.spec.options.strict) {
        text += " Strict mode is off until the resync ends.";
    }
    text
}

/// The step that follows a restore, from its manifest.
pub(super) fn failback(request: &serde_json::Value) -> String {
    let spec = &request["spec"];
    let what = match serde_json::from_value::<Vec<VmRef>>(spec["vms"].clone()) {
        Ok(vms) => format!("VM {}", words::list_by(&vms, VmRef::to_string)),
        Err(_) => "the group".into(),
    };
    format!(
        "After the resync, fail {what} back to {}. That is a second restart.",
        spec["targetCluster"].as_str().unwrap_or_default()
    )
}

/// What a restore takes from production.
pub(super) fn discarded(seen: &Observed) -> Option<String> {
    let point = restore::find(seen.group.as_ref()?, seen.request.point()?, None).ok()?;
    let undo = if seen.request.skips_undo_point() {
        "The present disks are released, so you cannot undo this"
    } else {
        "An undo point keeps the present state of its disks"
    };
    let changed = match &changed_disks(seen)[..] {
        [] => String::new(),
        all => format!(" Disks that differ from the point: {}.", words::list(all)),
    };
    let left_out = scope(seen).map(|it| it.left_out()).unwrap_or_default();
    Some(format!(
        "{}{} discards every write that point {} of {} lacks. {undo}. The VMs keep their present manifests.{changed}{left_out}",
        RISKS[1],
        point.site,
        point.name,
        words::moment(point.end())
    ))
}

/// The disks that were added, enlarged or removed since the point, and what a restore does with each.
fn changed_disks(seen: &Observed) -> Vec<String> {
    let mut all = Vec::new();
    let Some(point) = seen.point.present() else {
        return all;
    };
    for resource in restored(seen) {
        let vm = &resource.vm();
        for volume in resource.spec.all_volumes() {
            let fate = match point.find(seen.request.point().unwrap_or_default(), vm, volume) {
                Match::Added => "not in the point; keeps its data",
                Match::Replaced => "replaced; keeps its data",
                Match::Same(then) if then.volume.size_bytes < volume.size_bytes => {
                    "enlarged; keeps its size"
                }
                Match::Same(_) | Match::Unknown => continue,
            };
            all.push(format!("{} of {vm} ({fate})", volume.name));
        }
        let removed = point.removed(resource).into_iter();
        all.extend(removed.map(|name| format!("{name} of {vm} (removed; is not restored)")));
    }
    all
}
