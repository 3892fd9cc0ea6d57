//! What each site keeps of the hub's objects.

use std::collections::BTreeSet;

use farshore_common::hub::{self, Access, Hub, Stored, only, portable};
use farshore_common::object::{annotation, has_finalizer, is_deleted, items, label, name};
use farshore_common::object::{namespace, text};
use farshore_common::{Cause, Seen, meta, migrate, words};
use farshore_ramen_api::conditions::{CANCELLED, DATA_LOSS_ACCEPTED};
use farshore_ramen_api::conditions::{CLEAN, FENCED};
use farshore_ramen_api::hub_copy::{
    ACCESS_STORED_AT, Application, COPY, EPOCH, HubCopy, RECOVERING, SAVED_AT, SLOT, SUPERSEDED_BY,
    epoch,
};
use farshore_ramen_api::meta::annotations::ACCEPT_DATA_LOSS;
use farshore_ramen_api::meta::{NO_S3, finalizers, labels};
use farshore_ramen_api::{API_VERSION, DRCluster};
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::migrate::wrote;

/// Largest annotation, in bytes. An API server takes 256 KiB for all of an object's.
const LARGEST: usize = 200 << 10;

/// The hub's objects, as manifests.
#[derive(Clone, Debug, Default)]
pub struct Objects {
    /// The operator's namespace.
    pub namespace: String,
    /// The values `image`, `imagePullSecrets` and `transport` of its chart.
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
fn for_site(hub: &Objects, site: &str) -> Option<HubCopy> {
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
        namespace: hub.namespace.clone(),
        values,
        clusters: (sorted(hub.clusters.iter().filter(is_here)).map(cluster)).collect(),
        policies: sorted(hub.policies.iter()).map(policy).collect(),
        applications: drpcs.map(|drpc| application(hub, drpc)).collect(),
        ..HubCopy::default()
    })
}

/// What the hub with these DRClusters can show to a site.
pub fn access<'a>(site: &str, uid: Option<&'a str>, clusters: &[DRCluster]) -> Access<'a> {
    Access::to(site, uid, clusters.iter().map(|it| &it.metadata), EPOCH)
}

/// Whether the hub with this identity may delete the DRClusterConfig of a DRCluster that leaves, and with it the copy.
pub fn may_delete(cluster: &DRCluster, uid: Option<&str>, shown: &Seen<Value>) -> bool {
    let copied = cluster.condition(hub::COPIED);
    let is_refused =
        copied.map(|it| [hub::SUPERSEDED, hub::NOT_RECOVERED].contains(&it.reason.as_str()));
    let stored = shown.present().and_then(|it| SLOT.read(it));
    if (stored.as_ref()).is_some_and(|it| migrate::check(it.format).is_err()) {
        return false;
    }
    match stored.map(|it| it.writer.uid) {
        Some(Some(writer)) => Some(writer.as_str()) == uid,
        Some(None) => is_refused == Some(false),
        None => is_refused != Some(true),
    }
}

/// A site's DRClusterConfig.
#[derive(Clone, Copy, Debug)]
pub struct Carrier<'a> {
    /// The name of the site.
    pub site: &'a str,
    /// As the site shows it.
    pub shown: &'a Seen<Value>,
    /// As it was last sent.
    pub sent: &'a Seen<Value>,
}

/// What follows for a site's copy.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Kept {
    /// The annotations of its DRClusterConfig. Without them none is sent, because that would remove the copy.
    pub annotations: Option<Value>,
    /// The reason and the message of the condition Copied, unless that stays as it is.
    pub condition: Option<(&'static str, String)>,
}

