//! Takes a workflow through its steps. The status records a step before it starts, so a restart repeats no command.

use farshore_common::object::{find, items, name, namespace};
use farshore_common::progress::Timeout;
use farshore_ramen_api::kube_objects::CaptureProgress;
use farshore_ramen_api::kube_objects::Run;
use farshore_velero::stored::{BACKUP_OBJECT, backup_file};
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use super::super::{Observed, Pass};
use super::record::record;
use super::velero::{self, Locations};
use super::{Attempt, Source, Step, Task, age, last_capture, now, owners, restores};
use crate::recipe::hook::{Operation, Purpose, Work};
use crate::recipe::{Action, Entry, FailOn, Group, Plan, Workflow};

/// How long a Backup may take while a hook has quiesced the application, whatever its progress.
const QUIESCED_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);
/// How long it may otherwise be without progress.
const BACKUP_TIMEOUT: SignedDuration = SignedDuration::from_hours(1);
/// The shortest time between two records of its progress, so that an ordinary capture writes none.
const PROGRESS_INTERVAL: SignedDuration = SignedDuration::from_mins(5);

/// The outer error says what a step waits for. The inner result is the step's, whose success may have a warning.
type Outcome = Result<Result<Option<String>, String>, String>;

fn workflow<'a>(plan: &'a Plan, run: &Run) -> &'a Workflow {
    if run.restores {
        &plan.restore
    } else {
        &plan.backup
    }
}

pub(super) fn has_hooks(pass: &Pass, run: &Run) -> bool {
    let is_hook = |step: &Entry| matches!(step.action, Action::Hook(_));
    matches!(&pass.o.kube_objects.plan, Some(Ok(plan)) if workflow(plan, run).steps.iter().any(is_hook))
}

/// Identifies the task of the current step.
fn key(run: &Run) -> String {
    let start = run.start_time.as_ref().map_or(0, |time| time.0.as_second());
    format!(
        "{start}/{}/{}/{}/{}/{}",
        run.start_generation,
        run.restores,
        run.number,
        run.step,
        run.reverting.len()
    )
}

/// Ok when the run has ended, with or without `run.error`. An error says what it waits for.
pub(super) fn advance(
    pass: &mut Pass,
    run: &mut Run,
    locations: &Locations,
    obsolete: Option<&str>,
) -> Result<(), String> {
    let o = pass.o;
    let k = &o.kube_objects;
    let plan = k.plan.as_ref().and_then(|plan| plan.as_ref().ok());
    // An unreadable Recipe is not a changed one. But it must not hold up a deletion forever.
    if plan.is_none()
        && let Some(cause) = k.recipe.unknown().or(k.captured_recipe.unknown())
        && age(pass, &run.start_time) < BACKUP_TIMEOUT
    {
        return Err(format!("its Recipe cannot be read: {cause}"));
    }
    let unchanged = plan.filter(|plan| o.plan_digest(plan) == run.plan);
    loop {
        if let Some(inverse) = run.reverting.first().cloned() {
            let result = match plan.and_then(|plan| plan.operations.get(&inverse)) {
                Some(operation) => hook(pass, run, &inverse, operation, Purpose::Resume)?,
                None => Err("it is no longer in the Recipe".into()),
            };
            run.not_reverted.extend(
                result
                    .err()
                    .map(|why| format!("the inverse operation {inverse} failed: {why}")),
            );
            run.reverting.remove(0);
            run.step_start_time = None;
            continue;
        }
        if !run.error.is_empty() {
            return Ok(());
        }
        let Some(plan) = unchanged.filter(|_| obsolete.is_none()) else {
            if k.attempt(&key(run)) == Some(&Attempt::Running) {
                return Err("a hook is still running".into());
            }
            fail(
                run,
                plan,
                obsolete
                    .unwrap_or(
                        "the Recipe, the namespaces or the S3 profiles changed during the workflow",
                    )
                    .into(),
            );
            continue;
        };
        let workflow = workflow(plan, run);
        let Ok(position) = usize::try_from(run.step.saturating_sub(1)) else {
            match prepare(pass, run, plan)? {
                Ok(_) => run.step = 1,
                Err(why) => fail(run, Some(plan), why),
            }
            continue;
        };
        let Some(step) = workflow.steps.get(position) else {
            match verdict(workflow, run).and_then(|()| is_restorable(pass.o, run, plan)) {
                Ok(()) => return Ok(()),
                Err(why) => fail(run, Some(plan), why),
            }
            continue;
        };
        match &step.action {
            Action::Hook(name) => hook_step(pass, run, plan, step, name)?,
            Action::Group(group) => {
                run.step_start_time = run.step_start_time.take().or_else(|| now(pass));
                let result = match run.restores {
                    true => restore(pass, run, locations, group, step.index)?,
                    false => backup(pass, run, group)?,
                };
                match result {
                    Ok(warning) => {
                        run.warnings.extend(warning);
                        next(run);
                    }
                    Err(why) => step_failed(run, plan, step, why),
                }
            }
        }
    }
}

