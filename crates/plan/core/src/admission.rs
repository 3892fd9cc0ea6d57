//! The webhooks. They record who asks, so they fail closed.

use farshore_common::admission::{Change, Reason, Refusal};
use farshore_common::{Seen, meta, spelling};
use farshore_plan_api::plan::Mode;
use farshore_plan_api::run::{Action, GivenApproval, RecoveryRunSpec, State, User};
use farshore_plan_api::{ABORTED_BY, AUTHOR, RESTORED, RecoveryPlan, RecoveryRun};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Value, json};

use crate::access::{self, Refused};
use crate::facts::{Facts, Key, PLAN};
use crate::graph::{self, is_in};
use crate::own_run::{author, awaits_author};
use crate::steps::consent;
use crate::{points, run, validate};

/// The operations of a JSON patch, or why the request is refused.
pub type Admission = Result<Vec<Value>, Refusal>;

fn refusal(reason: Reason, field: &str, why: impl AsRef<str>) -> Refusal {
    Refusal {
        reason,
        message: format!("{field}: {}", why.as_ref()),
        field: Some(field.into()),
    }
}

fn invalid(field: &str, why: impl AsRef<str>) -> Refusal {
    refusal(Reason::Invalid, field, why)
}

fn add(path: &str, value: Value) -> Value {
    json!({ "op": "add", "path": path, "value": value })
}

fn authorize(
    user: &User,
    needed: &[access::Access],
    field: &str,
    facts: &Facts,
) -> Result<(), Refusal> {
    access::authorize(user, needed, facts).map_err(|refused| forbid(field, refused))
}

fn forbid(field: &str, refused: Refused) -> Refusal {
    match refused {
        Refused::Denied(why) => refusal(Reason::Forbidden, field, why),
        Refused::Unknown(cause) => refusal(
            Reason::Unavailable,
            field,
            format!("cannot check the permissions: {cause}"),
        ),
    }
}

/// A warning about a valid plan.
pub fn plan_warning(change: &Change<RecoveryPlan>) -> Option<String> {
    let (Change::Create { new } | Change::Update { new, .. }) = change else {
        return None;
    };
    let why = farshore_common::schedule::oversized_step(&new.spec.test.as_ref()?.schedule)?;
    Some(format!("spec.test: {why}"))
}

/// Validates a plan, and records who has changed its spec.
pub fn plan(change: &Change<RecoveryPlan>, user: &User, facts: &Facts) -> Admission {
    // Whoever removes the mark of a restored plan answers for all of its steps.
    let adopts = matches!(change, Change::Update { old, new }
        if awaits_author(old) && meta::annotation(&new.metadata, RESTORED).is_empty());
    let (new, author) = match change {
        Change::Delete { .. } => return Ok(Vec::new()),
        Change::Update { old, new } if old.spec == new.spec && !adopts => {
            (new, meta::annotation(&old.metadata, AUTHOR).into())
        }
        Change::Create { new } | Change::Update { new, .. } => {
            let spec = &new.spec;
            validate::plan(spec).map_err(|why| invalid(&why.field, why.why))?;
            let old = match change {
                Change::Update { old, .. } if !adopts => Some(&old.spec),
                _ => None,
            };
            let mut needed = access::to_plan(spec, meta::namespace(&new.metadata));
            needed.extend(access::to_author(spec, old, meta::namespace(&new.metadata)));
            authorize(user, &needed, "spec", facts)?;
            if spec.automatic {
                let needed =
                    access::to_run_automatically(spec, meta::namespace(&new.metadata), facts);
                authorize(user, &needed, "spec.automatic", facts)?;
            }
            let is_restored = matches!(change, Change::Create { .. })
                && !meta::annotation(&new.metadata, RESTORED).is_empty();
            (
                new,
                if is_restored {
                    String::new()
                } else {
                    json!(user).to_string()
                },
            )
        }
    };
    Ok(Vec::from_iter(annotate(&new.metadata, AUTHOR, &author)))
}

/// The operation that gives an annotation this value, whatever the user has sent.
fn annotate(object: &ObjectMeta, key: &str, value: &str) -> Option<Value> {
    let mut annotations = object.annotations.clone().unwrap_or_default();
    let before = annotations.insert(key.into(), value.into());
    (before.unwrap_or_default() != value).then(|| add("/metadata/annotations", json!(annotations)))
}

