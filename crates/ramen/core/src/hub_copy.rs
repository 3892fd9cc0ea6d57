//! What each site keeps of the hub's objects.

use std::collections::BTreeSet;

use farshore_common::object::{annotation, has_finalizer, is_deleted, items, label, name};
use farshore_common::object::{namespace, text};
use farshore_ramen_api::API_VERSION;
use farshore_ramen_api::conditions::{CLEAN, FENCED};
use farshore_ramen_api::hub_copy::{
    ACCESS_STORED_AT, Application, COPY, EPOCH, HubCopy, RECOVERING, SAVED_AT, SUPERSEDED_BY, epoch,
};
use farshore_ramen_api::meta::annotations::ACCEPT_DATA_LOSS;
use farshore_ramen_api::meta::{NO_S3, finalizers, labels};
use jiff::Timestamp;
use serde_json::{Value, json};

/// Largest annotation, in bytes. An API server takes 256 KiB for all of an object's.
const LARGEST: usize = 200 << 10;

/// The hub's objects, as manifests.
#[derive(Clone, Debug, Default)]
pub struct Hub {
    /// The operator's namespace.
    pub namespace: String,
    /// The values `image` and `transport` of its chart.
    pub values: Value,
    /// Its RamenConfig.
    pub config: Value,
    /// All DRClusters.
    pub clusters: Vec<Value>,
    /// The DRPolicies that name the site.
    pub policies: Vec<Value>,
    /// All DRPCs.
    pub drpcs: Vec<Value>,
    /// All Placements and PlacementRules.
    pub placements: Vec<Value>,
    /// All PlacementDecisions.
    pub decisions: Vec<Value>,
}

/// The copy for a site. A hub that is being rebuilt has none: it would replace the complete one that it is rebuilt from.
pub fn for_site(hub: &Hub, site: &str) -> Option<HubCopy> {
    let mut all = hub.clusters.iter().chain(&hub.drpcs);
    if all.any(|object| !annotation(object, RECOVERING).is_empty()) {
        return None;
    }
    let paired = || (hub.policies.iter()).flat_map(|policy| items(&policy["spec"]["drClusters"]));
    let is_here = |it: &&Value| name(it) == site || paired().any(|peer| peer == name(it));
    let is_protected = |drpc: &&Value| {
        let named = &drpc["spec"]["drPolicyRef"]["name"];
        !is_deleted(drpc) && hub.policies.iter().any(|policy| named == name(policy))
    };
    let mut values = hub.values.clone();
    let settings = [
        "s3StoreProfiles",
        "ramenOpsNamespace",
        "retainNamespaceSCCAcrossPeers",
    ];
    values["config"] = only(&hub.config, |key| settings.contains(&key));
    let drpcs = sorted(hub.drpcs.iter().filter(is_protected));
    Some(HubCopy {
        epoch: hub.clusters.iter().map(epoch).max().unwrap_or(0),
        namespace: hub.namespace.clone(),
        values,
        clusters: (sorted(hub.clusters.iter().filter(is_here)).map(cluster)).collect(),
        policies: sorted(hub.policies.iter()).map(policy).collect(),
        applications: drpcs.map(|drpc| application(hub, drpc)).collect(),
        omitted: 0,
    })
}

/// The annotations of a site's DRClusterConfig, given the one that was last sent. Without a copy they stay as they are.
pub fn annotations(copy: Option<HubCopy>, sent: &Value, now: Timestamp) -> Value {
    match copy.map(fitted) {
        Some(new) if new != annotation(sent, COPY) => {
            json!({COPY: new, SAVED_AT: now.as_second().to_string()})
        }
        _ => only(&sent["metadata"]["annotations"], |key| {
            [COPY, SAVED_AT].contains(&key)
        }),
    }
}

/// What the stores keep of a site's DRClusterConfig.
#[derive(Clone, Debug, PartialEq)]
pub struct Upload {
    /// The S3 profiles of the site and its peers.
    pub profiles: BTreeSet<String>,
    /// No namespace begins with `_`, so it is below no VRG.
    pub key: String,
    /// For `kubectl create -f`. None if the copy has no application.
    pub manifest: Option<String>,
}

