//! The list of a workload's points, and the selection of one.

use std::collections::BTreeSet;

use farshore_common::points::{Point, PointReason, newest_before};
use farshore_common::retention::RECOVERY_POINTS_LIMITED;
use farshore_common::{conditions, meta, spelling, words};
use farshore_site_recovery_api::VmRef;
use farshore_site_recovery_api::conditions::group::RECOVERY_POINTS_CURRENT;
use farshore_site_recovery_api::recovery_points::RequestPhase;
use farshore_site_recovery_core::points::settings::Settings;
use farshore_testudo_api::DisasterInstance;
use farshore_testudo_api::instance::FsmState;
use farshore_testudo_api::points::retention;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::workload::{DELETED, Group, RAMEN, Workload, gaps};
use crate::board::rows::{Exposure, Subject};
use crate::board::{Board, Health};
use crate::response_types;

response_types! {
    /// The recovery points of a workload.
    #[derive(Default)]
    pub struct RecoveryPoints {
        /// The newest first.
        pub points: Vec<Point>,
        /// Why it has none, or why no new ones are taken.
        pub message: Option<String>,
        /// Whether points are on, but no new ones are taken. `message` then has the cause.
        pub stopped: bool,
        /// When points are taken, and how long they stay; null if they are off.
        pub schedule: Option<String>,
        /// Why fewer points may be kept than you asked for.
        pub warnings: Vec<String>,
        /// Why a point cannot be restored, and what it lacks.
        pub notes: Vec<PointNote>,
        /// The names of the points that were taken on demand.
        pub on_demand: Vec<String>,
        /// The VMs that are in some point but no longer in the group, as `namespace/name`.
        pub former_vms: Vec<String>,
    }

    /// A message that applies to some points.
    pub struct PointNote {
        pub points: Vec<String>,
        pub message: String,
    }
}

/// How the user selects a point.
#[derive(Clone, Debug)]
pub enum Selection {
    Named(String),
    Before(Timestamp),
}

impl Workload {
    pub fn points(&self) -> RecoveryPoints {
        let mut found = match self {
            Self::ProtectionGroup(own) => of_group(own),
            Self::DisasterInstance(own) => of_instance(own),
            Self::Application => RecoveryPoints {
                message: Some(RAMEN.into()),
                ..RecoveryPoints::default()
            },
        };
        found.points.reverse();
        for point in &found.points {
            for message in self.notes(&point.name) {
                match found.notes.iter_mut().find(|it| it.message == message) {
                    Some(same) => same.points.push(point.name.clone()),
                    None => found.notes.push(PointNote {
                        points: vec![point.name.clone()],
                        message,
                    }),
                }
            }
        }
        found
    }

    /// [`Self::points`], with what keeps the next one from being taken. An operator reports that only when the point is late.
    pub fn points_on(&self, board: &Board, id: &str) -> RecoveryPoints {
        let mut found = self.points();
        let groups = board.groups.iter().map(|row| &row.subject);
        let mut all = groups.chain(board.instances.iter().map(|row| &row.subject));
        if found.schedule.is_some()
            && let Some(subject) = all.find(|subject| subject.id == id)
            && let Some(cause) = self.interruption(board, subject)
        {
            found.stopped = true;
            found.message = Some(format!("No new points are taken. {cause}"));
        }
        found
    }

    /// A point is of the standby's data, so it needs both sites and the replication between them.
    fn interruption(&self, board: &Board, subject: &Subject) -> Option<String> {
        if let Some(site) = board.unreachable(&subject.pair).first() {
            return Some(format!("Cluster {site} is unreachable."));
        }
        let is_interrupted = match self {
            Self::DisasterInstance(instance) => instance.state() != FsmState::Protected,
            _ => matches!(subject.exposure, Exposure::Since { .. }),
        };
        let verdict = &subject.verdict;
        if !is_interrupted || verdict.health >= Health::Busy {
            return None;
        }
        let state = || format!("Its state is {}.", verdict.state);
        Some(verdict.message.clone().unwrap_or_else(state))
    }

    /// Why an ordinary restore of a point would be refused now, and what the point may lack.
    pub fn notes(&self, point: &str) -> Vec<String> {
        match self {
            Self::ProtectionGroup(own) => notes_of_group(own, point),
            Self::DisasterInstance(own) => {
                let refusal = own.restorable(point, false).err();
                let refusal =
                    refusal.map(|it| format!("A restore would be refused. {}", it.message));
                refusal.into_iter().chain(gaps(own, point)).collect()
            }
            Self::Application => Vec::new(),
        }
    }

    /// The selected point, or why there is none. A time skips the points that are known to lack one of `vms`.
    pub fn select(&self, selection: &Selection, vms: &[VmRef]) -> Result<Point, String> {
        let RecoveryPoints {
            points, message, ..
        } = self.points();
        let may_have_all = |point: &&Point| match self {
            Self::ProtectionGroup(own) => vms.iter().all(|vm| own.may_have(&point.name, vm)),
            _ => true,
        };
        // Another VM may have made a point partial. The dry run judges the selected ones.
        let candidates = Vec::from_iter(points.iter().filter(may_have_all).map(|it| Point {
            partial: it.partial && vms.is_empty(),
            ..it.clone()
        }));
        let subject = match vms {
            [] => "production".into(),
            _ => format!("VM {}", names(vms)),
        };
        let (found, wanted) = match selection {
            Selection::Named(name) => (
                points.iter().find(|it| it.name == *name),
                name.clone() + &spelling::hint(name, points.iter().map(|it| &it.name)),
            ),
            Selection::Before(time) => (
                newest_before(&candidates, *time),
                format!(
                    "of {subject} that was completed before {}",
                    words::moment(*time)
                ),
            ),
        };
        match (found, message) {
            (Some(point), _) => Ok(point.clone()),
            (None, Some(why)) if points.is_empty() => Err(why),
            _ => Err(format!("There is no recovery point {wanted}.")),
        }
    }
}