fn next(run: &mut Run) {
    run.step += 1;
    run.step_start_time = None;
}

/// Ends a run with the inverses of all that it has started, last first.
fn fail(run: &mut Run, plan: Option<&Plan>, why: String) {
    if let Some(plan) = plan {
        run.not_reverted.extend(left_quiesced(plan, run));
    }
    run.error = why;
    run.reverting = run.inverse_ops.drain(..).rev().collect();
    run.step_start_time = None;
}

/// A Recipe without inverse operations may still quiesce before its groups and resume after them.
fn left_quiesced(plan: &Plan, run: &Run) -> Option<String> {
    let steps = &workflow(plan, run).steps;
    let (begun, rest) = steps.split_at(usize::try_from(run.step).ok()?.min(steps.len()));
    let command = |step: &Entry| match &step.action {
        Action::Hook(name) => plan
            .operations
            .get_key_value(name)
            .filter(|(_, op)| matches!(op.work, Work::Exec { .. } | Work::Job { .. })),
        Action::Group(_) => None,
    };
    let (ran, _) = begun
        .iter()
        .filter_map(command)
        .rfind(|(_, op)| op.inverse.is_none())?;
    let (skipped, _) = rest
        .iter()
        .filter_map(command)
        .find(|(name, _)| !run.inverse_ops.contains(name))?;
    (!run.restores).then(|| {
        format!("hook {ran} was started and has no inverseOp, and hook {skipped} was skipped")
    })
}

fn step_failed(run: &mut Run, plan: &Plan, step: &Entry, why: String) {
    let fatal = match workflow(plan, run).fail_on {
        FailOn::Any => true,
        FailOn::Essential => step.essential,
        FailOn::Full => false,
    };
    if fatal {
        return fail(run, Some(plan), why);
    }
    run.failed_steps.push(run.step);
    run.warnings.push(why);
    next(run);
}

/// Of a workflow that has reached its end. Whatever `failOn` says, a run without any resources is no capture or restore.
fn verdict(workflow: &Workflow, run: &Run) -> Result<(), String> {
    let all_failed = |counts: fn(&Entry) -> bool| {
        let mut steps = (1..)
            .zip(&workflow.steps)
            .filter(|(_, step)| counts(step))
            .peekable();
        steps.peek().is_some() && steps.all(|(position, _)| run.failed_steps.contains(&position))
    };
    match all_failed(|step| step.essential)
        || all_failed(|step| matches!(step.action, Action::Group(_)))
    {
        true => Err(run.warnings.join("; ")),
        false => Ok(()),
    }
}

