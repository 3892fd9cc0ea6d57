//! Predicts a run's time from the measured actions of earlier runs.

use std::collections::BTreeMap;

use farshore_common::{meta, words};
use farshore_plan_api::plan::{Mode, Prediction};
use farshore_plan_api::run::{Action, Stage, State, Task};
use farshore_plan_api::{RecoveryPlan, RecoveryRun};

use crate::facts::{Facts, RUN};
use crate::graph;

/// The median of this many hides one outlier, and follows a workload that grows.
pub const SAMPLES: usize = 3;

/// The runs of a plan. Without them there is only no prediction.
pub(crate) fn history(plan: &RecoveryPlan, facts: &Facts) -> Vec<RecoveryRun> {
    let (namespace, name) = meta::namespace_and_name(&plan.metadata);
    let all = facts.list_shared::<RecoveryRun>(RUN, namespace);
    let all = all.present().into_iter().flat_map(|it| it.iter());
    all.filter(|run| run.spec.plan_ref.name == name)
        .cloned()
        .collect()
}

/// The median milliseconds of each action in the plan's runs. For one that no run has any more, the status has it.
/// A restore rewrites data in its actions, so restores and other runs do not predict each other.
pub(crate) fn measured(plan: &RecoveryPlan, mode: Mode, facts: &Facts) -> BTreeMap<String, i64> {
    let (namespace, name) = meta::namespace_and_name(&plan.metadata);
    let all = facts.list_shared::<RecoveryRun>(RUN, namespace);
    let mut history = Vec::from_iter(all.present().into_iter().flat_map(|it| it.iter()));
    history.retain(|run| {
        run.spec.plan_ref.name == name
            && (run.spec.mode == Mode::Restore) == (mode == Mode::Restore)
    });
    history.sort_by_key(|run| std::cmp::Reverse(run.status.as_ref().map(|s| s.start_time.clone())));
    let mut times = BTreeMap::<String, Vec<i64>>::new();
    let tasks = history.into_iter().flat_map(RecoveryRun::tasks);
    for task in tasks.filter(|t| t.state == State::Completed && !alike(t.action).is_empty()) {
        times
            .entry(task.name.clone())
            .or_default()
            .extend(task.milliseconds);
    }
    let stored = plan
        .status
        .as_ref()
        .filter(|_| mode != Mode::Restore)
        .map(|s| s.measured_milliseconds.clone());
    let mut all = stored.unwrap_or_default();
    all.extend(
        times
            .into_iter()
            .filter_map(|(name, times)| Some((name, median(times)?))),
    );
    // Such as `start/store.cart`, for a member of the DisasterGroup in step `store`.
    all.retain(|name, _| {
        let step = name.split(['/', '.']).nth(1);
        plan.spec
            .steps
            .iter()
            .any(|known| Some(&*known.name) == step)
    });
    all
}

/// Sets the predicted time of each action from the [measured] ones and the [estimated syncs](crate::syncs), and predicts the RTO.
pub(crate) fn predict(
    tasks: &mut [Task],
    times: &BTreeMap<String, i64>,
    syncs: &BTreeMap<String, i64>,
) -> Prediction {
    let (mut unmeasured, mut from_tests) = (Vec::new(), false);
    // For each action: the time and the length of the longest chain that ends with it, and the action before it.
    let mut chains = BTreeMap::<String, (i64, usize, Option<String>)>::new();
    for task in tasks.iter_mut() {
        // A test would count the copy again that the stop has made.
        let is_synced = syncs.contains_key(&graph::name(Action::Stop, &task.step));
        let measured = alike(task.action)
            .into_iter()
            .filter(|action| !is_synced || *action != Action::Test)
            .find_map(|action| {
                let name = match action == task.action {
                    true => task.name.clone(),
                    false => graph::name(action, &task.step),
                };
                Some((action, *times.get(&name)?))
            });
        // The data may have grown since the last run.
        task.predicted_milliseconds = measured
            .map(|(_, time)| time)
            .max(syncs.get(&task.name).copied());
        if task.stage != Stage::Recover {
            continue;
        }
        match measured {
            Some((action, _)) => from_tests |= action == Action::Test && task.action != action,
            None if syncs.contains_key(&task.name) => {}
            None => unmeasured.push(task.name.clone()),
        }
        let before = task.depends_on.iter().filter_map(|name| {
            let (time, length, _) = chains.get(name)?;
            Some((*time, *length, Some(name.clone())))
        });
        let (time, length, last) = before.max().unwrap_or_default();
        let own = task.predicted_milliseconds.unwrap_or(0);
        chains.insert(task.name.clone(), (time + own, length + 1, last));
    }
    let longest = chains
        .iter()
        .max_by_key(|(_, (time, length, _))| (*time, *length));
    let before = |name: &String| chains[name].2.clone();
    let last = longest.map(|(name, _)| name.clone());
    let mut critical_path = Vec::from_iter(std::iter::successors(last, before));
    critical_path.reverse();

    let mut moves = tasks.iter().filter(|task| graph::is_move(task));
    let is_measured = moves.any(|task| task.predicted_milliseconds.is_some());
    let is_known = is_measured || !syncs.is_empty();
    let mut message = String::from(match (is_measured, from_tests) {
        (false, _) if is_known => "From the latest syncs.",
        (false, _) => "No earlier run or test has measured these steps.",
        (true, false) => "From earlier runs.",
        (true, true) => {
            "From earlier tests. A test copies data first and waits for no lost site, so a failover differs."
        }
    });
    if is_known && !unmeasured.is_empty() {
        message += &format!(" Not included: {}.", words::list(&unmeasured));
    }
    Prediction {
        rto_seconds: longest
            .filter(|_| is_known)
            .map(|(_, (time, ..))| seconds(*time)),
        critical_path,
        message,
    }
}

/// Rounded to the nearest.
pub(crate) fn seconds(milliseconds: i64) -> i64 {
    (milliseconds + 500) / 1000
}

/// The actions whose times stand for this one, the best first. A person's time predicts nothing.
fn alike(action: Action) -> Vec<Action> {
    match action {
        Action::Failover => vec![Action::Failover, Action::Start, Action::Test],
        Action::Start => vec![Action::Start, Action::Failover, Action::Test],
        Action::Approval | Action::Check => Vec::new(),
        other => vec![other],
    }
}

/// The median of the first [`SAMPLES`] times.
pub fn median(mut times: Vec<i64>) -> Option<i64> {
    times.truncate(SAMPLES);
    times.sort_unstable();
    let (low, high) = (times.len().checked_sub(1)? / 2, times.len() / 2);
    Some(times[low].midpoint(times[high]))
}
