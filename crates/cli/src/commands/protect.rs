//! `protect`, `unprotect` and `vm list` for the VMs of a zone.

use std::collections::BTreeMap;

use farshore_client::protect::{prepare_unprotect, propose_unprotect};
use farshore_common::{conditions, meta, spelling, words};
use farshore_site_recovery_api::conditions::request::{
    DEPENDENCIES_MISSING, NODE_LOST, PROTECTED, RECOVERABLE, RUNS_ON_BOTH_CLUSTERS, SPLIT_BRAIN,
    UNPROTECTED, VALIDATED,
};
use farshore_site_recovery_api::meta::{ZONE_NAMESPACE_PREFIX, annotations};
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::{ProtectionRequest, VmRef};
use farshore_workloads::propose::protect::unprotect::UnprotectVms;
use farshore_workloads::propose::protect::vms::{
    ProtectVms, RequestOptions, Selection, ZoneObjects,
};
use farshore_workloads::protect_plan::Plan;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt;
use serde_json::json;

use super::options::{GlobalOptions, WaitOptions};
use super::proposals::sender;
use super::protect_plan;
use super::session::{Session, age, title};
use crate::cluster::name;
use crate::exit::Exit;
use crate::output::{self, Confirmation};
use crate::rest;
use crate::table::cell;
use crate::wait::{self, Line, Progress, line};

#[derive(clap::Args)]
pub struct Protect {
    /// VMs as NAMESPACE/NAME, or as NAME with -n
    #[arg(required = true, value_name = "VM", value_parser = vm)]
    pub vms: Vec<VmRef>,
    #[command(flatten)]
    pub options: ProtectOptions,
    /// Whether to ask before a VM is stopped. Scripts that were written for `pgctl` pass no `--yes`.
    #[arg(skip)]
    pub asks: bool,
}

#[derive(clap::Args)]
pub struct ProtectOptions {
    /// Cluster that runs the VMs [default: the zone's primary]
    #[arg(long, value_name = "CLUSTER")]
    pub source: Option<String>,
    /// Keep each VM running during the first sync; stop it only to swap its disks
    #[arg(long)]
    pub online: bool,
    /// DRBDReplicationPolicy to record in the request; the zone's default policy still applies
    #[arg(long, value_name = "NAME")]
    pub policy: Option<String>,
    /// Copy a VM's Secrets, ConfigMaps, Services, policies and routes to the standby; this is the default
    #[arg(long)]
    pub copy_dependencies: bool,
    /// Do not copy them; a VM may then not start after a failover, or run without its policies
    #[arg(long, conflicts_with = "copy_dependencies")]
    pub no_copy_dependencies: bool,
    /// Overwrite the old replica on the other cluster, sending only changed blocks; requires --source
    // After a failover the zone's primary holds the old copy, so the default would overwrite the newest data.
    #[arg(long, requires = "source")]
    pub reuse_standby: bool,
    /// Preferred node for the disks on the cluster that runs the VMs [default: each VM's own node]
    #[arg(long, value_name = "NODE", value_parser = name)]
    pub source_node: Option<String>,
    /// Preferred node for the standby disks
    #[arg(long, value_name = "NODE", value_parser = name)]
    pub target_node: Option<String>,
    /// Print the preview and change nothing; exits with 4 if a VM would be refused
    #[arg(long, conflicts_with = "wait")]
    pub dry_run: bool,
    #[command(flatten)]
    pub confirmation: Confirmation,
    #[command(flatten)]
    pub waiting: WaitOptions,
}

#[derive(clap::Args)]
pub struct Unprotect {
    /// VMs as NAME or NAMESPACE/NAME
    #[arg(required = true, value_name = "VM")]
    pub vms: Vec<String>,
    /// Keep the replica on the other cluster, for a later `protect --reuse-standby`
    #[arg(long)]
    pub keep_standby: bool,
    /// For VMs that you are going to delete: remove them from their groups, and leave them stopped with their disks
    #[arg(long)]
    pub retire: bool,
    #[command(flatten)]
    pub confirmation: Confirmation,
    #[command(flatten)]
    pub waiting: WaitOptions,
}

