//! Where a request to an engine stands, and waiting for its end.

use farshore_common::object::{self, text};
use farshore_common::{conditions, words};
use farshore_plan_api::RecoveryRun;
use farshore_plan_api::run::Phase;
use farshore_ramen_api::conditions::{AVAILABLE, PROTECTED, ROLLED_BACK};
use farshore_ramen_api::drpc::Stage;
use farshore_ramen_api::test::TestPhase;
use farshore_ramen_api::{Action, DRPlacementControl, DRTest};
use farshore_site_recovery_api::failover_request::FailoverState;
use farshore_site_recovery_api::restore_request::RestorePhase;
use farshore_site_recovery_api::{FailoverRequest, RestoreRequest};
use farshore_testudo_api::drill::{DrillState, reason::CLEANUP_FAILED};
use farshore_testudo_api::instance::FsmState;
use farshore_testudo_api::operation::OperationState;
use farshore_testudo_api::{DisasterDrill, DisasterInstance, DisasterOperation};
use futures::{StreamExt, TryStreamExt, stream};
use serde_json::Value;

use super::object::Kind;
use crate::commands::failover_status;
use crate::commands::session::Hub;
use crate::wait::{self, Limit, Line, Progress, line};
use crate::{output, rest};

/// Requests to the hub at a time.
pub const CONCURRENCY: usize = 8;

/// The state of a request.
#[derive(Debug, PartialEq)]
struct Standing {
    state: String,
    message: Option<String>,
    /// Whether it succeeded, once it has ended.
    end: Option<bool>,
}

impl Standing {
    fn new(state: impl ToString, message: Option<String>, end: Option<bool>) -> Self {
        let state = state.to_string();
        Self {
            state,
            message,
            end,
        }
    }
}

/// An object as our commands name it, such as `do/disaster-system/shop-failover-x7k2p`.
pub fn reference(manifest: &Value) -> String {
    let kind = text(&manifest["kind"]);
    let kind = Kind::parse(kind).map_or(kind, |kind| kind.short());
    format!("{kind}/{}", object::path(manifest))
}

/// The same for a reader, as `status` names it: with its namespace only if another of `all` has its name.
pub fn shown(manifest: &Value, all: &[Value]) -> String {
    let (full, name) = (reference(manifest), object::name(manifest));
    let is_namesake = |it: &&Value| it["kind"] == manifest["kind"] && object::name(it) == name;
    match (full.split_once('/'), all.iter().filter(is_namesake).count()) {
        (Some((kind, _)), 1) => format!("{kind}/{name}"),
        _ => full,
    }
}

fn standing(manifest: &Value) -> anyhow::Result<Standing> {
    let own = manifest.clone();
    Ok(match Kind::parse(text(&manifest["kind"])) {
        Some(Kind::FailoverRequest) => of_request(rest::typed(own)?),
        Some(Kind::RestoreRequest) => of_restore(rest::typed(own)?),
        Some(Kind::DisasterOperation) => of_operation(rest::typed(own)?),
        Some(Kind::DisasterDrill) => of_drill(rest::typed(own)?),
        Some(Kind::DisasterInstance) => of_instance(rest::typed(own)?),
        Some(Kind::RecoveryRun) => of_run(rest::typed(own)?),
        Some(Kind::DrTest) => of_test(rest::typed(own)?, manifest),
        Some(Kind::Drpc) => of_drpc(rest::typed(own)?),
        // Only its deletion is followed.
        Some(Kind::RecoveryPlan) => Standing::new("Deleting", None, None),
        _ => anyhow::bail!("cannot follow {}", reference(manifest)),
    })
}

fn of_run(run: RecoveryRun) -> Standing {
    let end = run
        .has_ended()
        .then_some(run.phase() == Some(Phase::Completed));
    let phase = run.phase().map_or("Pending", |phase| phase.as_str());
    Standing::new(phase, run.status.and_then(|s| s.message), end)
}

