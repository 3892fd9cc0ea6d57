//! The witness of a group, on the hub. [`farshore_site_recovery_witness`] decides; this module gives it the facts, and
//! turns its answer into writes and conditions.
//!
//! `needs`, `responses` and `lost_node` compute facts, `requests` creates the failover, and `forecast` asks the same decision
//! about a loss that has not happened. `report` and `due` only put those answers into words. `ending` orders the end of a term.

mod due;
mod ending;
mod forecast;
mod lost_node;
mod needs;
mod observed;
pub mod preview;
mod report;
mod requests;
mod responses;

use std::time::Duration;

use farshore_common::{Cause, CauseKind, Note, meta};
use farshore_site_recovery_api::FailoverRequest;
use farshore_site_recovery_api::failover_request::FailoverState;
use farshore_site_recovery_api::meta::annotations::ALLOW_SINGLE_SITE;
use farshore_site_recovery_api::protection_group::DesiredState;
use farshore_site_recovery_api::witness::WitnessStatus;
pub use farshore_site_recovery_witness::hub::Which;
use farshore_site_recovery_witness::hub::{self, Facts, Failover, Need, Side};
use farshore_site_recovery_witness::{Holder, Order, Record, State, Term};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use lost_node::LostNodes;
use observed::Pair;
pub use observed::{Observed, Site};
use responses::LastResponse;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::activity::{Activity, Lock};
use crate::drbd::term;
use crate::group::hub::lock_holder;

/// How long the replicas must have been in sync, with nothing to disarm the witness, before a term begins.
pub const CALM: SignedDuration = SignedDuration::from_secs(30);
/// Between two looks while a decision may depend on what no watch reports: time, or a site that has stopped responding.
const SOON: Duration = Duration::from_secs(1);
const LATER: Duration = Duration::from_secs(10);

/// What one process remembers of one group. All of it can be lost: its successor begins a new term.
#[derive(Clone, Debug, Default)]
pub struct Memory {
    /// Identifies this run of the process.
    process: String,
    /// The group's UID.
    group: String,
    latest: Option<Record>,
    calm_since: Option<Timestamp>,
    /// The last term in which a FailoverRequest was created.
    requested: Term,
    /// How many that term had then. If it has fewer, a user has deleted one.
    requests: usize,
    /// Why a term's FailoverRequest could not be created.
    refusal: Option<(Term, Cause)>,
    /// The last term that was about to end with `WitnessArmed` not True. If a lost site keeps it open, the condition is not
    /// withdrawn again in every round.
    withdrawn: Term,
    lost_nodes: LostNodes,
    last_response: LastResponse,
}

impl Memory {
    /// `process` must differ between any two runs of a manager, on any hub.
    pub fn new(process: String) -> Self {
        Self {
            process,
            ..Self::default()
        }
    }

    /// It differs between groups, so that a VM's order from another group is never taken for this one's.
    fn holder(&self) -> Holder {
        let digest = Sha256::digest(format!("{}/{}", self.process, self.group));
        digest
            .iter()
            .take(8)
            .fold(0, |all, byte| all << 8 | Holder::from(*byte))
    }

    /// Notes a step that has succeeded.
    pub fn done(&mut self, step: &Step) {
        match step {
            Step::FailOver { term, count, .. } => {
                (self.requested, self.requests, self.refusal) = (*term, *count, None);
            }
            Step::Order { .. } | Step::EndSingleSite { .. } => {}
        }
    }

    /// Notes a step that has failed.
    pub fn failed(&mut self, step: &Step, cause: &Cause) {
        if let Step::FailOver { term, .. } = step
            && cause.kind != CauseKind::Conflict
        {
            self.refusal = Some((*term, cause.clone()));
        }
    }

    /// Notes a record that was read or written.
    pub fn saw(&mut self, status: Option<&WitnessStatus>) {
        let record = status.map(term::record);
        if record.is_some_and(|new| self.latest.is_none_or(|old| old.precedes(new))) {
            self.latest = record;
        }
    }
}

