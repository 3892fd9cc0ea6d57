//! `pgctl protect`, `unprotect` and `vm list`.

use std::collections::btree_map::{BTreeMap, Entry};

use farshore_client::dependents;
use farshore_common::{conditions, spelling, words};
use farshore_site_recovery_api::conditions::request::{
    DEPENDENCIES_MISSING, NODE_LOST, PROTECTED, RECOVERABLE, RUNS_ON_BOTH_CLUSTERS, SPLIT_BRAIN,
    UNPROTECTED, VALIDATED,
};
use farshore_site_recovery_api::meta::{ZONE_NAMESPACE_PREFIX, annotations};
use farshore_site_recovery_api::protection_group::GroupMember;
use farshore_site_recovery_api::protection_request::{ProtectionPhase, SyncMode};
use farshore_site_recovery_api::zone_settings::annotations::VALIDATE;
use farshore_site_recovery_api::{
    DRBDReplicationPolicy, ProtectionGroup, ProtectionRequest, VmRef,
};
use farshore_site_recovery_core::drbd::link_test;
use farshore_site_recovery_core::drbd::sync::{self, Link};
use farshore_site_recovery_core::protection::policy;
use farshore_site_recovery_core::rule::request::naming;
use farshore_workloads::board::{is_in, is_member};
use farshore_workloads::git;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt;
use kube::api::DeleteParams;
use serde_json::{Value, json};

