//! Whether an unplanned failover can start a member from its replica on the target.
//!
//! A replica that Farshore has held, paused or taken down is old, but consistent. It needs no `force`, which is the consent
//! to disks that may be corrupt, or to a loss that could be avoided.

use std::fmt;

use farshore_common::points::{Point, PointReason};
use farshore_common::text::shell;
use farshore_common::{Cause, Problem, Seen, words};
use farshore_site_recovery_api::drbd::DiskState;
use farshore_site_recovery_api::{DRBDResource, ProtectionRequest, VmRef};
use farshore_site_recovery_witness::hub::Failover;

use super::evidence::{about_disks, skew_of};
use super::observed::Observed;
use super::witness;
use crate::drbd::restore::STANDBY_PREDATES_RESTORE;
use crate::drbd::skew::{Skew, is_consistent, is_outdated};
use crate::drbd::{term, volume_lost};
use crate::replication::is_stale;
use crate::{message, refs};

/// What a member's replica allows.
#[derive(Clone, Debug, PartialEq)]
pub enum Start {
    /// It has every write up to the disconnect.
    Current,
    /// Its replication was stopped earlier. The VM starts, and loses the writes since.
    Behind,
    /// The VM starts only with `force`.
    NeedsForce(Flaw),
    /// The VM cannot start from it.
    Never(Flaw),
}

impl Start {
    /// What keeps the VM from starting, for a request with or without `force`.
    pub fn flaw(self, force: bool) -> Option<Flaw> {
        match self {
            Self::Current | Self::Behind => None,
            Self::NeedsForce(flaw) => (!force).then_some(flaw),
            Self::Never(flaw) => Some(flaw),
        }
    }
}

/// What is wrong with a replica.
#[derive(Clone, Debug, PartialEq)]
pub enum Flaw {
    /// The target has no DRBDResource.
    NoResource,
    /// The target cannot be read.
    Unreadable(Cause),
    /// Its agent does not report every disk.
    NotReported,
    /// Both clusters wrote while they were disconnected.
    SplitBrain,
    /// The volume with this index is in a state that is of no use.
    Disk(i32, DiskState),
    /// Its disks may be from different moments.
    Skew(Skew),
    /// It still has the data that a restore has replaced.
    PredatesRestore,
    /// It is behind a source that is alive, and can send the rest.
    SourceHasMore,
    /// It is behind, and the failover is automatic.
    LossNotAccepted,
}

impl Flaw {
    /// Whether it normally ends by itself within seconds.
    pub fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::Unreadable(_)
                | Self::Skew(Skew::Disconnecting)
                | Self::SourceHasMore
                | Self::Disk(_, DiskState::Attaching | DiskState::Negotiating)
        )
    }

    /// Whether the disks may hold a state that the VM never had.
    fn is_torn(&self) -> bool {
        matches!(self, Self::Disk(_, DiskState::Inconsistent) | Self::Skew(_))
            && !self.is_transient()
    }

    fn kind(&self) -> Kind {
        match self {
            Self::SplitBrain => Kind::SplitBrain,
            Self::NoResource | Self::Unreadable(_) | Self::NotReported | Self::Disk(..) => {
                Kind::Inconsistent
            }
            Self::Skew(_) => Kind::Skewed,
            Self::PredatesRestore => Kind::PredatesRestore,
            Self::SourceHasMore => Kind::SourceHasMore,
            Self::LossNotAccepted => Kind::LossNotAccepted,
        }
    }
}

/// Flaws that share a message, the gravest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    SplitBrain,
    Inconsistent,
    Skewed,
    PredatesRestore,
    SourceHasMore,
    LossNotAccepted,
}

impl fmt::Display for Flaw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoResource => f.write_str("no DRBDResource"),
            Self::Unreadable(why) => write!(f, "DRBDResource cannot be read: {why}"),
            Self::NotReported => f.write_str("not every disk is reported"),
            Self::SplitBrain => f.write_str("both clusters wrote while they were disconnected"),
            Self::Disk(index, state) => write!(f, "volume {index} is {state}"),
            Self::Skew(skew) => write!(f, "{skew}"),
            Self::PredatesRestore => f.write_str("the replica has the data from before a restore"),
            Self::SourceHasMore => {
                f.write_str("replication is stopped, and the source still has the later writes")
            }
            Self::LossNotAccepted => {
                f.write_str("replication was stopped, and the later writes would be lost")
            }
        }
    }
}

