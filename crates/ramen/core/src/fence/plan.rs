//! Which cluster carries a fence, and which NetworkFences it needs.

use farshore_common::object::{annotation, label, name};
use farshore_common::{Cause, meta, words};
use farshore_ramen_api::meta::annotations::STORAGE_PREFIX;
use farshore_ramen_api::meta::labels::STORAGE_ID;
use farshore_ramen_api::{DRCluster, DRPolicy};
use serde_json::{Value, json};

use super::request::{self, Sent, Want};
use crate::cidrs;
use crate::peer_classes::Classes;

fn pairing<'a>(
    policies: &'a [DRPolicy],
    clusters: [&'a DRCluster; 2],
) -> impl Iterator<Item = &'a DRPolicy> {
    policies.iter().filter(move |policy| {
        let has = |cluster: &&DRCluster| {
            let name = meta::name(&cluster.metadata);
            policy.spec.dr_clusters.iter().any(|own| own == name)
        };
        clusters.iter().all(has)
    })
}

/// The StorageClasses that two clusters share.
fn shared<'a>(policies: &'a [DRPolicy], clusters: [&'a DRCluster; 2]) -> Vec<&'a str> {
    pairing(policies, clusters)
        .filter_map(|policy| policy.status.as_ref()?.sync.as_ref())
        .flat_map(|sync| &sync.peer_classes)
        .map(|class| class.storage_class_name.as_str())
        .collect()
}

/// The cluster that fences this one: that which already does, else one that shares its storage, else a peer in its region.
pub fn peer<'a>(
    cluster: &DRCluster,
    policies: &[DRPolicy],
    all: &'a [DRCluster],
) -> Option<&'a DRCluster> {
    let mut others = all
        .iter()
        .filter(|other| other.metadata.name != cluster.metadata.name);
    if let Some(carrier) = super::state::carrier(cluster) {
        return others.find(|other| meta::name(&other.metadata) == carrier);
    }
    let mut others = others.filter(|other| other.metadata.deletion_timestamp.is_none());
    let sharing = others
        .clone()
        .find(|other| !shared(policies, [cluster, other]).is_empty());
    sharing.or_else(|| {
        others.find(|other| {
            other.spec.region == cluster.spec.region
                && pairing(policies, [cluster, other]).next().is_some()
        })
    })
}

/// The NetworkFences that cut a cluster off, as yet without a name and a state.
pub(super) struct Plan {
    pub targets: Vec<Value>,
    /// Shared storage that none of them reaches.
    pub gap: Option<Cause>,
    /// Whether RamenDR's NetworkFences count, because they are the fence that stands.
    pub inherits: bool,
}

pub(super) fn plan(
    cluster: &DRCluster,
    peer: &DRCluster,
    policies: &[DRPolicy],
    classes: &Classes,
) -> Result<Plan, Cause> {
    if let Some(why) = cidrs::malformed(cluster) {
        return Err(why.into());
    }
    if cluster.spec.cidrs.is_empty() {
        let why = cidrs::unconfigured(cluster);
        return Err(why
            .unwrap_or("spec.cidrs is empty; list the networks of the cluster's nodes".into())
            .into());
    }
    // Replicated storage beside shared storage stays open: its replication may come from the same addresses.
    let shared = shared(policies, [cluster, peer]);
    let storage = classes.storage.iter();
    let storage =
        Vec::from_iter(storage.filter(|sc| shared.is_empty() || shared.contains(&name(sc))));
    let fences = |class: &Value, storage: &Value| {
        let mut ids = annotation(class, STORAGE_ID).split(',');
        class["spec"]["provisioner"] == storage["provisioner"]
            && ids.any(|id| id.trim() == label(storage, STORAGE_ID))
    };
    let used = classes.fence.iter();
    let used = used.filter(|class| storage.iter().any(|storage| fences(class, storage)));
    // csi-addons writes the empty fields back, and the work agent would remove them again.
    let mut targets = Vec::from_iter(used.map(
        |class| json!({"spec": {"networkFenceClassName": name(class), "driver": "", "secret": {}}}),
    ));
    let open = storage
        .iter()
        .filter(|storage| !classes.fence.iter().any(|class| fences(class, storage)));
    let open = Vec::from_iter(open.map(name));
    let mut gap = None;
    if targets.is_empty() || (!shared.is_empty() && !open.is_empty()) {
        match annotated(cluster) {
            Ok(target) => targets.push(target),
            Err(key) => {
                gap = Some(Cause::from(format!(
                    "no NetworkFenceClass on {} has the provisioner of StorageClass {} and its storageid in the annotation {STORAGE_ID}, and the DRCluster lacks the annotation {key}",
                    meta::name(&peer.metadata),
                    words::list(&open)
                )));
            }
        }
    }
    match gap {
        Some(why) if targets.is_empty() => Err(why),
        gap => Ok(Plan {
            targets,
            gap,
            inherits: false,
        }),
    }
}

/// The storage that the DRCluster's annotations name, or the first annotation that is missing.
fn annotated(cluster: &DRCluster) -> Result<Value, String> {
    let get = |key: &str| {
        let key = format!("{STORAGE_PREFIX}{key}");
        meta::entry(&cluster.metadata.annotations, &key).ok_or(key)
    };
    Ok(json!({"spec": {
        "networkFenceClassName": "",
        "driver": get("driver")?,
        "secret": {"name": get("secret-name")?, "namespace": get("secret-namespace")?},
        "parameters": {"clusterID": get("clusterid")?},
    }}))
}

impl Plan {
    /// Whether the answer of this NetworkFence counts for the fence.
    pub fn needs(&self, fence: &Value) -> bool {
        let mut targets = self.targets.iter();
        !request::proves_nothing(fence)
            && (self.inherits || !request::is_inherited(fence))
            && targets.any(|target| request::same_target(target, fence))
    }

    /// Those that have to be sent beside these. An unfence adds none for addresses that a fence left out.
    pub fn missing(&self, cluster: &DRCluster, sent: &[Sent], want: Want) -> Vec<Value> {
        let own = meta::name(&cluster.metadata);
        let sent = || sent.iter().map(|sent| &sent.manifest);
        let missing = |target: &Value| {
            let mut same = sent().filter(|fence| request::same_target(target, fence));
            if want == Want::Unfenced && same.next().is_some() {
                return None;
            }
            let covered = same.filter(|fence| self.needs(fence));
            let covered = Vec::from_iter(covered.flat_map(request::cidrs));
            let cidrs = cidrs::outside(&cluster.spec.cidrs, &covered);
            let free = (1..=sent().count() + 1)
                .map(|number| request::name_for(own, target, number))
                .find(|free| sent().all(|fence| name(fence) != free))
                .filter(|_| !cidrs.is_empty())?;
            let mut fence = target.clone();
            (fence["metadata"]["name"], fence["spec"]["cidrs"]) = (json!(free), json!(cidrs));
            Some(request::manifest(own, &fence, want))
        };
        self.targets.iter().filter_map(missing).collect()
    }
}
