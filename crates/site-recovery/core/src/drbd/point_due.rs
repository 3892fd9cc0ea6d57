//! How a node agent asks its site for a recovery point before its disks are overwritten.
//!
//! While the condition `PointDue` is True, the disks show one moment and nothing writes to them.

use farshore_common::points::PointReason;
use farshore_common::{conditions, meta};
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::conditions::resource::POINT_DUE;
use jiff::Timestamp;

/// Annotation of a DRBDResource: the last request that the site has answered. Without it the agent asks for no point.
pub(crate) const ANSWER: &str = "siterecovery.trilio.io/point-taken";

/// Whether the site has saved these disks in a `BeforeDiscard` point since that time.
pub(crate) fn is_saved_since(resource: &DRBDResource, time: Timestamp) -> bool {
    let answer = meta::annotation(&resource.metadata, ANSWER);
    let Some((reason, attempt)) = answer.split_once('/') else {
        return false;
    };
    reason == PointReason::BeforeDiscard.as_str()
        && attempt
            .parse::<i64>()
            .is_ok_and(|it| it >= time.as_second())
}

/// A request for a point.
#[derive(Clone, Copy)]
pub(crate) struct Due {
    pub reason: PointReason,
    pub since: Timestamp,
}

impl Due {
    /// The last request of this disconnection, and whether the agent still reports it as True.
    pub fn stored(resource: &DRBDResource) -> Option<(Self, bool)> {
        let stored = conditions::get(&resource.status.as_ref()?.conditions, POINT_DUE)?;
        let mut reasons = [PointReason::BeforeResync, PointReason::BeforeDiscard].into_iter();
        let reason = reasons.find(|reason| reason.as_str() == stored.reason)?;
        Some((
            Self {
                reason,
                since: stored.last_transition_time.0,
            },
            stored.status == "True",
        ))
    }

    /// The request that waits for an answer.
    pub fn of(resource: &DRBDResource) -> Option<Self> {
        let (due, waits) = Self::stored(resource)?;
        (waits && meta::annotation(&resource.metadata, ANSWER) != due.answer()).then_some(due)
    }

    /// The end of the names of its snapshots.
    pub fn attempt(self) -> String {
        self.since.as_second().to_string()
    }

    /// The value of [`ANSWER`] that lets the agent go on.
    pub fn answer(self) -> String {
        format!("{}/{}", self.reason, self.attempt())
    }
}
