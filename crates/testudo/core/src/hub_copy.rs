//! What each site keeps of the hub's objects.

use farshore_common::hub::{only, portable};
use farshore_common::names::{NAME_LIMIT, derived};
use farshore_common::object::{annotation, is_deleted, items, name, text};
use farshore_testudo_api::hub_copy::{EPOCH, Index, InstanceCopy, RECOVERING};
use farshore_testudo_api::instance::condition::OVERLAP;
use farshore_testudo_api::{GROUP, names};
use serde_json::{Value, json};

/// The copies for one site.
#[derive(Clone, Debug, PartialEq)]
pub struct SiteCopy {
    /// Without the operator's namespace and values.
    pub index: Index,
    /// Without the replica counts.
    pub instances: Vec<InstanceCopy>,
    /// Names of the StorageRepositories that it uses.
    pub repositories: Vec<String>,
}

fn of_kind<'a>(all: &'a [Value], kind: &'a str) -> impl Iterator<Item = &'a Value> {
    all.iter().filter(move |object| object["kind"] == kind)
}

/// The copies for each Ready cluster, from all objects of the hub. A hub that is being rebuilt has none: they would
/// replace the complete ones that it is rebuilt from.
pub fn copies(all: &[Value]) -> Vec<SiteCopy> {
    if all.iter().any(|o| !annotation(o, RECOVERING).is_empty()) {
        return Vec::new();
    }
    of_kind(all, "Cluster")
        .filter(|cluster| cluster["status"]["status"] == "Ready")
        .map(|cluster| (cluster, for_site(all, name(cluster))))
        // Its copies are about to be withdrawn.
        .filter(|(cluster, copy)| !(is_deleted(cluster) && copy.repositories.is_empty()))
        .map(|(_, copy)| copy)
        .collect()
}

fn pair(config: &Value) -> [&str; 2] {
    ["sourceCluster", "targetCluster"].map(|side| text(&config["spec"][side]))
}

fn repository(config: &Value) -> &str {
    match text(&config["spec"]["storageRepository"]) {
        "" => "default",
        named => named,
    }
}

fn for_site(all: &[Value], cluster: &str) -> SiteCopy {
    let configs =
        Vec::from_iter(of_kind(all, "DisasterConfig").filter(|c| pair(c).contains(&cluster)));
    let instances = Vec::from_iter(of_kind(all, "DisasterInstance").filter(|instance| {
        !is_deleted(instance)
            && configs
                .iter()
                .any(|c| instance["spec"]["config"] == name(c))
    }));
    let is_shared = |object: &&Value| match (text(&object["kind"]), name(object)) {
        ("Cluster", own) => own == cluster || configs.iter().any(|c| pair(c).contains(&own)),
        ("StorageRepository", own) => configs.iter().any(|c| repository(c) == own),
        ("DisasterConfig", _) => pair(object).contains(&cluster),
        ("DisasterGroup", _) => items(&object["spec"]["levels"])
            .flat_map(items)
            .any(|member| instances.iter().any(|i| *member == name(i))),
        (kind, _) => matches!(kind, "DisasterPolicy" | "OperatorRuntimeConfig"),
    };
    let with_syncs = |instance: &&Value| {
        let own = [names::data_sync, names::resource_sync].map(|of| of(name(instance)));
        let syncs = ["DataSync", "ResourceSync"].into_iter().zip(&own);
        let syncs = syncs.filter_map(|(kind, own)| of_kind(all, kind).find(|s| name(s) == own));
        // Those of an earlier instance of this name say nothing of this one's standby.
        let is_own = |sync: &&Value| {
            items(&sync["metadata"]["ownerReferences"])
                .all(|owner| owner["uid"] == instance["metadata"]["uid"])
        };
        InstanceCopy {
            instance: manifest(instance),
            syncs: syncs.filter(is_own).map(manifest).collect(),
            replicas: None,
        }
    };
    let mut repositories = Vec::from_iter(configs.iter().map(|c| repository(c).to_owned()));
    repositories.sort();
    repositories.dedup();
    SiteCopy {
        index: Index {
            cluster: cluster.into(),
            objects: all.iter().filter(is_shared).map(manifest).collect(),
            instances: instances.iter().map(|i| name(i).into()).collect(),
            ..Index::default()
        },
        instances: instances.iter().map(with_syncs).collect(),
        repositories,
    }
}