use super::options::{GlobalOptions, WaitOptions};
use super::protect_plan::{self, Plan};
use super::session::{Session, age, draft, title, unreadable};
use super::zone;
use crate::cluster::name;
use crate::exit::{Exit, advise};
use crate::lookup::Lookup;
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
    let state = format!("{} {}", phase(request), synced(request).unwrap_or_default());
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
        let mut all: Vec<ProtectionRequest> = session.list().await?;
        if self.options.dry_run {
            return self.check(session, &all).await;
        }
        let source = self.source(session);
        let target = session.peer_of(source)?;
        // The plan is advice: the manager validates each request.
        let plans = self.plans(session, &all).await;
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

    /// What the flags name. The manager ignores a node or a policy that does not exist, so it would not catch a typo.
    async fn look_up_flags(
        &self,
        session: &Session,
        policies: &[DRBDReplicationPolicy],
        target: &str,
    ) -> Vec<Lookup> {
        let (options, mut found) = (&self.options, Vec::new());
        for (cluster, node) in [
            (self.source(session), &options.source_node),
            (target, &options.target_node),
        ] {
            if let Some(node) = node {
                found.push(session.look_up(cluster, "node", node).await);
            }
        }
        let names = Vec::from_iter(policies.iter().map(ResourceExt::name_any));
        if let Some(policy) = options.policy.as_ref().filter(|it| !names.contains(it)) {
            let choices = spelling::choices(policy, names);
            found.push(Lookup::Missing(format!(
                "the zone has no DRBDReplicationPolicy {policy} {choices}"
            )));
        }
        found
    }

    /// The plan of each VM, in their order.
    async fn plans(
        &self,
        session: &Session,
        all: &[ProtectionRequest],
    ) -> anyhow::Result<Vec<Plan>> {
        let (mut plans, link) = self.observe(session, all).await?;
        Plan::predict(&mut plans, &link);
        Ok(plans)
    }

    /// The plans without their times, and the link on which those depend.
    pub async fn observe(
        &self,
        session: &Session,
        all: &[ProtectionRequest],
    ) -> anyhow::Result<(Vec<Plan>, Link)> {
        let source = self.source(session);
        let target = session.peer_of(source)?;
        let failed = |cause| unreadable(source, &cause);
        let policies: Vec<DRBDReplicationPolicy> = session.list().await?;
        let mut link = Link {
            max_kibps: 0,
            min_kibps: 0,
            budget_kibps: None,
            measured: link_test::throughputs(&session.zone).remove(source),
            others: all
                .iter()
                .flat_map(|it| sync::backlog(it, source))
                .collect(),
        };
        let named = self.look_up_flags(session, &policies, target).await;
        let (mut plans, mut namespaces) = (Vec::new(), BTreeMap::new());
        for vm in &self.vms {
            if let Some(there) = all.iter().find(|r| r.vm() == *vm) {
                let failure = trouble(there).filter(|_| phase(there) == ProtectionPhase::Failed);
                plans.push(Plan {
                    vm: vm.to_string(),
                    plan: vec![format!("Keep {}, which is {}.", title(there), phase(there))],
                    refused: Vec::from_iter(failure),
                    sync: None,
                });
                continue;
            }
            if let Entry::Vacant(unread) = namespaces.entry(vm.namespace.clone()) {
                let site = session.site(source).await.map_err(failed)?;
                let objects = protect_plan::read(&site, &vm.namespace).await;
                unread.insert(objects.map_err(failed)?);
            }
            let (request, objects) = (self.request(session, vm, all)?, &namespaces[&vm.namespace]);
            let policy = policy::governing(&policies, &session.zone, &request);
            link.min_kibps = policy.map_or(0, |policy| policy.spec.resync_rate.min_kibps);
            link.max_kibps = policy.map_or(0, |policy| policy.spec.resync_rate.max_kibps);
            link.budget_kibps = policy.and_then(|it| it.spec.sync_budget_kibps);
            let obstacle = farshore_site_recovery_core::zone::lvms::obstacle(&session.zone);
            let obstacle = obstacle.map(String::from);
            let mut plan = Plan::of(&request.spec, target, objects, obstacle);
            if objects.has_no_vms() {
                protect_plan::add(
                    &mut plan,
                    &session.look_up(source, "namespace", &vm.namespace).await,
                    self.options.dry_run,
                );
            }
            named
                .iter()
                .for_each(|lookup| protect_plan::add(&mut plan, lookup, self.options.dry_run));
            plans.push(plan);
        }
        Ok((plans, link))
    }

    /// Adds to the plans what the hub responds to a dry run of each request.
    pub async fn validate(
        &self,
        session: &Session,
        all: &[ProtectionRequest],
        plans: &mut [Plan],
    ) -> anyhow::Result<()> {
        let path = rest::collection::<ProtectionRequest>(&session.namespace);
        for (vm, plan) in self.vms.iter().zip(plans) {
            if let Some(there) = all.iter().find(|r| r.vm() == *vm) {
                plan.refused
                    .extend(self.existing(session, there).err().map(|e| e.to_string()));
                continue;
            }
            if !plan.refused.is_empty() {
                continue;
            }
            let mut request = json!(self.request(session, vm, all)?);
            request["metadata"]["annotations"][VALIDATE] = json!("true");
            match rest::warnings(&session.cluster.client, &path, &request)
                .await
                .map_err(|e| session.cluster.failed(e))
            {
                Ok(warnings) => {
                    let mut new =
                        Vec::from_iter(warnings.iter().map(|why| format!("Warning: {why}")));
                    new.retain(|line| !plan.plan.contains(line));
                    plan.plan.extend(new);
                }
                Err(error) if Exit::of(&error) == Exit::Refused => {
                    plan.refused.push(error.to_string())
                }
                Err(error) => return Err(error),
            }
            plan.refused.extend(zone::missing_module(&session.zone));
        }
        Ok(())
    }

    /// Prints the previews of a dry run.
    async fn check(&self, session: &Session, all: &[ProtectionRequest]) -> anyhow::Result<()> {
        let mut plans = self.plans(session, all).await?;
        self.validate(session, all, &mut plans).await?;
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
        let mut metadata = naming(vm, |name| all.iter().any(|r| r.name_any() == name));
        if self.options.reuse_standby {
            metadata["annotations"] = json!({ annotations::REUSE_STANDBY: "true" });
        }
        let mode = if self.options.online {
            SyncMode::Online
        } else {
            SyncMode::Offline
        };
        let hinted = self.options.source_node.is_some() || self.options.target_node.is_some();
        let mut spec = json!({
            "vmName": vm.name, "vmNamespace": vm.namespace, "sourceCluster": self.source(session),
            "syncMode": mode,
            "replicationPolicyRef": self.options.policy.as_ref().map(|name| json!({ "name": name })),
            "placement": hinted.then(|| json!({ "sourceNode": self.options.source_node, "targetNode": self.options.target_node })),
        });
        if self.options.no_copy_dependencies {
            spec["copyDependencies"] = json!(false);
        }
        draft(&session.namespace, metadata, spec)
    }
}

fn plans_text(plans: &[Plan]) -> String {
    Vec::from_iter(plans.iter().map(Plan::text)).join("\n")
}

