//! Takes and expires the recovery points of this cluster's mirrors.
//!
//! It is a task of its own, so that no start of a VM waits for a snapshot. Between points it reads only caches.

mod access;
pub(crate) mod act;
mod intact;
pub(crate) mod keeper;
mod observe;
mod orphans;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use farshore_common::{CauseKind, schedule};
use farshore_runtime::frame::Frame;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::conditions::group::{POINT_FAILED, POINTS_NOT_PERMITTED};
use farshore_site_recovery_api::meta::managers;
use farshore_site_recovery_api::protection_group::{PointFailure, PointsOnSite};
use farshore_site_recovery_api::{DRBDResource, ProtectionGroup, VmRef};
use farshore_site_recovery_core::group::mirror_selector;
use farshore_site_recovery_core::points::settings::Settings;
use farshore_site_recovery_core::points::site::{self, Decision};
use futures::StreamExt;
use kube::ResourceExt;
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::context::Context;

/// Least time between two rounds. Snapshots are polled at this pace.
const PAUSE: Duration = Duration::from_secs(1);
const AFTER_ERROR: Duration = Duration::from_secs(15);
/// Longest time between two rounds, in case the clock is set.
const IDLE: Duration = Duration::from_secs(300);
/// Groups at a time.
const GROUPS: usize = 8;

/// What a round has left of one group.
#[derive(Default)]
struct Outcome {
    /// The VMs whose agents are to wait for points.
    enrolled: Vec<VmRef>,
    holding: BTreeSet<VmRef>,
    again: Option<Duration>,
    /// Whether its records could be read.
    is_permitted: bool,
}

/// Never ends.
pub(crate) async fn follow(cx: &Context) {
    // An earlier process may have left marks.
    let mut has_marks = true;
    // Unknown is not absent. Without the permission, that costs only a refused watch.
    let mut is_permitted = access::may_record(cx).await.unwrap_or(true);
    loop {
        sleep(PAUSE).await;
        let (frame, changed) = cx.following("recovery points");
        let frame = frame.with_manager(managers::PROTECTION_GROUP);
        let again = round(
            &frame,
            &cx.config.cluster,
            &mut has_marks,
            &mut is_permitted,
        )
        .await;
        let again = again.unwrap_or_else(|error| {
            if !error.is_conflict() {
                tracing::warn!(%error, "cannot reconcile the recovery points; retrying");
            }
            PAUSE
        });
        timeout(again, changed).await.unwrap_or_default();
    }
}

/// Returns when the next round is due.
async fn round(
    frame: &Frame,
    cluster: &str,
    has_marks: &mut bool,
    is_permitted: &mut bool,
) -> Result<Duration, ReconcileError> {
    let mirrors = frame.cached().own::<ProtectionGroup>("").shared();
    let mirrors = mirrors.wake_on(&["/metadata/annotations", "/metadata/generation"]);
    let resources = frame.cached().own::<DRBDResource>("").unwatched().shared();
    if !(mirrors.is_cached() && resources.is_cached()) {
        return Ok(PAUSE);
    }
    let mut mirrors = mirrors.list(&mirror_selector()).await?;
    mirrors.retain(|mirror| site::has_points(mirror));
    let mirrored = BTreeSet::from_iter(mirrors.iter().map(|mirror| mirror.name_any()));
    let groups = Vec::from_iter(mirrors.into_iter().map(|it| reconcile(frame, cluster, it)));
    if groups.is_empty() && !*has_marks && !*is_permitted {
        return Ok(IDLE);
    }
    let outcomes: Vec<Outcome> = futures::stream::iter(groups)
        .buffered(GROUPS)
        .collect()
        .await;
    *has_marks = true;
    *is_permitted |= outcomes.iter().any(|it| it.is_permitted);
    let enrolled = BTreeSet::from_iter(outcomes.iter().flat_map(|it| &it.enrolled));
    let holding = BTreeSet::from_iter(outcomes.iter().flat_map(|it| &it.holding));
    let mut steps = Vec::new();
    for resource in resources.list("").await? {
        let vm = resource.vm();
        steps.extend(site::mark(
            &resource,
            enrolled.contains(&vm),
            holding.contains(&vm),
        ));
    }
    act::all(frame, &steps).await?;
    if !steps.is_empty() {
        return Ok(Duration::ZERO);
    }
    *has_marks = !outcomes.is_empty();
    // Last, so that it delays the end of no hold.
    let expiry = match *is_permitted {
        true => orphans::expire(frame, &mirrored).await?,
        false => IDLE,
    };
    Ok(outcomes
        .iter()
        .filter_map(|it| it.again)
        .fold(expiry, Duration::min))
}

