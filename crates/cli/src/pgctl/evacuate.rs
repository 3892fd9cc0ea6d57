//! `pgctl node evacuate`: fails over the groups whose primary disks are on a node, so that it can be drained.

use farshore_api::meta::annotations::ALLOW_SINGLE_SITE;
use farshore_api::policy_settings::PolicySettings;
use farshore_api::protection_request::ProtectionPhase;
use farshore_api::{DRBDReplicationPolicy, FailoverRequest, ProtectionGroup, ProtectionRequest};
use farshore_common::words;
use farshore_site_recovery_core::protection::policy;
use kube::ResourceExt;
use serde_json::json;

use super::failover::StartOptions;
use super::options::WaitOptions;
use super::session::{Session, title};
use super::{failover_status, protect};
use crate::cluster::name;
use crate::exit::Exit;
use crate::wait::Progress;
use crate::zone_state::bounded;
use crate::{output, rest};

#[derive(clap::Args)]
#[command(
    mut_arg("wait", |wait| wait.hide(true)),
    mut_arg("kind", |kind| kind.hide(true)),
    mut_arg("timeout", |timeout| timeout.requires(clap::builder::Resettable::Reset).help("How long to wait for each failover, and for the sync")),
)]
pub struct Evacuate {
    /// Name of the node
    #[arg(value_parser = name)]
    node: String,
    /// Cluster of the node
    #[arg(long, value_name = "CLUSTER")]
    cluster: String,
    /// Print the plans of the groups that would fail over, and change nothing
    #[arg(long, conflicts_with = "skip_plan")]
    dry_run: bool,
    #[command(flatten)]
    start: StartOptions,
}

impl Evacuate {
    /// Whether a VM has disks on the node, in either role.
    fn is_here(&self, request: &ProtectionRequest) -> bool {
        request.status.as_ref().is_some_and(|status| {
            let of_role = if request.spec.source_cluster == self.cluster {
                &status.source_node
            } else {
                &status.target_node
            };
            status.nodes.get(&self.cluster).or(of_role.as_ref()) == Some(&self.node)
        })
    }

    /// The anchor of a primary disk is never evicted, so a VM that is off counts too.
    fn is_primary_here(&self, request: &ProtectionRequest) -> bool {
        request.spec.source_cluster == self.cluster && self.is_here(request)
    }

    pub async fn run(self, session: &Session<'_>) -> anyhow::Result<()> {
        let (hub, node, cluster) = (session.hub, &self.node, &self.cluster);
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
        let primary: Vec<_> = requests
            .iter()
            .filter(|r| self.is_primary_here(r))
            .collect();
        let in_group =
            |request: &ProtectionRequest| groups.iter().any(|g| protect::is_in(g, request));
        let ungrouped: Vec<String> = primary
            .iter()
            .filter(|r| !in_group(r))
            .map(|r| r.vm().to_string())
            .collect();
        session.announce();
        if !ungrouped.is_empty() {
            output::note(&format!(
                "warning: these protected VMs on {node} are in no group and cannot fail over: {}",
                ungrouped.join(", ")
            ));
        }
        let mut failovers = Vec::new();
        let history = failover_status::history(session, None).await?;
        for group in &groups {
            let here = primary.iter().filter(|r| protect::is_in(group, r));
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
            // An earlier run of this command may have timed out.
            let running = history.iter().find(|r| {
                r.spec.protection_group_ref.name == name
                    && r.spec.target_cluster == to
                    && !failover_status::has_ended(r)
            });
            failovers.push(match running {
                Some(running) => running.clone(),
                None => self.start.prepare(session, &name, to).await?,
            });
        }
        let waiting = WaitOptions {
            wait: true,
            ..self.start.waiting
        };
        let moved = Vec::from_iter(
            failovers
                .iter()
                .map(|it| it.spec.protection_group_ref.name.clone()),
        );
        let failovers = match self.dry_run {
            true => Vec::new(),
            false => self.fail_over(session, failovers, to, waiting).await?,
        };
        if !ungrouped.is_empty() {
            return Err(Exit::Refused.because(format!(
                "node {node} cannot be drained yet: it runs {} without a group. Create one, then evacuate again. Run: {}",
                words::list(&ungrouped),
                hub.command(&format!("group create NAME --vm {}", ungrouped.join(",")))
            )));
        }
        if self.dry_run {
            return hub.print(
                &json!({"node": node, "cluster": cluster, "groups": moved}),
                "Nothing was changed.",
            );
        }
        let standbys = self.await_sync(session, waiting).await?;
        self.check_strict(session, &standbys).await?;
        hub.print(
            &json!({"node": node, "cluster": cluster, "failovers": failovers}),
            &format!(
                "Node {node} runs no protected VM, and its replicas are in sync. You can drain it now. Run: kubectl --context {cluster} drain {node} --ignore-daemonsets --delete-emptydir-data"
            ),
        )
    }

