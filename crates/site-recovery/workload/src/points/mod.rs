//! Takes and expires the recovery points of this cluster's mirrors.
//!
//! It is a task of its own, so that no start of a VM waits for a snapshot. Between points it reads only caches.

mod access;
pub(crate) mod act;
mod intact;
pub(crate) mod keeper;
mod observe;
mod status;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use farshore_common::kind::CONFIG_MAP;
use farshore_common::{object, schedule};
use farshore_runtime::frame::Frame;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::meta::labels::PROTECTION_GROUP;
use farshore_site_recovery_api::meta::managers;
use farshore_site_recovery_api::{DRBDResource, ProtectionGroup, VmRef};
use farshore_site_recovery_core::group::mirror_selector;
use farshore_site_recovery_core::points::queue::{self, Grant};
use farshore_site_recovery_core::points::settings::Settings;
use farshore_site_recovery_core::points::work::{Decision, Observed, Stored};
use farshore_site_recovery_core::points::{limits, record, site};
use futures::StreamExt;
use kube::ResourceExt;
use serde_json::Value;
use tokio::time::{sleep, timeout};

use crate::context::Context;

type Mirror = Arc<ProtectionGroup>;

/// Least time between two rounds.
const PAUSE: Duration = Duration::from_secs(1);
/// The same while the queue moves. A hold lasts about three of these longer than its snapshots take.
const QUEUE_PAUSE: Duration = Duration::from_millis(400);
const AFTER_ERROR: Duration = Duration::from_secs(15);
/// Longest time between two rounds, in case the clock is set.
const IDLE: Duration = Duration::from_secs(300);
/// Groups that write at a time.
const GROUPS: usize = 8;

/// What lasts from one round to the next.
struct Site<'a> {
    cluster: &'a str,
    reader: observe::Reader,
    /// Whether a DRBDResource may have a hold or an annotation of ours.
    has_marks: bool,
    /// Whether the records can be read.
    is_permitted: bool,
    /// Whether the last round has left work.
    is_busy: bool,
    pause: Duration,
}

/// What one round has found.
#[derive(Default)]
struct Round {
    groups: Vec<Observed>,
    unread: Vec<(Mirror, ReconcileError)>,
    /// The points of each group that has no mirror.
    orphans: Vec<Vec<Stored>>,
    /// The VMs whose agents are to wait for points.
    enrolled: BTreeSet<VmRef>,
    /// When the next round is due, for each cause.
    again: Vec<Duration>,
}

/// Never ends.
pub(crate) async fn follow(cx: &Context) {
    let mut site = Site {
        cluster: &cx.config.cluster,
        reader: observe::Reader::default(),
        // An earlier process may have left some.
        has_marks: true,
        // Unknown is not absent. Without the permission, that costs only a refused watch.
        is_permitted: access::may_record(cx).await.unwrap_or(true),
        is_busy: false,
        pause: PAUSE,
    };
    loop {
        sleep(site.pause).await;
        let (frame, changed) = cx.following("recovery points");
        let frame = frame.with_manager(managers::PROTECTION_GROUP);
        let again = Box::pin(site.round(&frame)).await.unwrap_or_else(|error| {
            warn(&error);
            Duration::ZERO
        });
        timeout(again, changed).await.unwrap_or_default();
    }
}

/// The groups that have records on this site, once those are cached.
async fn recorded_groups(frame: &Frame) -> Result<Option<BTreeSet<String>>, ReconcileError> {
    let records = frame.cached().local::<Value>(CONFIG_MAP, record::NAMESPACE);
    if !records.is_cached() {
        return Ok(None);
    }
    let group_of = |found: Value| Some(object::label(&found, PROTECTION_GROUP).to_owned());
    let groups = records.filter_map(PROTECTION_GROUP, group_of).await?;
    Ok(Some(groups.into_iter().collect()))
}

fn warn(error: &ReconcileError) {
    if !error.is_conflict() {
        tracing::warn!(%error, "cannot reconcile the recovery points; retrying");
    }
}