/// The namespace is empty where none was typed.
fn vm(text: &str) -> Result<VmRef, String> {
    Ok(match text.split_once('/') {
        Some((namespace, vm)) => VmRef::new(&name(namespace)?, &name(vm)?),
        None => VmRef::new("", &name(text)?),
    })
}

/// The request of a VM that is named as `NAME`, `NAMESPACE/NAME` or by its request. Nothing is guessed between two.
pub fn find<'a>(
    session: &Session,
    all: &'a [ProtectionRequest],
    vm: &str,
) -> anyhow::Result<&'a ProtectionRequest> {
    let is_meant = |r: &&ProtectionRequest| {
        r.spec.vm_name == vm || r.vm().to_string() == vm || r.name_any() == vm || title(*r) == vm
    };
    match all.iter().filter(is_meant).collect::<Vec<_>>().as_slice() {
        [one] => Ok(one),
        [] => anyhow::bail!(
            "zone {} does not protect VM {vm}{}. Run: {}",
            session.zone.name_any(),
            spelling::hint(vm, all.iter().map(|r| r.vm().to_string())),
            session.command("vm list")
        ),
        several => Err(Exit::Usage.because(format!(
            "{vm} is ambiguous; choose one of {}",
            words::list_by(several, |r| format!("{} ({})", r.vm(), title(*r)))
        ))),
    }
}

pub fn phase(request: &ProtectionRequest) -> ProtectionPhase {
    request
        .status
        .as_ref()
        .and_then(|s| s.phase)
        .unwrap_or(ProtectionPhase::Pending)
}

/// The most specific condition that keeps a VM from being safe.
pub fn problem(request: &ProtectionRequest) -> Option<&Condition> {
    let all = &request.status.as_ref()?.conditions;
    let bad_if = [
        (RUNS_ON_BOTH_CLUSTERS, true),
        (UNPROTECTED, false),
        (SPLIT_BRAIN, true),
        (NODE_LOST, true),
        (VALIDATED, false),
        (PROTECTED, false),
        (DEPENDENCIES_MISSING, true),
        (RECOVERABLE, false),
    ];
    bad_if.into_iter().find_map(|(type_, holds)| {
        conditions::get(all, type_).filter(|c| (c.status == "True") == holds)
    })
}

fn trouble(request: &ProtectionRequest) -> Option<String> {
    problem(request).map(|c| c.message.clone())
}

fn synced(request: &ProtectionRequest) -> Option<String> {
    Some(format!("{}%", request.status.as_ref()?.sync_percent?))
}

pub fn progress(request: &ProtectionRequest) -> Line {
    let state = format!(
        "{} {}",
        phase(request).title(),
        synced(request).unwrap_or_default()
    );
    line(
        &request.vm().to_string(),
        state.trim_end(),
        trouble(request),
    )
}

/// One poll of a wait until all these requests are done. It has a line for each that is not.
pub fn awaiting(
    all: Vec<ProtectionRequest>,
    is_done: impl Fn(&ProtectionRequest) -> bool,
) -> Progress<Vec<ProtectionRequest>> {
    let open = all.iter().filter(|request| !is_done(request));
    let lines = Vec::from_iter(open.map(|request| progress(request).showing(request)));
    let end = lines.is_empty().then_some(all);
    Progress { lines, end }
}

pub async fn list(session: &Session) -> anyhow::Result<()> {
    let all: Vec<ProtectionRequest> = session.list().await?;
    session.print_table(
        &all,
        "VM PHASE SYNCED CLUSTER NODE STANDBY-NODE AGE | REQUEST MESSAGE",
        |request| {
            let status = request.status.clone().unwrap_or_default();
            vec![
                request.vm().to_string(),
                phase(request).to_string(),
                cell(synced(request)),
                request.spec.source_cluster.clone(),
                cell(status.source_node),
                cell(status.target_node),
                age(request),
                request.name_any(),
                cell(trouble(request)),
            ]
        },
    )
}

