//! The test of a step of DRPCs: one DRTest for each.

use farshore_common::outcome::End;
use farshore_plan_api::plan::{CheckResult, ObjectRef, Step};
use farshore_plan_api::run::{Action, Task};
use farshore_ramen_api::test::{DRTestSpec, NetworkIsolation, refusal, unsupported};
use farshore_ramen_api::{DRPlacementControl, DRTest};
use serde_json::json;

use crate::facts::{DR_TEST, DRPC, Facts, Key};
use crate::steps::request::{Context, Finding, Halt, Outcome, Scope, quote};
use crate::timeout;

fn drpcs<'a>(
    step: &'a Step,
    facts: &'a Facts,
) -> impl Iterator<Item = (Key, DRPlacementControl)> + 'a {
    let keys = step
        .dr_placement_controls
        .iter()
        .map(|at| Key::of(DRPC, at));
    keys.filter_map(|key| {
        let drpc = facts.get(&key).known().ok()??;
        Some((key, drpc))
    })
}

/// Why a test leaves a step out. Its applications depend on each other, so one that cannot be tested is enough.
pub(crate) fn not_tested(step: &Step, facts: &Facts) -> Option<String> {
    drpcs(step, facts).find_map(|(key, drpc)| {
        let why = unsupported(&drpc)?;
        Some(format!("Not tested: {}. {why}", key.object()))
    })
}

/// Whether the step is one of DRPCs whose test starts no workload.
pub(crate) fn is_volumes_only(step: &Step, facts: &Facts) -> bool {
    !step.dr_placement_controls.is_empty()
        && drpcs(step, facts).all(|(_, it)| it.spec.kube_object_protection.is_none())
}

pub(super) fn checks(scope: &Scope, step: &Step) -> Vec<Finding> {
    if let Some(why) = not_tested(step, scope.facts) {
        return vec![("Testable", CheckResult::Warning, why)];
    }
    let check = |at: &ObjectRef| {
        let key = Key::of(DRPC, at);
        let drpc = match scope.find::<DRPlacementControl>(&key) {
            Ok(drpc) => drpc,
            Err(finding) => return finding,
        };
        match refusal(&drpc) {
            Some(why) => ("Snapshots", CheckResult::Failed, quote(&key, Some(&why))),
            None if drpc.placed_on() == Some(&scope.target.name) => scope.arrived(&key, Ok(None)),
            None => super::sites(scope, &key, &drpc),
        }
    };
    let worst = step
        .dr_placement_controls
        .iter()
        .map(check)
        .min_by_key(|it| it.1);
    Vec::from_iter(worst)
}

/// The DRTest of each DRPC of the step.
pub(crate) fn requests(cx: &Context) -> Vec<Key> {
    let all = cx.step.dr_placement_controls.iter();
    all.map(|at| Key::new(DR_TEST, &at.namespace, &cx.unique(&at.name, Action::Test)))
        .collect()
}

pub(super) fn run(cx: &mut Context, task: &mut Task) -> Outcome {
    if let Some(why) = not_tested(cx.step, cx.scope.facts).filter(|_| !task.requested) {
        return Err(Halt::NotTested(why));
    }
    let (step, mut outcomes) = (cx.step, Vec::new());
    for (at, key) in step.dr_placement_controls.iter().zip(requests(cx)) {
        // The step counts as requested only when each of its tests exists.
        let found = cx.request::<DRTest>(&mut task.clone(), &key, |cx, task| {
            let mut spec = DRTestSpec::new(&at.name);
            if step.test_without_isolation {
                spec.network_isolation = NetworkIsolation::None;
            }
            spec.timeout_seconds = timeout::chosen(step);
            spec.ttl_seconds = timeout::test_lifetime(cx.scope.plan, step);
            Ok(cx.manifest(&key, task, json!(spec)))
        });
        outcomes.push(found.map(|test| {
            let end = test.outcome().end;
            (key, test.status.unwrap_or_default(), end)
        }));
    }
    outcomes.sort_by_key(|it| !matches!(it, Err(Halt::Fail(_))));
    let tests = outcomes.into_iter().collect::<Outcome<Vec<_>>>()?;
    task.requested = true;
    if let Some((key, failed, _)) = tests.iter().find(|it| it.2 == Some(End::Failed)) {
        return Err(Halt::Fail(quote(key, Some(&failed.message))));
    }
    if let Some((key, open, _)) = tests.iter().find(|it| it.2.is_none()) {
        let message = open.phase.map(|_| open.message.as_str());
        return Err(Halt::Wait(quote(key, message)));
    }
    let synced = tests.iter().map(|it| it.1.last_group_sync_time.as_ref());
    let synced = synced.min().flatten();
    let started = task.start_time.as_ref().map_or(cx.scope.now, |it| it.0);
    let at_start = Scope {
        now: started,
        ..cx.scope
    };
    task.data_loss = Some(at_start.loss_since(synced.map(|it| it.0)));
    task.test_namespaces = tests
        .iter()
        .flat_map(|it| it.1.namespaces.clone())
        .collect();
    let messages = Vec::from_iter(tests.iter().map(|it| it.1.message.as_str()));
    Ok(match messages[..] {
        [one] => one.into(),
        _ => {
            let bare = tests.iter().filter(|it| it.1.volumes_only).count();
            format!(
                "Tested {} applications, {bare} of them with volumes only.",
                tests.len()
            )
        }
    })
}

pub(super) fn clean_up(cx: &mut Context) -> Outcome {
    let all = Vec::from_iter(requests(cx).iter().map(|key| cx.clean_up(key)));
    all.into_iter()
        .try_fold(String::new(), |_, outcome| outcome)
}
