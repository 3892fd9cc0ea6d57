//! The witness's protocol: which site may go on alone when the two have lost each other.
//!
//! While a witness is armed, DRBD's quorum lets no write be acknowledged unless both sites have it. When the sites lose
//! each other, the hub either releases the primary or lets the standby take over. It never does both in one *term*.
//!
//! - The hub keeps a [`Record`] for each group, and changes it with a conditional write before it acts.
//! - It gives each replica an [`Order`], also with a conditional write. The replica's agent answers with a [`Report`].
//! - A term has one *holder*: the manager process that began it. It is armed only once both replicas of every VM have
//!   its order, so two processes never both arm a term.
//! - Only the holder chooses between release and takeover. Any other process ends the term on the standby first.
//!
//! [`hub`] and [`node`] have the decisions of the two parties. This crate depends on nothing, so that the model checker
//! in `testing/model` can run them millions of times.

pub mod hub;
pub mod node;

/// Counts the armings of a group.
pub type Term = i64;

/// Identifies one run of a manager process.
pub type Holder = u64;

/// Where a term stands. Within a term, the state only moves forward in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum State {
    /// The replicas are being ordered to enforce quorum.
    Arming,
    /// All have confirmed it, so the standby has every acknowledged write.
    Armed,
    /// An unplanned failover may promote the standby. The primary stays suspended.
    TakenOver,
    /// The term is over. Nothing fails over automatically.
    Released,
}

/// The hub's record of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Record {
    /// The term.
    pub term: Term,
    /// Its state.
    pub state: State,
    /// The process that began the term, while every change was its own. Such a record is a decision that any process may
    /// carry out: a takeover loses nothing, and a release need not wait for the standby.
    pub holder: Option<Holder>,
}

/// What a replica is to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Mode {
    /// Acknowledge no write that the peer lacks.
    Enforce,
    /// Go on without quorum.
    Release,
}

/// The hub's order to one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Order {
    /// The term.
    pub term: Term,
    /// Its holder. A release has none.
    pub holder: Option<Holder>,
    /// The replica's role epoch when the order was given.
    pub epoch: i64,
    /// What to do.
    pub mode: Mode,
}

/// An agent's report of one replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Report {
    /// The term for which the node has quorum configured.
    pub configured: Option<Term>,
    /// The term in which the agent saw both disks UpToDate under quorum, and no damage since.
    pub confirmed: Option<Term>,
    /// Whether the peer has been disconnected for the hold-down.
    pub is_alone: bool,
}