impl Site<'_> {
    /// Returns when the next round is due.
    async fn round(&mut self, frame: &Frame) -> Result<Duration, ReconcileError> {
        let mirrors = frame.cached().own::<ProtectionGroup>("").shared();
        let mirrors = mirrors.wake_on(&["/metadata/annotations", "/metadata/generation"]);
        let resources = frame.cached().own::<DRBDResource>("").unwatched().shared();
        if !(mirrors.is_cached() && resources.is_cached()) {
            return Ok(PAUSE);
        }
        let mut mirrors = mirrors.list(&mirror_selector()).await?;
        let mut recorded = BTreeSet::new();
        if self.is_permitted {
            // `observe_orphans` reports an error, and tries again.
            recorded = recorded_groups(frame)
                .await
                .ok()
                .flatten()
                .unwrap_or_default();
        }
        mirrors.retain(|mirror| site::has_points(mirror, &recorded));
        if mirrors.is_empty() && !self.has_marks && !self.is_permitted {
            return Ok(IDLE);
        }
        let (was_busy, has_groups) = (self.is_busy, !mirrors.is_empty());
        self.reader.begin_round(was_busy);
        let mut round = self.observe(frame, mirrors).await?;
        let decisions = decide(frame, &mut round).await?;

        let holding = BTreeSet::from_iter(decisions.iter().flat_map(|it| &it.holding));
        let mut marks = Vec::new();
        for resource in resources.list("").await? {
            let vm = resource.vm();
            marks.extend(site::mark(
                &resource,
                round.enrolled.contains(&vm),
                holding.contains(&vm),
            ));
        }
        let moves = !holding.is_empty() || decisions.iter().any(|it| it.demand.is_active());
        self.pause = if moves { QUEUE_PAUSE } else { PAUSE };
        self.is_busy = moves || decisions.iter().any(|it| !it.work.is_empty());
        self.has_marks = has_groups || !marks.is_empty();
        if was_busy || self.is_busy || !marks.is_empty() {
            round.again.push(Duration::ZERO);
        }
        // These come first, so that nothing delays the end of a hold.
        let marked = act::all(frame, &marks).await;
        self.act(frame, &mut round, decisions).await;
        marked.map(|()| round.again.into_iter().fold(IDLE, Duration::min))
    }

    async fn observe(
        &mut self,
        frame: &Frame,
        mirrors: Vec<Mirror>,
    ) -> Result<Round, ReconcileError> {
        let (mut round, mut mirrored, mut all) = (Round::default(), BTreeSet::new(), Vec::new());
        for mirror in mirrors {
            all.push((observe::resources(&frame.cached(), &mirror).await?, mirror));
        }
        all.sort_by_key(|(resources, _)| resources.is_empty());
        for (resources, mirror) in all {
            // One without replicas may be of no zone at all. It goes on only with the points that it has had.
            let has_reported = mirror
                .status
                .as_ref()
                .is_some_and(|it| it.points_on_site.is_some());
            if resources.is_empty() && (!has_reported || mirrored.contains(&mirror.name_any())) {
                continue;
            }
            mirrored.insert(mirror.name_any());
            if Settings::of_mirror(&mirror).is_some() {
                round.enrolled.extend(resources.keys().cloned());
            }
            match self
                .reader
                .observe(frame, self.cluster, mirror.clone(), resources)
                .await
            {
                Ok(seen) => round.groups.push(seen),
                Err(error) => round.unread.push((mirror, error)),
            }
        }
        self.is_permitted |= !round.groups.is_empty();
        if self.is_permitted
            && let Err(error) = self.observe_orphans(frame, &mirrored, &mut round).await
        {
            warn(&error);
            round.again.push(AFTER_ERROR);
        }
        Ok(round)
    }

    async fn observe_orphans(
        &mut self,
        frame: &Frame,
        mirrored: &BTreeSet<String>,
        round: &mut Round,
    ) -> Result<(), ReconcileError> {
        let Some(groups) = recorded_groups(frame).await? else {
            round.again.push(AFTER_ERROR);
            return Ok(());
        };
        for group in &groups - mirrored {
            round.orphans.push(self.reader.points(frame, &group).await?);
        }
        Ok(())
    }

    /// A group whose writes fail does not stop the others.
    async fn act(&mut self, frame: &Frame, round: &mut Round, decisions: Vec<Decision>) {
        let writes = Vec::from_iter(decisions.iter().map(|it| act::work(frame, &it.work)));
        let acted: Vec<_> = futures::stream::iter(writes)
            .buffered(GROUPS)
            .collect()
            .await;
        let mut results = Vec::new();
        for (index, (mut decision, acted)) in decisions.into_iter().zip(acted).enumerate() {
            round
                .again
                .extend(decision.next.map(|at| schedule::until(at, frame.now())));
            let Some(seen) = round.groups.get(index) else {
                results.push(acted);
                continue;
            };
            self.reader.learn(frame, &seen.points, &decision).await;
            // A pool's free space changes with each snapshot, so its limit is reported when the group is at rest.
            if !decision.work.is_empty()
                && let (Some(new), Some(old)) = (
                    &mut decision.costs,
                    seen.mirror
                        .status
                        .as_ref()
                        .and_then(|it| it.point_costs.as_ref()),
                )
            {
                new.clone_from(old);
            }
            results.push(
                status::write(
                    frame,
                    self.cluster,
                    &seen.mirror,
                    Some(decision),
                    acted.err(),
                )
                .await,
            );
        }
        for (mirror, error) in std::mem::take(&mut round.unread) {
            round.again.push(AFTER_ERROR);
            results.push(status::write(frame, self.cluster, &mirror, None, Some(error)).await);
        }
        if let Some(error) = results.into_iter().find_map(Result::err) {
            warn(&error);
            round.again.push(PAUSE);
        }
    }
}

/// The decisions for the groups, and then those for the orphans. All first show what they ask of the queue.
async fn decide(frame: &Frame, round: &mut Round) -> Result<Vec<Decision>, ReconcileError> {
    let costs = limits::costs(&Vec::from_iter(&round.groups));
    let (none, mut decisions) = (Grant::default(), Vec::new());
    let now = frame.now();
    for (seen, costs) in round.groups.iter_mut().zip(costs) {
        seen.costs = costs;
        let mut decision = site::decide(seen, &none, now);
        // Only a VM's record rests on its DRBDResource: the attempt must have lasted until its snapshots were read.
        if observe::confirm(frame, seen, &decision).await? {
            decision = site::decide(seen, &none, now);
        }
        decisions.push(decision);
    }
    decisions.extend(
        round
            .orphans
            .iter()
            .map(|it| site::decide_orphans(it, &none, now)),
    );
    let grants = queue::grant(&Vec::from_iter(decisions.iter().map(|it| &it.demand)), now);
    for (index, grant) in grants.iter().enumerate().filter(|(_, it)| **it != none) {
        decisions[index] = match round.groups.get(index) {
            Some(seen) => site::decide(seen, grant, now),
            None => site::decide_orphans(&round.orphans[index - round.groups.len()], grant, now),
        };
    }
    Ok(decisions)
}