/// The webhook of runs: [`run()`], and the rules that need a clock or the permissions of an approver.
pub fn run_at(
    change: &Change<RecoveryRun>,
    user: &User,
    operator: &str,
    facts: &Facts,
    now: Timestamp,
) -> Admission {
    // A scheduled test may have its time from another replica's clock.
    if let Change::Create { new } = change
        && user.username != operator
    {
        let before = new.spec.before.as_ref().map(|time| time.0);
        points::require_past(before, now).map_err(|why| invalid(&why.field, why.why))?;
    }
    let patch = run(change, user, operator, facts)?;
    if let Change::Update { old, new } = change {
        may_force(old, new, user, facts)?;
    }
    Ok(patch)
}

/// An approval that forces a step reaches further than the run's requester has chosen, so its user needs what a run with
/// `spec.force` would.
fn may_force(
    old: &RecoveryRun,
    new: &RecoveryRun,
    user: &User,
    facts: &Facts,
) -> Result<(), Refusal> {
    let status = old.status.as_ref();
    let Some((plan, target)) =
        status.and_then(|it| it.plan.as_ref().zip(it.target_cluster.as_ref()))
    else {
        return Ok(());
    };
    let (namespace, target) = (meta::namespace(&old.metadata), plan.pair(target).0);
    let is_forced = |run: &RecoveryRun, step: &str| {
        let mut given = run.spec.approvals.iter();
        given.any(|it| consent::subject(&it.step) == Some(step))
    };
    let steps = plan.steps.iter();
    let steps = steps.filter(|step| is_forced(new, &step.name) && !is_forced(old, &step.name));
    let needed =
        steps.flat_map(|step| access::to_run(step, namespace, old.spec.mode, target, facts));
    authorize(user, &Vec::from_iter(needed), "spec.approvals", facts)
}

/// Records who creates, approves or aborts a run, and keeps the record from being changed. `operator` is the operator's user name.
pub fn run(change: &Change<RecoveryRun>, user: &User, operator: &str, facts: &Facts) -> Admission {
    let (old, new, mut patch) = match change {
        Change::Delete { .. } => return Ok(Vec::new()),
        // A scheduled test or an automatic run: it names the plan's author, and its own check reports what that user lacks.
        Change::Create { .. } if user.username == operator => return Ok(Vec::new()),
        Change::Create { new } => (None, new, create(new, user, facts)?),
        Change::Update { old, new } => (Some(old), new, update(old, new, user)?),
    };
    if new.spec.abort {
        let earlier = old.filter(|old| old.spec.abort);
        let by = earlier.map_or(&*user.username, |old| {
            meta::annotation(&old.metadata, ABORTED_BY)
        });
        patch.extend(annotate(&new.metadata, ABORTED_BY, by));
    }
    Ok(patch)
}

fn create(new: &RecoveryRun, user: &User, facts: &Facts) -> Admission {
    let (spec, namespace) = (&new.spec, meta::namespace(&new.metadata));
    if spec.requested_by.is_some() {
        let why = "is set by the operator. A run from a backup does not run again; remove the field to start a new one";
        return Err(refusal(Reason::Forbidden, "spec.requestedBy", why));
    }
    if spec.automatic {
        return Err(invalid("spec.automatic", "is set by the operator"));
    }
    if spec.skip_undo_point && spec.mode != Mode::Restore {
        return Err(invalid("spec.skipUndoPoint", "needs the mode Restore"));
    }
    if spec.fail_back && spec.mode != Mode::Restore {
        return Err(invalid("spec.failBack", "needs the mode Restore"));
    }
    if spec.force && spec.mode == Mode::Test {
        return Err(invalid("spec.force", "does not apply to a test"));
    }
    if !spec.approvals.is_empty() {
        return Err(invalid(
            "spec.approvals",
            "approve a step when the run waits for it",
        ));
    }
    let key = Key::new(PLAN, namespace, &spec.plan_ref.name);
    let field = "spec.planRef.name";
    let plan = match facts.get_named::<RecoveryPlan>(&key) {
        Seen::Present(plan) => plan,
        Seen::Absent => {
            return Err(invalid(field, format!("{} does not exist", key.object())));
        }
        Seen::Unknown(cause) => return Err(refusal(Reason::Unavailable, field, cause.to_string())),
    };
    let resolved = graph::resolve(&plan.spec, facts);
    let resolved = resolved.map_err(|why| invalid(field, format!("the plan is invalid: {why}")))?;
    let before = spec.before.as_ref().map(|time| time.0);
    let (_, site) = points::choose(&resolved, spec.mode, before, facts)
        .map_err(|why| invalid(&why.field, why.why))?;
    let target = run::target(
        &resolved,
        spec.mode,
        spec.target_cluster.as_deref(),
        site,
        facts,
    )
    .map_err(|message| Refusal {
        message,
        ..invalid("spec.targetCluster", "")
    })?;
    let steps = resolved.steps.iter().filter(|step| is_in(step, spec.mode));
    let needed = steps.flat_map(|step| access::to_run(step, namespace, spec.mode, target, facts));
    access::authorize_run(user, &key, author(&plan).as_ref(), needed.collect(), facts)
        .map_err(|refused| forbid(field, refused))?;
    Ok(vec![
        add("/spec/requestedBy", json!(user)),
        add(
            "/spec/planGeneration",
            json!(spec.plan_generation.or(plan.metadata.generation)),
        ),
        add(
            "/spec/planUid",
            json!(spec.plan_uid.clone().or(plan.metadata.uid)),
        ),
    ])
}

