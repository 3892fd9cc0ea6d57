//! Asks a node's agent for one measurement, through its Lease.

use std::time::Duration;

use farshore_common::Seen;
use farshore_common::object::annotation;
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use farshore_site_recovery_api::meta::annotations::{LINK_TEST, LINK_TEST_RESULT};
use farshore_site_recovery_api::names;
use farshore_site_recovery_core::drbd::link_test::{Request, Response, State, TASK_TIMEOUT, Task};
use farshore_site_recovery_core::drbd::node_report::EXPIRY;
use k8s_openapi::api::coordination::v1::Lease;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::super::finding::Finding;
use super::super::read::{get, look};
use super::observe::End;
use crate::rest;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Returns the first state after [`State::Running`].
pub async fn ask(end: &End<'_>, peer: &End<'_>, id: &str, task: Task) -> Result<State, Finding> {
    let request = Request {
        id: id.into(),
        local: end.address,
        peer: peer.address,
        task,
    };
    found(
        end,
        "write",
        set(end, Some(json!(request).to_string())).await,
    )?;
    wait(end, id, |state| *state != State::Running).await
}

/// Ends what the agent still does. If this fails, the agent's own timeout does.
pub async fn withdraw(end: &End<'_>) {
    set(end, None).await;
}

/// How far the agent is with this request, if it has seen it.
pub async fn state(end: &End<'_>, id: &str) -> Result<Option<State>, Finding> {
    Ok(state_in(&read(end).await?, id))
}

/// Waits for a state. An agent that never reports it leaves the result unknown.
pub async fn wait(end: &End<'_>, id: &str, is_it: fn(&State) -> bool) -> Result<State, Finding> {
    let (began, first) = (Instant::now(), read(end).await?);
    let mut has_begun = false;
    let why = loop {
        sleep(POLL_INTERVAL).await;
        let lease = read(end).await?;
        match state_in(&lease, id) {
            Some(state) if is_it(&state) => return Ok(state),
            Some(_) if began.elapsed() < EXPIRY + TASK_TIMEOUT => has_begun = true,
            Some(_) => break "did not finish",
            None if has_begun => break "was restarted, or got the request of another check",
            None if began.elapsed() < EXPIRY => {}
            None if lease["spec"]["renewTime"] == first["spec"]["renewTime"] => break "is down",
            None => break "ignores the request: it is of an earlier version, or has just started",
        }
    };
    Err(unknown(end, why))
}

fn state_in(lease: &Value, id: &str) -> Option<State> {
    let response: Response = serde_json::from_str(annotation(lease, LINK_TEST_RESULT)).ok()?;
    (response.id == id).then_some(response.state)
}

fn path(end: &End<'_>) -> String {
    rest::path::<Lease>(WORKLOAD_NAMESPACE, &names::agent_lease(&end.node))
}

async fn read(end: &End<'_>) -> Result<Value, Finding> {
    found(end, "read", get(&end.site.client, &path(end)).await)
}

async fn set(end: &End<'_>, request: Option<String>) -> Seen<Value> {
    let patch = json!({"metadata": {"annotations": {LINK_TEST: request}}});
    look(rest::patch(&end.site.client, &path(end), &patch)).await
}

fn found(end: &End<'_>, verb: &str, lease: Seen<Value>) -> Result<Value, Finding> {
    match lease {
        Seen::Present(lease) => Ok(lease),
        Seen::Absent => Err(unknown(end, "has no Lease")),
        Seen::Unknown(cause) => {
            let mut finding = end.site.place.check("link-agent").unread("", &cause);
            finding.message = format!("cannot {verb} the Lease of node {}: {cause}", end.node);
            Err(finding)
        }
    }
}

fn unknown(end: &End<'_>, why: &str) -> Finding {
    let place = &end.site.place;
    let describe = place.run(&format!("-n {WORKLOAD_NAMESPACE} describe pod {}", end.pod));
    place.check("link-agent").unknown(
        format!("node {} is not measured: its agent {why}", end.node),
        format!("Repeat the check when the agent runs the current version. {describe}"),
    )
}
