//! The witness on a node: what the agent has seen in a term, when a standby may take over, and which guests are paused.

use std::collections::BTreeMap;
use std::time::Duration;

use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, ReplicationState, Role};
use farshore_site_recovery_api::replication_policy::NetOptions;
use farshore_site_recovery_api::witness::{WitnessOrder, WitnessReport};
use farshore_site_recovery_witness::Term;
use farshore_site_recovery_witness::node::{self, Disks, PING_INTERVAL, PING_TIMEOUT, Refusal};

use super::super::model::ResourceState;
use super::{Applied, Observed, kernel_name};
use crate::drbd::term;

/// Between two looks while a hold-down runs or a guest is about to be paused.
pub const TICK: Duration = Duration::from_secs(1);
/// In a longer gap between two looks, the peer may have come and gone.
const LONGEST_GAP: Duration = Duration::from_secs(5);

impl Observed {
    /// The term for which this side must have quorum.
    pub(super) fn term(&self) -> Option<Term> {
        let configured = self.kernel.values().filter_map(|it| it.term).max();
        let order = self.resource.spec.witness.as_ref().map(term::order);
        node::term_to_enforce(order, term::role(&self.resource), configured)
    }
}

/// The settings with which a lost peer is noticed in time.
pub(super) fn net(seen: &Observed) -> NetOptions {
    let mut net = seen.resource.spec.net.clone();
    if seen.term().is_some() {
        net.ping_interval_seconds = net
            .ping_interval_seconds
            .min(PING_INTERVAL.as_secs() as i32);
        net.ping_timeout_tenths = net
            .ping_timeout_tenths
            .min(PING_TIMEOUT.as_secs() as i32 * 10);
    }
    net
}

/// Whether the failover rests on a term, and if so, why the disks are not promoted without their peer.
pub(super) fn takeover(seen: &Observed) -> Option<Result<(), &'static str>> {
    let term = term::term_of(&seen.resource.metadata)?;
    let checked = node::check_takeover(term, term::report(seen.witness.as_ref()));
    Some(checked.map_err(|refusal| match refusal {
        Refusal::NotConfirmed => {
            "this agent cannot confirm that they have every acknowledged write"
        }
        Refusal::HoldDown => "the hold-down has not ended, so the old guest may still run",
    }))
}

/// What an agent has seen of one DRBDResource in a term. It is shown every state of the kernel, also while the API server
/// is unreachable.
#[derive(Clone, Debug, Default)]
pub struct TermWatch {
    /// The kernel's resources.
    names: Vec<String>,
    watch: node::Watch,
    configured: Option<Term>,
}

impl TermWatch {
    /// Takes the order and the disks of a resource, and confirms the term if the kernel enforces it with two copies.
    pub fn follow(
        &mut self,
        resource: &DRBDResource,
        order: &WitnessOrder,
        kernel: &[ResourceState],
        applied: &BTreeMap<String, Applied>,
    ) {
        let volumes = resource.spec.volumes.iter();
        self.names = volumes.map(|it| kernel_name(resource, it)).collect();
        self.watch.follow(Some(term::order(order)));
        let is_enforced = |state: &&ResourceState| {
            let config = applied.get(&state.name).map(|it| &it.config);
            config.is_some_and(|it| it.strict && it.two_copies && it.term == Some(order.term))
                && state.replication_state == ReplicationState::Established
                && state.disk_state.min(state.peer_disk_state) == DiskState::UpToDate
                && !state.no_quorum
        };
        let term = node::term_to_enforce(Some(term::order(order)), term::role(resource), None);
        let enforced = self.own(kernel).filter(is_enforced).count();
        if let Some(term) = term.filter(|_| enforced == self.names.len()) {
            let hold_down = Duration::from_secs(order.hold_down_seconds.unsigned_abs().into());
            self.watch.confirm(term, hold_down);
        }
    }

    fn own<'a>(&'a self, kernel: &'a [ResourceState]) -> impl Iterator<Item = &'a ResourceState> {
        kernel.iter().filter(|it| self.names.contains(&it.name))
    }