    /// A mistyped name has no disks either, and must not be called ready to drain.
    async fn check_node(&self, session: &Session<'_>) -> anyhow::Result<()> {
        let (node, cluster) = (&self.node, &self.cluster);
        let read = async {
            let site = session.site(cluster).await?;
            bounded(rest::get_opt(&site, &format!("/api/v1/nodes/{node}"))).await
        };
        match read.await {
            Ok(Some(_)) => {}
            Ok(None) => anyhow::bail!(
                "cluster {cluster} has no node {node}. Run: kubectl --context {cluster} get nodes"
            ),
            Err(cause) => output::note(&format!(
                "warning: cannot confirm that node {node} exists: {}",
                words::unavailable(cluster, &cause)
            )),
        }
        Ok(())
    }

    /// One group after the other, so that a fault stops one at most. Returns the names of the requests.
    async fn fail_over(
        &self,
        session: &Session<'_>,
        all: Vec<FailoverRequest>,
        to: &str,
        waiting: WaitOptions,
    ) -> anyhow::Result<Vec<String>> {
        let groups: Vec<&str> = all
            .iter()
            .map(|r| r.spec.protection_group_ref.name.as_str())
            .collect();
        if !groups.is_empty() {
            let forced = if all.iter().any(|r| r.spec.force) {
                ", forced"
            } else {
                ""
            };
            self.start.confirmation.ask(&format!(
                "Fail over {} to {to} (planned{forced})?",
                groups.join(", ")
            ))?;
        }
        let mut names = Vec::new();
        for mut request in all {
            if request.metadata.uid.is_none() {
                request = session
                    .create(json!(request.metadata), json!(request.spec))
                    .await?;
                output::note(&format!("{} created", title(&request)));
            }
            names.push(request.name_any());
            failover_status::complete(session, request, waiting).await?;
        }
        Ok(names)
    }

    /// Waits until all disks on the node are standby disks that are in sync, and returns their requests.
    async fn await_sync(
        &self,
        session: &Session<'_>,
        waiting: WaitOptions,
    ) -> anyhow::Result<Vec<ProtectionRequest>> {
        let again = format!("node evacuate {} --cluster {}", self.node, self.cluster);
        let poll = async || {
            let mut here: Vec<ProtectionRequest> = session.list().await?;
            here.retain(|request| self.is_here(request));
            if let Some(back) = here.iter().find(|request| self.is_primary_here(request)) {
                anyhow::bail!(
                    "VM {} has come to node {} meanwhile. Run: {}",
                    back.vm(),
                    self.node,
                    session.hub.command(&again)
                );
            }
            let in_sync = |request: &ProtectionRequest| {
                let observed = request.status.as_ref().and_then(|s| s.observed_generation);
                observed == request.metadata.generation
                    && protect::phase(request) == ProtectionPhase::Protected
            };
            Ok(Progress {
                lines: here
                    .iter()
                    .filter(|r| !in_sync(r))
                    .map(protect::progress)
                    .collect(),
                end: here.iter().all(in_sync).then_some(here),
            })
        };
        session.until(waiting, &again, poll).await
    }

    /// In strict mode, the drain of a standby's node is refused: it would freeze the guest.
    async fn check_strict(
        &self,
        session: &Session<'_>,
        standbys: &[ProtectionRequest],
    ) -> anyhow::Result<()> {
        let (policies, settings) = futures::try_join!(
            session.list::<DRBDReplicationPolicy>(),
            session.list::<PolicySettings>()
        )?;
        let is_strict = |request: &&ProtectionRequest| {
            let policy = policy::governing(&policies, &session.zone, request);
            let strict = policy.is_some_and(|p| {
                settings
                    .iter()
                    .any(|s| s.spec.strict && s.metadata.name == p.metadata.name)
            });
            strict
                && request
                    .annotations()
                    .get(ALLOW_SINGLE_SITE)
                    .is_none_or(|allowed| allowed != "true")
        };
        let strict: Vec<String> = standbys
            .iter()
            .filter(is_strict)
            .map(ResourceExt::name_any)
            .collect();
        if strict.is_empty() {
            return Ok(());
        }
        Err(Exit::Refused.because(format!(
            "node {} cannot be drained yet: it holds standby disks in strict mode. To let their VMs write to one site alone, run: kubectl -n {} annotate protectionrequest {} {ALLOW_SINGLE_SITE}=true --overwrite",
            self.node,
            session.namespace,
            strict.join(" ")
        )))
    }
}
