//! The agent's Lease: its sign of life, and its report of the node.

use std::net::SocketAddr;
use std::time::Duration;

use farshore_common::kind::{Kind, NODE};
use farshore_common::object::{items, text};
use farshore_runtime::frame::lock;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::meta::{annotations, components, labels};
use farshore_site_recovery_api::names;
use farshore_site_recovery_core::drbd::node_report::{
    EXPIRY, LinkReport, NodeReport, RENEW_INTERVAL,
};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep_until, timeout};

use crate::context::Agent;

const LEASE: Kind = Kind {
    api_version: "coordination.k8s.io/v1",
    kind: "Lease",
    plural: "leases",
};
/// Time for loading the module, and for the requests of one renewal. Neither may hold up the next.
const TIMEOUT: Duration = Duration::from_secs(8);
/// Pause after a renewal that failed.
const RETRY: Duration = Duration::from_secs(2);
/// Pause during a link test, whose steps wait for each other.
const TESTING: Duration = Duration::from_secs(1);
/// The round trip is the shortest of so many.
const PROBES: usize = 3;

/// The Lease as it was written last, and its node.
struct Held {
    lease: Value,
    node: Value,
}

/// The request for a link test as it was seen last, and when.
#[derive(Default)]
struct Inbox(Option<(String, Instant)>);

impl Inbox {
    /// Passes a changed request on, and returns whether there is a new one. A request that was made while the agent was down
    /// or disconnected may be hours old, and its ports in use by now, so it is ignored.
    fn take(&mut self, agent: &Agent, request: &str) -> bool {
        let before = self.0.replace((request.into(), Instant::now()));
        let Some((_, seen)) = before.filter(|(old, _)| old != request) else {
            return false;
        };
        let request = serde_json::from_str(request).ok();
        let request = request.filter(|_| seen.elapsed() < EXPIRY);
        let is_asked = request.is_some();
        agent.link.request.send_replace(request);
        is_asked
    }
}

/// Never returns.
pub(crate) async fn renew(agent: &Agent) {
    let (mut held, mut report, mut told) = (None, NodeReport::default(), None);
    report.format = farshore_common::migrate::FORMAT;
    let mut inbox = Inbox::default();
    loop {
        let began = Instant::now();
        if let Ok(module) = timeout(TIMEOUT, agent.kernel.module()).await {
            report.module_error = module.as_ref().err().map(ToString::to_string);
            report.module = module.ok();
            report.module_version = agent.kernel.version();
        }
        let written = timeout(TIMEOUT, write(agent, held.take(), &mut report)).await;
        let pause = match written.unwrap_or_else(|_| Err(ReconcileError::new("timed out"))) {
            Ok(written) => {
                let all = &written.lease["metadata"]["annotations"];
                let is_asked = inbox.take(agent, text(&all[annotations::LINK_TEST]));
                let is_testing = is_asked || all[annotations::LINK_TEST_RESULT].is_string();
                let target = all[annotations::PROBE_TARGET].as_str();
                let is_new = target != report.link.as_ref().map(|l| l.target.as_str());
                report.link = match target {
                    // The faster renewals must not probe a port more often that DRBD may have.
                    Some(_) if is_testing && !is_new => report.link.take(),
                    Some(target) => Some(measure(agent, target).await),
                    None => None,
                };
                (held, told) = (Some(written), None);
                if is_new {
                    Duration::ZERO
                } else if is_testing {
                    TESTING
                } else {
                    RENEW_INTERVAL
                }
            }
            Err(error) => {
                let error = error.to_string();
                if told.as_ref() != Some(&error) {
                    tracing::warn!(
                        error,
                        "cannot renew the agent's Lease; retrying every {} s",
                        RETRY.as_secs()
                    );
                }
                told = Some(error);
                RETRY
            }
        };
        sleep_until(began + pause).await;
    }
}

