//! A DRTest on the hub: it is checked, sent to the standby cluster, and withdrawn once its copy is removed. The result stays.

use std::time::Duration;

use farshore_common::{Cause, Note, ObjectRef, Problem, Seen, meta};
use farshore_ramen_api::test::{
    DRTest, FINALIZER, TestPhase, TestStatus, VolumeReplicationGroupTest as SiteTest,
    VolumeReplicationGroupTestSpec as SiteSpec, reason, refusal,
};
use farshore_ramen_api::{DRPlacementControl, DRPolicy};
use jiff::{SignedDuration, Timestamp};

use super::subject::{conclude, result_note, short_hash};
use crate::policy::unreadable;

/// How long a cluster may take to begin a test, to report one that is past its deadline, or to respond after a deletion.
const REPORT_TIMEOUT: SignedDuration = SignedDuration::from_mins(5);
/// A lost cluster wakes no reconcile.
const POLL: Duration = Duration::from_secs(15);

/// What the decision needs.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The test.
    pub test: DRTest,
    /// Its DRPC, until the test has a cluster.
    pub drpc: Option<DRPlacementControl>,
    /// The policy of that.
    pub policy: Option<DRPolicy>,
    /// Whether its cluster has a DRCluster that is not being deleted.
    pub is_registered: bool,
    /// Its object on that cluster.
    pub shown: Seen<SiteTest>,
    /// Whether that is unknown only because it has just been asked for.
    pub is_view_new: bool,
    /// What was last sent there.
    pub sent: Seen<SiteTest>,
    /// Why the last write failed, or why the cluster's agent cannot apply it.
    pub failure: Option<Cause>,
}

/// One thing to do, after the status is written.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Adds the finalizer.
    Hold,
    /// Creates or changes the object on the cluster.
    Send(SiteSpec),
    /// Deletes it.
    Withdraw,
    /// Removes its view, and then the finalizer.
    Release,
}

/// What follows.
#[derive(Clone, Debug)]
pub struct Decision {
    /// The status.
    pub status: TestStatus,
    /// An event.
    pub note: Option<Note>,
    /// What to do.
    pub step: Option<Step>,
    /// When to look again, if not only after a change.
    pub requeue: Option<Duration>,
}

/// The name of a test's object on its cluster. A second test of the same name has another.
pub fn site_name(test: &DRTest) -> String {
    format!("test-{}", short_hash(meta::uid(&test.metadata)))
}

/// The cluster and the namespace of that object, while it must be read. Only the finalizer makes sure that its view is removed.
pub fn place(test: &DRTest) -> Option<(&str, &str)> {
    let status = test.status.as_ref().filter(|it| !it.cluster.is_empty())?;
    meta::has_finalizer(&test.metadata, FINALIZER)
        .then_some((&status.cluster, &status.vrg_namespace))
}

/// Decides.
pub fn decide(o: &Observed, now: Timestamp) -> Decision {
    let old = o.test.status.clone().unwrap_or_default();
    let mut status = old.clone();
    let is_deleted = o.test.metadata.deletion_timestamp.is_some();
    let step = if place(&o.test).is_some() {
        follow(o, &mut status, now)
    } else if is_deleted || status.cleanup_time.is_some() {
        meta::has_finalizer(&o.test.metadata, FINALIZER).then_some(Step::Release)
    } else if status.cluster.is_empty() {
        begin(o, &mut status, now);
        None
    } else {
        Some(Step::Hold)
    };
    Decision {
        note: result_note(&old, &status),
        requeue: place(&o.test).map(|_| POLL),
        status,
        step,
    }
}

fn begin(o: &Observed, status: &mut TestStatus, now: Timestamp) {
    status.start_time = Some(meta::time(now));
    match standby(o) {
        Ok((drpc, cluster)) => {
            (status.phase, status.cluster) = (Some(TestPhase::Pending), cluster.into());
            status.vrg_namespace = drpc
                .vrg_meta()
                .map(|it| it.namespace.clone())
                .unwrap_or_default();
            status.last_group_sync_time = drpc.recovery_point().cloned();
            status.deadline = Some(meta::time(now + REPORT_TIMEOUT));
            status.message = format!("Waiting for cluster {cluster}.");
        }
        Err(why) => {
            let within = meta::namespace(&o.test.metadata);
            let drpc = ObjectRef::new("DRPC", within, &o.test.spec.drpc_name);
            let message = format!("{drpc} cannot be tested. {why}");
            conclude(status, reason::REFUSED, message, now);
            status.cleanup_time = Some(meta::time(now));
        }
    }
}

fn standby(o: &Observed) -> Result<(&DRPlacementControl, &str), String> {
    let drpc = o.drpc.as_ref().ok_or("It does not exist.")?;
    if let Some(why) = refusal(drpc) {
        return Err(why);
    }
    let mut clusters = o.policy.iter().flat_map(|it| &it.spec.dr_clusters);
    let other = clusters.find(|it| Some(it.as_str()) != drpc.placed_on());
    Ok((drpc, other.ok_or("Its DRPolicy does not exist.")?))
}