fn of_request(request: FailoverRequest) -> Standing {
    let state = failover_status::state(&request);
    let end = (failover_status::has_ended(&request) && !request.awaits_failback())
        .then_some(state == FailoverState::Completed && !request.has_missed_failback());
    let state = failover_status::shown_state(&request);
    Standing::new(state, request.status.and_then(|s| s.message), end)
}

fn of_restore(request: RestoreRequest) -> Standing {
    let status = request.status.unwrap_or_default();
    let phase = status.phase.unwrap_or(RestorePhase::Pending);
    let end = phase
        .has_ended()
        .then_some(phase == RestorePhase::Completed);
    Standing::new(phase, status.message, end)
}

fn of_operation(operation: DisasterOperation) -> Standing {
    let state = operation.state();
    if operation.awaits_failback() {
        let message = operation.status.and_then(|it| it.message);
        return Standing::new("FailingBack", message, None);
    }
    let end = operation
        .has_ended()
        .then_some(state == OperationState::Completed && !operation.has_missed_failback());
    let status = operation.status.unwrap_or_default();
    let step = status.current_step.filter(|_| end.is_none());
    Standing::new(
        step.map_or(state.as_str(), |step| step.as_str()),
        status.message,
        end,
    )
}

fn of_drill(drill: DisasterDrill) -> Standing {
    let status = drill.status.unwrap_or_default();
    let state = status.state.unwrap_or(DrillState::Pending);
    let end = match (drill.spec.cleanup, state) {
        (_, DrillState::CleanedUp) | (false, DrillState::Completed) => Some(true),
        (false, DrillState::Failed) => Some(false),
        (true, DrillState::Failed) if status.reason.as_deref() == Some(CLEANUP_FAILED) => {
            Some(false)
        }
        _ => None,
    };
    let step = status
        .current_step
        .filter(|_| state == DrillState::Executing);
    Standing::new(
        step.map_or(state.as_str(), |step| step.as_str()),
        status.message,
        end,
    )
}

/// `before` tells whether the cleanup is awaited. A test that is cancelled during the wait for its result has not succeeded.
fn of_test(test: DRTest, before: &Value) -> Standing {
    let status = test.status.unwrap_or_default();
    let given = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    if before["spec"]["cleanup"] == true {
        let message = given(&status.cleanup_message);
        return match status.cleanup_time {
            Some(_) => Standing::new("CleanedUp", message, Some(true)),
            None => Standing::new("CleaningUp", message, None),
        };
    }
    let phase = status.phase.unwrap_or(TestPhase::Pending);
    let end = status.has_result().then_some(phase == TestPhase::Succeeded);
    Standing::new(phase, given(&status.message), end)
}

/// How the copy of a DRTest differs, and how to remove it. A test that has failed leaves a copy too.
fn note_copy(hub: &Hub, test: &Value) {
    if test["spec"]["cleanup"] == true {
        return;
    }
    for difference in object::items(&test["status"]["differences"]) {
        output::note(&format!("Differs from a failover: {}", text(difference)));
    }
    if test["status"]["cleanupTime"].is_null() {
        let cleanup = hub.command(&format!("test {} --cleanup --wait", reference(test)));
        output::note(&format!(
            "To remove the copy before it expires, run: {cleanup}"
        ));
    }
}

/// A new instance ends its first syncs. It retries what fails, but only the user can fix its configuration.
fn of_instance(instance: DisasterInstance) -> Standing {
    let end = match instance.state() {
        FsmState::Protected => Some(true),
        FsmState::ConfigError => Some(false),
        _ => None,
    };
    Standing::new(
        instance.state(),
        instance.status.and_then(|s| s.message),
        end,
    )
}