/// Judges the replica of one member. It does not depend on the request's `force`.
pub fn judge(seen: &Observed, member: &ProtectionRequest) -> Start {
    let skew = skew_of(seen, member).map(Flaw::Skew);
    if seen.flipped(member) {
        return skew.map_or(Start::Current, Start::NeedsForce);
    }
    let vm = member.vm();
    let resource = match seen.target.resource(&vm) {
        Seen::Present(resource) => resource,
        Seen::Absent => return Start::Never(Flaw::NoResource),
        Seen::Unknown(why) => return Start::Never(Flaw::Unreadable(why)),
    };
    if let Some(flaw) = unusable(resource) {
        return Start::Never(flaw);
    }
    let is_behind = is_outdated(resource);
    if is_behind && term::failover_of(&seen.request) != Failover::Manual {
        return Start::Never(Flaw::LossNotAccepted);
    }
    // One side alone may have found it. What a lost node said last can be old, so `force` overrules the source.
    if (seen.source.status(&vm)).is_some_and(|it| it.split_brain == Some(true)) {
        return Start::NeedsForce(Flaw::SplitBrain);
    }
    let in_state = |state: DiskState| {
        let mut volumes = resource.status.iter().flat_map(|it| &it.volumes);
        let found = volumes.find(|it| it.disk_state == state);
        found.map(|it| Flaw::Disk(it.index, state))
    };
    if let Some(flaw) = in_state(DiskState::Inconsistent).or(skew) {
        return Start::NeedsForce(flaw);
    }
    // A restore replaces the data anyway.
    if member.condition(STANDBY_PREDATES_RESTORE).is_some() && seen.request.point().is_none() {
        return Start::NeedsForce(Flaw::PredatesRestore);
    }
    match in_state(DiskState::Outdated) {
        None => Start::Current,
        Some(_) if source_has_data(seen, &vm) => Start::NeedsForce(Flaw::SourceHasMore),
        // In a term the agent promotes only disks that have every write.
        Some(flaw) if witness::is_armed(seen) => Start::NeedsForce(flaw),
        Some(_) => Start::Behind,
    }
}

/// Why DRBD would not promote a replica, even by force.
fn unusable(resource: &DRBDResource) -> Option<Flaw> {
    let Some(status) = &resource.status else {
        return Some(Flaw::NotReported);
    };
    if status.split_brain == Some(true) {
        return Some(Flaw::SplitBrain);
    }
    if status.volumes.len() < resource.spec.volumes.len() {
        return Some(Flaw::NotReported);
    }
    let mut volumes = status.volumes.iter();
    let found = volumes
        .find(|it| !is_consistent(it.disk_state) && it.disk_state != DiskState::Inconsistent);
    found.map(|it| Flaw::Disk(it.index, it.disk_state))
}

/// Whether the source's agent is alive, and its disks are not known to be lost.
fn source_has_data(seen: &Observed, vm: &VmRef) -> bool {
    let Seen::Present(resource) = seen.source.resource(vm) else {
        return false;
    };
    let disk = resource.status.as_ref().and_then(|it| it.disk_state);
    seen.source.node(vm).is_none_or(|(_, reports)| reports)
        && !is_stale(resource)
        && volume_lost(resource).is_none()
        && disk.is_none_or(|it| it > DiskState::Outdated)
}