/// One request, unless somebody else has written the Lease since.
async fn write(
    agent: &Agent,
    held: Option<Held>,
    report: &mut NodeReport,
) -> Result<Held, ReconcileError> {
    if let Some(held) = held {
        match store(agent, held, report).await {
            Err(error) if error.is_conflict() => {}
            stored => return stored,
        }
    }
    let name = names::agent_lease(&agent.node);
    let leases = agent.local::<Value>(LEASE, &agent.process().namespace);
    let lease = leases.get(&name).await?.unwrap_or_else(
        || json!({"apiVersion": LEASE.api_version, "kind": LEASE.kind, "metadata": {"name": name}}),
    );
    let mut node = agent.local::<Value>(NODE, "").require(&agent.node).await?;
    let node = json!({"uid": node["metadata"]["uid"].take(), "addresses": node["status"]["addresses"].take()});
    store(agent, Held { lease, node }, report).await
}

async fn store(
    agent: &Agent,
    Held { mut lease, node }: Held,
    report: &mut NodeReport,
) -> Result<Held, ReconcileError> {
    let internal = items(&node["addresses"]).filter(|a| a["type"] == "InternalIP");
    report.addresses = internal.map(|a| text(&a["address"]).into()).collect();
    for address in agent.kernel.addresses().iter().map(ToString::to_string) {
        if !report.addresses.contains(&address) {
            report.addresses.push(address);
        }
    }
    report.listening = agent.kernel.listening();
    let metadata = &mut lease["metadata"];
    metadata["labels"][labels::COMPONENT] = json!(components::DRBD_NODE_AGENT);
    publish(report, metadata);
    if let Some(all) = metadata
        .get_mut("annotations")
        .and_then(Value::as_object_mut)
    {
        let key = annotations::LINK_TEST_RESULT;
        match &*lock(&agent.link.response) {
            Some(response) => all.insert(key.into(), json!(json!(response).to_string())),
            None => all.remove(key),
        };
    }
    let exists = metadata
        .get("resourceVersion")
        .is_some_and(Value::is_string);
    // OpenShift lets only those change an object's owners who may delete it. The Lease of a recreated Node is collected.
    if !exists {
        metadata["ownerReferences"] =
            json!([{"apiVersion": "v1", "kind": "Node", "name": agent.node, "uid": node["uid"]}]);
    }
    lease["spec"] = json!({
        "holderIdentity": agent.node,
        "leaseDurationSeconds": EXPIRY.as_secs(),
        "renewTime": format!("{:.6}", agent.now()),
    });
    let leases = agent.local::<Value>(LEASE, &agent.process().namespace);
    lease["metadata"] = match exists {
        true => json!(leases.replace(&lease, None).await?),
        false => leases.create_new(&lease).await?["metadata"].take(),
    };
    Ok(Held { lease, node })
}

/// A report without a module means that there is none, so the first one waits until loading it has ended. The Lease of a
/// restarted agent keeps its last report until then.
fn publish(report: &NodeReport, metadata: &mut Value) {
    if report.module.is_some() || report.module_error.is_some() {
        metadata["annotations"][annotations::NODE_REPORT] = json!(json!(report).to_string());
    }
}

async fn measure(agent: &Agent, target: &str) -> LinkReport {
    let measured = async {
        let to: SocketAddr = target
            .parse()
            .map_err(|_| "it is not an IP address with a port")?;
        let mut shortest = agent.kernel.probe(None, to).await?;
        for _ in 1..PROBES {
            shortest = shortest.min(agent.kernel.probe(None, to).await.unwrap_or(shortest));
        }
        Ok::<_, String>(u64::try_from(shortest.as_micros()).unwrap_or(u64::MAX))
    };
    let measured = measured.await;
    LinkReport {
        target: target.into(),
        round_trip_micros: measured.as_ref().ok().copied(),
        error: measured.err(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_module_that_is_still_loading_is_not_reported_as_missing() {
        let (mut report, mut metadata) = (NodeReport::default(), json!({}));
        publish(&report, &mut metadata);
        assert_eq!(metadata, json!({}));
        report.module_error = Some("not found".into());
        publish(&report, &mut metadata);
        assert!(text(&metadata["annotations"][annotations::NODE_REPORT]).contains("not found"));
    }
}