impl Upload {
    /// None if the DRClusterConfig has no copy.
    pub fn of(config: &Value) -> Option<Self> {
        let copy = HubCopy::of(config)?;
        let profiles = (copy.clusters.iter()).map(|it| text(&it["spec"]["s3ProfileName"]));
        let profiles = profiles.filter(|profile| !["", NO_S3].contains(profile));
        let annotations = only(&config["metadata"]["annotations"], |key| {
            [COPY, SAVED_AT, EPOCH].contains(&key)
        });
        let manifest = json!({
            "apiVersion": API_VERSION, "kind": "DRClusterConfig",
            "metadata": { "name": name(config), "annotations": annotations }, "spec": config["spec"],
        });
        Some(Self {
            profiles: profiles.map(String::from).collect(),
            key: format!("_hub/{}/drclusterconfig.json", name(config)),
            manifest: (!copy.applications.is_empty()).then(|| manifest.to_string()),
        })
    }
}

/// A DRClusterConfig that is too large would be refused, and the cluster with it.
fn fitted(mut copy: HubCopy) -> String {
    loop {
        let (encoded, count) = (copy.encode(), copy.applications.len());
        if encoded.len() <= LARGEST {
            return encoded;
        }
        if count == 0 {
            return String::new();
        }
        let kept = count * LARGEST / encoded.len() * 9 / 10;
        copy.applications.truncate(kept);
        copy.omitted += count - kept;
    }
}

/// A cache and an API server may list in different orders.
fn sorted<'a>(objects: impl Iterator<Item = &'a Value>) -> impl Iterator<Item = &'a Value> {
    let mut all = Vec::from_iter(objects);
    all.sort_by_key(|object| (namespace(object), name(object)));
    all.into_iter()
}

fn only(object: &Value, keep: impl Fn(&str) -> bool) -> Value {
    let fields = object.as_object().into_iter().flatten();
    let kept = fields.filter(|(key, value)| keep(key) && !value.is_null());
    Value::Object(kept.map(|(k, v)| (k.clone(), v.clone())).collect())
}

/// An object as a new hub gets it, with the fields of its status that `keep` names.
fn manifest(object: &Value, keep: impl Fn(&str) -> bool) -> Value {
    let mut copy = only(object, |key| matches!(key, "apiVersion" | "kind" | "spec"));
    copy["metadata"] = only(&object["metadata"], |key| {
        matches!(key, "name" | "namespace" | "labels")
    });
    // A consent, and what a recovery run asks for, hold for one action of one hub.
    copy["metadata"]["annotations"] = only(&object["metadata"]["annotations"], |key| {
        ![EPOCH, SUPERSEDED_BY, ACCESS_STORED_AT, ACCEPT_DATA_LOSS].contains(&key)
            && !key.starts_with("farshore.io/")
            && !key.starts_with("kubectl.kubernetes.io/")
    });
    let status = only(&object["status"], keep);
    if status != json!({}) {
        copy["status"] = status;
    }
    copy
}

fn cluster(object: &Value) -> Value {
    let mut copy = manifest(object, |key| matches!(key, "clusterID" | "phase"));
    // Their reasons tell a fence that was begun from one that has never had an effect.
    let fence = items(&object["status"]["conditions"])
        .filter(|condition| [FENCED, CLEAN].contains(&text(&condition["type"])))
        .map(|condition| {
            let mut kept = only(condition, |key| key != "observedGeneration");
            kept["message"] = "".into();
            kept
        });
    copy["status"]["conditions"] = fence.collect();
    copy
}

/// Its peer classes cannot be found again while one cluster is lost.
fn policy(object: &Value) -> Value {
    manifest(object, |key| key != "conditions")
}

fn application(hub: &Hub, drpc: &Value) -> Application {
    let reference = &drpc["spec"]["placementRef"];
    let beside = |other: &&Value| namespace(other) == namespace(drpc);
    let placement = (hub.placements.iter().filter(beside))
        .filter(|placement| reference["name"] == name(placement))
        .max_by_key(|it| {
            let is_named = it["kind"] == reference["kind"];
            (has_finalizer(it, finalizers::DRPC), is_named)
        });
    let decision = placement
        .filter(|placement| placement["kind"] == "Placement")
        .and_then(|placement| {
            let all = hub.decisions.iter().filter(beside);
            sorted(all.filter(|it| label(it, labels::PLACEMENT) == name(placement))).next()
        });
    let decided = |object: Option<&Value>| {
        object.map_or(Value::Null, |it| manifest(it, |key| key == "decisions"))
    };
    Application {
        drpc: record(drpc),
        placement: decided(placement),
        decision: decided(decision),
    }
}

