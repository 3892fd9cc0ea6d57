//! One point, from the turn of its first VM to its result. A VM that cannot be taken does not cost the others their point.

use std::collections::BTreeMap;

use farshore_common::meta;
use farshore_common::object::{creation_time, name};
use farshore_common::points::PointReason;
use farshore_site_recovery_api::conditions::group::POINT_FAILED;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::protection_group::PointFailure;
use farshore_site_recovery_api::{DRBDResource, VmRef, names};
use jiff::{SignedDuration, Timestamp};

use super::moment::Method;
use super::queue::{Grant, PROMPT, Rank, Ticket, Waiter};
use super::record::{Record, State, Turn, Turns, VmRecord};
use super::settings::{Settings, TIMEOUT};
use super::turn::{Lack, Taking};
use super::work::{self, Decision, Observed, Stored, Work};
use super::{expiry, group_snapshot};
use crate::drbd::point_due::{ANSWER, Due};

/// How long a point waits for further VMs to disconnect: their connections time out one by one.
const GATHER: SignedDuration = SignedDuration::from_secs(30);

struct Round<'a> {
    seen: &'a Observed,
    stored: &'a Stored,
    grant: &'a Grant,
    now: Timestamp,
    taking: Taking<'a>,
    /// The next value of the record's field.
    turns: Turns,
    /// The writes of all VMs that need no order.
    work: Work,
    decision: &'a mut Decision,
}

/// Adds the next writes of a point that is being taken to a decision.
pub(super) fn advance(
    seen: &Observed,
    stored: &Stored,
    grant: &Grant,
    now: Timestamp,
    decision: &mut Decision,
) {
    let recent = stored
        .snapshots
        .iter()
        .filter(|it| creation_time(*it) > Some(now - PROMPT));
    decision.demand.prompt += recent
        .filter(|it| it["status"]["creationTime"].is_string())
        .count();
    let (taking, turns) = (Taking::new(seen, stored, now), stored.record.turns.clone());
    let mut round = Round {
        seen,
        stored,
        grant,
        now,
        taking,
        turns,
        work: Work::default(),
        decision,
    };
    let (point, members) = (&stored.record.point, &seen.mirror.spec.members);
    let recorded = BTreeMap::from_iter(stored.vms.values().map(|it| (&it.vm, it)));
    let (mut kept, mut lacks, mut unanswered) = (BTreeMap::new(), Vec::new(), Vec::new());
    for vm in members.iter().filter_map(|member| member.vm_ref.as_ref()) {
        let resource = seen.resources.get(vm);
        let due =
            resource.and_then(|r| Some((r, Due::of(r).filter(|due| due.reason == point.reason)?)));
        let taken = match (recorded.get(vm).copied(), resource) {
            (Some(record), _) => round.taking.usable(record).map(|()| record),
            (None, _)
                if !matches!(
                    point.reason,
                    PointReason::Scheduled | PointReason::Requested
                ) && due.is_none() =>
            {
                continue;
            }
            // The other site takes its points.
            (None, Some(resource))
                if seen.is_divided() && resource.spec.role == Role::Primary && due.is_none() =>
            {
                continue;
            }
            (None, Some(resource)) => Err(round.take(resource)),
            (None, None) => Err(Lack::Yet("it has no DRBDResource".into())),
        };
        if let Some((resource, due)) = due {
            let answer = work::annotate(resource, ANSWER, Some(due.answer()));
            // One that has disconnected again since waits for the next point.
            let is_of_it = |record: &VmRecord| {
                record
                    .disks
                    .iter()
                    .all(|d| d.snapshot.ends_with(&due.attempt()))
            };
            match &taken {
                Ok(record) if is_of_it(record) => round.work.steps.push(answer),
                // Replication resumes without the point. Data is not discarded without it.
                Err(_) if point.reason == PointReason::BeforeResync => unanswered.push(answer),
                _ => {}
            }
        }
        match taken {
            Ok(record) => {
                kept.insert(vm, record);
            }
            Err(lack) => lacks.push((vm, lack)),
        }
    }
    let Round {
        mut turns,
        mut work,
        decision,
        ..
    } = round;
    let gathers = lacks.is_empty() && kept.len() < members.len() && now < point.time.0 + GATHER;
    let waits = lacks.iter().any(|(_, lack)| match lack {
        Lack::Queued => true,
        Lack::Yet(_) => now < turns.last.unwrap_or(point.time.0) + TIMEOUT,
        Lack::Failed(_) => false,
    });
    if !(gathers || waits) {
        work.steps.extend(unanswered);
        work.steps.extend(stored.discard_all_but(&kept));
        work.then = Some(stored.write(&result(seen, stored, &kept, &lacks, now)));
    } else if turns != stored.record.turns {
        for vm in recorded.keys() {
            turns.begun.remove(&vm.to_string());
        }
        work.steps.push(stored.write(&Record {
            turns,
            ..stored.record.clone()
        }));
    }
    decision.work.push(work);
}

fn rank(record: &Record) -> Rank {
    match record.point.reason {
        PointReason::Requested => Rank::OnDemand,
        PointReason::Scheduled => Rank::Begun,
        _ => Rank::Agent,
    }
}

