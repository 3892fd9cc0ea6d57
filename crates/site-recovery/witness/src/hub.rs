//! The hub's decision about one group. Every read may be stale, because every write is conditional.

use crate::node::Role;
use crate::{Holder, Mode, Order, Record, Report, State, Term};

/// Everything that the decision needs.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    /// This process.
    pub me: Holder,
    /// The group's record.
    pub record: Option<Record>,
    /// The most advanced record that this process has read before.
    pub latest: Option<Record>,
    /// A new term is above this one.
    pub used_term: Term,
    /// What the group needs.
    pub need: Need,
    /// Whether a user has allowed writes on one site, and so vouches that the standby does not take over.
    pub is_single_site_allowed: bool,
    /// Whether the replicas have been in sync for long enough to begin a term.
    pub is_calm: bool,
    /// Whether an automatic failover would start the VMs.
    pub may_fail_over: bool,
    /// The unplanned failover that has passed its checks and has not ended.
    pub failover: Option<Failover>,
    /// The members, and the VMs that have left the group and still have its order.
    pub vms: &'a [Vm],
}

/// What a group's settings and activities need of the witness.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Need {
    /// It can be armed.
    Nothing,
    /// Writes on one site alone. That is not worth the term while the primary may be lost.
    OneCopy,
    /// The end of the term: roles, disks or members change.
    End,
}

/// An unplanned failover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Failover {
    /// A user's.
    Manual,
    /// One that may run only as the takeover of this term.
    Automatic(Term),
}

/// One VM. Its sides are named as the hub assigns them, which the sites learn later.
#[derive(Clone, Copy, Debug)]
pub struct Vm {
    /// Where it is to run.
    pub primary: Side,
    /// The other site.
    pub standby: Side,
    /// Whether the group has it.
    pub is_member: bool,
    /// Whether only a user may let it write on one site.
    pub is_strict: bool,
    /// Whether its node on the primary's site is down.
    pub is_node_lost: bool,
}

/// What was read of one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// The replica.
    Present(Replica),
    /// It does not exist.
    Absent,
    /// The site's API server is unreachable.
    Unreachable,
    /// It was not read for another reason, such as a rejected credential.
    Unknown,
}

/// One replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Replica {
    /// The role that it is asked to have.
    pub role: Role,
    /// Its order.
    pub order: Option<Order>,
    /// Its agent's report.
    pub report: Report,
    /// Whether the agent has carried out the role.
    pub has_role: bool,
    /// Whether it has met its peer: it is connected, or in split brain.
    pub has_peer: bool,
    /// Whether writes wait for quorum.
    pub is_suspended: bool,
}

/// One side of a [`Vm`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Which {
    /// [`Vm::primary`].
    Primary,
    /// [`Vm::standby`].
    Standby,
}

/// What the hub writes next. A record is stored before anything follows from it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// This record.
    Record(Record),
    /// These orders, each with the index of its VM. They need no sequence.
    Orders(Vec<(usize, Which, Order)>),
}

/// Decides.
pub fn decide(facts: &Facts) -> Decision {
    // The hub's store was restored from a backup while this process ran.
    if let Some(latest) = facts.latest
        && facts.record.is_none_or(|it| it.precedes(latest))
    {
        return Decision::Record(latest);
    }
    let next = match facts.record {
        Some(record) if record.is_open_for(facts.me) => choose(facts, record),
        Some(record) if record.state != State::Released => close(facts, record),
        _ => begin(facts),
    };
    if let Some(record) = next {
        return Decision::Record(record);
    }
    let mut orders = Vec::new();
    for (index, vm) in facts.vms.iter().enumerate() {
        for which in [Which::Primary, Which::Standby] {
            orders.extend(order(facts, vm, which).map(|order| (index, which, order)));
        }
    }
    Decision::Orders(orders)
}

/// Whether the primary is lost, and the standby can take over with every acknowledged write.
pub fn is_failover_due(facts: &Facts) -> bool {
    let is_alone = |vm: &Vm| vm.standby.replica().is_some_and(|it| it.report.is_alone);
    let is_site_lost = |vm: &Vm| vm.primary == Side::Unreachable && is_alone(vm);
    is_lossless(facts)
        && facts.may_fail_over
        && (facts.vms.iter().all(is_site_lost)
            || facts.vms.iter().any(|vm| vm.is_node_lost && is_alone(vm)))
}

/// Whether this process knows that the standby has every acknowledged write.
fn is_lossless(facts: &Facts) -> bool {
    facts.record.is_some_and(|record| {
        record.is_open_for(facts.me)
            && record.state == State::Armed
            && facts.need != Need::End
            && facts.vms.iter().all(|vm| vm.standby.confirms(record))
    })
}