impl Protect {
    /// Where a VM was named without its namespace, `-n` is that, and not the zone's.
    pub fn take_namespace(&mut self, globals: &mut GlobalOptions) -> anyhow::Result<()> {
        let typed = globals
            .namespace
            .take_if(|n| !n.starts_with(ZONE_NAMESPACE_PREFIX));
        for vm in self.vms.iter_mut().filter(|vm| vm.namespace.is_empty()) {
            vm.namespace = typed.clone().ok_or_else(|| {
                Exit::Usage.because(format!(
                    "the VM's namespace is missing; use NAMESPACE/{}",
                    vm.name
                ))
            })?;
        }
        self.vms.sort();
        self.vms.dedup();
        Ok(())
    }

    pub async fn run(self, session: &Session) -> anyhow::Result<()> {
        let zone = protect_plan::zone_objects(session).await;
        if self.options.dry_run {
            return self.check(session, &zone?).await;
        }
        let source = self.source(session);
        let target = session.peer_of(source)?;
        // The manager validates each request, so a user who may not read groups or policies can do without the plans.
        let (plans, mut all) = match zone {
            Ok(zone) => (Box::pin(self.plans(session, &zone)).await, zone.requests),
            Err(error) => (Err(error), session.list::<ProtectionRequest>().await?),
        };
        output::note(&match &plans {
            Ok(plans) => plans_text(plans),
            Err(error) => format!("warning: no preview is available: {error:#}"),
        });
        let is_new = |vm: &&VmRef| all.iter().all(|r| r.vm() != **vm);
        let refused = self.vms.iter().zip(plans.iter().flatten());
        let refused = refused.filter(|(vm, plan)| is_new(vm) && !plan.refused.is_empty());
        let refused = Vec::from_iter(refused.map(|(_, plan)| &plan.vm));
        if self.asks && !refused.is_empty() {
            return Err(Exit::Refused.because(format!(
                "refused for {}; see the preview above. Nothing was changed",
                words::list(&refused)
            )));
        }
        if self.options.reuse_standby {
            let vms = words::list_by(&self.vms, VmRef::to_string);
            let question =
                format!("Overwrite the disks of {vms} on {target} with those on {source}?");
            session.ask(&self.options.confirmation, &question)?;
        }
        let new = Vec::from_iter(self.vms.iter().filter(is_new).map(VmRef::to_string));
        let down = match self.options.online {
            true => "while its disks are swapped",
            false => "until its first sync ends",
        };
        if self.asks && !new.is_empty() {
            let question = format!("Protect {}? Each VM is stopped {down}.", words::list(&new));
            session.ask(&self.options.confirmation, &question)?;
        }
        let mut requests = Vec::new();
        for vm in &self.vms {
            let request = match all.iter().find(|r| r.vm() == *vm) {
                Some(there) => self.existing(session, there)?,
                None => {
                    let new = session.submit(&self.request(session, vm, &all)?).await?;
                    output::note(&format!(
                        "{} created; {vm} will be stopped {down}",
                        title(&new)
                    ));
                    new
                }
            };
            all.push(request.clone());
            requests.push(request);
        }
        if self.options.waiting.wait {
            let poll = async || {
                let now = session.again(&requests).await?;
                if now.len() != requests.len() {
                    let why = "a ProtectionRequest was deleted during the wait";
                    return Err(session.error(Exit::Error, why, "vm list"));
                }
                let ends = [ProtectionPhase::Protected, ProtectionPhase::Failed];
                let ended = now.iter().all(|r| ends.contains(&phase(r)));
                Ok(Progress {
                    lines: now.iter().map(|r| progress(r).showing(r)).collect(),
                    end: ended.then_some(now),
                })
            };
            let limit = self.options.waiting.timeout;
            requests = session.until(limit, "vm list", poll).await?;
        }
        session.print_all(&requests, &wait::text(requests.iter().map(progress)))?;
        let failed: Vec<_> = requests
            .iter()
            .filter(|r| phase(r) == ProtectionPhase::Failed)
            .map(|r| r.vm().to_string())
            .collect();
        anyhow::ensure!(
            failed.is_empty(),
            "{} cannot be protected. Protection continues once you fix the cause. To withdraw the request instead, run: {}",
            words::list(&failed),
            session.command(&format!("unprotect {}", failed.join(" ")))
        );
        Ok(())
    }

