//! Which points a site begins: one at a time for each reason, and one on demand.

use farshore_common::kind::CONFIG_MAP;
use farshore_common::meta;
use farshore_common::points::Point;
use farshore_common::points::PointReason::{self, BeforeDiscard, BeforeResync, Scheduled};
use farshore_site_recovery_api::conditions::group::TOO_MANY_POINTS;
use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_api::protection_group::PointFailure;
use jiff::{SignedDuration, Timestamp};

use super::expiry::{self, Room};
use super::queue::{Grant, Rank, Ticket, Waiter};
use super::record::{self, Record, State};
use super::settings::Settings;
use super::work::{self, Decision, Observed, Step, Stored};
use super::{preview, request};
use crate::drbd::point_due::Due;

/// Retention of a point on demand, if neither its request nor its group has one.
const ON_DEMAND: SignedDuration = SignedDuration::from_hours(7 * 24);
/// Longest pause after a scheduled point has failed, or has lost snapshots.
const RETRY: SignedDuration = SignedDuration::from_mins(15);
/// The same for the point that a split brain's resolution waits for.
const RETRY_DISCARD: SignedDuration = SignedDuration::from_mins(1);

/// A group, and its points from the oldest to the newest.
pub(super) struct Begin<'a> {
    pub seen: &'a Observed,
    pub all: &'a [&'a Stored],
    pub now: Timestamp,
}

impl Begin<'_> {
    /// Queues the scheduled point if it is due. Its record, and so its time, is from its turn. Returns why it cannot begin.
    pub fn scheduled(
        &self,
        settings: &Settings,
        grant: &Grant,
        decision: &mut Decision,
    ) -> Option<PointFailure> {
        let due = match self.last(Scheduled) {
            None => Timestamp::UNIX_EPOCH,
            Some(last) if last.record.state == State::Taking => return None,
            Some(last) => {
                let tick = settings.schedule.next(last.record.point.time.0);
                tick.into_iter()
                    .chain(failed_at(last).map(|at| at + RETRY))
                    .min()?
            }
        };
        if !decision.has_come(due, self.now) {
            return None;
        }
        let mut new = self.record(&self.name(""), Scheduled, settings.retention.length());
        if let Some(refusal) = self.make_room(&mut new) {
            return Some(refusal);
        }
        if grant.turns.contains(&Waiter::Begin) {
            self.create(&new, decision);
        }
        let snapshots = self
            .seen
            .resources
            .values()
            .map(|it| it.spec.volumes.len())
            .sum();
        decision.demand.tickets.push(Ticket {
            rank: Rank::Due,
            since: due,
            waiter: Waiter::Begin,
            snapshots,
        });
        None
    }

    /// Begins the points that node agents wait for. No limit refuses them: they use the spare room.
    pub fn awaited(&self, settings: &Settings, decision: &mut Decision) {
        for (reason, suffix, retry) in [
            (BeforeResync, "-resync", SignedDuration::ZERO),
            (BeforeDiscard, "-discarded", RETRY_DISCARD),
        ] {
            let last = self.last(reason);
            if self
                .seen
                .resources
                .values()
                .any(|it| Due::of(it).is_some_and(|due| due.reason == reason))
                && last.is_none_or(|it| it.record.state != State::Taking)
                && last
                    .and_then(failed_at)
                    .is_none_or(|at| decision.has_come(at + retry, self.now))
            {
                let mut new = self.record(&self.name(suffix), reason, settings.retention.length());
                self.make_room(&mut new);
                self.create(&new, decision);
            }
        }
    }

    /// Begins the point on demand, or records why there is none.
    pub fn requested(&self, settings: Option<&Settings>, decision: &mut Decision) {
        let Some(name) = self.seen.requested() else {
            return;
        };
        let mut records = self.all.iter().map(|it| &it.record);
        if records
            .any(|it| it.point.name == name || (it.is_requested() && it.state == State::Taking))
        {
            return;
        }
        // The hub refuses one that is invalid.
        let asked = request::retention(&self.seen.mirror).unwrap_or_default();
        let retention = asked
            .or(settings.map(|it| it.retention.length()))
            .unwrap_or(ON_DEMAND);
        let mut new = self.record(name, PointReason::Requested, retention);
        if let Some(refusal) = self.make_room(&mut new) {
            new.state = State::Failed(refusal);
        }
        self.create(&new, decision);
    }

    fn last(&self, reason: PointReason) -> Option<&Stored> {
        let is_same = |it: &Record| {
            it.point.reason == reason && (it.state != State::Deleting || it.snapshots > 0)
        };
        self.all.iter().copied().rfind(|it| is_same(&it.record))
    }

    fn name(&self, suffix: &str) -> String {
        format!(
            "{}-{}{suffix}",
            self.seen.cluster,
            self.now.strftime("%Y%m%d-%H%M%S")
        )
    }

    fn record(&self, name: &str, reason: PointReason, retention: SignedDuration) -> Record {
        let point = Point::new(name, self.now, reason, &self.seen.cluster);
        Record {
            group_copy: crate::hub_copy::read(&self.seen.mirror.metadata).unwrap_or_default(),
            ..Record::new(point, State::Taking, self.now + retention)
        }
    }

    /// Returns the refusal if there is no room.
    fn make_room(&self, new: &mut Record) -> Option<PointFailure> {
        let (limit, cause) = preview::limit(self.seen.costs.as_ref());
        match expiry::room(self.all, limit, new.is_requested(), self.now) {
            Room::Free => {}
            Room::Displacing(point) => new.displaces = Some(point),
            Room::Full => {
                let message = format!(
                    "Cluster {} has no room for another point: {cause}. Points on demand and the one verified last are never displaced. Delete some, or add storage.",
                    self.seen.cluster
                );
                return Some(PointFailure {
                    reason: TOO_MANY_POINTS.into(),
                    message,
                });
            }
        }
        None
    }

    fn create(&self, new: &Record, decision: &mut Decision) {
        let group = meta::name(&self.seen.mirror.metadata);
        let mut object = work::config_map(
            &record::id(group, &new.point.name),
            labels::PROTECTION_GROUP,
            group,
        );
        object["data"] = record::data(new);
        decision.write(Step::Create(CONFIG_MAP, object));
    }
}

fn failed_at(stored: &Stored) -> Option<Timestamp> {
    let has_failed = matches!(stored.record.state, State::Failed(_)) || stored.has_lost_snapshots();
    has_failed.then_some(stored.record.point.time.0)
}