/// A capture that a restore could not use must not replace the last one.
fn is_restorable(o: &Observed, run: &Run, plan: &Plan) -> Result<(), String> {
    if run.restores {
        return Ok(());
    }
    let lacks_a_group = (1..).zip(&plan.backup.steps).any(|(position, step)| {
        run.failed_steps.contains(&position)
            && matches!(&step.action, Action::Group(group) if plan.needs(&group.backup))
    });
    if lacks_a_group {
        return Err(format!(
            "the restore needs a group that failed: {}",
            run.warnings.join("; ")
        ));
    }
    // Velero omits a count of zero. Unless the types are listed, the namespaces themselves are items.
    let is_empty = |backup: &Value| {
        let progress = &backup["status"]["progress"];
        let count = |field: &str| items(&backup["spec"][field]).count() as u64;
        let namespaces = if count("includedResources") == 0 {
            count("includedNamespaces")
        } else {
            0
        };
        progress.is_object() && progress["itemsBackedUp"].as_u64().unwrap_or(0) <= namespaces
    };
    match o.kube_objects.backups.iter().all(is_empty) {
        true => Err("Velero found no resources; check the namespaces and the selectors".into()),
        false => Ok(()),
    }
}

fn hook_step(
    pass: &mut Pass,
    run: &mut Run,
    plan: &Plan,
    step: &Entry,
    name: &str,
) -> Result<(), String> {
    let Some(operation) = plan.operations.get(name) else {
        fail(run, None, format!("hook {name} is not in the Recipe"));
        return Ok(());
    };
    // Two operations may name each other.
    let reverts = run.inverse_ops.iter().any(|inverse| inverse == name);
    let inverse = operation.inverse.as_ref().filter(|_| !reverts);
    if let Some(inverse) = inverse.filter(|inverse| !run.inverse_ops.contains(inverse)) {
        run.inverse_ops.push(inverse.clone());
    }
    let mut later = plan
        .backup
        .steps
        .iter()
        .filter(|other| other.index > step.index);
    let purpose = match run.restores {
        _ if reverts => Purpose::Resume,
        true => Purpose::Restore,
        false if later.any(|other| matches!(other.action, Action::Group(_))) => Purpose::Capture,
        false => Purpose::Resume,
    };
    let why = match hook(pass, run, name, operation, purpose)? {
        Ok(warning) => {
            run.inverse_ops.retain(|inverse| inverse != name);
            run.warnings
                .extend(warning.map(|warning| format!("hook {name} {warning}")));
            next(run);
            return Ok(());
        }
        Err(why) => format!("hook {name} failed: {why}"),
    };
    if operation.continues {
        run.warnings.push(why);
        next(run);
    } else {
        run.hook_error.clone_from(&why);
        step_failed(run, plan, step, why);
    }
    // The workflow goes on, so only this operation is reverted. One that reverts another gets a second try.
    let now_due = if reverts {
        Some(name)
    } else {
        inverse
            .filter(|_| !operation.continues)
            .map(|inverse| &**inverse)
    };
    if let Some(due) = now_due.filter(|_| run.error.is_empty()) {
        run.inverse_ops.retain(|inverse| inverse != due);
        run.reverting.push(due.into());
    }
    Ok(())
}

fn hook(
    pass: &mut Pass,
    run: &mut Run,
    name: &str,
    operation: &Operation,
    purpose: Purpose,
) -> Outcome {
    let waiting = Err(format!("hook {name} is running"));
    let started = run.step_start_time.is_some();
    match pass.o.kube_objects.attempt(&key(run)).filter(|_| started) {
        Some(Attempt::Running) => return waiting,
        Some(Attempt::Done(result)) => return Ok(result.clone()),
        // An inverse is repeated: twice is better than never.
        None if started
            && run.reverting.is_empty()
            && matches!(operation.work, Work::Exec { .. }) =>
        {
            return Ok(Err(
                "the operator restarted while it ran, so its result is unknown".into(),
            ));
        }
        None => {}
    }
    run.step_start_time = run.step_start_time.take().or_else(|| now(pass));
    pass.kube_step(Step::Start(
        key(run),
        Task::Hook(name.into(), Box::new(operation.clone()), purpose),
    ));
    waiting
}