    /// Learns from the node's resources, `elapsed` after the last look. A kernel that cannot be read has none.
    pub fn look(&mut self, kernel: &[ResourceState], elapsed: Duration) {
        let own = Vec::from_iter(self.own(kernel));
        let is_complete = own.len() == self.names.len();
        let disks = match own
            .iter()
            .map(|it| it.disk_state)
            .min()
            .filter(|_| is_complete)
        {
            Some(DiskState::UpToDate | DiskState::Consistent) => Disks::Intact,
            Some(DiskState::Outdated) => Disks::Outdated,
            _ => Disks::Damaged,
        };
        let is_connected = own
            .iter()
            .any(|it| it.connection_state == ConnectionState::Connected);
        self.configured = own.iter().filter_map(|it| it.term).max();
        if elapsed > LONGEST_GAP && self.is_counting() {
            self.watch.look(disks, true, Duration::ZERO);
        }
        self.watch.look(disks, is_connected, elapsed);
    }

    /// Whether the hold-down runs.
    pub fn is_counting(&self) -> bool {
        self.watch.hold_down_left().is_some()
    }

    /// What goes into the status.
    pub fn report(&self) -> Option<WitnessReport> {
        term::stored_report(self.watch.report(self.configured))
    }
}

/// The devices of a node whose guests are paused, or are about to be. It needs nothing but the kernel's state.
#[derive(Clone, Debug, Default)]
pub struct Pauses {
    /// For how long each device has been suspended in a term, by minor number. None before the first look.
    suspended: Option<BTreeMap<i32, Duration>>,
    /// Whether the guests that an earlier agent may have left paused were resumed.
    has_resumed_all: bool,
}

/// The devices whose writers are to be paused and resumed. One that writes to both stays paused.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PauseChange {
    pub paused: Vec<i32>,
    pub resumed: Vec<i32>,
}

impl Pauses {
    /// Learns from the node's resources, `elapsed` after the last look. A guest whose device was demoted has been killed.
    /// `has_orders` is whether a DRBDResource of the node has ever had a witness: on other nodes, no process is signalled.
    pub fn look(
        &mut self,
        kernel: &[ResourceState],
        has_orders: bool,
        elapsed: Duration,
    ) -> Option<PauseChange> {
        let resumes_all =
            !self.has_resumed_all && (has_orders || kernel.iter().any(|it| it.term.is_some()));
        self.has_resumed_all |= resumes_all;
        let before = self.suspended.take();
        let known = |minor: i32| before.as_ref().and_then(|all| all.get(&minor).copied());
        let (mut suspended, mut change) = (BTreeMap::new(), PauseChange::default());
        let mut is_news = false;
        for state in kernel.iter().filter(|it| it.role == Role::Primary) {
            let was_paused = known(state.minor).is_some_and(node::must_pause);
            if state.is_frozen() && (state.term.is_some() || was_paused) {
                let lasted = known(state.minor).map_or(Duration::ZERO, |it| it + elapsed);
                suspended.insert(state.minor, lasted);
                if node::must_pause(lasted) {
                    change.paused.push(state.minor);
                    is_news |= !was_paused;
                }
            } else if !state.is_frozen() && (was_paused || resumes_all) {
                change.resumed.push(state.minor);
                is_news = true;
            }
        }
        if before.is_none() {
            // That agent's guests stay paused while one of their disks is suspended.
            change.paused.extend(suspended.keys());
            suspended
                .values_mut()
                .for_each(|it| *it = node::PAUSE_AFTER);
            is_news |= !change.paused.is_empty();
        }
        self.suspended = Some(suspended);
        is_news.then_some(change)
    }

    /// Whether a guest is about to be paused.
    pub fn is_counting(&self) -> bool {
        let mut all = self.suspended.iter().flat_map(BTreeMap::values);
        all.any(|it| !node::must_pause(*it))
    }
}
