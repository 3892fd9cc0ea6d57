//! The first decision: a run copies its plan, and lays out its actions.

use farshore_common::{Note, Seen, meta};
use farshore_plan_api::plan::{Mode, RecoveryPlanSpec, Site, Step};
use farshore_plan_api::run::{Action, Phase};
use farshore_plan_api::{RecoveryPlan, RecoveryRun};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;

use super::{Decision, end, failback};
use crate::facts::{Facts, Key, LEVELS, PLAN, RUN};
use crate::steps::automatic;
use crate::steps::request::unreadable;
use crate::{changes, checks, graph, own_run, points, predict, syncs, way_back};

/// The site that a run goes to.
pub(crate) fn target<'a>(
    plan: &'a RecoveryPlanSpec,
    mode: Mode,
    named: Option<&str>,
    of_points: Option<&'a Site>,
    facts: &Facts,
) -> Result<&'a Site, String> {
    let (primary, recovery) = (&plan.primary, &plan.recovery);
    match (named, mode) {
        (Some(name), _) => [primary, recovery]
            .into_iter()
            .find(|site| site.name == name)
            .ok_or_else(|| {
                format!(
                    "spec.targetCluster: the plan's sites are {} and {}, not {name:?}",
                    primary.name, recovery.name
                )
            }),
        (None, Mode::Failback) => Ok(primary),
        (None, Mode::Test | Mode::Restore) => {
            Ok(of_points.unwrap_or_else(|| checks::standby(plan, facts)))
        }
        (None, _) => Ok(recovery),
    }
}

pub(super) fn begin(run: &RecoveryRun, facts: &Facts, out: &mut Decision, now: Timestamp) {
    out.status.start_time.get_or_insert(MicroTime(now));
    let (phase, message) = if run.spec.abort || run.metadata.deletion_timestamp.is_some() {
        (Phase::Aborted, "Aborted before it began.".into())
    } else if let Err(why) = lay_out(run, facts, out) {
        (Phase::Failed, format!("Nothing was changed: {why}."))
    } else {
        return;
    };
    end::end(out, run, phase, message, now);
}

fn lay_out(run: &RecoveryRun, facts: &Facts, out: &mut Decision) -> Result<(), String> {
    let (spec, namespace) = (&run.spec, meta::namespace(&run.metadata));
    let key = Key::new(PLAN, namespace, &spec.plan_ref.name);
    let plan: RecoveryPlan = match facts.get(&key) {
        Seen::Present(plan) => plan,
        Seen::Absent => return Err(format!("{} does not exist", key.object())),
        Seen::Unknown(cause) => {
            out.status.message = Some(unreadable(&key, cause));
            return Ok(());
        }
    };
    let is_edited =
        spec.plan_generation.is_some() && spec.plan_generation != plan.metadata.generation;
    let is_recreated = spec.plan_uid.is_some() && spec.plan_uid != plan.metadata.uid;
    if is_edited || is_recreated {
        return Err(
            "the plan has changed since the run was requested. Review it, and create a new run"
                .into(),
        );
    }
    let author = own_run::author(&plan);
    let measured = predict::measured(&plan, spec.mode, facts);
    let history = predict::history(&plan, facts);
    let mut plan = graph::resolve(&plan.spec, facts).map_err(|why| why.to_string())?;
    if run.spec.automatic {
        automatic::add_approvals(&mut plan);
    }
    // The members of a DisasterGroup, the points, and what a test has tested, are fixed here for good.
    let is_needed =
        |key: &Key| key.kind == LEVELS || matches!(spec.mode, Mode::Test | Mode::Restore);
    if let Some((key, cause)) = checks::unreadable(&plan, facts).find(|(key, _)| is_needed(key)) {
        out.status.message = Some(unreadable(&key, cause));
        return Ok(());
    }
    if let Some(name) = run.followed_restore() {
        let key = Key::new(RUN, namespace, name);
        let restore = match facts.get::<RecoveryRun>(&key).known() {
            Ok(restore) => restore,
            Err(cause) => {
                out.status.message = Some(unreadable(&key, cause));
                return Ok(());
            }
        };
        let failback = (restore.as_ref().and_then(RecoveryRun::failback))
            .filter(|it| it.run == meta::name(&run.metadata))
            .ok_or_else(|| format!("the run is not the failback of its owner {name}"))?;
        way_back::narrow(&mut plan, spec.mode, &failback.steps);
    }
    let before = spec.before.as_ref().map(|time| time.0);
    let (points, site) =
        points::choose(&plan, spec.mode, before, facts).map_err(|why| why.to_string())?;
    let target = target(
        &plan,
        spec.mode,
        spec.target_cluster.as_deref(),
        site,
        facts,
    )?;
    let mut tasks = graph::tasks(&plan, spec.mode, points.is_some());
    let user = spec.requested_by.clone().unwrap_or_default().username;
    for task in &mut tasks {
        if task.action == Action::Approval && task.owners.is_empty() {
            task.owners.push(user.clone());
        }
    }
    let by = match run.spec.automatic {
        true => "started automatically as",
        false => "requested by",
    };
    let message = format!("{} run to {}, {by} {user}.", spec.mode, target.name);
    out.notes.push(Note::normal("Started", &message));
    let status = &mut out.status;
    status.phase = Some(Phase::Running);
    status.message = Some(message);
    status.target_cluster = Some(target.name.clone());
    let syncs = syncs::estimate(&plan, spec.mode, &target.name, &tasks, facts);
    status.prediction = Some(predict::predict(&mut tasks, &measured, &syncs));
    status.fingerprints = (spec.mode == Mode::Test).then(|| changes::of_plan(&plan, facts));
    if spec.fail_back
        && let Some(points) = &points
    {
        let way = way_back::choose(&plan, &target.name, points, &history, facts);
        status.failback = way.map(|way| failback::named(run, way));
    }
    status.points = points;
    status.steps = Some(tasks);
    let dns = |step: &Step| Some((step.name.clone(), step.dns.clone()?));
    status.dns = plan.steps.iter().filter_map(dns).collect();
    status.plan = Some(plan);
    status.plan_author = author;
    Ok(())
}
