//! A VM as unprotection gives it back, and the dry runs that show beforehand whether its cluster accepts a change of its disks.

use jiff::Timestamp;
use serde_json::Value;

use crate::protection::context::RequestContext;
use crate::protection::manifest::{disk_io, disks, volumes};
use crate::protection::pair::{backing, health};
use crate::protection::protect::staging;
use crate::protection::{Basis, Decision, DryRun, Observed, downtime};
use crate::run_state::{self, Guest};
use farshore_common::merge_patch::difference;

/// Takes protection out of a cluster's VM.
pub(crate) fn restore(ctx: &RequestContext, decision: &mut Decision, cluster: &str) {
    let keeps_templates = !matches!(
        ctx.side(cluster).restore.present(),
        Some(DryRun::WithoutTemplates(_))
    );
    let why = ("restore its own disks", Basis::Everything);
    decision.edit_vm(ctx, cluster, why, |machine| {
        *machine = with_own_disks(ctx, cluster, machine, keeps_templates)
    });
}

fn with_own_disks(
    ctx: &RequestContext,
    cluster: &str,
    machine: &Value,
    keeps_templates: bool,
) -> Value {
    let side = ctx.side(cluster);
    let replicated = ctx.seen.request.volumes();
    let mut new = machine.clone();
    disks::complete_originals(&mut new, replicated);
    for volume in replicated {
        let original = backing::original(ctx, machine, volume);
        let is_gone = |claim: &str| side.pvcs.get(claim).is_some_and(|seen| seen.is_absent());
        let is_written = cluster == ctx.source && disks::uses(&volumes::writable(machine), volume);
        if original.is_some_and(|claim| is_written || is_gone(&claim)) {
            disks::keep_copy(&mut new, volume);
        }
    }
    if !keeps_templates {
        disks::forget_templates(&mut new);
    }
    disks::restore(&mut new);
    new
}

/// The merge patches to try on a cluster's VM: with its `dataVolumeTemplates`, and without. None if it has its own disks.
pub fn dry_run_patches(seen: &Observed, cluster: &str, now: Timestamp) -> Option<[Value; 2]> {
    let ctx = RequestContext::new(seen, now).ok()?;
    let machine = ctx.side(cluster).vm.present()?;
    if !disks::is_swapped_in_part(machine, &seen.request.status.as_ref()?.volumes) {
        return None;
    }
    let patch = |keeps_templates| {
        let mut new = with_own_disks(&ctx, cluster, machine, keeps_templates);
        run_state::stop(&mut new, Guest::of(ctx.side(cluster).vmi.present()));
        difference(machine, &new)
    };
    Some([patch(true)?, patch(false)?])
}

/// The merge patch to try on the source's VM when it is about to be stopped for protection.
pub fn swap_patch(seen: &Observed, now: Timestamp) -> Option<Value> {
    let ctx = RequestContext::new(seen, now).ok()?;
    let machine = ctx
        .s
        .vm
        .present()
        .filter(|vm| !downtime::awaits_restart(vm))?;
    if !staging::is_staged(ctx.s) || !staging::is_complete(&ctx) {
        return None;
    }
    let mut new = machine.clone();
    run_state::stop(&mut new, ctx.guest());
    disks::swap(
        &mut new,
        &seen.request.status.as_ref()?.volumes,
        health::hostname(ctx.s)?,
    );
    disk_io::follow(&ctx, &mut new);
    difference(machine, &new)
}
