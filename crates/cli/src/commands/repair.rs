//! `vm replace-node` and `split-brain resolve`: the two commands that can discard a replica.

use farshore_common::problem::split_command;
use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::meta::annotations::RESOLVE_SPLIT_BRAIN;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_core::admission::split_brain;
use kube::ResourceExt;

use super::node_move::{Replica, node_of};
use super::options::WaitOptions;
use super::protect;
use super::session::Session;
use crate::exit::Exit;
use crate::output::{self, Confirmation};

#[derive(clap::Args)]
pub struct ReplaceNode {
    /// VM as NAME or NAMESPACE/NAME
    vm: String,
    /// Side that moves: `target` (the standby), `source` (restarts the VM), or a cluster's name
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
        let source = request.spec.source_cluster.as_str();
        let cluster = match self.side.as_str() {
            "target" => session.peer_of(source)?,
            "source" => source,
            cluster => session.peer_of(cluster).map(|_| cluster)?,
        };
        let (vm, role) = (
            request.vm(),
            if cluster == source {
                "primary"
            } else {
                "standby"
            },
        );
        let Some(node) = node_of(&request, cluster) else {
            let why = format!("{vm} has no node on {cluster} yet");
            return Err(session.error(Exit::Refused, &why, &format!("explain vm/{vm}")));
        };
        let replica = Replica {
            request: &request,
            cluster,
            node,
        };
        output::note(&replica.plan(session).await?.join("\n"));
        session.ask(
            &self.confirmation,
            &format!("Move the {role} of {vm} off node {node} of {cluster}?"),
        )?;
        let request = replica.leave(session, self.waiting).await?;
        let what = if self.waiting.wait {
            format!(
                "has its {role} on node {}",
                node_of(&request, cluster).unwrap_or_default()
            )
        } else {
            format!("is replacing node {node}")
        };
        session.done(&request, &what)
    }
}

impl Resolve {
    pub async fn run(self, session: &Session) -> anyhow::Result<()> {
        let (keep, loser) = (&self.keep, session.peer_of(&self.keep)?);
        let split = async || {
            let request = protect::find(session, &session.list().await?, &self.vm)?.clone();
            let Some(why) = split_brain::refusal(&request, keep) else {
                return Ok(request);
            };
            let explain = session.command(&format!("explain vm/{}", request.vm()));
            let (why, next) = split_command(&why);
            let (why, next) = (why.trim_end_matches(['.', ' ']), next.unwrap_or(&explain));
            Err(Exit::Refused.because(session.in_context(&format!("{why}. Run: {next}"))))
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