/// An object as a new hub gets it: without credentials, and with the status that cannot be observed again.
fn manifest(object: &Value) -> Value {
    // Other tools' annotations can repeat the spec with its credentials, as kubectl's does.
    let is_own = |key: &str| {
        let is_testudos = key.split_once('/').is_some_and(|(group, _)| group == GROUP);
        (is_testudos && key != EPOCH) || key == farshore_common::inventory::ACCEPT
    };
    let mut copy = portable(object, is_own, |_| false);
    let status = &object["status"];
    let mut by_reference = |inline: &[&str], reference: &str, suffix: &str| {
        copy["spec"] = only(&object["spec"], |key| !inline.contains(&key));
        if copy["spec"][reference].is_null() {
            copy["spec"][reference] =
                json!({"name": derived(name(object), &format!("-{suffix}"), NAME_LIMIT)});
        }
    };
    match text(&object["kind"]) {
        "Cluster" => {
            let inline = ["kubeConfig", "token", "endpoint"];
            by_reference(&inline, "kubeConfigSecretRef", "kubeconfig");
            let kept = [
                "clusterUID",
                "replacedTime",
                "veleroInstallIgnored",
                "staleMarks",
            ];
            copy["status"] = only(status, |key| kept.contains(&key));
        }
        "StorageRepository" => {
            by_reference(&["accessKey", "secretKey"], "credentialSecretRef", "keys");
        }
        "DisasterInstance" => copy["status"] = roles(status),
        "DataSync" | "ResourceSync" => copy["status"] = results(status),
        _ => {}
    }
    copy
}

fn roles(status: &Value) -> Value {
    const KEPT: [&str; 13] = [
        "primaryCluster",
        "secondaryCluster",
        "standbyLock",
        "standbyUnlockTime",
        "clusterToStop",
        "scopeHash",
        "scopeChangeTime",
        "recoveryPoints",
        "lostRecoveryPoints",
        "recoveryPointsSince",
        "recoveryPointClaims",
        "onDemandPoints",
        "restoringPoint",
    ];
    let mut kept = only(status, |key| KEPT.contains(&key));
    if let Some(overlap) = items(&status["conditions"]).find(|c| c["type"] == OVERLAP) {
        kept["conditions"] = json!([overlap]);
    }
    kept
}

/// A run in progress ends with its hub, whose AppBackup and AppRestore it needs.
fn results(status: &Value) -> Value {
    let mut kept = only(status, |key| {
        !matches!(
            key,
            "run" | "state" | "reason" | "message" | "obstacle" | "history" | "progress"
        )
    });
    if let Some(last) = items(&status["history"]).last() {
        kept["history"] = json!([last]);
        kept["state"] = json!(match text(&last["status"]) {
            "Failed" => "Failed",
            _ => "Ready",
        });
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hub() -> Vec<Value> {
        let applied = json!({"kubectl.kubernetes.io/last-applied-configuration": "hidden"});
        let cluster = |name: &str| json!({"kind": "Cluster", "metadata": {"name": name, "annotations": applied}, "spec": {"token": "hidden", "kubeConfig": "hidden"}, "status": {"status": "Ready"}});
        vec![
            cluster("east"),
            cluster("west"),
            cluster("north"),
            json!({"kind": "StorageRepository", "metadata": {"name": "default"}, "spec": {"accessKey": "hidden", "secretKey": "hidden"}}),
            json!({"kind": "DisasterConfig", "metadata": {"name": "c"}, "spec": {"sourceCluster": "east", "targetCluster": "west"}}),
            json!({"kind": "DisasterInstance", "metadata": {"name": "shop"}, "spec": {"config": "c"}}),
        ]
    }

    #[test]
    fn a_site_gets_its_own_pairs_without_inline_credentials() {
        let all = copies(&hub());
        let sizes = all
            .iter()
            .map(|c| (c.index.objects.len(), c.instances.len()));
        assert_eq!(Vec::from_iter(sizes), [(4, 1), (4, 1), (1, 0)]);
        let written = json!(all[0].index).to_string();
        assert!(!written.contains("hidden"), "{written}");
        assert!(written.contains("west-kubeconfig") && written.contains("default-keys"));
    }

    #[test]
    fn a_hub_that_is_being_rebuilt_writes_no_copy() {
        let mut all = hub();
        all[0]["metadata"]["annotations"][RECOVERING] = "true".into();
        assert_eq!(copies(&all), []);
    }
}