/// What an unplanned failover may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clearance {
    /// The witness has not decided.
    Wait,
    /// It goes on. With a term, it loses nothing, and the standby's agent checks that.
    Go(Option<Term>),
    /// It is automatic, and could lose data.
    Refuse,
}

/// What an unplanned failover may do before it stops or promotes anything.
pub fn clearance(record: Option<Record>, failover: Failover) -> Clearance {
    let term = record.filter(|it| it.holder.is_some()).map(|it| it.term);
    match (record.map(|it| it.state), failover) {
        (_, Failover::Automatic(own)) if term != Some(own) => Clearance::Refuse,
        (Some(State::Arming | State::Armed), _) => Clearance::Wait,
        (Some(State::TakenOver), _) => Clearance::Go(term),
        (Some(State::Released) | None, Failover::Automatic(_)) => Clearance::Refuse,
        (Some(State::Released) | None, Failover::Manual) => Clearance::Go(None),
    }
}

/// The holder's choice in its open term.
fn choose(facts: &Facts, record: Record) -> Option<Record> {
    let enter = |state| Some(Record { state, ..record });
    match facts.failover {
        Some(Failover::Manual) if is_lossless(facts) => return enter(State::TakenOver),
        Some(Failover::Manual) => return Some(record.without_holder(State::TakenOver)),
        Some(Failover::Automatic(term)) if term == record.term && is_failover_due(facts) => {
            return enter(State::TakenOver);
        }
        _ => {}
    }
    let is_replicating = |vm: &Vm| {
        vm.primary.replica().is_some() && vm.standby.replica().is_some_and(|it| it.has_peer)
    };
    let is_needed = match facts.need {
        Need::Nothing => false,
        Need::OneCopy => facts.vms.iter().all(is_replicating),
        Need::End => true,
    };
    let is_stuck = |vm: &Vm| {
        let waits = vm.primary.replica().is_some_and(|it| it.is_suspended);
        waits && !vm.is_strict || vm.sides().any(|side| side.has_left(record))
    };
    if is_needed || facts.is_single_site_allowed || facts.vms.iter().any(is_stuck) {
        return enter(State::Released);
    }
    // Orders from both sides of a role change would leave the new primary without quorum.
    let is_confirmed = |vm: &Vm| {
        let order = |side: Side| side.replica().and_then(|it| it.order);
        order(vm.primary) == order(vm.standby) && vm.sides().all(|side| side.confirms(record))
    };
    if record.state == State::Arming && facts.vms.iter().all(is_confirmed) {
        return enter(State::Armed);
    }
    None
}

/// Ends a takeover, or the term of another process. That frees no primary: its standby must be released first.
fn close(facts: &Facts, record: Record) -> Option<Record> {
    if facts.failover == Some(Failover::Manual) && record.state != State::TakenOver {
        return Some(record.without_holder(State::TakenOver));
    }
    let is_settled = |vm: &Vm| {
        let is_known = |side: Side| matches!(side, Side::Present(_) | Side::Absent);
        let is_promoted = |it: Replica| it.role.is_primary && it.has_role;
        vm.sides().all(is_known) && vm.primary.replica().is_none_or(is_promoted)
    };
    let may_end = facts.is_single_site_allowed || facts.vms.iter().all(is_settled);
    (may_end && facts.failover.is_none()).then(|| record.without_holder(State::Released))
}

/// Begins a term, once nothing is left of the last.
fn begin(facts: &Facts) -> Option<Record> {
    let sides = || facts.vms.iter().flat_map(Vm::sides);
    let is_free = |side: Side| side.replica().is_some_and(|it| it.open_term().is_none());
    let may_begin = facts.need == Need::Nothing
        && facts.is_calm
        && !facts.is_single_site_allowed
        && facts.failover.is_none()
        && !facts.vms.is_empty()
        && sides().all(is_free);
    let ordered = sides().filter_map(|side| Some(side.replica()?.order?.term));
    let last = ordered.chain(facts.record.map(|it| it.term));
    may_begin.then(|| Record {
        term: last.fold(facts.used_term, Term::max) + 1,
        state: State::Arming,
        holder: Some(facts.me),
    })
}

/// A replica's next order.
fn order(facts: &Facts, vm: &Vm, which: Which) -> Option<Order> {
    let (own, peer) = match which {
        Which::Primary => (vm.primary.replica()?, vm.standby),
        Which::Standby => (vm.standby.replica()?, vm.primary),
    };
    if own.order.is_some_and(|it| it.epoch < own.role.epoch) && own.open_term().is_some() {
        // DRBD resyncs what an old primary has held only if that still lacks quorum when it meets its peer.
        let is_over = own.has_role && (own.role.is_primary || own.has_peer);
        return own.release(own.open_term()).filter(|_| is_over);
    }
    if own.role.is_primary != (which == Which::Primary) {
        return None;
    }
    match facts.record {
        Some(record) if record.state == State::Arming && record.holder == Some(facts.me) => {
            arm(record, own).filter(|_| vm.is_member)
        }
        Some(record) if record.state != State::Released => None,
        _ if facts.failover.is_some() => None,
        _ if own.role.is_primary => release_primary(facts, own, peer),
        _ => release_standby(facts, own, peer),
    }
}

