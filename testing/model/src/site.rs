//! One site: its DRBDResource, its node's kernel and guest, and its agent.

use std::time::Duration;

use farshore_site_recovery_witness::hub::Replica;
use farshore_site_recovery_witness::node::{self, Disks, Role, SHORTEST_HOLD_DOWN, Watch};
use farshore_site_recovery_witness::{Report, Term};

/// The DRBDResource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Resource {
    /// What the hub reads of it.
    pub replica: Replica,
    /// The term on which the promotion without the peer rests.
    pub takeover: Option<Term>,
    /// Whether the agent has reported both disks UpToDate.
    pub is_in_sync: bool,
}

/// What an agent does to its kernel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Command {
    Configure(Option<Term>),
    Demote,
    Promote,
    PromoteAlone,
    Attach,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Disk {
    Usable,
    Syncing,
    Failed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Site {
    pub resource: Resource,
    /// A Primary has a guest.
    pub is_primary: bool,
    /// The term for which quorum is on.
    pub quorum: Option<Term>,
    /// What DRBD believes. It notices a loss only later.
    pub is_connected: bool,
    /// The same about the peer's disk.
    pub is_peer_usable: bool,
    pub disk: Disk,
    /// Whether the disk has every acknowledged write. Only the checker and a resync know that.
    pub has_every_write: bool,
    pub suspended_for: Duration,
    pub watch: Watch,
    /// A command that the agent has decided on, and that has not run yet.
    pub delayed: Option<Command>,
}

impl Site {
    /// A side of a pair that is in sync.
    pub fn new(is_primary: bool) -> Self {
        let replica = Replica {
            role: Role {
                is_primary,
                epoch: 1,
            },
            order: None,
            report: Report::default(),
            has_role: true,
            has_peer: true,
            is_suspended: false,
        };
        Self {
            resource: Resource {
                replica,
                takeover: None,
                is_in_sync: true,
            },
            is_primary,
            quorum: None,
            is_connected: true,
            is_peer_usable: true,
            disk: Disk::Usable,
            has_every_write: true,
            suspended_for: Duration::ZERO,
            watch: Watch::default(),
            delayed: None,
        }
    }

    pub fn is_in_sync(&self) -> bool {
        self.is_connected && self.is_peer_usable && self.disk == Disk::Usable
    }

    pub fn is_suspended(&self) -> bool {
        self.is_primary && self.quorum.is_some() && !self.is_in_sync()
    }

    pub fn guest_runs(&self) -> bool {
        self.is_primary && !node::must_pause(self.suspended_for)
    }

    /// The agent looks at the kernel whenever that changes. It needs no API server for it.
    pub fn watch_kernel(&mut self, elapsed: Duration) {
        let disks = if self.disk == Disk::Usable {
            Disks::Intact
        } else {
            Disks::Damaged
        };
        self.watch.look(disks, self.is_connected, elapsed);
        if !self.is_suspended() {
            self.suspended_for = Duration::ZERO;
        }
    }

    /// One reconcile of the agent. It reports only when it has nothing to do.
    pub fn reconcile(&mut self) -> Option<Command> {
        let Replica { role, order, .. } = self.resource.replica;
        let term = node::term_to_enforce(order, role, self.quorum);
        self.watch.follow(order);
        if self.is_primary && !role.is_primary {
            return Some(Command::Demote);
        }
        if term != self.quorum {
            return Some(Command::Configure(term));
        }
        if let Some(term) = term.filter(|_| self.is_in_sync()) {
            self.watch.confirm(term, SHORTEST_HOLD_DOWN);
        }
        let report = self.watch.report(self.quorum);
        if role.is_primary && !self.is_primary {
            if self.is_in_sync() {
                return Some(Command::Promote);
            }
            let may_take_over = |term| node::check_takeover(term, report).is_ok();
            if !self.is_connected && self.resource.takeover.is_some_and(may_take_over) {
                return Some(Command::PromoteAlone);
            }
        }
        self.resource.is_in_sync = self.is_in_sync();
        self.resource.replica = Replica {
            report,
            has_role: self.resource.replica.has_role || self.is_primary == role.is_primary,
            has_peer: self.is_connected,
            is_suspended: role.is_primary && self.quorum.is_some() && !self.is_in_sync(),
            ..self.resource.replica
        };
        None
    }
}
