//! Keeps the storage of ready points, and frees that of deleted ones.
//!
//! It is a task of its own: adopting the points of a large site takes minutes, and no hold may wait for that.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use farshore_common::converge::Write;
use farshore_common::kind::{CONFIG_MAP, PERSISTENT_VOLUME, PERSISTENT_VOLUME_CLAIM as CLAIM};
use farshore_common::object::{creation_time, deletion_time, is_deleted, label, name, phase, uid};
use farshore_common::projection::Claim;
use farshore_common::schedule;
use farshore_common::snapshot::SNAPSHOT_CONTENT;
use farshore_common::storage::{Content, Volume};
use farshore_runtime::frame::Frame;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::ProtectionGroup;
use farshore_site_recovery_api::meta::labels::PROTECTION_GROUP;
use farshore_site_recovery_api::meta::managers;
use farshore_site_recovery_core::group::mirror_selector;
use farshore_site_recovery_core::points::record::{
    self, Inventory, NAMESPACE, POINT, Record, State, VmRecord,
};
use farshore_site_recovery_core::points::{keeping, reclaim, site, vm_record};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

use super::access;
use super::act::{finish, write};
use crate::context::Context;

const PAUSE: Duration = Duration::from_secs(1);
/// After an error, while storage is being freed, and while a permission is missing.
const SOON: Duration = Duration::from_secs(15);
const IDLE: Duration = Duration::from_secs(300);
/// A round adopts no further point after so many VMs, so that new points and sweeps do not wait for all old points.
const VMS_IN_A_ROUND: usize = 100;

#[derive(Default)]
struct Keeper {
    /// None until it was asked.
    may_record: Option<bool>,
    /// The IDs of the points that kept their storage in the last round.
    known: BTreeSet<String>,
    /// A sweep reads every content, so it runs only then, and when a point has gone.
    next_sweep: Option<Instant>,
}

/// Never ends.
pub(crate) async fn follow(cx: &Context) {
    let mut keeper = Keeper::default();
    loop {
        sleep(PAUSE).await;
        let (frame, changed) = cx.following("storage of recovery points");
        let frame = frame.with_manager(managers::PROTECTION_GROUP);
        let again = match Box::pin(keeper.round(&frame)).await {
            Ok(again) => again,
            Err(error) if error.is_conflict() => Duration::ZERO,
            Err(error) => {
                tracing::warn!(%error, "cannot keep or free the storage of recovery points; retrying");
                keeper.may_record = None;
                SOON
            }
        };
        timeout(again, changed).await.unwrap_or_default();
    }
}

impl Keeper {
    /// Returns when the next round is due.
    async fn round(&mut self, frame: &Frame) -> Result<Duration, ReconcileError> {
        if self.may_record == Some(false) && !wants_points(frame).await? {
            return Ok(IDLE);
        }
        if self.may_record != Some(true)
            && !*self.may_record.insert(access::may_record(frame).await?)
        {
            return Ok(SOON);
        }
        let records = frame.cached().local::<Value>(CONFIG_MAP, NAMESPACE);
        let mut records = records.list(PROTECTION_GROUP).await?;
        records.sort_by_cached_key(|it| Reverse(creation_time(it)));
        // A point whose writes fail does not stop the others.
        let (mut result, mut again) = (Ok(()), IDLE);
        let mut room = VMS_IN_A_ROUND;
        for object in &records {
            match self.tend(frame, object, &mut room).await {
                Ok(next) => again = again.min(next),
                Err(error) => result = result.and(Err(error)),
            }
        }
        let kept = records.iter().filter(|it| keeping::keeps_storage(it));
        let kept = BTreeSet::from_iter(kept.map(|it| name(it).to_owned()));
        let next_sweep = match self.next_sweep {
            Some(at) if at > Instant::now() && self.known.is_subset(&kept) => at,
            _ => Instant::now() + self.sweep(frame, &kept).await?,
        };
        (self.known, self.next_sweep) = (kept, Some(next_sweep));
        result.map(|()| again.min(next_sweep.saturating_duration_since(Instant::now())))
    }