/// A DRPC without what changes at each sync or capture: that would rewrite the copy all the time.
fn record(drpc: &Value) -> Value {
    const KEPT: [&str; 11] = [
        "phase",
        "progression",
        "observedAction",
        "actionStartTime",
        "actionDuration",
        "preferredDecision",
        "primary",
        "requiredMaintenanceModes",
        "failovers",
        "relocations",
        "refusedByGroup",
    ];
    let known = &drpc["status"]["resourceConditions"]["resourceMeta"];
    // Without PVCs, only this time tells that there is something to fail over.
    let has_pvcs = items(&known["protectedpvcs"]).next().is_some();
    let mut copy = manifest(drpc, |key| {
        KEPT.contains(&key) || (key == "lastKubeObjectProtectionTime" && !has_pvcs)
    });
    if known.is_object() {
        copy["status"]["resourceConditions"]["resourceMeta"] =
            only(known, |key| key != "generation");
    }
    copy
}

#[cfg(test)]
mod tests {
    use sha2::{Digest, Sha256};

    use super::*;

    fn drpc(name: &str, policy: &str) -> Value {
        json!({
            "metadata": {"name": name, "namespace": "ns", "uid": "u", "annotations": {ACCEPT_DATA_LOSS: "west"}},
            "spec": {"drPolicyRef": {"name": policy}, "placementRef": {"name": name}},
            "status": {"primary": {"cluster": "east"}, "resourceConditions": {"resourceMeta": {"protectedpvcs": ["db"]}}},
        })
    }

    fn hub() -> Hub {
        let cluster = |name| json!({"metadata": {"name": name}});
        let placed = json!({"decisions": [{"clusterName": "east"}]});
        Hub {
            clusters: ["west", "east", "north"].map(cluster).into(),
            policies: vec![
                json!({"metadata": {"name": "p"}, "spec": {"drClusters": ["east", "west"]}}),
            ],
            drpcs: vec![drpc("shop", "p"), drpc("other", "q")],
            placements: vec![
                json!({"kind": "Placement", "metadata": {"name": "shop", "namespace": "ns"}}),
            ],
            decisions: vec![
                json!({"metadata": {"namespace": "ns", "labels": {labels::PLACEMENT: "shop"}}, "status": placed}),
            ],
            ..Hub::default()
        }
    }

    fn sent(hub: &Hub, before: &Value, second: i64) -> Value {
        let now = Timestamp::from_second(second).unwrap();
        json!({"metadata": {"annotations": annotations(for_site(hub, "west"), before, now)}})
    }

    #[test]
    fn a_site_gets_its_own_policies_without_a_consent_to_data_loss() {
        let copy = HubCopy::of(&sent(&hub(), &Value::Null, 1)).unwrap();
        assert_eq!(
            Vec::from_iter(copy.clusters.iter().map(name)),
            ["east", "west"]
        );
        let [shop] = &copy.applications[..] else {
            panic!("{copy:?}")
        };
        assert_eq!(shop.drpc["status"], hub().drpcs[0]["status"]);
        assert_eq!(
            shop.drpc["metadata"],
            json!({"name": "shop", "namespace": "ns", "annotations": {}})
        );
        assert_eq!(shop.decision["status"], hub().decisions[0]["status"]);
    }

    #[test]
    fn a_promotion_changes_the_copy_but_neither_a_sync_nor_a_hub_that_is_being_rebuilt() {
        let mut hub = hub();
        let first = sent(&hub, &Value::Null, 1);
        hub.drpcs[0]["status"]["lastGroupSyncTime"] = "2026-01-01T00:00:00Z".into();
        hub.clusters.reverse();
        assert_eq!(sent(&hub, &first, 2), first);
        hub.drpcs[0]["status"]["primary"]["cluster"] = "west".into();
        assert_eq!(annotation(&sent(&hub, &first, 3), SAVED_AT), "3");
        hub.clusters[0]["metadata"]["annotations"][RECOVERING] = "true".into();
        assert_eq!(sent(&hub, &first, 4), first);
    }

    #[test]
    fn applications_that_do_not_fit_are_counted() {
        let mut hub = hub();
        hub.drpcs = Vec::from_iter((0..300).map(|n| {
            let mut drpc = drpc(&format!("app-{n}"), "p");
            let noise = (0..30).map(|i| Sha256::digest(format!("{n}/{i}")).to_vec());
            drpc["spec"]["noise"] = noise.collect();
            drpc
        }));
        let sent = sent(&hub, &Value::Null, 1);
        assert!(annotation(&sent, COPY).len() <= LARGEST);
        let copy = HubCopy::of(&sent).unwrap();
        assert!(copy.omitted > 0 && !copy.applications.is_empty());
        assert_eq!(copy.omitted + copy.applications.len(), 300);
    }
}
