//! Waits for the end of requests of any kind.

use farshore_client::batch::Batch;
use farshore_common::object::{self, text};
use farshore_common::outcome::{End, Outcome};
use farshore_common::words;
use farshore_plan_api::RecoveryRun;
use farshore_ramen_api::{DRPlacementControl, DRTest};
use farshore_site_recovery_api::{FailoverRequest, RestoreRequest, TestFailover};
use farshore_testudo_api::{DisasterDrill, DisasterInstance, DisasterOperation};
use futures::{StreamExt, TryStreamExt, stream};
use serde_json::Value;

use super::object::Kind;
use crate::commands::session::Hub;
use crate::wait::{self, Limit, Line, Progress, line};
use crate::{output, rest};

/// Requests to the hub at a time.
pub const CONCURRENCY: usize = 8;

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

/// `before` tells whether a test's cleanup is awaited, or its result.
fn outcome(before: &Value, now: &Value) -> anyhow::Result<Outcome> {
    let (own, is_cleanup) = (now.clone(), before["spec"]["cleanup"] == true);
    Ok(match Kind::parse(text(&now["kind"])) {
        Some(Kind::FailoverRequest) => rest::typed::<FailoverRequest>(own)?.outcome(),
        Some(Kind::RestoreRequest) => rest::typed::<RestoreRequest>(own)?.outcome(),
        Some(Kind::TestFailover) if is_cleanup => {
            rest::typed::<TestFailover>(own)?.cleanup_outcome()
        }
        Some(Kind::TestFailover) => rest::typed::<TestFailover>(own)?.outcome(),
        Some(Kind::DisasterOperation) => rest::typed::<DisasterOperation>(own)?.outcome(),
        Some(Kind::DisasterDrill) if is_cleanup => {
            rest::typed::<DisasterDrill>(own)?.cleanup_outcome()
        }
        Some(Kind::DisasterDrill) => rest::typed::<DisasterDrill>(own)?.outcome(),
        Some(Kind::DisasterInstance) => rest::typed::<DisasterInstance>(own)?.outcome(),
        Some(Kind::DrTest) if is_cleanup => rest::typed::<DRTest>(own)?.cleanup_outcome(),
        Some(Kind::DrTest) => rest::typed::<DRTest>(own)?.outcome(),
        Some(Kind::Drpc) => rest::typed::<DRPlacementControl>(own)?.outcome(),
        Some(Kind::RecoveryRun) => rest::typed::<RecoveryRun>(own)?.outcome(),
        _ => anyhow::bail!("cannot follow {}", reference(now)),
    })
}

/// Of an object that is being deleted, only its end is waited for, or a failover that comes first.
fn deletion(before: &Value, now: &Value) -> anyhow::Result<Outcome> {
    // The result of a deletion has no spec, and is no failover.
    if Kind::parse(text(&now["kind"])) == Some(Kind::Drpc) && !before["spec"].is_null() {
        let drpc: DRPlacementControl = rest::typed(now.clone())?;
        if let Some(failover) = drpc.failover_before_deletion(&rest::typed(before.clone())?) {
            return Ok(failover);
        }
    }
    let why = outcome(before, now).ok().and_then(|own| own.message);
    Ok(Outcome::running("Deleting").because(why.as_deref()))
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

/// Its line, and whether it has succeeded once it has ended.
fn look(name: &str, before: &Value, now: Option<&Value>) -> anyhow::Result<(Line, Option<bool>)> {
    let outcome = match (object::is_deleted(before), now) {
        (true, None) => Outcome::ended(End::Succeeded, "Deleted"),
        (true, Some(now)) => deletion(before, now)?,
        (false, None) => Outcome::ended(End::Failed, "Deleted during the wait"),
        (false, Some(now)) => outcome(before, now)?,
    };
    let why = outcome.message.map(|why| why.replace('\n', " "));
    let mut line = line(name, outcome.state, why);
    if let (Some(now), None) = (now, outcome.end) {
        line = line.showing(now);
    }
    Ok((line, outcome.end.map(|end| end == End::Succeeded)))
}

/// Waits until all have ended, and prints them. Fails if one of them has. `again` is the command that waits again.
pub async fn follow(hub: &Hub, objects: &[Value], limit: Limit, again: &str) -> anyhow::Result<()> {
    let named = Vec::from_iter(objects.iter().map(|it| (shown(it, objects), it)));
    let paths = Vec::from_iter(objects.iter().map(rest::path_of));
    let poll = async || {
        let batch = &Batch::read(&hub.cluster.client, &paths).await;
        let reads = stream::iter(&named).map(|&(ref name, before)| async move {
            let now = batch.get(&rest::path_of(before)).await?;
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

    fn end_of(object: &Value) -> Option<bool> {
        look("any", object, Some(object)).unwrap().1
    }

    #[test]
    fn a_failover_of_ramen_ends_when_the_current_spec_is_placed_on_the_target() {
        let mut drpc = drpc("pay");
        drpc["spec"]["action"] = json!("Failover");
        drpc["spec"]["failoverCluster"] = json!("west");
        assert_eq!(end_of(&drpc), None);

        drpc["status"]["primary"]["cluster"] = json!("west");
        drpc["status"]["progression"] = json!("Cleaning Up");
        drpc["status"]["conditions"][2]["status"] = json!("False");
        assert_eq!(end_of(&drpc), Some(true));

        drpc["metadata"]["generation"] = json!(2);
        assert_eq!(end_of(&drpc), None);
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
        before["spec"] = Value::Null;
        assert_eq!(look("pay", &before, Some(&now)).unwrap().1, None);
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
            assert_eq!(end_of(&restore), end);
        }
    }

    #[test]
    fn a_relocation_that_was_rolled_back_has_failed() {
        let mut drpc = drpc("pay");
        drpc["spec"]["action"] = json!("Relocate");
        drpc["status"]["conditions"][1] = condition("RolledBack", "True", "Error", "No store.");
        let expected = Outcome::ended(End::Failed, "Rolled back").because(Some("No store."));
        assert_eq!(outcome(&drpc, &drpc).unwrap(), expected);
    }
}
