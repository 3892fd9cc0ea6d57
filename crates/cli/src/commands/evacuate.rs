//! `node evacuate`: fails over the groups whose primary disks are on a node, so that it can be drained. With
//! `--within-site` it moves every replica to another node instead, so that the node can be retired.

use farshore_common::{meta, words};
use farshore_site_recovery_api::meta::annotations::ALLOW_SINGLE_SITE;
use farshore_site_recovery_api::protection_group::CurrentState;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::{
    DRBDReplicationPolicy, FailoverRequest, ProtectionGroup, ProtectionRequest,
};
use farshore_site_recovery_core::protection::policy;
use farshore_site_recovery_core::protection::replace_node::{MOVING_NODE, requested};
use farshore_site_recovery_core::protection::settled::drain::is_standby_drained;
use farshore_workloads::board::is_in;
use farshore_workloads::board::objects::id_of;
use farshore_workloads::propose::Proposal;
use kube::ResourceExt;
use serde_json::json;

use super::failover::{self, StartOptions};
use super::node_move::{Replica, node_of};
use super::options::WaitOptions;
use super::proposals::{self, Reading};
use super::session::{Session, title};
use super::{failover_status, protect, spelling};
use crate::cluster::name;
use crate::exit::Exit;
use crate::lookup::Lookup;
use crate::output;

#[derive(clap::Args)]
#[command(
    mut_arg("wait", |wait| wait.hide(true)),
    mut_arg("kind", |kind| kind.hide(true)),
    mut_arg("timeout", |timeout| timeout.requires(clap::builder::Resettable::Reset).help("How long to wait for each failover or move, and for the sync")),
)]
pub struct Evacuate {
    /// Name of the node
    #[arg(value_parser = name)]
    node: String,
    /// Cluster of the node
    #[arg(long, value_name = "CLUSTER")]
    cluster: String,
    /// Move the replicas to other nodes of the cluster instead of failing over; a VM that runs on the node restarts
    #[arg(long, conflicts_with_all = ["skip_preview", "force", "queue", "budget", "reason"])]
    within_site: bool,
    /// Print the previews, and change nothing
    #[arg(long, conflicts_with = "skip_preview")]
    dry_run: bool,
    #[command(flatten)]
    start: StartOptions,
}

impl Evacuate {
    /// Whether a VM has disks on the node, in either role.
    fn is_here(&self, request: &ProtectionRequest) -> bool {
        node_of(request, &self.cluster) == Some(self.node.as_str())
    }

    /// A VM that is off counts too: it could not start while its node is away.
    fn is_primary_here(&self, request: &ProtectionRequest) -> bool {
        request.spec.source_cluster == self.cluster && self.is_here(request)
    }

    pub async fn run(self, session: &Session) -> anyhow::Result<()> {
        let (node, cluster) = (&self.node, &self.cluster);
        let to = session.peer_of(cluster)?;
        if !self.start.is_planned() {
            return Err(Exit::Usage.because("an evacuation is a planned failover; omit --type"));
        }
        let (requests, groups) = futures::try_join!(
            session.list::<ProtectionRequest>(),
            session.list::<ProtectionGroup>()
        )?;
        if !requests.iter().any(|request| self.is_here(request)) {
            self.check_node(session).await?;
        }
        if self.within_site {
            return Box::pin(self.move_replicas(session)).await;
        }
        let primary = || requests.iter().filter(|r| self.is_primary_here(r));
        let ungrouped = primary().filter(|r| !groups.iter().any(|g| is_in(g, r)));
        let ungrouped = Vec::from_iter(ungrouped.map(|r| r.vm().to_string()));
        session.announce();
        if !ungrouped.is_empty() {
            output::note(&format!(
                "warning: these protected VMs on {node} are in no group and cannot fail over: {}",
                ungrouped.join(", ")
            ));
        }
        let (mut failovers, mut moved) = (Vec::new(), Vec::new());
        let reading = Reading::new(session, &session.namespace).await?;
        for group in &groups {
            let here = primary().filter(|r| is_in(group, r));
            let here: Vec<String> = here.map(|r| r.vm().to_string()).collect();
            if here.is_empty() {
                continue;
            }
            let name = group.name_any();
            let members = words::count(group.spec.members.len(), "VM");
            output::note(&format!(
                "Group {name} ({members}) fails over to {to}, because of {} on {node}.",
                words::list(&here)
            ));
            // An earlier run of this command may have timed out. Its request is then joined.
            let asked = self.start.asked(&id_of(group), Some(to))?;
            let review = failover::prepare(session, reading.proposer(session), &asked).await?;
            failovers.push(review.proposal);
            moved.push(name);
        }
        let failovers = match self.dry_run {
            true => Vec::new(),
            false => self.fail_over(session, failovers, &moved, to).await?,
        };
        if !ungrouped.is_empty() {
            return Err(Exit::Refused.because(format!(
                "node {node} cannot be drained yet: it runs {} without a group. Create one, then evacuate again. Run: {}",
                words::list(&ungrouped),
                session.command(&format!("group create NAME --vm {}", ungrouped.join(",")))
            )));
        }
        if self.dry_run {
            return session.print(
                &json!({"node": node, "cluster": cluster, "groups": moved}),
                "Nothing was changed.",
            );
        }
        let standbys = self.await_sync(session).await?;
        self.check_strict(session, &standbys, !failovers.is_empty())
            .await?;
        let replicas = match standbys.iter().any(is_standby_drained) {
            true => "resync when it is uncordoned",
            false => "are in sync",
        };
        session.print(
            &json!({"node": node, "cluster": cluster, "failovers": failovers}),
            &format!(
                "Node {node} runs no protected VM, and its replicas {replicas}. You can drain it now. Run: kubectl --context {cluster} drain {node} --ignore-daemonsets --delete-emptydir-data"
            ),
        )
    }

