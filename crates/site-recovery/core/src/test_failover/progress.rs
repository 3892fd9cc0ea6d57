//! A test's `status.progress`, from which its default timeouts count.

use farshore_common::conditions;
use farshore_common::object::items;
use farshore_common::progress::{Progress, last_clone_progress};
use farshore_site_recovery_api::VmRef;
use farshore_site_recovery_api::conditions::test as condition;
use farshore_site_recovery_api::test_failover::TestFailoverStatus;
use jiff::Timestamp;
use serde_json::Value;

use super::objects::{INSTANCE, NAMESPACE, VM, text};
use super::{TestContext, snapshots};
use crate::drbd::sync;

/// The pieces of work, each with a record of its own. Unlike the phases, they never go back.
#[derive(Clone, Copy, PartialEq)]
enum Work {
    Resync,
    Snapshots,
    Start,
}

fn work(ctx: &TestContext, status: &TestFailoverStatus) -> Work {
    if status.target_cluster.is_none() {
        Work::Resync
    } else if ctx.seen.test.point().is_none() && !snapshots::are_taken(ctx, status) {
        Work::Snapshots
    } else {
        Work::Start
    }
}

/// The record that goes with this new status.
pub(super) fn observe(ctx: &TestContext, status: &TestFailoverStatus) -> Option<Progress> {
    let stored = ctx
        .seen
        .test
        .status
        .as_ref()
        .and_then(|it| it.progress.as_ref());
    let (Some(old), Some(resources)) = (&ctx.seen.test.status, ctx.seen.target.resources.present())
    else {
        return stored.cloned();
    };
    if conditions::is_true(&old.conditions, condition::STARTED) {
        return stored.cloned();
    }
    let current = work(ctx, status);
    let before = if work(ctx, old) == current {
        stored
    } else {
        None
    };
    let bytes = |counts: &dyn Fn(&VmRef) -> bool| {
        let vms = ctx.vms.iter().filter(|vm| counts(vm));
        vms.filter_map(|vm| resources.get(vm))
            .map(sync::size)
            .fold(0, i64::saturating_add)
    };
    let total = bytes(&|_| true);
    match current {
        Work::Resync => {
            let own = || ctx.vms.iter().filter_map(|vm| resources.get(vm));
            (before.is_some() || own().any(sync::runs))
                .then(|| sync::progress(before, own(), ctx.now))
        }
        Work::Snapshots => {
            let done = bytes(&|vm| snapshots::is_taken(ctx, status, vm));
            Some(Progress::observe(before, done, total, ctx.now))
        }
        Work::Start => {
            let done = bytes(&|vm| has_started(ctx, vm));
            // Whole VMs arrive in bursts, so no rate is derived from them.
            let Some(before) = before.filter(|it| it.bytes_done >= done) else {
                return Some(Progress::observe(None, done, total, ctx.now));
            };
            let at = cloning_at(ctx, total)
                .unwrap_or(Timestamp::MIN)
                .max(before.last_progress());
            Some(Progress::observe(None, before.bytes_done, total, at))
        }
    }
}

fn instance<'a>(ctx: &'a TestContext, vm: &VmRef) -> Option<&'a Value> {
    let made = ctx.seen.target.made.present()?;
    made.get(INSTANCE, &ctx.namespace, &ctx.copy(vm))
}

fn has_started(ctx: &TestContext, vm: &VmRef) -> bool {
    if ctx.seen.test.spec.start_vms {
        return instance(ctx, vm).is_some_and(|it| text(it, "/status/phase") == "Running");
    }
    let made = ctx.seen.target.made.present();
    made.is_some_and(|all| all.get(VM, &ctx.namespace, &ctx.copy(vm)).is_some())
}

/// The last whole minute in which clones of this size may have been copying. Some drivers bind the claim first, and copy
/// before they attach it.
fn cloning_at(ctx: &TestContext, bytes: i64) -> Option<Timestamp> {
    let is_unschedulable =
        |it: &Value| items(&it["status"]["conditions"]).any(|c| c["reason"] == "Unschedulable");
    let may_be_cloning =
        |vm: &VmRef| !has_started(ctx, vm) && !instance(ctx, vm).is_some_and(is_unschedulable);
    if !ctx.vms.iter().any(may_be_cloning) {
        return None;
    }
    let namespace = ctx
        .seen
        .target
        .made
        .present()?
        .get(NAMESPACE, "", &ctx.namespace)?;
    let began: Timestamp = text(namespace, "/metadata/creationTimestamp")
        .parse()
        .ok()?;
    Some(last_clone_progress(began, bytes, ctx.now))
}
