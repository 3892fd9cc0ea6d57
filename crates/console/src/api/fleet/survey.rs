//! Finds the VMs of a selection, and what would be done for each.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use farshore_api::conditions::zone::{MODULE_MISSING, READY};
use farshore_api::{
    DRBDReplicationPolicy, ProtectionGroup, ProtectionRequest, ProtectionZone, VmRef,
};
use farshore_common::{conditions, words};
use farshore_runtime::dry_run;
use farshore_site_recovery_core::drbd::link_test;
use farshore_site_recovery_core::drbd::sync::{self, Link};
use farshore_site_recovery_core::protection::policy;
use farshore_site_recovery_core::zone::lvms;
use farshore_workloads::board::{is_in, is_replica};
use farshore_workloads::fleet::Stage;
use farshore_workloads::protect_plan::{Objects, Plan};
use futures::{StreamExt, stream};
use http::StatusCode;
use kube::ResourceExt;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use super::selection::VmSelection;
use crate::api::Call;
use crate::api::workload_cluster::{Listed, Site};
use crate::error::{ApiError, Result};
use crate::hub;

/// Requests that the hub validates at a time.
const CONCURRENCY: usize = 8;
/// For the validation of all requests. The manager validates each again before it stops the VM.
const VALIDATION_TIMEOUT: Duration = Duration::from_secs(20);

/// Each message, with the VMs that it is about.
#[derive(Default)]
pub struct ByMessage(pub BTreeMap<String, Vec<String>>);

impl ByMessage {
    pub fn add(&mut self, vm: impl ToString, message: impl Into<String>) {
        let vms = self.0.entry(message.into()).or_default();
        vms.push(vm.to_string());
    }
}

/// The zone's objects on the hub.
pub struct Zone {
    pub object: ProtectionZone,
    pub requests: Vec<ProtectionRequest>,
    pub groups: Vec<ProtectionGroup>,
    pub policies: Vec<DRBDReplicationPolicy>,
}

/// The VMs that match, by what would be done for them.
#[derive(Default)]
pub struct Sorted {
    pub matching: usize,
    pub requested: usize,
    /// The request that each other VM would get, with its plan.
    pub new: Vec<(ProtectionRequest, Plan)>,
    pub refused: ByMessage,
    pub warnings: ByMessage,
}

impl Zone {
    pub async fn read(call: &Call) -> Result<Self> {
        let (hub, namespace) = (call.hub(), call.namespace());
        Ok(Self {
            object: hub.get(&namespace, call.name("zone")).await?,
            requests: hub.list(Some(&namespace), "").await?,
            groups: hub.list(Some(&namespace), "").await?,
            policies: hub.list(Some(&namespace), "").await?,
        })
    }

    pub fn missing_module(&self) -> Option<String> {
        let ready = conditions::get(&self.object.status.as_ref()?.conditions, READY)?;
        (ready.reason == MODULE_MISSING).then(|| ready.message.clone())
    }

    pub async fn sort(&self, call: &Call, asked: &VmSelection, named: &[VmRef]) -> Result<Sorted> {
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
                    let why = "It is a test VM, a restored copy, or a standby that was kept.";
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

    pub fn link(&self, source: &str, example: Option<&ProtectionRequest>) -> Link {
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
    pub async fn validate(&mut self, call: &Call) -> Option<String> {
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