    /// Moves nothing unless every replica can move, and then one after the other, so that a fault stops one VM at most.
    async fn move_replicas(&self, session: &Session) -> anyhow::Result<()> {
        let (node, cluster) = (self.node.as_str(), self.cluster.as_str());
        let requests = self.await_moves(session).await?;
        let here = requests.iter().filter(|request| self.is_here(request));
        let replicas = Vec::from_iter(here.map(|request| Replica {
            request,
            cluster,
            node,
        }));
        let (mut plans, mut refusals) = (Vec::new(), Vec::new());
        session.announce();
        for replica in &replicas {
            match replica.plan(session).await {
                Ok(plan) => {
                    output::note(&plan.join("\n  "));
                    plans.push(json!({"vm": replica.request.vm().to_string(), "plan": plan}));
                }
                Err(error) if Exit::of(&error) == Exit::Refused => refusals.push(error.to_string()),
                Err(error) => return Err(error),
            }
        }
        if !refusals.is_empty() {
            return Err(Exit::Refused.because(format!(
                "node {node} cannot be evacuated within its site. Nothing was changed.\n{}",
                refusals.join("\n")
            )));
        }
        let result = json!({"node": node, "cluster": cluster, "moves": plans});
        if self.dry_run {
            return session.print(&result, "Nothing was changed.");
        }
        if !replicas.is_empty() {
            let count = words::count(replicas.len(), "replica");
            self.start
                .confirmation
                .ask(&format!("Move {count} off node {node} of {cluster}?"))?;
        }
        for replica in &replicas {
            replica
                .leave(session, WaitOptions::at_most(self.start.waiting.timeout))
                .await?;
        }
        let requests: Vec<ProtectionRequest> = session.list().await?;
        if let Some(new) = requests.iter().find(|request| self.is_here(request)) {
            anyhow::bail!(
                "VM {} has come to node {node} meanwhile. Evacuate it again",
                new.vm()
            );
        }
        session.print(&result, &format!(
            "Node {node} holds no replica. You can drain it now. Run: kubectl --context {cluster} drain {node} --ignore-daemonsets --delete-emptydir-data"
        ))
    }

    /// The requests, once no replica is moving. The move of an earlier run that timed out may still need the node's volumes.
    async fn await_moves(&self, session: &Session) -> anyhow::Result<Vec<ProtectionRequest>> {
        let is_moving = |request: &&ProtectionRequest| {
            request
                .condition(MOVING_NODE)
                .is_some_and(|it| it.status == "True")
                || self.is_here(request) && requested(request).is_some()
        };
        let all: Vec<ProtectionRequest> = session.list().await?;
        if !all.iter().any(|request| is_moving(&request)) {
            return Ok(all);
        }
        let again = format!(
            "node evacuate {} --cluster {} --within-site",
            self.node, self.cluster
        );
        let poll = async || {
            let all = session.list().await?;
            Ok(protect::awaiting(all, |request| !is_moving(&request)))
        };
        session
            .until(self.start.waiting.timeout, &again, poll)
            .await
    }

