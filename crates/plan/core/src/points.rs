//! Chooses the recovery points of a run for a time.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::points::{Point, newest_before};
use farshore_plan_api::plan::{Mode, RecoveryPlanSpec, Site, Step};
use farshore_plan_api::run::StepPoint;
use jiff::Timestamp;
use serde::Deserialize;

use crate::facts::{Facts, GROUP, INSTANCE, Key};
use crate::graph::is_in;
use crate::validate::{Invalid, require};

/// The point of each step that has one.
pub(crate) type Chosen = BTreeMap<String, StepPoint>;

/// Why a restore does not start.
pub(crate) const NONE: &str = "No workload of the plan has a recovery point before that time.";

/// A workload of any engine, read for its points.
#[derive(Clone, Deserialize)]
pub(crate) struct Listed {
    status: Option<Status>,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    #[serde(default)]
    recovery_points: Vec<Point>,
}

impl Listed {
    fn points(&self) -> impl Iterator<Item = &Point> {
        self.status.iter().flat_map(|it| &it.recovery_points)
    }

    pub fn named(&self, name: &str) -> Option<&Point> {
        self.points().find(|point| point.name == name)
    }
}

/// The workload of a step, if its engine keeps points.
pub(crate) fn workload(step: &Step) -> Option<Key> {
    let group = step.protection_group.as_ref().map(|at| Key::of(GROUP, at));
    group.or_else(|| Some(Key::of(INSTANCE, step.disaster_instance.as_ref()?)))
}

/// The time up to which a step's point has every write. It may be well before the point's last write.
pub(crate) fn complete_until(facts: &Facts, step: &Step, point: &StepPoint) -> Timestamp {
    let listed = workload(step).map(|key| facts.get::<Listed>(&key));
    let found = listed
        .as_ref()
        .and_then(|it| it.present()?.named(&point.name));
    found.map_or(point.time.0, |found| found.time.0)
}

/// A time in the future would choose the newest points, which may hold the damage.
pub(crate) fn require_past(before: Option<Timestamp>, now: Timestamp) -> Result<(), Invalid> {
    let why = "is in the future; check its time zone";
    require(before.is_none_or(|time| time <= now), "spec.before", why)
}

/// The points of a run, and the site that holds them all, if one does. A run without a time has neither.
pub(crate) fn choose<'a>(
    plan: &'a RecoveryPlanSpec,
    mode: Mode,
    before: Option<Timestamp>,
    facts: &Facts,
) -> Result<(Option<Chosen>, Option<&'a Site>), Invalid> {
    let Some(before) = before else {
        require(
            mode != Mode::Restore,
            "spec.before",
            "is required for a restore",
        )?;
        return Ok((None, None));
    };
    let takes_time = matches!(mode, Mode::Test | Mode::Restore);
    require(takes_time, "spec.before", "needs the mode Test or Restore")?;
    let newest = |step: &Step| {
        let found = facts.get::<Listed>(&workload(step)?);
        newest_before(found.present()?.points(), before).cloned()
    };
    let (mut chosen, mut sites) = (Chosen::new(), BTreeSet::new());
    for step in plan.steps.iter().filter(|step| is_in(step, mode)) {
        if let Some(point) = newest(step) {
            let (time, name) = (farshore_common::meta::time(point.end()), point.name);
            chosen.insert(step.name.clone(), StepPoint { name, time });
            sites.insert(point.site);
        }
    }
    let holds_all = |site: &&Site| sites.len() == 1 && sites.contains(&site.name);
    let site = [&plan.primary, &plan.recovery].into_iter().find(holds_all);
    Ok((Some(chosen), site))
}
