//! The preview for any number of VMs: totals, times and exceptions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use farshore_api::conditions::zone::{MODULE_MISSING, READY};
use farshore_api::protection_request::SyncMode;
use farshore_api::rule::{Restart, Window};
use farshore_api::zone_settings::annotations::VALIDATE;
use farshore_api::{
    DRBDReplicationPolicy, ProtectionGroup, ProtectionRequest, ProtectionZone, VmRef,
};
use farshore_common::text::is_name;
use farshore_common::{conditions, words};
use farshore_runtime::dry_run;
use farshore_site_recovery_core::drbd::link_test;
use farshore_site_recovery_core::drbd::sync::{self, Link};
use farshore_site_recovery_core::protection::{SIDE_EFFECTS, policy};
use farshore_site_recovery_core::zone::lvms;
use farshore_workloads::board::{is_in, is_replica};
use farshore_workloads::fleet::{self, AT_A_TIME, Stage};
use farshore_workloads::protect_plan::{Objects, Plan};
use farshore_workloads::response_types;
use futures::{StreamExt, stream};
use http::StatusCode;
use kube::ResourceExt;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use super::rule::{self, NewRule};
use super::{find_group, group_exists, too_many, vm_refs};
use crate::api::Call;
use crate::api::protection::Protection;
use crate::api::workload_cluster::{Listed, Site};
use crate::error::{ApiError, Result};
use crate::hub;

/// Requests that the hub validates at a time.
const CONCURRENCY: usize = 8;
/// For the validation of all requests. The manager validates each again before it stops the VM.
const VALIDATION_TIMEOUT: Duration = Duration::from_secs(20);

/// The VMs to protect: either `vms`, or those of `namespaces` that match `selector`.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct VmSelection {
    source_cluster: String,
    /// Each as `namespace/name`.
    #[serde(default)]
    vms: Vec<String>,
    #[serde(default)]
    namespaces: Vec<String>,
    selector: Option<String>,
    group: Option<String>,
    /// Set for a rule, which needs `namespaces` and `group`.
    restart: Option<Restart>,
    window: Option<Window>,
    /// A rule always syncs online.
    sync_mode: SyncMode,
    #[serde(default)]
    copy_dependencies: bool,
}

response_types! {
    /// What protecting the VMs would do if it started now.
    #[derive(Default)]
    pub struct ProtectionPreview {
        /// Why it would be refused as a whole.
        blockers: Vec<String>,
        cautions: Vec<String>,
        /// Null if the cluster cannot be read.
        totals: Option<ProtectionTotals>,
        /// The VMs that get a request, as `namespace/name`.
        vms: Vec<String>,
        /// The VMs that are left out.
        refused: Vec<VmException>,
        warnings: Vec<VmException>,
        /// What holds for every protected VM.
        side_effects: Vec<String>,
    }

    /// The numbers of a preview.
    #[derive(Default)]
    pub struct ProtectionTotals {
        matching: usize,
        /// Those that are protected already, or have begun.
        requested: usize,
        /// Those that get a request and run.
        restarts: usize,
        at_a_time: usize,
        /// Without the guest's boot.
        longest_downtime_seconds: i64,
        /// Without any wait for a window or a stop.
        seconds_until_protected: i64,
        sync_bytes: i64,
        /// Null if the link has not been measured; the times then assume one.
        link_bytes_per_second: Option<i64>,
    }

    /// A message, with the VMs that it is about.
    pub struct VmException {
        message: String,
        vms: Vec<String>,
    }
}

#[derive(Default)]
struct ByMessage(BTreeMap<String, Vec<String>>);

impl ByMessage {
    fn add(&mut self, vm: impl ToString, message: impl Into<String>) {
        let vms = self.0.entry(message.into()).or_default();
        vms.push(vm.to_string());
    }

    fn into_list(self) -> Vec<VmException> {
        let exception = |(message, vms)| VmException { message, vms };
        self.0.into_iter().map(exception).collect()
    }
}

/// The zone's objects on the hub.
struct Zone {
    object: ProtectionZone,
    requests: Vec<ProtectionRequest>,
    groups: Vec<ProtectionGroup>,
    policies: Vec<DRBDReplicationPolicy>,
}

/// The VMs that match, by what would be done for them.
#[derive(Default)]
struct Sorted {
    matching: usize,
    requested: usize,
    /// The request that each other VM would get, with its plan.
    new: Vec<(ProtectionRequest, Plan)>,
    refused: ByMessage,
    warnings: ByMessage,
}