    fn existing(
        &self,
        session: &Session,
        there: &ProtectionRequest,
    ) -> anyhow::Result<ProtectionRequest> {
        let (vm, source) = (there.vm(), &there.spec.source_cluster);
        let why = if there.metadata.deletion_timestamp.is_some() {
            "is being deleted".into()
        } else if self.options.source.iter().any(|asked| asked != source) {
            format!("has source cluster {source}")
        } else if self.options.reuse_standby
            && phase(there) == ProtectionPhase::Failed
            && !there.annotations().contains_key(annotations::REUSE_STANDBY)
        {
            return Err(Exit::Refused.because(format!(
                "the ProtectionRequest of {vm} was created without --reuse-standby. To add it, run: kubectl -n {} annotate {} {}=true",
                session.namespace, title(there), annotations::REUSE_STANDBY
            )));
        } else {
            output::note(&format!("{} unchanged", title(there)));
            return Ok(there.clone());
        };
        Err(Exit::Refused.because(format!(
            "the ProtectionRequest of {vm} {why}. Remove it before you protect the VM again. Run: {}",
            session.command(&format!("unprotect {vm} --wait"))
        )))
    }

    pub fn source<'a>(&'a self, session: &'a Session) -> &'a str {
        let primary = session.zone.spec.clusters.first().map(|c| &c.name);
        self.options
            .source
            .as_ref()
            .or(primary)
            .map_or("", String::as_str)
    }

    /// The intent for a selection, with the flags.
    pub fn asked(&self, session: &Session, selection: Selection) -> ProtectVms {
        ProtectVms {
            source: self.source(session).into(),
            selection,
            group: None,
            options: self.options.of_requests(),
        }
    }

    /// The plan of each VM, in their order.
    async fn plans(&self, session: &Session, zone: &ZoneObjects) -> anyhow::Result<Vec<Plan>> {
        let requests =
            BTreeMap::from_iter(zone.requests.iter().rev().map(|there| (there.vm(), there)));
        let new = Vec::from_iter(
            self.vms
                .iter()
                .filter(|vm| !requests.contains_key(*vm))
                .cloned(),
        );
        let plain = |vm: String, plan, refused| Plan {
            vm,
            plan,
            refused,
            sync: None,
        };
        let mut plans = Vec::new();
        if !new.is_empty() {
            let asked = self.asked(session, Selection::Named(new));
            let sites = protect_plan::sites(session).await;
            let mut survey = protect_plan::survey(session, &sites, zone, &asked).await?;
            session.warn(&survey.sorted.cautions);
            Plan::predict(&mut survey.plans, &survey.link);
            plans = survey.plans;
            for (why, vms) in survey.sorted.preview.refused {
                plans.extend(
                    vms.into_iter()
                        .map(|vm| plain(vm, Vec::new(), vec![why.clone()])),
                );
            }
        }
        for &there in self.vms.iter().filter_map(|vm| requests.get(vm)) {
            let step = format!("Keep {}, which is {}.", title(there), phase(there).title());
            let failure = trouble(there).filter(|_| phase(there) == ProtectionPhase::Failed);
            plans.push(plain(
                there.vm().to_string(),
                vec![step],
                Vec::from_iter(failure),
            ));
        }
        let places = BTreeMap::from_iter(self.vms.iter().map(VmRef::to_string).zip(0_usize..));
        plans.sort_by_key(|plan| places.get(&plan.vm).copied());
        Ok(plans)
    }