    /// Completes a ready point, or expires an undo point. Returns when to look at it again.
    async fn tend(
        &self,
        frame: &Frame,
        object: &Value,
        room: &mut usize,
    ) -> Result<Duration, ReconcileError> {
        let Some(old) = record::read::<Record>(object).filter(|it| it.state == State::Ready) else {
            return Ok(IDLE);
        };
        let (mut new, mut claims) = (old.clone(), 0);
        if old.replaced {
            let all = frame.cached().local::<Claim>(CLAIM, NAMESPACE);
            claims = all.list(&format!("{POINT}={}", name(object))).await?.len();
        }
        let end = old.end_of_volumes(object);
        if end.is_some_and(|at| at <= frame.now()) {
            new.state = State::Deleting;
        } else if old.needs_inventory(claims) {
            if *room == 0 {
                return Ok(Duration::ZERO);
            }
            new.inventory = Some(self.adopt(frame, object).await?);
            *room = room.saturating_sub(new.vms().len());
        }
        if new != old {
            write(
                frame,
                &[Write::patch(
                    CONFIG_MAP,
                    object,
                    json!({"data": record::data(&new)}),
                )],
            )
            .await?;
        }
        Ok(end.map_or(IDLE, |at| schedule::until(at, frame.now()).min(IDLE)))
    }

    async fn adopt(&self, frame: &Frame, point: &Value) -> Result<Inventory, ReconcileError> {
        let (live, selector) = (frame.live().unwatched(), format!("{POINT}={}", name(point)));
        let mut inventory = Inventory {
            kept: true,
            ..Inventory::default()
        };
        let (mut used, mut is_damaged) = (BTreeSet::new(), false);
        for object in live
            .local::<Value>(CONFIG_MAP, NAMESPACE)
            .list(&selector)
            .await?
        {
            let Some(stored) = record::read::<VmRecord>(&object) else {
                is_damaged = true;
                continue;
            };
            let (vm, writes) = finish(frame, |reads| {
                vm_record::adopt(reads, point, &object, &stored)
            })
            .await?;
            write(frame, &writes).await?;
            inventory.add(&vm);
            used.extend(
                vm.disks
                    .iter()
                    .filter_map(|it| Some(it.identity()?.content.clone())),
            );
        }
        if !is_damaged {
            // A VM can fail after its snapshots were retained.
            for content in live
                .local::<Content>(SNAPSHOT_CONTENT, "")
                .list(&selector)
                .await?
            {
                if !used.contains(name(&content)) {
                    finish(frame, |reads| keeping::free_content(reads, name(&content))).await?;
                }
            }
        }
        Ok(inventory)
    }

    /// Frees what belongs to none of the `kept` points. The caches only propose that. Returns when to sweep again.
    async fn sweep(
        &self,
        frame: &Frame,
        kept: &BTreeSet<String>,
    ) -> Result<Duration, ReconcileError> {
        let (cached, live) = (frame.cached().unwatched(), frame.live().unwatched());
        let (mut volumes, mut result, mut again) = (BTreeSet::new(), Ok(()), IDLE);
        for kind in [CLAIM, SNAPSHOT_CONTENT] {
            let home = if kind == CLAIM { NAMESPACE } else { "" };
            let left_over = |it: Value| {
                volumes.insert(label(&it, keeping::OF_VOLUME).to_owned());
                (!kept.contains(label(&it, POINT))).then_some(it)
            };
            let found = cached
                .local::<Value>(kind, home)
                .filter_map_if_served(POINT, left_over)
                .await?;
            for object in &found {
                // Its volume is released next. A driver that is stuck is not worth frequent sweeps.
                if deletion_time(object).is_none_or(|at| frame.now() < at + IDLE) {
                    again = SOON;
                }
                if !finish(frame, |reads| keeping::is_over(reads, label(object, POINT))).await? {
                    continue;
                }
                if kind == SNAPSHOT_CONTENT {
                    result = result.and(
                        finish(frame, |reads| keeping::free_content(reads, name(object))).await,
                    );
                } else if !is_deleted(object) {
                    result = result.and(
                        live.local::<Value>(kind, home)
                            .delete_uid(name(object), uid(object))
                            .await,
                    );
                }
            }
        }
        for volume in live
            .local::<Volume>(PERSISTENT_VOLUME, "")
            .list(reclaim::FOR_POINTS)
            .await?
        {
            if phase(&volume) == "Released"
                || !volumes.contains(&keeping::volume_mark(name(&volume)))
            {
                result = result.and(
                    finish(frame, |reads| keeping::release_volume(reads, name(&volume))).await,
                );
            }
        }
        result.map(|()| again)
    }
}

async fn wants_points(frame: &Frame) -> Result<bool, ReconcileError> {
    let mirrors = frame.cached().own::<ProtectionGroup>("").shared();
    let mirrors = mirrors.wake_on(&["/metadata/annotations"]);
    Ok(mirrors
        .list(&mirror_selector())
        .await?
        .iter()
        .any(|it| site::has_points(it, &BTreeSet::new())))
}
