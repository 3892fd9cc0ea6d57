//! Follows the groups' rules, one after the other, so that no two take the same VM.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_common::{CauseKind, Seen, meta};
use farshore_runtime::frame::{ClusterClient, Evidence, lock};
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::rule::RESTART_UNTIL;
use farshore_site_recovery_api::{
    ProtectionGroup, ProtectionRequest, ProtectionZone, VmRef, names,
};
use farshore_site_recovery_core::admission::protection_group::is_label;
use farshore_site_recovery_core::group::hub::locked_by;
use farshore_site_recovery_core::kinds::{GROUPS, VM};
use farshore_site_recovery_core::rule::machine::{self, Machine};
use farshore_site_recovery_core::rule::{Observed, Rejection, Step, decide};
use kube::ResourceExt;
use kube::api::ObjectMeta;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;

use crate::hub::Hub;
use crate::reads::{OF_REQUEST, failovers};

/// The requests that the hub has refused. A new process tries each once more.
pub type Rejected = BTreeMap<VmRef, Rejection>;

/// The group, with its rule and its records, and its lock.
const GROUP_AND_LOCK: Evidence = Evidence::numbered(0);
/// No watch reports a refusal, so this is when the status gets it.
const AFTER_REFUSAL: Duration = Duration::from_secs(2);

/// Whether a group has a rule, or the status of one that was removed. It is cheap to read, as a zone without rules pays for it too.
#[derive(Clone, Deserialize)]
struct Marked {
    metadata: ObjectMeta,
    #[serde(default)]
    spec: Part,
    #[serde(default)]
    status: Part,
}

#[derive(Clone, Default, Deserialize)]
struct Part {
    rule: Option<IgnoredAny>,
}

/// Returns when to look again.
pub async fn reconcile(
    hub: &Hub,
    zone: &ProtectionZone,
    rejected: &Mutex<Rejected>,
) -> Result<Option<Duration>, ReconcileError> {
    let groups = hub.cached().local::<Marked>(GROUPS, &hub.namespace);
    let has_rule = |it: Marked| it.spec.rule.or(it.status.rule).and(it.metadata.name);
    let names = groups
        .wake_on(&["/spec/rule"])
        .filter_map("", has_rule)
        .await?;
    let (mut pause, mut followed) = (None, Ok(()));
    for name in names {
        // One rule's error does not hold up the others.
        match follow(hub, zone, &name, rejected).await {
            Ok(own) => pause = pause.into_iter().chain(own).min(),
            Err(error) => followed = Err(error),
        }
    }
    followed.map(|()| pause)
}

async fn follow(
    hub: &Hub,
    zone: &ProtectionZone,
    name: &str,
    rejected: &Mutex<Rejected>,
) -> Result<Option<Duration>, ReconcileError> {
    let Some(mut seen) = observe(hub, zone, name).await? else {
        return Ok(None);
    };
    seen.rejected = lock(rejected).clone();
    let mut decision = decide(&seen, hub.now());
    // The status carries the group's resourceVersion. Only this process creates a rule's requests and permits, and its cache
    // has its own writes. A request checks its VM again, and admission checks a new member.
    hub.rests_on(match decision.steps.is_empty() {
        true => Evidence::NONE,
        false => GROUP_AND_LOCK,
    })
    .await;
    let mut metadata = seen.group.metadata.clone();
    let stored = seen.group.status.as_ref().and_then(|it| it.rule.as_ref());
    let [old, new] = [stored, decision.status.as_ref()].map(|rule| json!({ "rule": rule }));
    hub.objects::<ProtectionGroup>()
        .patch_status(&mut metadata, &old, &new)
        .await?;
    hub.publish(&seen.group, &decision.notes).await;
    for step in &decision.steps {
        let acted = act(hub, &mut metadata, step).await;
        match (step, acted) {
            (Step::Create { vm, .. }, Ok(())) => drop(lock(rejected).remove(vm)),
            (Step::Create { vm, .. }, Err(error))
                if error.0.is_invalid || error.0.kind == CauseKind::Forbidden =>
            {
                let (at, message) = (hub.now(), error.to_string());
                lock(rejected).insert(vm.clone(), Rejection { at, message });
                decision.requeue = Some(AFTER_REFUSAL);
            }
            (_, acted) => acted?,
        }
    }
    Ok(decision.requeue)
}