/// Decides about a site's copy. `read` is the hub and its objects, or why they are unknown.
pub fn keep(read: Result<(&Hub, &Objects), Cause>, config: Carrier, now: Timestamp) -> Kept {
    let as_in = |config: &Value| {
        only(&config["metadata"]["annotations"], |key| {
            [COPY, SAVED_AT].contains(&key)
        })
    };
    let last = config.sent.present().or(config.shown.present());
    let mut kept = Kept {
        annotations: last
            .map(as_in)
            .or(config.shown.is_absent().then(|| json!({}))),
        condition: None,
    };
    let (hub, objects) = match read {
        Ok(read) if config.shown.unknown().is_none() => read,
        Ok(_) => return kept,
        Err(why) => {
            kept.condition = Some((
                hub::NOT_COPIED,
                format!("The hub's copy cannot be updated: {why}."),
            ));
            return kept;
        }
    };
    let Some(copy) = for_site(objects, config.site) else {
        return kept;
    };
    let shown = config.shown.present().unwrap_or(&Value::Null);
    let (stored, clusters) = (SLOT.read(shown), typed::<DRCluster>(&objects.clusters));
    let access = access(config.site, hub.uid.as_deref(), &clusters);
    let checked = access.check(epoch(shown), stored.as_ref(), || {
        let cluster = meta::named(&clusters, config.site);
        (stored.as_ref()).is_some_and(|it| wrote(it, cluster, &typed(&objects.drpcs)))
    });
    if let Err(refusal) = checked {
        return Kept {
            annotations: Some(as_in(shown)),
            condition: Some((refusal.reason(), refusal.problem(config.site).into())),
        };
    }
    let (text, omitted) = fitted(copy, hub);
    if last.is_none_or(|last| annotation(last, COPY) != text) {
        kept.annotations = Some(json!({ COPY: text, SAVED_AT: now.as_second().to_string() }));
    }
    if omitted > 0 {
        let omitted = words::count(omitted, "DRPC");
        let message =
            format!("The hub's copy has no room for {omitted}. Keep their manifests elsewhere.");
        kept.condition = Some((hub::NOT_COPIED, message));
    } else if stored.is_some_and(|it| it.writer.uid == hub.uid) {
        kept.condition = Some((hub::COPIED, "The site has the hub's copy.".into()));
    }
    kept
}

fn typed<K: for<'a> Deserialize<'a>>(all: &[Value]) -> Vec<K> {
    all.iter()
        .filter_map(|it| K::deserialize(it).ok())
        .collect()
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
    writer: Hub,
    claimed: i64,
    applications: BTreeSet<String>,
}

impl Upload {
    /// None if the DRClusterConfig has no copy.
    pub fn of(config: &Value) -> Option<Self> {
        let stored = SLOT.read(config)?;
        let copy: HubCopy = stored.decode()?;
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
            writer: stored.writer,
            claimed: epoch(config),
            applications: drpcs(&copy),
        })
    }

    /// Whether it may replace this file of a store. The site may have lost its own copy, and have got another hub's since.
    pub fn check(&self, file: &[u8]) -> Result<(), hub::Refusal> {
        let stored = SLOT.read(&serde_json::from_slice(file).unwrap_or_default());
        let access = Access {
            uid: self.writer.uid.as_deref(),
            granted: self.claimed,
            highest: self.claimed.max(self.writer.epoch),
        };
        access.check(0, stored.as_ref(), || {
            let copy = stored.as_ref().and_then(Stored::decode).unwrap_or_default();
            self.writer.uid.is_none() || !self.applications.is_disjoint(&drpcs(&copy))
        })
    }
}

fn drpcs(copy: &HubCopy) -> BTreeSet<String> {
    let all = copy.applications.iter();
    all.map(|it| farshore_common::object::path(&it.drpc))
        .collect()
}

/// The text of a copy, and how many applications it leaves out. A DRClusterConfig that is too large would be refused, and
/// the cluster with it.
fn fitted(mut copy: HubCopy, hub: &Hub) -> (String, usize) {
    loop {
        let (encoded, count) = (SLOT.text(&copy, hub), copy.applications.len());
        if encoded.len() <= LARGEST {
            return (encoded, copy.omitted);
        }
        if count == 0 {
            return (String::new(), copy.omitted);
        }
        let kept = count * LARGEST / encoded.len() * 9 / 10;
        copy.applications.truncate(kept);
        copy.omitted += count - kept;
    }
}

