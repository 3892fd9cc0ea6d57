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
/// How often a request is written for an agent that ignores it.
const ATTEMPTS: u32 = 3;
/// An agent finds a request with one renewal of its Lease, and responds with one of the next two.
const RENEWALS_TO_RESPOND: u32 = 3;

/// Returns the first state after [`State::Running`].
pub async fn ask(end: &End<'_>, peer: &End<'_>, id: &str, task: Task) -> Result<State, Finding> {
    let mut request = json!(Request {
        id: id.into(),
        local: end.address,
        peer: peer.address,
        task,
    });
    // An agent that starts or reconnects cannot tell how old a request is, and ignores it until its text changes.
    for attempt in 1..=ATTEMPTS {
        request["attempt"] = attempt.into();
        let lease = found(end, "write", set(end, Some(request.to_string())).await)?;
        let watch = Watch::new(id, |state| *state != State::Running, &lease);
        if let Some(state) = follow(end, watch).await? {
            return Ok(state);
        }
    }
    Err(unknown(end, "ignores the request"))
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
    let watch = Watch::new(id, is_it, &read(end).await?);
    let state = follow(end, watch).await?;
    state.ok_or_else(|| unknown(end, "was restarted"))
}

/// None if the agent ignores the request.
async fn follow(end: &End<'_>, mut watch: Watch<'_>) -> Result<Option<State>, Finding> {
    let began = Instant::now();
    loop {
        sleep(POLL_INTERVAL).await;
        match watch.judge(&read(end).await?, began.elapsed()) {
            Verdict::Pending => {}
            Verdict::Reached(state) => return Ok(Some(state)),
            Verdict::Ignored => return Ok(None),
            Verdict::Failed(why) => return Err(unknown(end, why)),
        }
    }
}

/// What a Lease shows of a request.
#[derive(Debug, PartialEq)]
pub enum Verdict {
    Pending,
    Reached(State),
    /// The agent runs, and has not taken it.
    Ignored,
    /// A clause about the agent.
    Failed(&'static str),
}

/// Follows one request on a Lease. All times count from its creation.
pub struct Watch<'a> {
    id: &'a str,
    is_wanted: fn(&State) -> bool,
    request: String,
    renew_time: Value,
    renewals: u32,
    last_renewal: Duration,
    first_response: Option<Duration>,
}

impl<'a> Watch<'a> {
    /// `lease` has the request.
    pub fn new(id: &'a str, is_wanted: fn(&State) -> bool, lease: &Value) -> Self {
        Self {
            id,
            is_wanted,
            request: annotation(lease, LINK_TEST).into(),
            renew_time: lease["spec"]["renewTime"].clone(),
            renewals: 0,
            last_renewal: Duration::ZERO,
            first_response: None,
        }
    }

    pub fn judge(&mut self, lease: &Value, now: Duration) -> Verdict {
        if lease["spec"]["renewTime"] != self.renew_time {
            self.renew_time = lease["spec"]["renewTime"].clone();
            self.renewals += 1;
            self.last_renewal = now;
        }
        match state_in(lease, self.id) {
            Some(state) if (self.is_wanted)(&state) => Verdict::Reached(state),
            Some(_) if now < *self.first_response.get_or_insert(now) + EXPIRY + TASK_TIMEOUT => {
                Verdict::Pending
            }
            Some(_) => Verdict::Failed("did not finish"),
            None if annotation(lease, LINK_TEST) != self.request => {
                Verdict::Failed("got the request of another check")
            }
            None if self.first_response.is_some() => Verdict::Failed("was restarted"),
            None if self.renewals >= RENEWALS_TO_RESPOND => Verdict::Ignored,
            None if now >= self.last_renewal + EXPIRY => Verdict::Failed("is down"),
            None => Verdict::Pending,
        }
    }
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
        format!("Repeat the check when the agent runs. {describe}"),
    )
}