fn follow(o: &Observed, status: &mut TestStatus, now: Timestamp) -> Option<Step> {
    let (spec, cluster) = (&o.test.spec, status.cluster.clone());
    let was_running = !status.namespaces.is_empty();
    if let Some(reported) = o.shown.present().and_then(|it| it.status.as_ref()) {
        repeat(status, reported);
    }
    let is_gone = o.shown.is_absent() && o.sent.is_absent();
    let is_deleted = o.test.metadata.deletion_timestamp.is_some();
    let is_started = o.shown.present().is_some_and(|it| it.status.is_some());
    if !o.is_registered {
        let message = format!("Cluster {cluster} was removed from the hub.");
        conclude(status, reason::INTERRUPTED, message, now);
    } else if is_gone && was_running {
        let message = format!("The test was deleted on cluster {cluster}.");
        conclude(status, reason::INTERRUPTED, message, now);
    } else if is_deleted || (spec.cleanup && !is_started) {
        conclude(
            status,
            reason::CANCELLED,
            "The test was cancelled.".into(),
            now,
        );
    } else if !status.has_result() {
        wait(o, status, now);
    }
    let deletion = o.test.metadata.deletion_timestamp.as_ref();
    let is_lost =
        o.shown.unknown().is_some() && deletion.is_some_and(|it| it.0 + REPORT_TIMEOUT <= now);
    if !o.is_registered || is_lost {
        // The cluster removes the copy by itself when it expires.
        return Some(match &o.sent {
            Seen::Present(sent) if sent.metadata.deletion_timestamp.is_none() => Step::Withdraw,
            _ => {
                status.cleanup_time.get_or_insert(meta::time(now));
                status.cleanup_message =
                    format!("Cluster {cluster} may keep the copy until it expires.");
                Step::Release
            }
        });
    }
    if status.has_result() && is_gone {
        if status.cleanup_time.is_none() {
            status.cleanup_time = Some(meta::time(now));
            status.cleanup_message = "The copy is removed.".into();
        }
        status.expiry_time = None;
        return Some(Step::Release);
    }
    // A result that the cluster does not share, such as a timeout, must not leave it a copy to start.
    let reported = o.shown.present().and_then(|it| it.status.as_ref());
    let is_abandoned = status.has_result()
        && o.shown.unknown().is_none()
        && reported.is_none_or(|it| it.reason != status.reason || !it.has_result());
    let is_over = is_deleted || is_abandoned || status.cleanup_time.is_some();
    if (is_over || spec.cleanup)
        && status.cleanup_time.is_none()
        && let Some(why) = obstacle(o, &cluster)
    {
        status.cleanup_message = Problem::new("The copy cannot be removed yet", why).into();
    }
    let sent = o.sent.present();
    if is_over {
        let is_live = sent.is_some_and(|it| it.metadata.deletion_timestamp.is_none());
        return is_live.then_some(Step::Withdraw);
    }
    let mut wanted = SiteSpec::default();
    wanted.vrg_name.clone_from(&spec.drpc_name);
    (wanted.network_isolation, wanted.cleanup) = (spec.network_isolation, spec.cleanup);
    (wanted.timeout_seconds, wanted.ttl_seconds) = (spec.timeout_seconds, spec.ttl_seconds);
    let is_due = match sent {
        Some(sent) => sent.spec != wanted && sent.metadata.deletion_timestamp.is_none(),
        None => o.sent.is_absent() && !status.has_result(),
    };
    is_due.then_some(Step::Send(wanted))
}

/// Takes over what the cluster reports. A result that the hub has recorded stays.
fn repeat(status: &mut TestStatus, reported: &TestStatus) {
    if !status.has_result() {
        let own = std::mem::replace(status, reported.clone());
        (status.cluster, status.vrg_namespace) = (own.cluster, own.vrg_namespace);
        (status.start_time, status.last_group_sync_time) =
            (own.start_time, own.last_group_sync_time);
    } else if status.cleanup_time.is_none() {
        status.expiry_time.clone_from(&reported.expiry_time);
        status.cleanup_time.clone_from(&reported.cleanup_time);
        status.cleanup_message.clone_from(&reported.cleanup_message);
    }
}

fn obstacle(o: &Observed, cluster: &str) -> Option<Cause> {
    let unread = o.shown.unknown().filter(|_| !o.is_view_new);
    let unread = unread.map(|why| unreadable(cluster, why).into());
    o.failure.clone().or(unread)
}

/// The cluster ends a test at its own deadline. The hub ends one of which it hears nothing.
fn wait(o: &Observed, status: &mut TestStatus, now: Timestamp) {
    let is_pending = status.phase == Some(TestPhase::Pending);
    let (cluster, grace) = (
        status.cluster.clone(),
        REPORT_TIMEOUT * i32::from(!is_pending),
    );
    let is_late = status
        .deadline
        .as_ref()
        .is_some_and(|it| it.0 + grace <= now);
    let obstacle = obstacle(o, &cluster);
    if is_late {
        let cause = obstacle.unwrap_or_else(|| "its operator does not report".into());
        let problem = Problem::new(format!("The test timed out on cluster {cluster}"), cause)
            .advise("Check that ramen-dr-cluster runs there, with the same version as the hub");
        conclude(status, reason::TIMED_OUT, problem.into(), now);
    } else if let Some(cause) = obstacle {
        status.message = Problem::new(format!("Waiting for cluster {cluster}"), cause).into();
    }
}