/// One write. The steps of a decision need no sequence.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Patches a DRBDResource, unless it has changed since it was read.
    Order {
        cluster: String,
        namespace: String,
        name: String,
        patch: Value,
    },
    /// Creates a FailoverRequest, with which the term has `count` of them.
    FailOver {
        term: Term,
        count: usize,
        request: Value,
    },
    /// Removes `allow-single-site` from a ProtectionRequest.
    EndSingleSite { request: String },
}

/// What to write. The status comes first, and is conditional.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision {
    /// The group's `status.witness`.
    pub status: Option<WitnessStatus>,
    /// All its conditions.
    pub conditions: Vec<Condition>,
    /// The other writes.
    pub steps: Vec<Step>,
    /// The events of the group.
    pub notes: Vec<Note>,
    /// When to look again. None if nothing of a witness is wanted or left.
    pub requeue: Option<Duration>,
}

/// Decides.
pub fn decide(seen: &Observed, memory: &mut Memory, now: Timestamp) -> Decision {
    let uid = seen.group.as_ref().map_or("", |it| meta::uid(&it.metadata));
    if memory.group != uid {
        *memory = Memory::new(std::mem::take(&mut memory.process));
        memory.group = uid.into();
    }
    memory.saw(seen.status());
    let pairs = seen.pairs();
    memory.lost_nodes.look(seen, &pairs, now);
    let holder = lock_holder(seen.lease.as_ref(), &seen.failovers, now);
    let lock = holder.map(Lock::held_by);
    let demand = needs::strongest(seen, &pairs, lock.as_ref(), memory.requested, now);
    // After the demand: a site that may be lost is reason enough to keep the term.
    let doubted = memory.last_response.doubt(seen, now);
    let pairs = doubted.as_ref().map_or(pairs, Observed::pairs);
    let seen = doubted.as_ref().unwrap_or(seen);
    let record = seen.status().map(term::record);
    let is_quiet = demand.is_none()
        && holder.is_none()
        && record.is_none_or(|it| it.state == State::Released)
        && needs::out_of_sync(&pairs).is_none();
    memory.calm_since = is_quiet.then(|| memory.calm_since.unwrap_or(now));

    let vms = Vec::from_iter(pairs.iter().map(|pair| hub::Vm {
        primary: pair.primary.side(),
        standby: pair.standby.side(),
        is_member: pair.request.is_some(),
        is_strict: is_strict(pair),
        is_node_lost: (memory.lost_nodes.of(seen, &pair.vm)).is_some_and(|(_, due)| due <= now),
    }));
    let used = seen
        .failovers
        .iter()
        .filter_map(|it| term::term_of(&it.metadata));
    let is_site_lost = vms.iter().all(|it| it.primary == Side::Unreachable);
    let facts = Facts {
        me: memory.holder(),
        record,
        latest: memory.latest,
        // A term that a user has written by hand may be anything.
        used_term: used.filter(|it| *it < i32::MAX.into()).max().unwrap_or(0),
        need: demand.as_ref().map_or(Need::Nothing, |it| it.need),
        is_single_site_allowed: pairs.iter().any(allows_single_site),
        is_calm: memory.calm_since.is_some_and(|since| now >= since + CALM),
        may_fail_over: not_worth_it(seen, is_site_lost).is_none(),
        failover: holder
            .filter(|it| !ending::has_lost_target(seen, it))
            .and_then(running_failover),
        vms: &vms,
    };
    let mut status = seen.status().cloned();
    let mut steps = Vec::new();
    let is_read = |site: &Site| site.resources.unknown().is_none();
    if demand.is_none() && holder.is_none() && seen.sites.values().all(is_read) {
        memory.withdrawn = 0;
    }
    let mut only_withdraws = false;
    match hub::decide(&facts) {
        hub::Decision::Record(new) => {
            if ending::is_for_activity(&facts, new, demand.as_ref()) {
                only_withdraws = ending::is_promised(seen) && memory.withdrawn != new.term;
                if !only_withdraws {
                    memory.withdrawn = new.term;
                }
            }
            let status = status.insert(term::with_record(seen.status(), new));
            if let Some(first) = pairs.first().filter(|_| new.state == State::Arming) {
                status.active_cluster = first.primary.cluster.into();
            }
        }
        hub::Decision::Orders(orders) => {
            let step =
                |(at, which, new): (usize, Which, Order)| order(seen, &pairs[at], which, new);
            steps.extend(orders.into_iter().filter_map(step));
            steps.extend(requests::next(seen, &pairs, &facts, memory, now));
        }
    }
    if facts.is_calm {
        // Strict mode withdraws the permission by itself, when it has been used.
        let used = pairs.iter().filter(|it| allows_single_site(it));
        let used = used
            .filter_map(|it| it.request)
            .filter(|it| !crate::is_strict(it));
        steps.extend(used.map(|it| Step::EndSingleSite {
            request: meta::name(&it.metadata).into(),
        }));
    }
    let view = report::View {
        seen,
        pairs: &pairs,
        facts: &facts,
        demand: demand.as_ref(),
        memory,
        now,
    };
    let mut decision = view.report(status, steps);
    decision.requeue = requeue(seen, &facts, memory, &decision, now);
    if only_withdraws {
        decision.status = seen.status().cloned();
        decision.requeue = Some(Duration::ZERO);
    }
    decision
}