impl Group {
    pub(super) fn may_have(&self, point: &str, vm: &VmRef) -> bool {
        let own = self.details(point);
        if self.all_details().any(|it| it.former_members.contains(vm)) {
            return own.is_some_and(|it| it.former_members.contains(vm));
        }
        own.is_none_or(|it| !it.lacks.contains(vm))
    }
}

fn names(vms: &[VmRef]) -> String {
    words::list_by(vms, ToString::to_string)
}

fn notes_of_group(group: &Group, point: &str) -> Vec<String> {
    let Some(details) = group.details(point) else {
        return Vec::new();
    };
    let mut notes = Vec::new();
    if let Some(problem) = &details.problem {
        notes.push(format!(
            "Cannot be restored in full: {}.",
            problem.trim_end_matches('.')
        ));
    }
    if !details.lacks.is_empty() {
        notes.push(format!("Lacks VM {}.", names(&details.lacks)));
    }
    if !details.former_members.is_empty() {
        notes.push(format!(
            "Has VM {}, which has left the group.",
            names(&details.former_members)
        ));
    }
    notes
}

fn of_group(own: &Group) -> RecoveryPoints {
    let status = own.object.as_ref().and_then(|it| it.status.as_ref());
    let listed = status.into_iter().flat_map(|it| &it.recovery_points);
    let mut points = Vec::from_iter(
        listed
            .chain(own.orphaned.iter().flat_map(|it| &it.points))
            .cloned(),
    );
    points.sort_by_key(|it| (it.end(), it.time.0, it.name.clone()));
    points.dedup_by(|one, other| one.name == other.name);
    let former = own.all_details().flat_map(|it| &it.former_members);
    let former = BTreeSet::from_iter(former.chain(own.orphaned.iter().flat_map(|it| &it.vms)));
    let on_demand = points
        .iter()
        .filter(|it| it.reason == PointReason::Requested);
    let mut found = RecoveryPoints {
        on_demand: on_demand.map(|it| it.name.clone()).collect(),
        points,
        former_vms: former.into_iter().map(ToString::to_string).collect(),
        ..RecoveryPoints::default()
    };
    let Some(group) = &own.object else {
        found.message = Some(format!(
            "{DELETED} Its points have VM {}.",
            words::list(&found.former_vms)
        ));
        return found;
    };
    found.schedule = group.spec.recovery_points.as_ref().map(|given| {
        let kept =
            Settings::parse(given).map_or("no new point".into(), |it| it.retention.to_string());
        format!("Schedule {}. Keeps {kept}.", given.schedule)
    });
    found.report(
        status.map_or(&[], |it| &it.conditions),
        &format!("pg/{}/{}", own.namespace, own.name),
    );
    if let Some(asked) = status.and_then(|it| it.requested_point.as_ref()) {
        let is_latest = found
            .points
            .last()
            .is_none_or(|it| it.time <= asked.since || it.name == asked.name);
        if !asked.has_ended() {
            found
                .warnings
                .push(format!("Point {} is not ready yet.", asked.name));
        } else if asked.phase == RequestPhase::Failed && is_latest {
            found.warnings.push(format!(
                "Point {} has failed. {}",
                asked.name, asked.message
            ));
        }
    }
    let unretained = status.into_iter().flat_map(|it| &it.points_not_retained_on);
    found.warnings.extend(unretained.map(|site| {
        format!("The points on {site} would be deleted with their VMs' namespaces. Apply charts/zone-points-access.yaml there.")
    }));
    found
}

fn of_instance(own: &DisasterInstance) -> RecoveryPoints {
    let spec = &own.spec;
    let kept = spec
        .recovery_points
        .as_ref()
        .and_then(|it| retention(it, spec.recovery_point_thinning.as_ref()).ok());
    let on_demand = own.status.iter().flat_map(|it| it.on_demand_points.keys());
    let mut found = RecoveryPoints {
        points: own.summaries().cloned().collect(),
        on_demand: on_demand.cloned().collect(),
        schedule: kept.map(|kept| format!("Each data sync makes a point. Keeps {kept}.")),
        ..RecoveryPoints::default()
    };
    let (namespace, name) = meta::namespace_and_name(&own.metadata);
    found.report(own.conditions(), &format!("di/{namespace}/{name}"));
    found
}

impl RecoveryPoints {
    /// Adds what the conditions report. Both engines use the same types.
    fn report(&mut self, all: &[Condition], reference: &str) {
        self.message = match conditions::get(all, RECOVERY_POINTS_CURRENT) {
            Some(it) => (it.status != "True" || self.points.is_empty()).then(|| it.message.clone()),
            None if self.schedule.is_some() => {
                Some("The operator has not seen the schedule yet.".into())
            }
            None => Some(format!(
                "No recovery points are scheduled, because spec.recoveryPoints is not set. Run: kubectl dr points {reference} --every 1h --keep 30d"
            )),
        };
        let current = conditions::get(all, RECOVERY_POINTS_CURRENT);
        self.stopped = current.is_some_and(|condition| condition.status == "False");
        let limit = conditions::get(all, RECOVERY_POINTS_LIMITED);
        self.warnings.extend(limit.map(|it| it.message.clone()));
    }
}
