//! Finds the VMs of a selection, and what would be done for each.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use farshore_client::rest;
use farshore_common::{conditions, words};
use farshore_site_recovery_api::conditions::zone::{MODULE_MISSING, READY};
use farshore_site_recovery_api::rule::Rule;
use farshore_site_recovery_api::{
    DRBDReplicationPolicy, ProtectionGroup, ProtectionRequest, ProtectionZone, VmRef,
};
use farshore_site_recovery_core::drbd::link_test;
use farshore_site_recovery_core::drbd::sync::{self, Link};
use farshore_site_recovery_core::protection::policy;
use farshore_site_recovery_core::zone::lvms;
use farshore_workloads::fleet::sort::{self, Sorted};
use farshore_workloads::protect_plan::{Objects, Plan};
use futures::{StreamExt, stream};
use http::StatusCode;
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

/// The zone's objects on the hub.
pub struct Zone {
    pub object: ProtectionZone,
    pub requests: Vec<ProtectionRequest>,
    pub groups: Vec<ProtectionGroup>,
    pub policies: Vec<DRBDReplicationPolicy>,
}

/// The VMs that match, with the request and the plan of each new one.
pub struct Survey {
    pub sorted: Sorted,
    pub requests: Vec<ProtectionRequest>,
    pub plans: Vec<Plan>,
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

    pub async fn survey(
        &self,
        call: &Call,
        asked: &VmSelection,
        named: &[VmRef],
        rule: Option<&Rule>,
    ) -> Result<Survey> {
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
        let (mut objects, mut vms) = (BTreeMap::new(), Vec::new());
        for namespace in &namespaces {
            let all = site
                .list_in(Listed::VirtualMachines, namespace, None)
                .await?;
            vms.extend(match asked.selector {
                Some(_) => matching(&site, namespace, asked).await?,
                None => all.clone(),
            });
            let instances = site.list_in(Listed::Instances, namespace, None).await;
            let claims = site.list_in(Listed::Claims, namespace, None).await?;
            let found = Objects::new(all, instances.unwrap_or_default(), claims);
            objects.insert(namespace, found);
        }
        let zone = sort::Zone {
            zone: &self.object,
            requests: &self.requests,
            groups: &self.groups,
            source,
            group: asked.group.as_deref(),
        };
        let sorted = match rule {
            Some(rule) => {
                let mut all = BTreeMap::from([(source.clone(), vms)]);
                if let Ok(vms) = matching_on(call, target, asked).await {
                    all.insert(target.to_string(), vms);
                }
                zone.sort_by_rule(rule, &all, call.console.clock.now())
            }
            None if named.is_empty() => zone.sort(&vms),
            None => zone.sort_named(named, &vms),
        };
        let (mut requests, mut plans) = (Vec::new(), Vec::new());
        for vm in &sorted.new {
            let Some(objects) = objects.get(&vm.namespace) else {
                continue;
            };
            let request = asked.request(vm)?;
            let obstacle = lvms::obstacle(&self.object).map(String::from);
            plans.push(Plan::of(&request.spec, target, objects, obstacle));
            requests.push(request);
        }
        Ok(Survey {
            sorted,
            requests,
            plans,
        })
    }

    pub fn link(&self, source: &str, example: Option<&ProtectionRequest>) -> Link {
        let policy = example.and_then(|it| policy::governing(&self.policies, &self.object, it));
        let others = self.requests.iter();
        Link {
            max_kibps: policy.map_or(0, |it| it.spec.resync_rate.max_kibps),
            min_kibps: policy.map_or(0, |it| it.spec.resync_rate.min_kibps),
            budget_kibps: policy.and_then(|it| it.spec.sync_budget_kibps),
            measured: link_test::throughputs(&self.object).remove(source),
            others: others.flat_map(|it| sync::backlog(it, source)).collect(),
        }
    }
}

async fn matching(site: &Site, namespace: &str, asked: &VmSelection) -> Result<Vec<Value>> {
    let selector = asked.selector.as_deref();
    site.list_in(Listed::VirtualMachines, namespace, selector)
        .await
}

async fn matching_on(call: &Call, cluster: &str, asked: &VmSelection) -> Result<Vec<Value>> {
    let site = Site::open(call, call.name("zone"), cluster).await?;
    let mut all = Vec::new();
    for namespace in &asked.namespaces {
        all.extend(matching(&site, namespace, asked).await?);
    }
    Ok(all)
}

impl Survey {
    /// Adds to each plan what the hub responds to a dry run of its request. Returns a caution if some were not checked.
    pub async fn validate(&mut self, call: &Call) -> Option<String> {
        let deadline = Instant::now() + VALIDATION_TIMEOUT;
        let mut checks = Vec::new();
        for (request, plan) in self.requests.iter().zip(&mut self.plans) {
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
        Ok::<_, ApiError>(rest::warnings(&call.hub().client, &path, &request).await?)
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