fn is_strict(pair: &Pair) -> bool {
    pair.primary
        .resource
        .is_some_and(|it| it.spec.options.strict)
}

fn allows_single_site(pair: &Pair) -> bool {
    pair.annotation(ALLOW_SINGLE_SITE) == "true"
}

/// Why no failover is to be due, as a clause. After the loss of their site, the VMs that can start do. After that of a
/// node, a failover would stop the others too.
fn not_worth_it(seen: &Observed, is_site_lost: bool) -> Option<String> {
    if seen.group.as_ref()?.spec.desired_state != DesiredState::Running {
        return Some("the group is stopped".into());
    }
    if is_site_lost {
        return None;
    }
    seen.members.iter().find_map(|member| {
        let (reason, _) = crate::prevents_start(member)?;
        let vm = member.vm();
        (!lost_node::is_off(seen, &vm)).then(|| format!("VM {vm} would not start ({reason})"))
    })
}

/// A rollback needs the source to be released, so it does not count.
fn running_failover(holder: &FailoverRequest) -> Option<Failover> {
    let state = holder.status.as_ref()?.state?;
    let is_unplanned = Lock::held_by(holder).activity == Activity::UnplannedFailover;
    let has_begun =
        (FailoverState::StoppingOnSource..=FailoverState::RunningPostHooks).contains(&state);
    (is_unplanned && has_begun).then(|| term::failover_of(holder))
}

fn order(seen: &Observed, pair: &Pair, which: Which, order: Order) -> Option<Step> {
    let place = match which {
        Which::Primary => pair.primary,
        Which::Standby => pair.standby,
    };
    let metadata = &place.resource?.metadata;
    let hold_down = seen.hold_down_seconds();
    let mut new = json!(term::stored_order(&seen.name, order, hold_down));
    // A merge patch removes only what it names.
    new["holder"] = json!(term::holder_text(order.holder));
    Some(Step::Order {
        cluster: place.cluster.into(),
        namespace: meta::namespace(metadata).into(),
        name: meta::name(metadata).into(),
        patch: json!({"metadata": {"resourceVersion": metadata.resource_version}, "spec": {"witness": new}}),
    })
}

fn requeue(
    seen: &Observed,
    facts: &Facts,
    memory: &Memory,
    decision: &Decision,
    now: Timestamp,
) -> Option<Duration> {
    let is_in_doubt = seen.sites.values().any(Site::has_disconnected);
    if !decision.steps.is_empty() || seen.primary_of_open_term().is_some() && is_in_doubt {
        return Some(SOON);
    }
    if let Some(since) = memory.calm_since.filter(|_| !facts.is_calm) {
        return Some((since + CALM).duration_since(now).unsigned_abs());
    }
    let is_wanted = seen.settings().is_some();
    (is_wanted || decision.status.is_some() || !report::is_over(seen, facts)).then_some(LATER)
}