    /// A mistyped name has no disks either, and must not be called ready to drain.
    async fn check_node(&self, session: &Session) -> anyhow::Result<()> {
        match session.look_up(&self.cluster, "node", &self.node).await {
            Lookup::Found => {}
            Lookup::Missing(why) => anyhow::bail!(why),
            Lookup::Unknown(why) => output::note(&format!("warning: {why}")),
        }
        Ok(())
    }

    /// One group after the other, so that a fault stops one at most. Returns the names of the requests.
    async fn fail_over(
        &self,
        session: &Session,
        all: Vec<Proposal>,
        groups: &[String],
        to: &str,
    ) -> anyhow::Result<Vec<String>> {
        if !groups.is_empty() {
            let is_forced = self.start.options.force;
            self.start.confirm(&groups.join(", "), to, is_forced)?;
        }
        let waiting = WaitOptions::at_most(self.start.waiting.timeout);
        let mut names = Vec::new();
        for proposal in all {
            let (request, effect) = proposals::send::<FailoverRequest>(session, &proposal).await?;
            output::note(&format!("{} {}", title(&request), spelling::effect(effect)));
            names.push(request.name_any());
            let ended = failover_status::follow(session, request, waiting).await?;
            failover_status::outcome(session, &ended)?;
        }
        Ok(names)
    }

    /// Waits until all disks on the node are standby disks that are in sync or drained, and returns their requests.
    async fn await_sync(&self, session: &Session) -> anyhow::Result<Vec<ProtectionRequest>> {
        let again = format!("node evacuate {} --cluster {}", self.node, self.cluster);
        let poll = async || {
            let mut here = session.list::<ProtectionRequest>().await?;
            here.retain(|request| self.is_here(request));
            if let Some(back) = here.iter().find(|request| self.is_primary_here(request)) {
                let why = format!("VM {} has come to node {} meanwhile", back.vm(), self.node);
                return Err(session.error(Exit::Error, &why, &again));
            }
            let in_sync = |request: &ProtectionRequest| {
                let observed = request.status.as_ref().and_then(|s| s.observed_generation);
                observed == request.metadata.generation
                    && (protect::phase(request) == ProtectionPhase::Protected
                        || is_standby_drained(request))
            };
            Ok(protect::awaiting(here, in_sync))
        };
        let limit = self.start.waiting.timeout;
        session.until(limit, &again, poll).await
    }

    /// In strict mode, the drain of a standby's node is refused: it would freeze a running guest. Just after a failover,
    /// a group's status may still show its VMs as stopped.
    async fn check_strict(
        &self,
        session: &Session,
        standbys: &[ProtectionRequest],
        has_failed_over: bool,
    ) -> anyhow::Result<()> {
        let (groups, policies) = futures::try_join!(
            session.list::<ProtectionGroup>(),
            session.list::<DRBDReplicationPolicy>()
        )?;
        let is_strict = |request: &&ProtectionRequest| {
            let policy = policy::governing(&policies, &session.zone, request);
            let mut vms = groups
                .iter()
                .flat_map(|it| &it.status)
                .flat_map(|it| &it.vms);
            let is_off = vms.any(|it| {
                (&it.namespace, &it.name) == (&request.spec.vm_namespace, &request.spec.vm_name)
                    && it.state == CurrentState::Stopped
            });
            policy.is_some_and(|it| it.spec.strict)
                && !is_standby_drained(request)
                && (!is_off || has_failed_over)
                && meta::annotation(&request.metadata, ALLOW_SINGLE_SITE) != "true"
        };
        let strict = Vec::from_iter(standbys.iter().filter(is_strict).map(ResourceExt::name_any));
        if strict.is_empty() {
            return Ok(());
        }
        Err(Exit::Refused.because(format!(
            "node {} cannot be drained yet: it holds standby disks in strict mode. Stop their VMs. Or, to let them write to one site alone, run: kubectl -n {} annotate protectionrequest {} {ALLOW_SINGLE_SITE}=true --overwrite",
            self.node,
            session.namespace,
            strict.join(" ")
        )))
    }
}