/// A replica that has another order of this term has ended the term before it comes to this.
fn arm(record: Record, own: Replica) -> Option<Order> {
    let order = Order {
        term: record.term,
        holder: record.holder,
        epoch: own.role.epoch,
        mode: Mode::Enforce,
    };
    (own.order != Some(order)).then_some(order)
}

fn release_primary(facts: &Facts, own: Replica, standby: Side) -> Option<Order> {
    let term = own.open_term()?;
    let is_standby_released = standby.replica().is_some_and(|it| {
        !it.role.is_primary && it.role.epoch == own.role.epoch && it.is_released_in(term)
    });
    let may = is_standby_released || is_release_decided(facts, own);
    own.release(Some(term)).filter(|_| may)
}

fn release_standby(facts: &Facts, own: Replica, primary: Side) -> Option<Order> {
    let open_on_primary = primary.replica().and_then(Replica::open_term);
    let may = match primary {
        // A released standby may disconnect, so a primary that needs no standby goes first.
        Side::Present(it) => it.open_term().is_none() || !is_release_decided(facts, it),
        Side::Absent => true,
        Side::Unreachable | Side::Unknown => is_release_decided(facts, own),
    };
    own.release(own.open_term().max(open_on_primary))
        .filter(|_| may)
}

/// Whether the holder or a user has ruled out a takeover. The record must be known to be released.
fn is_release_decided(facts: &Facts, own: Replica) -> bool {
    let by_holder = facts.record.zip(own.order);
    facts.is_single_site_allowed || by_holder.is_some_and(|(record, order)| order.is_of(record))
}

impl Record {
    /// Whether this was stored before the other.
    pub fn precedes(self, other: Self) -> bool {
        (self.term, self.state) < (other.term, other.state)
    }

    fn is_open_for(self, process: Holder) -> bool {
        self.state <= State::Armed && self.holder == Some(process)
    }

    fn without_holder(self, state: State) -> Self {
        Self {
            state,
            holder: None,
            ..self
        }
    }
}

impl Order {
    fn is_of(self, record: Record) -> bool {
        self.term == record.term && self.holder.is_some() && self.holder == record.holder
    }
}

impl Vm {
    /// Both sides.
    pub fn sides(&self) -> impl Iterator<Item = Side> + use<> {
        [self.primary, self.standby].into_iter()
    }
}

impl Side {
    /// The replica, if it was read.
    pub fn replica(self) -> Option<Replica> {
        match self {
            Self::Present(replica) => Some(replica),
            Self::Absent | Self::Unreachable | Self::Unknown => None,
        }
    }

    /// Whether the replica has this record's order, and its agent has confirmed the term.
    pub fn confirms(self, record: Record) -> bool {
        self.replica()
            .is_some_and(|it| it.follows(record) && it.report.confirmed == Some(record.term))
    }

    /// Whether the replica is known to be of no use in this term.
    fn has_left(self, record: Record) -> bool {
        match self {
            Self::Present(_) if record.state == State::Armed => !self.confirms(record),
            Self::Present(it) => {
                let has_later_order = it.order.is_some_and(|order| order.term >= record.term);
                !it.follows(record) && (has_later_order || it.open_term().is_some())
            }
            Self::Absent => true,
            Self::Unreachable | Self::Unknown => false,
        }
    }
}

impl Replica {
    /// The term for which it has or may have quorum on.
    pub fn open_term(self) -> Option<Term> {
        let ordered = self.order.filter(|it| it.mode != Mode::Release);
        ordered.map(|it| it.term).max(self.report.configured)
    }

    fn follows(self, record: Record) -> bool {
        self.order.is_some_and(|it| {
            it.is_of(record) && it.mode == Mode::Enforce && it.epoch == self.role.epoch
        })
    }

    fn is_released_in(self, term: Term) -> bool {
        self.order
            .is_some_and(|it| it.mode == Mode::Release && it.term >= term)
    }

    /// The order that ends this term, unless the replica has it.
    fn release(self, term: Option<Term>) -> Option<Order> {
        let term = term.filter(|term| !self.is_released_in(*term))?;
        Some(Order {
            term,
            holder: None,
            epoch: self.role.epoch,
            mode: Mode::Release,
        })
    }
}