/// An action has succeeded when the application is placed. The cleanup of a lost site may come days later.
fn of_drpc(drpc: DRPlacementControl) -> Standing {
    let status = drpc.status.as_ref();
    let Some(status) = status.filter(|s| s.observed_generation == drpc.metadata.generation) else {
        return Standing::new("Pending", Some("waiting for the hub operator".into()), None);
    };
    let get = |type_| conditions::get(&status.conditions, type_);
    if let Some(back) = get(ROLLED_BACK).filter(|c| c.status == "True")
        && drpc.spec.action == Some(Action::Relocate)
    {
        return Standing::new(ROLLED_BACK, Some(back.message.clone()), Some(false));
    }
    let needed = match drpc.spec.action {
        Some(_) => &[AVAILABLE][..],
        None => &[AVAILABLE, PROTECTED],
    };
    let lacking = needed
        .iter()
        .find(|type_| !conditions::is_true(&status.conditions, type_));
    let primary = status.primary.as_ref();
    let placed = primary.filter(|p| p.stage == Stage::Placed && p.cluster == drpc.spec.target());
    let phase = status.phase.map_or("Pending", |phase| phase.as_str());
    match (placed, lacking) {
        (Some(placed), None) => {
            let message = format!("The application is placed on {}.", placed.cluster);
            Standing::new(phase, Some(message), Some(true))
        }
        _ => {
            let state = status
                .progression
                .map_or(phase.into(), |step| format!("{phase} ({step})"));
            Standing::new(
                state,
                lacking.and_then(|t| get(t)).map(|c| c.message.clone()),
                None,
            )
        }
    }
}

/// The cluster to which a DRPC fails over although it is being deleted. It does that while its primary is lost.
fn failover_before_deletion(drpc: &Value) -> Option<&str> {
    let (spec, status) = (&drpc["spec"], &drpc["status"]);
    let is_asked = spec["action"] == "Failover"
        && status["phase"] == "Deleting"
        && status["preferredDecision"]["clusterName"] != spec["failoverCluster"];
    is_asked.then(|| text(&spec["failoverCluster"]))
}

/// Of an object that is being deleted, only its end is waited for, or a failover that comes first.
fn look(name: &str, before: &Value, now: Option<&Value>) -> anyhow::Result<(Line, Option<bool>)> {
    let standing = match (object::is_deleted(before), now) {
        (true, None) => Standing::new("Deleted", None, Some(true)),
        (true, Some(now))
            if failover_before_deletion(before).is_some_and(|target| {
                let status = &now["status"];
                status["preferredDecision"]["clusterName"] == target
                    && status["phase"] != "FailingOver"
            }) =>
        {
            let message = "The application is placed, and the deletion continues.";
            Standing::new("FailedOver", Some(message.into()), Some(true))
        }
        (true, Some(now)) => Standing::new("Deleting", standing(now)?.message, None),
        (false, None) => Standing::new("Deleted during the wait", None, Some(false)),
        (false, Some(now)) if now["kind"] == "DRTest" => of_test(rest::typed(now.clone())?, before),
        (false, Some(now)) => standing(now)?,
    };
    let why = standing.message.map(|why| why.replace('\n', " "));
    let mut line = line(name, &standing.state, why);
    if let (Some(now), None) = (now, standing.end) {
        line = line.showing(now);
    }
    Ok((line, standing.end))
}