impl<'a> Round<'a> {
    /// Adds the next steps for a VM that has no record yet.
    fn take(&mut self, resource: &'a DRBDResource) -> Lack {
        let key = resource.vm().to_string();
        if let Some(failure) = self.turns.failed.get(&key) {
            return Lack::Failed(failure.clone());
        }
        let Some(turn) = self.turns.begun.get(&key).copied() else {
            return self.enqueue(resource);
        };
        let (lack, needs) = self.taking.advance(resource, turn);
        self.decision.demand.in_flight += needs.in_flight;
        self.decision
            .holding
            .extend(needs.holds.then(|| resource.vm()));
        match needs.work.then {
            Some(_) => self.decision.work.push(needs.work),
            None => self.work.steps.extend(needs.work.steps),
        }
        if let Lack::Failed(failure) = &lack {
            self.turns.begun.remove(&key);
            if turn.grouped {
                self.decision.work.push(Work {
                    steps: group_snapshot::select(resource, None),
                    then: None,
                });
                self.turns.ungrouped = true;
                if !resource.spec.options.strict {
                    return Lack::Queued;
                }
            }
            self.turns.failed.insert(key, failure.clone());
        }
        lack
    }

    /// A turn is stored before anything is done in it, so that a VM whose writes are refused loses it in time.
    fn enqueue(&mut self, resource: &DRBDResource) -> Lack {
        let (vm, record) = (resource.vm(), &self.stored.record);
        let may_group = group_snapshot::class(&self.seen.classes, resource).is_some()
            && (!self.turns.ungrouped || resource.spec.options.strict);
        let method = match self.taking.method(resource, may_group) {
            Ok(method) => method,
            Err(lack) => return lack,
        };
        if rank(record) != Rank::Agent && self.is_wanted_by_another(&vm) {
            return Lack::Queued;
        }
        // Under an earlier hold, the disks would be older than the point.
        if method == Method::Hold
            && resource
                .spec
                .held_until
                .as_ref()
                .is_some_and(|it| it.0 > self.now)
        {
            return Lack::Yet("its replication is still held for another point".into());
        }
        let waiter = Waiter::Vm(name(&self.stored.object).into(), vm.clone());
        if self.grant.turns.contains(&waiter) {
            let turn = Turn {
                since: self.now,
                grouped: matches!(method, Method::Group(_)),
            };
            self.turns.begun.insert(vm.to_string(), turn);
            self.turns.last = Some(self.now);
        }
        let (since, snapshots) = (record.point.time.0, resource.spec.volumes.len());
        self.decision.demand.tickets.push(Ticket {
            rank: rank(record),
            since,
            waiter,
            snapshots,
        });
        Lack::Queued
    }

    /// Whether another point of the group takes this VM now, or is to take it first.
    fn is_wanted_by_another(&self, vm: &VmRef) -> bool {
        self.seen.points.iter().any(|other| {
            let it = &other.record;
            it.state == State::Taking
                && rank(it) != Rank::Agent
                && it.point.name != self.stored.record.point.name
                && (it.is_requested() || it.turns.begun.contains_key(&vm.to_string()))
                && other.vms.values().all(|recorded| recorded.vm != *vm)
        })
    }
}

fn result(
    seen: &Observed,
    stored: &Stored,
    kept: &BTreeMap<&VmRef, &VmRecord>,
    lacks: &[(&VmRef, Lack)],
    now: Timestamp,
) -> Record {
    let mut record = Record {
        turns: Turns::default(),
        ..stored.record.clone()
    };
    let title = format!("Point {} on {}", record.point.name, record.point.site);
    let failure = lacks.first().map(|(vm, lack)| {
        let (reason, cause) = match lack {
            Lack::Queued => (POINT_FAILED, "it has had no turn"),
            Lack::Yet(cause) => (POINT_FAILED, cause.as_str()),
            Lack::Failed(it) => (it.reason.as_str(), it.message.as_str()),
        };
        let more = match lacks.len() - 1 {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        PointFailure {
            reason: reason.into(),
            message: format!("{title} lacks VM {vm}{more}: {cause}."),
        }
    });
    if kept.is_empty() {
        record.state = State::Failed(failure.unwrap_or_else(|| PointFailure {
            reason: POINT_FAILED.into(),
            message: format!(
                "{title} was discarded: replication resumed before its snapshots were taken."
            ),
        }));
        return record;
    }
    // A point that has waited for its link or for the queue holds what was written meanwhile.
    let requested = record.point.time.0;
    let since = kept.values().map(|vm| vm.since.unwrap_or(requested)).min();
    let cut_at = kept.values().map(|vm| vm.cut_at.unwrap_or(now)).max();
    record.point.time = meta::time(since.unwrap_or(requested));
    record.point.completed_at = cut_at.map(meta::time);
    record.expires_at += record.point.time.0.duration_since(requested);
    record.point.one_moment = kept.len() == 1;
    record.point.partial = kept.len() < seen.mirror.spec.members.len();
    if record.is_scheduled()
        && let Some(settings) = Settings::of_mirror(&seen.mirror)
    {
        record.expires_at = expiry::thinned(&record, &seen.points, settings.retention);
    }
    let replicas = seen
        .resources
        .iter()
        .filter(|(vm, _)| kept.contains_key(vm));
    Record {
        state: State::Ready,
        snapshots: kept.values().map(|vm| vm.disks.len()).sum(),
        lacks: failure,
        held: kept.values().any(|vm| vm.held),
        replicas: replicas
            .map(|(vm, it)| (vm.to_string(), names::test_mark(meta::uid(&it.metadata))))
            .collect(),
        ..record
    }
}