pub async fn of(call: Call, asked: VmSelection) -> Result<ProtectionPreview> {
    let named = asked.named()?;
    let zone = Zone::read(&call).await?;
    let mut preview = ProtectionPreview {
        side_effects: SIDE_EFFECTS.map(String::from).into(),
        ..ProtectionPreview::default()
    };
    let at_a_time = preview.check_group(&call, &zone, &asked).await?;
    preview.blockers.extend(zone.missing_module());
    match zone.sort(&call, &asked, &named).await {
        Ok(mut sorted) => {
            preview.cautions.extend(sorted.validate(&call).await);
            preview.add(sorted, &zone, &asked, at_a_time);
        }
        Err(error) if error.is(StatusCode::BAD_REQUEST) => return Err(error),
        // A user may protect VMs without the permission to read the cluster's Secret.
        Err(error) => {
            let why = format!("No preview is available. {}", error.message);
            preview.cautions.push(why);
            preview.vms = asked.vms.clone();
        }
    }
    if asked.restart.is_none() {
        let none = || "There is no VM to protect.".to_owned();
        let why = too_many(preview.vms.len(), &zone.requests);
        let why = preview.vms.is_empty().then(none).or(why);
        preview.blockers.extend(why);
    }
    Ok(preview)
}

impl VmSelection {
    /// The VMs that it names; none if it selects by namespace.
    fn named(&self) -> Result<Vec<VmRef>> {
        if self.vms.is_empty() == self.namespaces.is_empty() {
            return Err(ApiError::invalid("Set exactly one of vms and namespaces."));
        }
        if let Some(index) = self.namespaces.iter().position(|it| !is_name(it)) {
            return Err(ApiError::invalid(format!(
                "namespaces[{index}]: {:?} is not the name of a namespace.",
                self.namespaces[index]
            )));
        }
        if self.vms.is_empty() {
            return Ok(Vec::new());
        }
        if self.restart.is_some() || self.selector.is_some() {
            return Err(ApiError::invalid("restart and selector need namespaces."));
        }
        vm_refs(&self.vms)
    }

    fn mode(&self) -> SyncMode {
        match self.restart {
            Some(_) => SyncMode::Online,
            None => self.sync_mode,
        }
    }

    fn request(&self, vm: &VmRef) -> Result<ProtectionRequest> {
        let one = Protection {
            vm_namespace: vm.namespace.clone(),
            vm_name: vm.name.clone(),
            source_cluster: self.source_cluster.clone(),
            sync_mode: self.mode(),
            copy_dependencies: self.copy_dependencies,
        };
        let metadata = json!({"generateName": "vm-", "annotations": {VALIDATE: "true"}});
        hub::parse(json!({"metadata": metadata, "spec": one.spec()}))
    }
}

impl Zone {
    async fn read(call: &Call) -> Result<Self> {
        let (hub, namespace) = (call.hub(), call.namespace());
        Ok(Self {
            object: hub.get(&namespace, call.name("zone")).await?,
            requests: hub.list(Some(&namespace), "").await?,
            groups: hub.list(Some(&namespace), "").await?,
            policies: hub.list(Some(&namespace), "").await?,
        })
    }

    fn missing_module(&self) -> Option<String> {
        let ready = conditions::get(&self.object.status.as_ref()?.conditions, READY)?;
        (ready.reason == MODULE_MISSING).then(|| ready.message.clone())
    }

