//! `pgctl vm replace-node` and `split-brain resolve`: the two choices that give up a copy, which only a person makes.

use farshore_api::ProtectionRequest;
use farshore_api::conditions::request::{NODE_LOST, SPLIT_BRAIN};
use farshore_api::meta::annotations::{REPLACE_NODE, RESOLVE_SPLIT_BRAIN};
use farshore_api::protection_request::ProtectionPhase;
use kube::ResourceExt;
use serde_json::json;

use super::protect;
use super::session::{Session, Waiting, met};
use crate::exit::Exit;
use crate::output::{self, Consent};
use crate::table::cell;

#[derive(clap::Args)]
pub struct ReplaceNode {
    /// The VM, as NAME or NAMESPACE/NAME
    vm: String,
    /// Whose node is lost: `target` (the standby), `source`, or the name of a cluster
    #[arg(long, default_value = "target")]
    side: String,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    waiting: Waiting,
}

#[derive(clap::Args)]
pub struct Resolve {
    /// The VM, as NAME or NAMESPACE/NAME
    vm: String,
    /// The cluster whose data is kept
    #[arg(long, value_name = "CLUSTER")]
    keep: String,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    waiting: Waiting,
}

impl ReplaceNode {
    pub async fn run(self, session: &Session<'_>) -> anyhow::Result<()> {
        let request = protect::find(session, &session.list().await?, &self.vm)?.clone();
        let (vm, status) = (request.vm(), request.status.clone().unwrap_or_default());
        let standby = session.peer_of(&request.spec.source_cluster)?;
        let of_source = match self.side.as_str() {
            "target" => false,
            "source" => true,
            cluster => session.peer_of(cluster)? == standby,
        };
        let node = cell(status.target_node);
        let lost = met(&status.conditions, NODE_LOST);
        if of_source
            || lost
                .as_ref()
                .is_some_and(|said| !said.contains(&format!("Node {node} (cluster {standby})")))
        {
            return Err(Exit::Refused.because(format!(
                "only the node of a standby can be replaced. If the node that runs {vm} is lost, first move its group: {}",
                session.hub.command(&format!("failover GROUP --to {standby} --type unplanned"))
            )));
        }
        if lost.is_none() {
            return Err(Exit::Refused.because(format!("no node of {vm} is reported lost; Kubernetes takes about a minute to notice. Look with: {}", session.hub.command(&format!("explain vm/{vm}")))));
        }
        session.ask(&self.consent, &format!("Give up the copy of {vm} on node {node} of cluster {standby}, and copy every block to another node?"))?;
        let request = choose(session, &request, REPLACE_NODE, &node, self.waiting).await?;
        let now = cell(request.status.as_ref().and_then(|s| s.target_node.as_ref()));
        let what = if self.waiting.wait {
            format!("has its standby on node {now}")
        } else {
            format!("gives up node {node}")
        };
        session.hub.done(&request, &what)
    }
}

impl Resolve {
    pub async fn run(self, session: &Session<'_>) -> anyhow::Result<()> {
        let (keep, loser) = (&self.keep, session.peer_of(&self.keep)?);
        // A choice that is left on a healthy VM could decide a later split brain.
        let split = async || {
            let request = protect::find(session, &session.list().await?, &self.vm)?.clone();
            if request
                .status
                .as_ref()
                .is_some_and(|s| s.bypassed || met(&s.conditions, SPLIT_BRAIN).is_some())
            {
                return Ok(request);
            }
            Err(Exit::Refused.because(format!(
                "{} is not in split brain. Look with: {}",
                request.vm(),
                session.hub.command(&format!("explain vm/{}", request.vm()))
            )))
        };
        let request = split().await?;
        output::note(
            &session
                .hub
                .in_context(&protect::progress(&request).to_string()),
        );
        if loser == request.spec.source_cluster {
            output::note(&format!(
                "Cluster {loser} runs the VM, and gives up its data only when that is stopped: {}",
                session.hub.command("group stop GROUP")
            ));
        }
        session.ask(&self.consent, &format!("Keep the data of {} on cluster {keep}, and lose for good what it wrote on cluster {loser} since the split?", request.vm()))?;
        // The answer may have taken long.
        let request = choose(
            session,
            &split().await?,
            RESOLVE_SPLIT_BRAIN,
            keep,
            self.waiting,
        )
        .await?;
        session
            .hub
            .done(&request, &format!("keeps the data of cluster {keep}"))
    }
}

/// Writes a choice down. The manager takes the annotation off when it has carried it out.
async fn choose(
    session: &Session<'_>,
    request: &ProtectionRequest,
    annotation: &str,
    choice: &str,
    waiting: Waiting,
) -> anyhow::Result<ProtectionRequest> {
    let request = session
        .patch(
            request,
            json!({ "metadata": { "annotations": { annotation: choice } } }),
        )
        .await?;
    let look = |now: &ProtectionRequest| {
        let ended = !now.annotations().contains_key(annotation)
            && protect::phase(now) == ProtectionPhase::Protected;
        (vec![protect::progress(now)], ended)
    };
    session
        .follow(request, waiting, "status --watch", look)
        .await
}