/// A cache and an API server may list in different orders.
fn sorted<'a>(objects: impl Iterator<Item = &'a Value>) -> impl Iterator<Item = &'a Value> {
    let mut all = Vec::from_iter(objects);
    all.sort_by_key(|&object| (namespace(object), name(object)));
    all.into_iter()
}

/// An object as a new hub gets it, with the fields of its status that `keep` names.
fn manifest(object: &Value, keep: impl Fn(&str) -> bool) -> Value {
    // A consent, and what a recovery run asks for, hold for one action of one hub.
    let lasts = |key: &str| {
        ![EPOCH, SUPERSEDED_BY, ACCESS_STORED_AT, ACCEPT_DATA_LOSS].contains(&key)
            && !key.starts_with("farshore.io/")
            && !key.starts_with("kubectl.kubernetes.io/")
    };
    portable(object, lasts, keep)
}

fn cluster(object: &Value) -> Value {
    let mut copy = manifest(object, |key| {
        matches!(key, "clusterID" | "phase" | "fenceIgnored")
    });
    // Their reasons tell how far a fence has come.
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

fn application(hub: &Objects, drpc: &Value) -> Application {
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
    const KEPT: [&str; 13] = [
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
        "unacceptedLoss",
        "failsOverWithoutCapture",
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
    // Nothing could derive these again.
    let lasting = items(&drpc["status"]["conditions"])
        .filter(|it| it["type"] == CANCELLED || it["type"] == DATA_LOSS_ACCEPTED);
    let lasting = Vec::from_iter(lasting.map(|it| only(it, |key| key != "observedGeneration")));
    if !lasting.is_empty() {
        copy["status"]["conditions"] = lasting.into();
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

    fn hub() -> Objects {
        let cluster = |name| json!({"metadata": {"name": name}});
        let placed = json!({"decisions": [{"clusterName": "east"}]});
        Objects {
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
            ..Objects::default()
        }
    }

    fn kept(uid: &str, hub: &Objects, before: &Value, second: i64) -> Kept {
        let now = Timestamp::from_second(second).unwrap();
        let (uid, config) = (Some(uid.into()), Seen::Present(before.clone()));
        let carrier = Carrier {
            site: "west",
            shown: &config,
            sent: &config,
        };
        keep(Ok((&Hub { uid, epoch: 0 }, hub)), carrier, now)
    }

    fn sent(hub: &Objects, before: &Value, second: i64) -> Value {
        json!({"metadata": {"annotations": kept("this", hub, before, second).annotations}})
    }

    #[test]
    fn another_hub_replaces_the_copy_neither_on_the_site_nor_in_a_store() {
        let (first, mut fresh) = (sent(&hub(), &Value::Null, 1), hub());
        assert_eq!(
            kept("this", &hub(), &first, 2).condition.unwrap().0,
            "Copied"
        );
        fresh.drpcs.clear();
        let refused = kept("fresh", &fresh, &first, 2);
        assert_eq!(
            refused.annotations.unwrap(),
            first["metadata"]["annotations"]
        );
        let (reason, message) = refused.condition.unwrap();
        assert_eq!(reason, hub::NOT_RECOVERED);
        assert!(
            message.ends_with("Run: kubectl dr recover --from west"),
            "{message}"
        );

        let (cluster, shown) = (
            DRCluster::new("west", Default::default()),
            Seen::Present(first.clone()),
        );
        assert!(
            may_delete(&cluster, Some("this"), &shown)
                && !may_delete(&cluster, Some("fresh"), &shown)
        );

        let file = Upload::of(&first).unwrap().manifest.unwrap();
        let on_an_empty_site = |uid| {
            let annotations = kept(uid, &fresh, &Value::Null, 3).annotations;
            Upload::of(&json!({"metadata": {"annotations": annotations}})).unwrap()
        };
        assert!(on_an_empty_site("fresh").check(file.as_bytes()).is_err());
        assert_eq!(on_an_empty_site("this").check(file.as_bytes()), Ok(()));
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