/// Why these VMs do not start. It names those that have the gravest kind of flaw.
pub fn problem(seen: &Observed, flawed: &[(VmRef, Flaw)]) -> Option<Problem> {
    let kind = flawed.iter().map(|(_, flaw)| flaw.kind()).min()?;
    let alike = Vec::from_iter(flawed.iter().filter(|(_, flaw)| flaw.kind() == kind));
    let (first, first_flaw) = *alike.first()?;
    let vms = words::list_by(&alike, |(vm, _)| vm.to_string());
    let (source, target) = (&seen.source.cluster, &seen.target.cluster);
    let with_causes = |fact: String| {
        let causes = alike.iter().map(|(vm, flaw)| (vm, flaw.to_string()));
        about_disks(fact, message::by_cause(causes), &seen.target, Some(first))
    };
    let problem = match kind {
        Kind::SplitBrain => {
            let mut cause = Cause::from(first_flaw.to_string());
            let request = seen.members.iter().find(|it| it.vm() == *first);
            cause.object = request.map(|it| refs::object("ProtectionRequest", &it.metadata).into());
            Problem::new(format!("VM {vms} is in split brain"), cause)
                .advise("DRBD promotes no disk until you choose which cluster's data to keep")
        }
        Kind::Inconsistent => {
            let mut problem = with_causes(format!("Cluster {target} has inconsistent disks"));
            if !seen.request.spec.force {
                problem = problem.advise("A request with force: true accepts Inconsistent disks, but the guest may not boot from them");
            }
            offer_point(seen, flawed, problem)
        }
        Kind::Skewed => {
            let advice = if alike.iter().all(|(_, flaw)| flaw.is_transient()) {
                "After the loss of a site, the others disconnect within seconds"
            } else {
                "A request with force: true accepts them, but data that spans several disks may be corrupt"
            };
            let fact = format!("Cluster {target} has disks that may be from different moments");
            offer_point(seen, flawed, with_causes(fact).advise(advice))
        }
        Kind::PredatesRestore => Problem::new(
            "The failover would undo a restore",
            format!("{target} still has the data that it replaced, for VM {vms}"),
        )
        .advise("Restore one of that cluster's points instead. A request with force: true starts the VMs on that data"),
        Kind::SourceHasMore => with_causes(format!("The disks on {target} are behind {source}"))
            .advise("They catch up when replication resumes. A request with force: true starts the VMs without those writes"),
        Kind::LossNotAccepted => with_causes("An automatic failover accepts no loss of data".into())
            .advise("To accept it, create an unplanned FailoverRequest"),
    };
    Some(problem)
}

/// Makes the restore of the point from before the resync the next command.
///
/// That restore needs `force`, because the disks are promoted before they are replaced. So it is offered only if it fixes
/// every flaw: `force` would start any other flawed VM as it is.
fn offer_point(seen: &Observed, flawed: &[(VmRef, Flaw)], problem: Problem) -> Problem {
    let vms = Vec::from_iter(flawed.iter().map(|(vm, _)| vm));
    let are_torn = flawed.iter().all(|(_, flaw)| flaw.is_torn());
    // A source that is alive finishes the resync, and nothing needs to be lost.
    let can_catch_up = flawed.iter().any(|(vm, _)| source_has_data(seen, vm));
    if !are_torn || can_catch_up || seen.request.point().is_some() {
        return problem;
    }
    let Some(point) = newest_point(seen, &vms) else {
        return problem;
    };
    let names = Vec::from_iter(vms.iter().map(ToString::to_string));
    problem
        .advise(format!(
            "Point {} has consistent disks. Restoring it loses the writes after {}",
            point.name,
            words::moment(point.time.0)
        ))
        .run(format!(
            "kubectl dr restore pg/{} -n {} --point {} --vm {} --type unplanned --force",
            shell(seen.group_name()),
            seen.namespace(),
            shell(&point.name),
            names.join(",")
        ))
}

/// The target's newest point that has these VMs. A hold has no `BeforeResync` point: its own point shows the same moment.
fn newest_point<'a>(seen: &'a Observed, vms: &[&VmRef]) -> Option<&'a Point> {
    let status = seen.group.as_ref()?.status.as_ref()?;
    let is_fit = |point: &&Point| {
        // These hold data that was discarded on purpose.
        let is_discarded = matches!(
            point.reason,
            PointReason::BeforeDiscard | PointReason::BeforeRestore
        );
        let has_all = status
            .details(&point.name)
            .is_none_or(|it| it.problem.is_none() && !vms.iter().any(|vm| it.lacks.contains(vm)));
        point.site == seen.target.cluster && !is_discarded && has_all
    };
    let all = status.recovery_points.iter();
    all.filter(is_fit).max_by_key(|point| point.time.0)
}