/// Starts a task that is safe to repeat, unless it has failed.
fn attempt(pass: &mut Pass, run: &Run, task: Task, waiting: String) -> Outcome {
    if let Some(Attempt::Done(Err(why))) = pass.o.kube_objects.attempt(&key(run)) {
        return Ok(Err(why.clone()));
    }
    pass.kube_step(Step::Start(key(run), task));
    Err(waiting)
}

/// Removes the requests of earlier runs, which have the same names, and empties the folder of a capture.
fn prepare(pass: &mut Pass, run: &Run, plan: &Plan) -> Outcome {
    let o = pass.o;
    let k = &o.kube_objects;
    if let Some(cause) = k.locations.unknown() {
        return Err(cause.to_string());
    }
    velero::delete_requests(pass);
    if let Some(old) = k
        .restores
        .iter()
        .chain(&k.backups)
        .find(|request| namespace(request) == k.namespace())
    {
        let cause = k
            .error
            .as_ref()
            .map_or(String::new(), |error| format!(" ({error})"));
        return Err(format!(
            "Velero's request {} of an earlier run is being deleted{cause}",
            name(old)
        ));
    }
    if run.restores || k.attempt(&key(run)) == Some(&Attempt::Done(Ok(None))) {
        return Ok(Ok(None));
    }
    if last_capture(&pass.status).is_some_and(|last| last.number == run.number) {
        return Ok(Err(format!("folder {} holds the last capture", run.number)));
    }
    record(pass).map_or(Ok(()), Err)?;
    let checks = plan
        .restore_checks()
        .map(|(name, check)| (name.clone(), check.clone()));
    let task = Task::Clear {
        checks: checks.collect(),
        profiles: o.store_profiles(),
        prefix: format!("{}{}/", velero::captures(o), run.number),
        recipe: k
            .recipe
            .present()
            .map(|recipe| (velero::recipe_key(o, run.number), recipe["spec"].clone())),
    };
    attempt(pass, run, task, "the workflow is starting".into())
}

/// Records a new maximum of objects, and returns the last progress of this step.
fn note_progress(pass: &mut Pass, run: &Run, items_done: i64) -> Option<Timestamp> {
    let stored = pass.o.recorded().capture_progress.clone();
    let stored = stored.filter(|it| it.last_progress_time > run.step_start_time);
    let (most, since) = stored.as_ref().map_or((0, &run.step_start_time), |it| {
        (it.items_done, &it.last_progress_time)
    });
    let mut current = stored.clone();
    if items_done > most && age(pass, since) >= PROGRESS_INTERVAL {
        let record = current.insert(CaptureProgress::default());
        (record.items_done, record.last_progress_time) = (items_done, now(pass));
    }
    pass.status.capture_progress.clone_from(&current);
    Some(current?.last_progress_time?.0)
}

fn backup(pass: &mut Pass, run: &Run, group: &Group) -> Outcome {
    let o = pass.o;
    let k = &o.kube_objects;
    pass.status.capture_progress = None;
    let (mut missing, mut unfinished, mut items_done) = (Vec::new(), None, 0_i64);
    for profile in o.store_profiles() {
        let name = velero::backup_name(o, run.number, &group.backup, &profile);
        let found = find(&k.backups, k.namespace(), &name);
        if found.is_none() {
            missing.push(velero::backup(o, group, run.number, &profile));
        }
        let done = found.and_then(|it| it["status"]["progress"]["itemsBackedUp"].as_i64());
        items_done = items_done.saturating_add(done.unwrap_or(0));
        match found.and_then(|backup| velero::result(o, backup)) {
            Some(Err(why)) => return Ok(Err(why)),
            Some(Ok(())) => {}
            None => unfinished = Some(name),
        }
    }
    let Some(unfinished) = unfinished else {
        return Ok(Ok(None));
    };
    let (timeout, last_progress, counted) = if run.inverse_ops.is_empty() {
        (
            BACKUP_TIMEOUT,
            note_progress(pass, run, items_done),
            " of its last progress",
        )
    } else {
        (QUIESCED_TIMEOUT, None, "")
    };
    let began = farshore_common::meta::time_or(&run.step_start_time, pass.report.now);
    if pass.report.now > Timeout::new(None, timeout).deadline(began, last_progress) {
        return Ok(Err(format!(
            "Velero has not finished Backup {}/{unfinished} within {} minutes{counted}",
            k.namespace(),
            timeout.as_mins()
        )));
    }
    // The same whichever store is first, so that the status is not rewritten.
    let waiting = format!(
        "Velero has not finished the Backups {}/{}*",
        k.namespace(),
        velero::backup_name(o, run.number, &group.backup, "")
    );
    if missing.is_empty() || k.locations.unknown().is_some() {
        return Err(waiting);
    }
    attempt(pass, run, Task::Backups(missing), waiting)
}