/// None if the group is gone, or going.
async fn observe(
    hub: &Hub,
    zone: &ProtectionZone,
    name: &str,
) -> Result<Option<Observed>, ReconcileError> {
    let own = hub
        .objects::<ProtectionGroup>()
        .wake_on(&["/spec"])
        .evidence(GROUP_AND_LOCK);
    let group = own.get(name).await?;
    let Some(group) = group.filter(|it| it.metadata.deletion_timestamp.is_none()) else {
        return Ok(None);
    };
    let leases = hub
        .objects()
        .wake_on(&["/spec/holderIdentity"])
        .evidence(GROUP_AND_LOCK);
    let lease = leases.get(&names::failover_lock(name)).await?;
    let failovers = failovers(hub, name, lease.as_ref()).await?;
    let mut seen = Observed {
        group,
        zone: zone.clone(),
        locked_by: locked_by(lease.as_ref(), &failovers, hub.now()),
        others: Vec::new(),
        requests: Vec::new(),
        machines: BTreeMap::new(),
        rejected: Rejected::new(),
    };
    // A failover changes every VM many times, and the rule has nothing to do meanwhile.
    if seen.locked_by.is_some() {
        return Ok(Some(seen));
    }
    // A rule that was removed still has permits to end.
    let rule = seen.group.spec.rule.iter();
    // A name becomes part of a URL, and an empty one would stand for all namespaces. The decision reports it.
    let namespaces = BTreeSet::from_iter(
        rule.flat_map(|it| &it.namespaces)
            .map(String::as_str)
            .filter(|it| is_label(it)),
    );
    for (name, cluster) in hub.clusters(Some(zone)).await {
        seen.machines
            .insert(name, machines(&cluster, &namespaces).await);
    }
    let requests = hub.objects::<ProtectionRequest>().wake_on(OF_REQUEST);
    seen.requests = requests.shared().list("").await?;
    let others = hub
        .objects::<ProtectionGroup>()
        .wake_on(&["/spec/members"])
        .shared();
    seen.others = others
        .filter_map("", |it| (it.name_any() != name).then_some(it))
        .await?;
    Ok(Some(seen))
}

async fn machines(cluster: &ClusterClient, namespaces: &BTreeSet<&str>) -> Seen<Vec<Arc<Machine>>> {
    let mut all = Vec::new();
    for namespace in namespaces {
        let machines = cluster
            .view::<Machine>(VM, namespace)
            .wake_on(machine::FIELDS);
        match machines.shared().look_all("").await {
            Seen::Present(found) => all.extend(found),
            unread => return unread,
        }
    }
    Seen::Present(all)
}

/// `group` is the group's metadata as last written.
async fn act(hub: &Hub, group: &mut ObjectMeta, step: &Step) -> Result<(), ReconcileError> {
    let requests = hub.objects::<ProtectionRequest>();
    match step {
        Step::SetMembers(members) => {
            let patch = json!({"spec": {"members": members}});
            hub.objects::<ProtectionGroup>().patch(group, patch).await
        }
        Step::Permit { request, until } => {
            let patch = json!({"metadata": {"annotations": {RESTART_UNTIL: until}}});
            requests.merge(request, &patch).await
        }
        Step::Create { request, .. } => requests.create_new(request).await.map(drop),
        Step::Delete(request) => {
            let (uid, version) = (request.uid.clone(), request.resource_version.clone());
            requests
                .delete_exactly(meta::name(request), uid, version)
                .await
        }
    }
}