/// Waits until all have ended, and prints them. Fails if one of them has. `again` is the command that waits again.
pub async fn follow(hub: &Hub, objects: &[Value], limit: Limit, again: &str) -> anyhow::Result<()> {
    let named = Vec::from_iter(objects.iter().map(|it| (shown(it, objects), it)));
    let poll = async || {
        let reads = stream::iter(&named).map(|&(ref name, before)| async move {
            let now = rest::get_opt(&hub.cluster.client, &rest::path_of(before)).await?;
            let now = now.filter(|now| now["metadata"]["uid"] == before["metadata"]["uid"]);
            let (line, end) = look(name, before, now.as_ref())?;
            anyhow::Ok((now.unwrap_or_else(|| before.clone()), line, end))
        });
        let mut all: Vec<_> = reads.buffered(CONCURRENCY).try_collect().await?;
        all.sort_by_key(|(_, _, end)| *end);
        Ok(Progress {
            lines: all.iter().map(|(_, line, _)| line.clone()).collect(),
            end: all.iter().all(|(_, _, end)| end.is_some()).then_some(all),
        })
    };
    let all = hub.until(limit, again, poll).await?;
    let items = Vec::from_iter(all.iter().map(|(object, ..)| object));
    let text = wait::text(all.iter().map(|(_, line, _)| line.clone()));
    hub.print_all(&items, &text)?;
    for restore in items.iter().filter(|it| it["kind"] == "RestoreRequest") {
        for warning in object::items(&restore["status"]["warnings"]) {
            output::note(&hub.in_context(&format!("warning: {}", object::text(warning))));
        }
    }
    for request in items.iter().filter(|it| it["kind"] == "FailoverRequest") {
        for left in object::items(&request["status"]["leftVMs"]) {
            let (namespace, name) = (&left["vm"]["namespace"], &left["vm"]["name"]);
            output::note(&hub.in_context(&format!(
                "VM {}/{} was left behind. {}",
                object::text(namespace),
                object::text(name),
                object::text(&left["message"])
            )));
        }
    }
    for test in items.iter().filter(|it| it["kind"] == "DRTest") {
        note_copy(hub, test);
    }
    let failed = all.iter().filter(|(_, _, end)| *end == Some(false));
    match Vec::from_iter(failed.map(|(object, ..)| object)).as_slice() {
        [] => Ok(()),
        failed => anyhow::bail!(
            "{} failed. Run: {}",
            words::list_by(failed, |it| shown(it, objects)),
            hub.command(&format!("explain {}", reference(failed[0])))
        ),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::fixtures::*;
    use super::*;

    #[test]
    fn a_failover_of_ramen_ends_when_the_current_spec_is_placed_on_the_target() {
        let mut drpc = drpc("pay");
        drpc["spec"]["action"] = json!("Failover");
        drpc["spec"]["failoverCluster"] = json!("west");
        assert_eq!(standing(&drpc).unwrap().end, None);

        drpc["status"]["primary"]["cluster"] = json!("west");
        drpc["status"]["progression"] = json!("Cleaning Up");
        drpc["status"]["conditions"][2]["status"] = json!("False");
        assert_eq!(standing(&drpc).unwrap().end, Some(true));

        drpc["metadata"]["generation"] = json!(2);
        assert_eq!(standing(&drpc).unwrap().end, None);
    }

    #[test]
    fn a_failover_of_a_drpc_that_is_being_deleted_ends_when_it_is_placed() {
        let mut before = drpc("pay");
        before["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        before["spec"]["action"] = json!("Failover");
        before["spec"]["failoverCluster"] = json!("west");
        before["status"]["phase"] = json!("Deleting");
        let mut now = before.clone();
        assert_eq!(look("pay", &before, Some(&now)).unwrap().1, None);
        now["status"]["preferredDecision"] = json!({"clusterName": "west"});
        assert_eq!(look("pay", &before, Some(&now)).unwrap().1, Some(true));
        assert_eq!(look("pay", &now, Some(&now)).unwrap().1, None);
    }

    #[test]
    fn a_restore_of_an_instance_ends_with_its_failback() {
        for (status, end) in [
            ("Unknown", None),
            ("True", Some(true)),
            ("False", Some(false)),
        ] {
            let restore = json!({
                "apiVersion": farshore_testudo_api::API_VERSION, "kind": "DisasterOperation", "metadata": { "name": "back" },
                "spec": { "operationType": "restore" },
                "status": { "state": "Completed", "conditions": [condition("FailedBack", status, "Any", "")] },
            });
            assert_eq!(standing(&restore).unwrap().end, end);
        }
    }

    #[test]
    fn a_relocation_that_was_rolled_back_has_failed() {
        let mut drpc = drpc("pay");
        drpc["spec"]["action"] = json!("Relocate");
        drpc["status"]["conditions"][1] = condition(ROLLED_BACK, "True", "Error", "No store.");
        let expected = Standing::new(ROLLED_BACK, Some("No store.".into()), Some(false));
        assert_eq!(standing(&drpc).unwrap(), expected);
    }
}