    async fn sort(&self, call: &Call, asked: &VmSelection, named: &[VmRef]) -> Result<Sorted> {
        let (source, clusters) = (&asked.source_cluster, self.object.cluster_names());
        let target = clusters.iter().find(|it| *it != source);
        let (Some(target), Some(_)) = (target, self.object.cluster(source)) else {
            return Err(ApiError::invalid(format!(
                "sourceCluster: must be one of {}.",
                words::list(&clusters)
            )));
        };
        let site = Site::open(call, call.name("zone"), source).await?;
        let namespaces = named.iter().map(|vm| &vm.namespace);
        let namespaces = BTreeSet::from_iter(namespaces.chain(&asked.namespaces).cloned());
        let mut sorted = Sorted::default();
        for namespace in &namespaces {
            let all = site
                .list_in(Listed::VirtualMachines, namespace, None)
                .await?;
            let matching = match &asked.selector {
                Some(selector) => {
                    let listed = site.list_in(Listed::VirtualMachines, namespace, Some(selector));
                    Vec::from_iter(listed.await?.iter().map(|vm| VmRef::of(vm)))
                }
                None if named.is_empty() => all.iter().map(|vm| VmRef::of(vm)).collect(),
                None => {
                    let here = named.iter().filter(|vm| vm.namespace == *namespace);
                    here.cloned().collect()
                }
            };
            let replicas = all.iter().filter(|vm| is_replica(vm));
            let replicas = BTreeSet::from_iter(replicas.map(|vm| VmRef::of(vm)));
            let instances = site.list_in(Listed::Instances, namespace, None).await;
            let claims = site.list_in(Listed::Claims, namespace, None).await?;
            let objects = Objects::new(all, instances.unwrap_or_default(), claims);
            sorted.matching += matching.len();
            for vm in matching {
                if let Some(request) = self.requests.iter().find(|it| it.vm() == vm) {
                    self.add_requested(&mut sorted, asked, request);
                } else if replicas.contains(&vm) {
                    let why = "It is a test VM, or a standby that was kept.";
                    sorted.refused.add(vm, why);
                } else {
                    let request = asked.request(&vm)?;
                    let obstacle = lvms::obstacle(&self.object).map(String::from);
                    let plan = Plan::of(&request.spec, target, &objects, obstacle);
                    sorted.new.push((request, plan));
                }
            }
        }
        Ok(sorted)
    }

    fn add_requested(&self, sorted: &mut Sorted, asked: &VmSelection, request: &ProtectionRequest) {
        let vm = request.vm();
        if request.metadata.deletion_timestamp.is_some() {
            return sorted.refused.add(vm, "It is being unprotected.");
        }
        if Stage::of(request) == Stage::Failed {
            return sorted.refused.add(vm, "Its protection has failed.");
        }
        sorted.requested += 1;
        let Some(group) = &asked.group else { return };
        let source = &request.spec.source_cluster;
        let why = match self.groups.iter().find(|it| is_in(it, request)) {
            Some(own) if own.name_any() == *group => return,
            Some(other) => format!("It stays in group {}.", other.name_any()),
            None if *source != asked.source_cluster => {
                format!("It is active on {source}, so it does not join the group.")
            }
            None if asked.restart.is_some() => return,
            None => "It is protected already. Add it to the group afterwards.".into(),
        };
        sorted.warnings.add(vm, why);
    }

    fn link(&self, source: &str, example: Option<&ProtectionRequest>) -> Link {
        let policy = example.and_then(|it| policy::governing(&self.policies, &self.object, it));
        let others = self.requests.iter();
        Link {
            max_kibps: policy.map_or(0, |it| it.spec.resync_rate.max_kibps),
            min_kibps: policy.map_or(0, |it| it.spec.resync_rate.min_kibps),
            measured: link_test::throughputs(&self.object).remove(source),
            others: others.flat_map(|it| sync::backlog(it, source)).collect(),
        }
    }
}

impl Sorted {
    /// Adds to each plan what the hub responds to a dry run of its request. Returns a caution if some were not checked.
    async fn validate(&mut self, call: &Call) -> Option<String> {
        let deadline = Instant::now() + VALIDATION_TIMEOUT;
        let mut checks = Vec::new();
        for (request, plan) in &mut self.new {
            if plan.refused.is_empty() {
                checks.push(validate(call, json!(request), plan, deadline));
            }
        }
        let checked: Vec<bool> = stream::iter(checks).buffered(CONCURRENCY).collect().await;
        let unchecked = checked.iter().filter(|it| !**it).count();
        (unchecked > 0).then(|| {
            format!(
                "The hub has not checked {}. The zone manager checks each before it stops it.",
                words::count(unchecked, "VM")
            )
        })
    }
}