/// Patches a group's members at the resourceVersion that was read, and retries on a conflict.
pub async fn edit_members(
    session: &Session,
    name: &str,
    edit: impl Fn(&mut Vec<GroupMember>) -> anyhow::Result<()>,
) -> anyhow::Result<ProtectionGroup> {
    let mut tries = 0..5;
    loop {
        let mut group: ProtectionGroup = session.get(name).await?;
        edit(&mut group.spec.members)?;
        let change = json!({ "metadata": { "resourceVersion": group.resource_version() }, "spec": { "members": group.spec.members } });
        match session.patch(&group, change).await {
            Err(kube::Error::Api(status)) if status.is_conflict() && tries.next().is_some() => {}
            Err(error) if group.spec.members.is_empty() => {
                let command = session.command(&format!("group delete {name}"));
                let advice = format!("To remove the last VM, delete the group. Run: {command}");
                return Err(advise(&session.failed(error.into()), &advice));
            }
            changed => return Ok(changed?),
        }
    }
}

/// Fails if the hub refuses a dry run of the request's deletion.
async fn check_deletion(session: &Session, request: &ProtectionRequest) -> anyhow::Result<()> {
    let path = rest::collection::<ProtectionRequest>(&session.namespace);
    let dry_run = DeleteParams::default().dry_run();
    let deletion = kube::core::Request::new(path).delete(&request.name_any(), &dry_run)?;
    let answer = session.cluster.client.request::<Value>(deletion).await;
    answer
        .map(drop)
        .map_err(|error| session.failed(error.into()))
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
        let groups = self.groups_to_leave(session, &requests).await?;
        for request in &requests {
            if !groups.iter().any(|group| is_in(group, request)) {
                check_deletion(session, request).await?;
            }
        }
        let named = Vec::from_iter(requests.iter().map(ProtectionRequest::vm));
        let warnings =
            dependents::of_vms(&session.cluster.client, &session.namespace, &named).await;
        session.warn(&warnings);
        session.ask(&self.confirmation, &self.question(&named))?;
        for group in &groups {
            let leave = |members: &mut Vec<GroupMember>| {
                members.retain(|member| !requests.iter().any(|it| is_member(member, it)));
                Ok(())
            };
            let changed = edit_members(session, &group.name_any(), leave).await?;
            output::note(&format!("{} changed", title(&changed)));
            // The hub could not be asked about these before. Nothing is annotated until it has agreed to all.
            let left = Vec::from_iter(requests.iter().filter(|it| is_in(group, it)));
            let vms = Vec::from_iter(left.iter().map(|it| it.vm().to_string())).join(",");
            let undo = session.command(&format!("group add {} --vm {vms}", group.name_any()));
            let advice = format!(
                "No VM was retired, but {vms} cannot fail over without a group. Try again, or run: {undo}"
            );
            for request in left {
                let checked = check_deletion(session, request).await;
                checked.map_err(|error| advise(&error, &advice))?;
            }
        }
        for request in &requests {
            self.annotate(session, request).await?;
        }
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

    /// The groups that retiring edits. A rule removes its members itself, a deployment tool would undo the edit, and a group
    /// cannot be empty: in those cases admission answers.
    async fn groups_to_leave(
        &self,
        session: &Session,
        requests: &[ProtectionRequest],
    ) -> anyhow::Result<Vec<ProtectionGroup>> {
        if !self.retire {
            return Ok(Vec::new());
        }
        let is_retired = |member: &GroupMember| requests.iter().any(|it| is_member(member, it));
        let mut groups: Vec<ProtectionGroup> = session.list().await?;
        groups.retain(|group| {
            let members = &group.spec.members;
            group.metadata.deletion_timestamp.is_none()
                && group.spec.rule.is_none()
                && git::manager(&group.metadata).is_none()
                && members.iter().any(is_retired)
                && !members.iter().all(is_retired)
        });
        Ok(groups)
    }

    fn question(&self, vms: &[VmRef]) -> String {
        let vms = words::list_by(vms, VmRef::to_string);
        let replica = if self.keep_standby {
            "is no longer updated"
        } else {
            "is deleted"
        };
        if self.retire {
            return format!(
                "Retire {vms}? Each VM leaves its group and stays stopped, and its replica {replica}."
            );
        }
        format!("Stop protecting {vms}? Each VM restarts, and its replica {replica}.")
    }

    async fn annotate(&self, session: &Session, request: &ProtectionRequest) -> kube::Result<()> {
        if self.keep_standby {
            session
                .annotate(request, annotations::KEEP_STANDBY, "true")
                .await?;
        }
        // One that an earlier attempt has left would keep down a VM whose restart was just confirmed.
        if self.retire || request.annotations().contains_key(annotations::RETIRE) {
            let value = self.retire.then_some("true");
            let change = json!({ "metadata": { "annotations": { annotations::RETIRE: value } } });
            session.patch(request, change).await?;
        }
        Ok(())
    }
}
