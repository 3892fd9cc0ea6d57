//! Two sites with one VM, up to two hubs, and everything that can happen to them.
//!
//! DRBD is modelled as it was seen to behave: quorum holds a write until both disks have it, except for the one that meets
//! a disk's failure. Each side notices a lost peer by itself, and two Primaries do not connect.

use std::time::Duration;

use farshore_site_recovery_witness::Record;
use farshore_site_recovery_witness::hub::Replica;
use farshore_site_recovery_witness::node::{PAUSE_AFTER, Role, Watch};

use crate::hub::{Hub, Manager, Request, View, Write};
use crate::scope::Scope;
use crate::site::{Command, Disk, Resource, Site};

/// The last role epoch: a planned failover, and a takeover back.
const EPOCHS: i64 = 3;

/// What happens only as often as a scope lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    CutLink,
    CutPower,
    RestartAgent,
    /// The standby's disk fails under a write.
    FailDisk,
    /// An agent pauses between its decision and its command.
    DelayCommand,
    /// A manager pauses between its decision and its write, or the write arrives late.
    DelayWrite,
    /// A cache or a backup keeps one object as it is now.
    Snapshot,
    RestoreHub,
    RestoreSite,
    /// A second manager runs on the same hub.
    StartManager,
    /// It runs on a copy of the hub.
    CloneHub,
    /// It runs on a hub that has no record.
    RebuildHub,
    FailOverPlanned,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// With the site or the object that it strikes.
    Fault(Fault, usize),
    HealLink,
    NoticeLoss(usize),
    Connect,
    FinishResync(usize),
    WriteAlone(usize),
    Tick,
    Reconcile(usize),
    DelayCommand(usize),
    RunDelayedCommand(usize),
    Attach(usize),
    /// With the manager that makes it.
    Write(usize, Write),
    DelayWrite(usize, Write),
    DeliverWrite,
    /// A hub passes its request's roles on to a site.
    AssignRole {
        hub: usize,
        site: usize,
    },
    EndFailover(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Snapshot {
    Site(usize, Resource),
    Record(Option<Record>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct World {
    pub sites: [Site; 2],
    pub hubs: [Hub; 2],
    managers: [Option<Manager>; 2],
    is_link_up: bool,
    /// Whether a tick has passed since the link was cut.
    is_loss_overdue: bool,
    /// With its hub.
    delayed: Option<(usize, Write)>,
    snapshot: Option<Snapshot>,
    /// One bit for each fault of the scope.
    used_faults: u8,
}

impl World {
    pub fn new() -> Self {
        let request = Request {
            primary: 0,
            epoch: 1,
            takeover: None,
        };
        Self {
            sites: [Site::new(true), Site::new(false)],
            hubs: [Hub {
                record: None,
                request,
                failover: None,
            }; 2],
            managers: [
                Some(Manager {
                    hub: 0,
                    latest: None,
                }),
                None,
            ],
            is_link_up: true,
            is_loss_overdue: false,
            delayed: None,
            snapshot: None,
            used_faults: 0,
        }
    }

    fn is_replicating(&self) -> bool {
        self.is_link_up && self.sites.iter().all(|it| it.is_connected)
    }

    pub fn can_acknowledge(&self, site: usize) -> bool {
        let own = &self.sites[site];
        own.is_primary && (own.quorum.is_none() || own.is_in_sync() && self.is_replicating())
    }

    fn unused(&self, scope: &Scope, fault: Fault) -> Option<usize> {
        (0..scope.faults.len())
            .find(|&at| scope.faults[at] == fault && self.used_faults & (1 << at) == 0)
    }

    fn use_up(&mut self, scope: &Scope, fault: Fault) {
        self.used_faults |= self.unused(scope, fault).map_or(0, |at| 1 << at);
    }

    /// Adds what can happen next. One that changes nothing is dropped later.
    pub fn actions(&self, scope: &Scope, all: &mut Vec<Action>) {
        let may = |fault| self.unused(scope, fault).is_some();
        all.extend([
            Action::HealLink,
            Action::Connect,
            Action::Tick,
            Action::DeliverWrite,
        ]);
        for &fault in scope.faults.iter().filter(|it| may(**it)) {
            let targets = match fault {
                Fault::DelayCommand | Fault::DelayWrite => 0,
                Fault::CutPower | Fault::RestartAgent | Fault::FailDisk => 2,
                Fault::Snapshot => 3,
                _ => 1,
            };
            all.extend((0..targets).map(|target| Action::Fault(fault, target)));
        }
        for (site, state) in self.sites.iter().enumerate() {
            all.extend([
                Action::NoticeLoss(site),
                Action::FinishResync(site),
                Action::WriteAlone(site),
            ]);
            if state.delayed.is_some() {
                all.push(Action::RunDelayedCommand(site));
            } else {
                all.extend([Action::Reconcile(site), Action::Attach(site)]);
                all.extend(may(Fault::DelayCommand).then_some(Action::DelayCommand(site)));
            }
        }
        for (index, manager) in self.managers.iter().enumerate() {
            let Some(Manager { hub, latest }) = *manager else {
                continue;
            };
            all.push(Action::EndFailover(hub));
            all.extend((0..2).map(|site| Action::AssignRole { hub, site }));
            let mut writes = Vec::new();
            for view in self.views(hub) {
                view.writes(index as u64, latest, scope.terms, &mut writes);
            }
            for (at, &write) in writes.iter().enumerate() {
                if !writes[..at].contains(&write) {
                    all.push(Action::Write(index, write));
                    all.extend(may(Fault::DelayWrite).then_some(Action::DelayWrite(index, write)));
                }
            }
        }
    }

    /// What a manager may read now: each site as it is, as it was, or not at all.
    fn views(&self, hub: usize) -> Vec<View> {
        let live = View {
            hub: self.hubs[hub],
            sites: self.sites.map(|it| Some(it.resource)),
        };
        let mut stale = live;
        match self.snapshot {
            Some(Snapshot::Site(site, resource)) => stale.sites[site] = Some(resource),
            Some(Snapshot::Record(record)) => stale.hub.record = record,
            None => {}
        }
        let reachable = |view: View| {
            let [east, west] = view.sites;
            [[east, west], [None, west], [east, None], [None, None]]
                .map(|sites| View { sites, ..view })
        };
        let both = [Some(live), self.snapshot.map(|_| stale)];
        both.into_iter().flatten().flat_map(reachable).collect()
    }

    pub fn after(&self, scope: &Scope, action: Action) -> Self {
        let mut next = *self;
        if !next.apply(scope, action) {
            return *self;
        }
        for site in &mut next.sites {
            site.watch_kernel(Duration::ZERO);
        }
        next
    }

    /// Returns whether the action is possible.
    fn apply(&mut self, scope: &Scope, action: Action) -> bool {
        let is_replicating = self.is_replicating();
        match action {
            Action::Fault(fault, target) => {
                self.use_up(scope, fault);
                return self.strike(fault, target);
            }
            Action::HealLink => self.is_link_up = true,
            Action::NoticeLoss(site) if !is_replicating => self.sites[site].disconnect(),
            Action::Connect => return self.connect(),
            Action::FinishResync(site)
                if is_replicating && self.sites[site].disk == Disk::Syncing =>
            {
                self.sites[site].disk = Disk::Usable;
                self.sites[site].has_every_write = self.sites[1 - site].has_every_write;
                self.sites[1 - site].is_peer_usable = true;
            }
            Action::WriteAlone(site)
                if self.can_acknowledge(site) && !self.sites[site].is_in_sync() =>
            {
                self.sites[1 - site].has_every_write = false;
            }
            Action::Tick => return self.tick(scope),
            Action::Reconcile(site) => {
                if let Some(command) = self.sites[site].reconcile() {
                    self.run(site, command);
                }
            }
            Action::DelayCommand(site) => {
                self.use_up(scope, Fault::DelayCommand);
                self.sites[site].delayed = self.sites[site].reconcile();
                return self.sites[site].delayed.is_some();
            }
            Action::RunDelayedCommand(site) => {
                if let Some(command) = self.sites[site].delayed.take() {
                    self.run(site, command);
                }
            }
            Action::Attach(site) => self.run(site, Command::Attach),
            Action::Write(manager, write) => {
                let hub = self.hub_of(manager);
                if !self.write(hub, write) {
                    return false;
                }
                self.remember(manager);
            }
            Action::DelayWrite(manager, write) => {
                self.use_up(scope, Fault::DelayWrite);
                self.delayed = Some((self.hub_of(manager), write));
            }
            Action::DeliverWrite => {
                if let Some((hub, write)) = self.delayed.take() {
                    self.write(hub, write);
                }
            }
            Action::AssignRole { hub, site } => return self.assign_role(hub, site),
            Action::EndFailover(hub) => self.hubs[hub].failover = None,
            Action::NoticeLoss(_) | Action::FinishResync(_) | Action::WriteAlone(_) => {
                return false;
            }
        }
        true
    }

    fn hub_of(&self, manager: usize) -> usize {
        self.managers[manager].map_or(0, |it| it.hub)
    }

    fn remember(&mut self, manager: usize) {
        if let Some(Manager { hub, latest }) = &mut self.managers[manager]
            && let Some(record) = self.hubs[*hub].record
            && latest.is_none_or(|it| it.precedes(record))
        {
            *latest = Some(record);
        }
    }

    fn strike(&mut self, fault: Fault, target: usize) -> bool {
        let second = |hub| Some(Manager { hub, latest: None });
        match (fault, self.snapshot) {
            (Fault::CutLink, _) if self.is_link_up => self.is_link_up = false,
            (Fault::CutPower, _) => {
                let site = &mut self.sites[target];
                site.disconnect();
                (site.is_primary, site.watch, site.delayed) = (false, Watch::default(), None);
            }
            (Fault::RestartAgent, _) => {
                let site = &mut self.sites[target];
                (site.watch, site.delayed) = (Watch::default(), None);
            }
            (Fault::FailDisk, _) if self.is_replicating() && self.can_acknowledge(1 - target) => {
                (self.sites[target].disk, self.sites[target].has_every_write) =
                    (Disk::Failed, false);
                self.sites[1 - target].is_peer_usable = false;
            }
            (Fault::Snapshot, _) => {
                self.snapshot = Some(match self.sites.get(target) {
                    Some(site) => Snapshot::Site(target, site.resource),
                    None => Snapshot::Record(self.hubs[0].record),
                });
            }
            (Fault::RestoreHub, Some(Snapshot::Record(record))) => {
                (self.hubs[0].record, self.snapshot) = (record, None);
            }
            (Fault::RestoreSite, Some(Snapshot::Site(site, resource))) => {
                (self.sites[site].resource, self.snapshot) = (resource, None);
            }
            (Fault::StartManager, _) => self.managers[1] = second(0),
            (Fault::CloneHub, _) => (self.hubs[1], self.managers[1]) = (self.hubs[0], second(1)),
            (Fault::RebuildHub, _) => {
                self.hubs[1] = Hub {
                    record: None,
                    failover: None,
                    ..self.hubs[0]
                };
                self.managers[1] = second(1);
            }
            (Fault::FailOverPlanned, _) if self.hubs[0].failover.is_none() => {
                let Request { primary, epoch, .. } = self.hubs[0].request;
                let passes_checks = |site: &Site| {
                    let Replica { role, has_role, .. } = site.resource.replica;
                    role.epoch == epoch && has_role && site.resource.is_in_sync
                };
                self.hubs[0].request = Request {
                    primary: 1 - primary,
                    epoch: epoch + 1,
                    takeover: None,
                };
                return epoch < EPOCHS && self.sites.iter().all(passes_checks);
            }
            _ => return false,
        }
        true
    }

    fn connect(&mut self) -> bool {
        let [east, west] = self.sites;
        let is_split = |own: Site| own.is_primary && !own.has_every_write;
        if !self.is_link_up
            || east.is_connected
            || west.is_connected
            || east.is_primary && west.is_primary
            || is_split(east)
            || is_split(west)
        {
            return false;
        }
        for site in &mut self.sites {
            site.is_connected = true;
            if !site.has_every_write && site.disk == Disk::Usable {
                site.disk = Disk::Syncing;
            }
        }
        for site in 0..2 {
            self.sites[site].is_peer_usable = self.sites[1 - site].disk == Disk::Usable;
        }
        self.is_loss_overdue = false;
        true
    }

    fn tick(&mut self, scope: &Scope) -> bool {
        if scope.is_timed {
            let is_unnoticed =
                !self.is_replicating() && self.sites.iter().any(|it| it.is_connected);
            if is_unnoticed && self.is_loss_overdue {
                return false;
            }
            self.is_loss_overdue = is_unnoticed;
        }
        for site in &mut self.sites {
            site.watch_kernel(scope.tick());
            if scope.is_timed && site.is_suspended() {
                site.suspended_for = (site.suspended_for + scope.tick()).min(PAUSE_AFTER);
            }
        }
        true
    }

    /// The kernel refuses what its present state forbids.
    fn run(&mut self, site: usize, command: Command) {
        let is_beside_primary = self.sites[site].is_connected && self.sites[1 - site].is_primary;
        let is_in_doubt = self.sites[site].is_connected && !self.is_replicating();
        let own = &mut self.sites[site];
        match command {
            Command::Configure(term) => own.quorum = term,
            Command::Demote => own.is_primary = false,
            Command::Promote | Command::PromoteAlone if is_beside_primary || is_in_doubt => {}
            Command::Promote => own.is_primary = own.is_in_sync(),
            Command::PromoteAlone => own.is_primary = true,
            // Without its peer, a disk that has failed looks like any other.
            Command::Attach if own.disk == Disk::Failed => {
                own.disk = if own.is_connected {
                    Disk::Syncing
                } else {
                    Disk::Usable
                };
            }
            Command::Attach => {}
        }
    }

    /// Returns whether the write's condition holds.
    fn write(&mut self, hub: usize, write: Write) -> bool {
        let hub = &mut self.hubs[hub];
        match write {
            Write::Record { read, new } if hub.record == read => hub.record = Some(new),
            Write::Order { site, read, new } if self.sites[site].resource == read => {
                self.sites[site].resource.replica.order = Some(new);
            }
            Write::CreateFailover(term) if hub.failover.is_none() => hub.failover = Some(term),
            Write::ChangeRoles(request)
                if request.epoch > hub.request.epoch && request.epoch <= EPOCHS =>
            {
                hub.request = request;
            }
            _ => return false,
        }
        true
    }

    /// An unplanned role change does not wait for the old primary.
    fn assign_role(&mut self, hub: usize, site: usize) -> bool {
        let Request {
            primary,
            epoch,
            takeover,
        } = self.hubs[hub].request;
        let peer = self.sites[1 - site].resource.replica;
        let is_peer_demoted = peer.role.epoch == epoch && peer.has_role;
        let own = &mut self.sites[site].resource;
        if own.replica.role.epoch >= epoch
            || site == primary && takeover.is_none() && !is_peer_demoted
        {
            return false;
        }
        own.replica.role = Role {
            is_primary: site == primary,
            epoch,
        };
        own.replica.has_role = false;
        own.takeover = takeover.filter(|_| site == primary);
        true
    }
}

impl Site {
    fn disconnect(&mut self) {
        (self.is_connected, self.is_peer_usable) = (false, false);
    }
}