/// Ends a group whose Restores are complete, and returns the warning of its tasks. An error says what it waits for.
fn give_owners(pass: &mut Pass, run: &Run, index: usize) -> Result<Option<String>, String> {
    let (k, own_key) = (&pass.o.kube_objects, format!("{}/owners", key(run)));
    let warning = |key: &str| match k.attempt(key) {
        Some(Attempt::Done(Ok(warning))) => Some(warning.clone()),
        _ => None,
    };
    if let Some(warning) = warning(&own_key) {
        return Ok(warning);
    }
    let (dependents, warning) = (
        owners::dependents(pass.o, index),
        warning(&key(run)).flatten(),
    );
    if dependents.is_empty() {
        return Ok(warning);
    }
    let task = Task::Owners {
        dependents,
        warning,
    };
    pass.kube_step(Step::Start(own_key, task));
    Err("the restored objects are getting their owners".into())
}

fn restore(
    pass: &mut Pass,
    run: &Run,
    locations: &Locations,
    group: &Group,
    index: usize,
) -> Outcome {
    let o = pass.o;
    let k = &o.kube_objects;
    if let Some(cause) = k.locations.unknown() {
        return Err(cause.to_string());
    }
    let name = velero::restore_name(o, index);
    let waiting = format!("Velero has not finished Restore {}/{name}", k.namespace());
    if let Some(restore) = find(&k.restores, k.namespace(), &name) {
        let result = velero::result(o, restore).ok_or(waiting)?;
        let mut warnings = restores::warnings(o, restore, group);
        if result.is_ok() {
            warnings.extend(give_owners(pass, run, index)?);
        }
        return Ok(result.map(|()| (!warnings.is_empty()).then(|| warnings.join("; "))));
    }
    let mut profiles = velero::sources(pass, locations, run.number);
    if profiles.is_empty() {
        return Ok(Err(format!(
            "Velero reaches no S3 store that has capture {}",
            run.number
        )));
    }
    // A store whose files are damaged must not be the only one that is tried.
    let failures = pass
        .captures()
        .progress
        .failure
        .as_ref()
        .map_or(0, |failure| failure.count);
    let first = usize::try_from(failures).unwrap_or(0) % profiles.len();
    profiles.rotate_left(first);
    let backup = |profile: &str| velero::backup_name(o, run.number, &group.backup, profile);
    let source = |profile: &String| Source {
        profile: profile.clone(),
        key: backup_file(
            &velero::prefix(o, run.number),
            &backup(profile),
            BACKUP_OBJECT,
        ),
        metadata: velero::metadata(o, k.namespace(), &backup(profile)),
        location: velero::location(o, run.number, profile),
    };
    let task = match profiles
        .iter()
        .map(|profile| backup(profile))
        .find(|name| find(&k.backups, k.namespace(), name).is_some())
    {
        Some(imported) => Task::Restore(restores::next(o, group, index, &imported)?),
        None => Task::Import(profiles.iter().map(source).collect()),
    };
    attempt(pass, run, task, waiting)
}