    /// Prints the previews of a dry run.
    async fn check(&self, session: &Session, zone: &ZoneObjects) -> anyhow::Result<()> {
        session.peer_of(self.source(session))?;
        let mut plans = Box::pin(self.plans(session, zone)).await?;
        for (vm, plan) in self.vms.iter().zip(&mut plans) {
            if let Some(there) = zone.requests.iter().find(|request| request.vm() == *vm) {
                let refusal = self.existing(session, there).err();
                plan.refused.extend(refusal.map(|why| why.to_string()));
            }
        }
        session.print(
            &json!({ "vms": plans }),
            &format!("{}\nNothing was changed.", plans_text(&plans)),
        )?;
        let refused: Vec<&str> = plans
            .iter()
            .filter(|p| !p.refused.is_empty())
            .map(|p| p.vm.as_str())
            .collect();
        if refused.is_empty() {
            return Ok(());
        }
        Err(Exit::Refused.because(format!(
            "{} would be refused; see the preview above",
            words::list(&refused)
        )))
    }

    /// The request to create for a VM.
    pub fn request(
        &self,
        session: &Session,
        vm: &VmRef,
        all: &[ProtectionRequest],
    ) -> kube::Result<ProtectionRequest> {
        let is_taken = |name: &str| meta::named(all, name).is_some();
        let options = self.options.of_requests();
        rest::typed(options.request(&session.namespace, (self.source(session), vm), is_taken))
    }
}

impl ProtectOptions {
    fn of_requests(&self) -> RequestOptions {
        RequestOptions {
            online: self.online,
            skips_dependencies: self.no_copy_dependencies,
            reuses_standby: self.reuse_standby,
            policy: self.policy.clone(),
            source_node: self.source_node.clone(),
            target_node: self.target_node.clone(),
        }
    }
}

fn plans_text(plans: &[Plan]) -> String {
    Vec::from_iter(plans.iter().map(Plan::text)).join("\n")
}

impl Unprotect {
    pub async fn run(self, session: &Session) -> anyhow::Result<()> {
        let all: Vec<ProtectionRequest> = session.list().await?;
        let mut requests = Vec::new();
        for vm in &self.vms {
            let request = find(session, &all, vm)?;
            if !requests.contains(request) {
                requests.push(request.clone());
            }
        }
        let asked = UnprotectVms {
            requests,
            keeps_standby: self.keep_standby,
            retires: self.retire,
        };
        let refused = |blocker| protect_plan::refusal(session, &blocker);
        let proposal = propose_unprotect(&session.cluster.client, &session.zone, &asked).await;
        let proposal = proposal.map_err(refused)?;
        protect_plan::check(session, &proposal)?;
        session.warn(&proposal.warnings);
        session.warn(&proposal.dependents);
        session.warn(&proposal.data_at_risk);
        let question = format!("{}? {}", proposal.title, proposal.steps.join(" "));
        session.ask(&self.confirmation, &question)?;
        let prepared = prepare_unprotect(sender(session, None), &session.zone, &asked).await;
        prepared.map_err(refused)?;
        let requests = asked.requests;
        session
            .delete(&requests, self.waiting, "vm list -o wide", trouble)
            .await?;
        if self.retire {
            for request in &requests {
                let (vm, cluster) = (request.vm(), &request.spec.source_cluster);
                output::note(&format!(
                    "VM {vm} and its disks stay on {cluster}. To delete the VM once its request is gone, run: kubectl --context {cluster} -n {} delete vm {}",
                    vm.namespace, vm.name
                ));
            }
        }
        Ok(())
    }
}
