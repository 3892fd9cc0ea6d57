//! `pgctl vm replace-node` and `split-brain resolve`: the two commands that discard a replica.

use farshore_api::ProtectionRequest;
use farshore_api::conditions::request::{NODE_LOST, SPLIT_BRAIN};
use farshore_api::meta::annotations::{REPLACE_NODE, RESOLVE_SPLIT_BRAIN};
use farshore_api::protection_request::ProtectionPhase;
use farshore_common::conditions;
use farshore_site_recovery_core::protection::STANDBY_NODE_LOST;
use kube::ResourceExt;

use super::options::WaitOptions;
use super::protect;
use super::session::{Session, met};
use crate::exit::Exit;
use crate::output::{self, Confirmation};
use crate::table::cell;

#[derive(clap::Args)]
pub struct ReplaceNode {
    /// VM as NAME or NAMESPACE/NAME
    vm: String,
    /// Side that lost its node: `target` (the standby), `source`, or a cluster's name
    #[arg(long, default_value = "target")]
    side: String,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    waiting: WaitOptions,
}

#[derive(clap::Args)]
pub struct Resolve {
    /// VM as NAME or NAMESPACE/NAME
    vm: String,
    /// Cluster whose data is kept
    #[arg(long, value_name = "CLUSTER")]
    keep: String,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    waiting: WaitOptions,
}

impl ReplaceNode {
    pub async fn run(self, session: &Session) -> anyhow::Result<()> {
        let request = protect::find(session, &session.list().await?, &self.vm)?.clone();
        let (vm, status) = (request.vm(), request.status.clone().unwrap_or_default());
        let standby = session.peer_of(&request.spec.source_cluster)?;
        let of_source = match self.side.as_str() {
            "target" => false,
            "source" => true,
            cluster => session.peer_of(cluster)? == standby,
        };
        let node = cell(status.target_node);
        let lost = conditions::is_true(&status.conditions, NODE_LOST);
        if of_source || lost && !conditions::is_true(&status.conditions, STANDBY_NODE_LOST) {
            return Err(Exit::Refused.because(format!(
                "only a standby's node can be replaced. If the node that runs {vm} is lost, fail its group over first. Run: {}",
                session.command(&format!("failover GROUP --to {standby} --type unplanned"))
            )));
        }
        if !lost {
            return Err(Exit::Refused.because(format!("no node of {vm} is reported lost; Kubernetes takes about a minute to notice. Run: {}", session.command(&format!("explain vm/{vm}")))));
        }
        session.ask(&self.confirmation, &format!("Discard the replica of {vm} on node {node} of {standby}, and fully resync it to another node?"))?;
        let request = choose(session, &request, REPLACE_NODE, &node, self.waiting).await?;
        let now = cell(request.status.as_ref().and_then(|s| s.target_node.as_ref()));
        let what = if self.waiting.wait {
            format!("has its standby on node {now}")
        } else {
            format!("is replacing node {node}")
        };
        session.done(&request, &what)
    }
}

impl Resolve {
    pub async fn run(self, session: &Session) -> anyhow::Result<()> {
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
            let why = format!("{} is not in split brain", request.vm());
            Err(session.error(Exit::Refused, &why, &format!("explain vm/{}", request.vm())))
        };
        let request = split().await?;
        output::note(&session.in_context(&protect::progress(&request).to_string()));
        if loser == request.spec.source_cluster {
            output::note(&format!(
                "The VM runs on {loser}, which discards its data only after the VM has stopped. Run: {}",
                session.command("group stop GROUP")
            ));
        }
        session.ask(&self.confirmation, &format!("Keep the data of {} on {keep}, and permanently discard what it wrote on {loser} since the split?", request.vm()))?;
        // The answer may have taken long.
        let request = split().await?;
        let request = choose(session, &request, RESOLVE_SPLIT_BRAIN, keep, self.waiting).await?;
        session.done(&request, &format!("keeps the data on {keep}"))
    }
}

/// Records the choice as an annotation. The manager removes it when it is carried out.
async fn choose(
    session: &Session,
    request: &ProtectionRequest,
    annotation: &str,
    choice: &str,
    waiting: WaitOptions,
) -> anyhow::Result<ProtectionRequest> {
    let request = session.annotate(request, annotation, choice).await?;
    let poll = |now: &ProtectionRequest| {
        let ended = !now.annotations().contains_key(annotation)
            && protect::phase(now) == ProtectionPhase::Protected;
        (vec![protect::progress(now)], ended)
    };
    session
        .follow(request, waiting, "status --watch", poll)
        .await
}