fn update(old: &RecoveryRun, new: &RecoveryRun, user: &User) -> Admission {
    if old.spec.automatic != new.spec.automatic {
        return Err(invalid("spec.automatic", "cannot change"));
    }
    if old.spec.skip_undo_point != new.spec.skip_undo_point {
        return Err(invalid(
            "spec.skipUndoPoint",
            "cannot change. Create a new run",
        ));
    }
    let fixed = |spec: &RecoveryRunSpec| RecoveryRunSpec {
        paused: false,
        abort: false,
        approvals: Vec::new(),
        ..spec.clone()
    };
    if fixed(&old.spec) != fixed(&new.spec) {
        return Err(invalid(
            "spec",
            "only paused, abort and approvals can change",
        ));
    }
    if old.spec.abort && !new.spec.abort {
        return Err(invalid("spec.abort", "cannot be taken back"));
    }
    if old.has_ended() && old.spec != new.spec {
        if let Some(failback) = old.failback().filter(|_| old.awaits_failback()) {
            let why = format!(
                "the restore has ended. Change its failback, run {}",
                failback.run
            );
            return Err(invalid("spec", why));
        }
        let what = if old.spec.mode == Mode::Test {
            "test"
        } else {
            "run"
        };
        return Err(invalid("spec", format!("the {what} has ended")));
    }
    // A merge patch replaces the list, so earlier approvals are put back.
    let mut approvals = old.spec.approvals.clone();
    for (index, given) in new.spec.approvals.iter().enumerate() {
        if approvals.iter().all(|known| known.step != given.step) {
            may_approve(
                old,
                &given.step,
                user,
                &format!("spec.approvals[{index}].step"),
            )?;
            approvals.push(GivenApproval {
                step: given.step.clone(),
                by: Some(user.username.clone()),
            });
        }
    }
    let changed = approvals != new.spec.approvals;
    Ok(Vec::from_iter(
        changed.then(|| add("/spec/approvals", json!(approvals))),
    ))
}

fn may_approve(run: &RecoveryRun, step: &str, user: &User, field: &str) -> Result<(), Refusal> {
    let name = graph::name(Action::Approval, step);
    let waits = run
        .tasks()
        .iter()
        .any(|task| task.name == name && task.state == State::Running);
    let Some(approval) = run.approval(step).filter(|_| waits) else {
        let hint = spelling::hint(step, run.tasks().iter().map(|task| &task.step));
        return Err(invalid(
            field,
            format!("step {step:?} is not waiting for an approval{hint}"),
        ));
    };
    let is_open = approval.users.is_empty() && approval.groups.is_empty();
    if is_open
        || approval.users.contains(&user.username)
        || approval.groups.iter().any(|g| user.groups.contains(g))
    {
        return Ok(());
    }
    let approvers = [&approval.users[..], &approval.groups].concat().join(", ");
    let why = format!(
        "user {} may not approve step {step}; these may: {approvers}",
        user.username
    );
    Err(refusal(Reason::Forbidden, field, why))
}
