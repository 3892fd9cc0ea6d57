//! The decisions of a node agent. None needs the hub, or a clock that agrees with another machine's.

use std::time::Duration;

use crate::{Mode, Order, Report, Term};

/// DRBD's ping interval in a term. With [`PING_TIMEOUT`], it is the longest time until DRBD notices a lost peer.
pub const PING_INTERVAL: Duration = Duration::from_secs(3);
/// DRBD's ping timeout in a term.
pub const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a guest runs on suspended disks before it is paused. A release normally comes sooner.
pub const PAUSE_AFTER: Duration = Duration::from_secs(10);
/// The shortest hold-down. It leaves the old guest's node 10 s beyond noticing the loss and pausing the guest.
pub const SHORTEST_HOLD_DOWN: Duration = Duration::from_secs(25);

/// The role that a replica is asked to have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Role {
    /// Whether it is the primary.
    pub is_primary: bool,
    /// The role epoch.
    pub epoch: i64,
}

/// The term for which a replica must have quorum configured. `configured` is what its node has stored.
pub fn term_to_enforce(order: Option<Order>, role: Role, configured: Option<Term>) -> Option<Term> {
    // A site that was restored from a backup has an old order, or none.
    let Some(order) = order.filter(|it| Some(it.term) >= configured) else {
        return configured;
    };
    let is_successor = role.is_primary && role.epoch > order.epoch;
    (order.mode != Mode::Release && !is_successor).then_some(order.term)
}

/// The worst of a replica's disks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Disks {
    /// UpToDate or Consistent.
    Intact,
    /// A Primary has gone on without them, or their promotion has begun.
    Outdated,
    /// Inconsistent, detached or not up.
    Damaged,
}

/// What an agent has seen of one replica. It lives in memory: a restarted agent may have missed a disk's failure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Watch {
    confirmed: Option<Term>,
    hold_down: Duration,
    /// For how long no disk has been connected, up to the hold-down.
    alone_for: Option<Duration>,
}

impl Watch {
    /// Notes that the kernel enforces quorum for this term, and has both disks UpToDate.
    pub fn confirm(&mut self, term: Term, hold_down: Duration) {
        self.confirmed = Some(term);
        self.hold_down = hold_down.max(SHORTEST_HOLD_DOWN);
    }

    /// Notes the kernel's state, `elapsed` after the last look.
    pub fn look(&mut self, disks: Disks, is_connected: bool, elapsed: Duration) {
        let is_intact = match disks {
            Disks::Intact => true,
            Disks::Outdated => self.is_alone(),
            Disks::Damaged => false,
        };
        if !is_intact {
            self.confirmed = None;
        }
        self.alone_for = match self.alone_for {
            _ if is_connected || self.confirmed.is_none() => None,
            None => Some(Duration::ZERO),
            Some(before) => Some((before + elapsed).min(self.hold_down)),
        };
    }

    /// Forgets a term that has ended. After a release, the primary may write alone.
    pub fn follow(&mut self, order: Option<Order>) {
        let term = order
            .filter(|it| it.mode != Mode::Release)
            .map(|it| it.term);
        if term != self.confirmed {
            *self = Self::default();
        }
    }

    /// The rest of the hold-down, while it runs.
    pub fn hold_down_left(&self) -> Option<Duration> {
        let left = self.hold_down - self.alone_for?;
        (!left.is_zero()).then_some(left)
    }

    fn is_alone(&self) -> bool {
        self.alone_for == Some(self.hold_down)
    }

    /// What the agent tells the hub.
    pub fn report(&self, configured: Option<Term>) -> Report {
        Report {
            configured,
            confirmed: self.confirmed,
            is_alone: self.is_alone(),
        }
    }
}

/// Why a standby is not promoted without its peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The disks may lack an acknowledged write.
    NotConfirmed,
    /// The old guest may not be paused yet.
    HoldDown,
}

/// Whether a standby may be promoted without its peer, by a failover that rests on this term.
///
/// # Errors
/// The first reason against it.
pub fn check_takeover(term: Term, report: Report) -> Result<(), Refusal> {
    if report.confirmed != Some(term) {
        return Err(Refusal::NotConfirmed);
    }
    if !report.is_alone {
        return Err(Refusal::HoldDown);
    }
    Ok(())
}

/// Whether a guest must be paused, whose disks have been suspended in a term for this long. It would keep its address
/// while its successor starts.
pub fn must_pause(suspended_for: Duration) -> bool {
    suspended_for >= PAUSE_AFTER
}