/// Returns whether the hub has judged the request.
async fn validate(call: &Call, request: Value, plan: &mut Plan, deadline: Instant) -> bool {
    let dry_run = async {
        let path = hub::collection::<ProtectionRequest>(Some(&call.namespace()))?;
        Ok::<_, ApiError>(dry_run::warnings(&call.hub().client, &path, &request).await?)
    };
    if Instant::now() >= deadline {
        return false;
    }
    match timeout_at(deadline, dry_run).await {
        Ok(Ok(warnings)) => {
            let mut new = Vec::from_iter(warnings.iter().map(|why| format!("Warning: {why}")));
            new.retain(|line| !plan.plan.contains(line));
            plan.plan.extend(new);
        }
        Ok(Err(refusal)) if refusal.is(StatusCode::UNPROCESSABLE_ENTITY) => {
            plan.refused.push(refusal.message);
        }
        Ok(Err(_)) | Err(_) => return false,
    }
    true
}

impl ProtectionPreview {
    /// Checks the group and its rule. Returns how many VMs would restart at a time.
    async fn check_group(
        &mut self,
        call: &Call,
        zone: &Zone,
        asked: &VmSelection,
    ) -> Result<usize> {
        let Some(name) = &asked.group else {
            if asked.restart.is_some() {
                return Err(ApiError::invalid("group: is required with restart."));
            }
            let why = "A VM can fail over only once it is in a group.";
            self.cautions.push(why.into());
            return Ok(AT_A_TIME);
        };
        let group = find_group(call, name).await?;
        let Some(restart) = asked.restart else {
            self.blockers.extend(group.map(|_| group_exists(name)));
            return Ok(AT_A_TIME);
        };
        let new = NewRule {
            namespaces: asked.namespaces.clone(),
            selector: asked.selector.clone(),
            source_cluster: asked.source_cluster.clone(),
            restart,
            window: asked.window.clone(),
            copy_dependencies: asked.copy_dependencies,
        };
        match rule::check(call, name, group.as_ref(), &new).await {
            Ok(warnings) => self.cautions.extend(warnings),
            Err(refusal) if refusal.code < 500 => self.blockers.push(refusal.message),
            Err(error) => return Err(error),
        }
        // The rule follows its group, so it would take other VMs than those of this preview.
        let own = zone.groups.iter().find(|it| it.name_any() == *name);
        let active = own.and_then(|it| it.status.as_ref()?.active_cluster.as_ref());
        if let Some(active) = active.filter(|it| **it != asked.source_cluster) {
            self.blockers.push(format!(
                "Group {name} is active on {active}. Choose that cluster, or another group."
            ));
        }
        let Some(old) = rule::stored(&group.unwrap_or_default())? else {
            return Ok(AT_A_TIME);
        };
        if (&old.namespaces, &old.selector) != (&new.namespaces, &new.selector) {
            self.cautions.push(format!(
                "This replaces the rule of group {name}, for {} in {}. Its members stay.",
                old.selector.as_deref().unwrap_or("all VMs"),
                words::list(&old.namespaces)
            ));
        }
        Ok(old.concurrent_restarts())
    }

    fn add(&mut self, mut sorted: Sorted, zone: &Zone, asked: &VmSelection, at_a_time: usize) {
        let example = sorted.new.first().map(|(request, _)| request);
        let link = zone.link(&asked.source_cluster, example);
        let (mut restarts, mut disks) = (Vec::new(), Vec::new());
        for (_, plan) in &sorted.new {
            if !plan.refused.is_empty() {
                sorted.refused.add(&plan.vm, plan.refused.join(" "));
                continue;
            }
            self.vms.push(plan.vm.clone());
            for warning in plan.warnings().filter(|it| !SIDE_EFFECTS.contains(it)) {
                sorted.warnings.add(&plan.vm, warning);
            }
            if let Some(sync) = &plan.sync {
                disks.extend_from_slice(&sync.disks);
                restarts.extend((!sync.is_off).then(|| sync.restart_seconds()));
            }
        }
        let sync = link.seconds(&disks);
        let stopped = match asked.mode() {
            SyncMode::Offline => sync,
            SyncMode::Online => 0,
        };
        let longest = restarts.iter().max().map(|it| it.saturating_add(stopped));
        self.totals = Some(ProtectionTotals {
            matching: sorted.matching,
            requested: sorted.requested,
            restarts: restarts.len(),
            at_a_time,
            longest_downtime_seconds: longest.unwrap_or(0),
            seconds_until_protected: fleet::seconds(&restarts, sync, at_a_time),
            sync_bytes: disks.iter().copied().fold(0, i64::saturating_add),
            link_bytes_per_second: link.measured.map(|it| it.bytes_per_second),
        });
        self.refused = sorted.refused.into_list();
        self.warnings = sorted.warnings.into_list();
    }
}