async fn reconcile(frame: &Frame, cluster: &str, mirror: Arc<ProtectionGroup>) -> Outcome {
    let old = mirror.status.clone().unwrap_or_default();
    let mut outcome = Outcome::default();
    let Ok(resources) = observe::resources(&frame.cached(), &mirror).await else {
        return Outcome {
            enrolled: enrolled(&mirror),
            again: Some(PAUSE),
            ..outcome
        };
    };
    // It may be of no zone at all.
    if resources.is_empty() {
        return outcome;
    }
    outcome.enrolled = enrolled(&mirror);
    let (points, mut report, acted) =
        match observe::observe(frame, cluster, mirror.clone(), resources).await {
            Ok(seen) => {
                let Decision {
                    work,
                    holding,
                    points,
                    report,
                    next,
                } = site::decide(&seen, frame.now());
                let acted = act::work(frame, &work).await;
                outcome.holding = holding;
                outcome.is_permitted = true;
                outcome.again = match work.is_empty() {
                    true => next.map(|at| schedule::until(at, frame.now())),
                    false => Some(Duration::ZERO),
                };
                (points, report, acted)
            }
            Err(error) => {
                outcome.again = Some(AFTER_ERROR);
                (
                    old.recovery_points.clone(),
                    old.points_on_site.clone(),
                    Err(error),
                )
            }
        };
    if let Some(error) = acted.err().filter(|error| !error.is_conflict()) {
        // Without settings and without a point, a report would keep the mirror here for ever.
        let matters = !outcome.enrolled.is_empty() || !points.is_empty();
        report = matters.then(|| PointsOnSite {
            failure: Some(failure(cluster, &error)),
            held: false,
        });
    }
    if (&points, &report) != (&old.recovery_points, &old.points_on_site) {
        let report = report.map(|it| json!({"failure": it.failure, "held": it.held}));
        let patch = json!({"status": {"recoveryPoints": (!points.is_empty()).then_some(points), "pointsOnSite": report}});
        if let Err(error) = frame
            .beside(&*mirror)
            .merge_status(&mirror.name_any(), &patch)
            .await
        {
            tracing::warn!(%error, "cannot report the recovery points; retrying");
            outcome.again = Some(PAUSE);
        }
    }
    outcome
}

fn enrolled(mirror: &ProtectionGroup) -> Vec<VmRef> {
    let is_on = Settings::of_mirror(mirror).is_some();
    let members = mirror.spec.members.iter().filter(|_| is_on);
    members.filter_map(|member| member.vm_ref.clone()).collect()
}

fn failure(cluster: &str, error: &ReconcileError) -> PointFailure {
    let fact = format!("Cluster {cluster} cannot keep recovery points: {error}.");
    let (reason, message) = match error.0.kind == CauseKind::Forbidden {
        true => (
            POINTS_NOT_PERMITTED,
            format!(
                "{fact} If a permission is missing, run: kubectl --context {cluster} apply -f charts/zone-points-access.yaml"
            ),
        ),
        false => (POINT_FAILED, fact),
    };
    PointFailure {
        reason: reason.into(),
        message,
    }
}
