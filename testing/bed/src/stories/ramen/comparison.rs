//! Records what a product has made of the applications, as lines of facts, and compares both products' records.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context, ensure};
use serde_json::Value;

use super::apps::App;
use super::products::Product;
use crate::api::{Api, CORE, OCM, RAMEN, REPLICATION, items, name, namespace, text};
use crate::layout::{self, Cluster};
use crate::ramen_bed;
use crate::shell::{progress, until};

const MOMENTS: [&str; 4] = ["deployed", "relocated", "failed-over", "failed-back"];
const VELERO: &str = "/apis/velero.io/v1";
const ON_HUB: [(&str, &str); 4] = [
    (RAMEN, "drclusters drpolicies drplacementcontrols"),
    (OCM, "placements placementdecisions"),
    ("/apis/work.open-cluster-management.io/v1", "manifestworks"),
    (
        "/apis/view.open-cluster-management.io/v1beta1",
        "managedclusterviews",
    ),
];
const ON_SITES: [(&str, &str); 3] = [
    (RAMEN, "drclusterconfigs volumereplicationgroups"),
    (
        REPLICATION,
        "volumereplications volumegroupreplications volumegroupreplicationcontents",
    ),
    (CORE, "namespaces persistentvolumeclaims persistentvolumes"),
];
/// The fields whose values are compared, of whichever kind has them.
const FIELDS: &str = "/status/phase /status/progression /status/state /status/preferredDecision/clusterName /status/decisions/0/clusterName
    /status/decisions/1/clusterName /spec/replicationState /spec/action /spec/autoResync /spec/external /spec/source/selector
    /spec/volumeReplicationClass /spec/volumeReplicationClassName /spec/volumeGroupReplicationClassName /spec/csi/volumeHandle
    /spec/volumeGroupReplicationHandle /spec/persistentVolumeReclaimPolicy";

pub async fn record(product: Product, moment: &str, apps: &[App]) -> anyhow::Result<()> {
    // RamenDR reports Protected before a standby that waits for its Recipe has a state.
    let has_no_state = |fact: &&String| {
        fact.contains(" volumereplicationgroups ") && fact.ends_with("/status/state \"Unknown\"")
    };
    let lines = until("every VRG to report its state", async || {
        let all = Vec::from_iter(facts(apps).await?);
        match all.iter().find(has_no_state) {
            Some(fact) if moment == MOMENTS[0] => anyhow::bail!("{fact}"),
            _ => Ok(all),
        }
    })
    .await?;
    Ok(fs::write(file(product, moment), lines.join("\n"))?)
}

/// Fails on each fact that only one product has, unless `differences.txt` expects it.
pub fn compare() -> anyhow::Result<()> {
    let known = fs::read_to_string(layout::state().join("files/differences.txt"))?;
    let known: Vec<_> = known
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .collect();
    let (mut same, mut expected, mut others) = (0, 0, Vec::new());
    for moment in MOMENTS {
        let read = |product| -> anyhow::Result<BTreeSet<String>> {
            let text = fs::read_to_string(file(product, moment))
                .with_context(|| format!("{product:?} has no record \"{moment}\""))?;
            Ok(text.lines().map(Into::into).collect())
        };
        let (original, farshore) = (read(Product::Original)?, read(Product::Farshore)?);
        same += original.intersection(&farshore).count();
        for fact in original.symmetric_difference(&farshore) {
            let line = format!("{} {fact}", if original.contains(fact) { '-' } else { '+' });
            if known.iter().any(|pattern| matches(pattern, &line)) {
                expected += 1;
            } else {
                others.push(format!("{moment}: {line}"));
            }
        }
    }
    progress(&format!(
        "  {same} facts are the same, and {expected} differ as expected"
    ));
    ensure!(
        others.is_empty(),
        "only the original (-) or only Farshore (+) has:\n{}",
        others.join("\n")
    );
    Ok(())
}

/// After the DRPCs are gone, nothing of Ramen's is on or beside the applications, in Velero's namespace or in the stores.
pub async fn nothing_is_left(apps: &[App]) -> anyhow::Result<()> {
    until("Ramen to release everything", async || {
        let is_left = |fact: &String| {
            let words: Vec<_> = fact.split(' ').collect();
            let is_of_app = apps
                .iter()
                .any(|app| words[2].contains(&format!("{}-", app.name)));
            match words[1] {
                // A PlacementDecision belongs to its Placement, and keeps the application where it is.
                "drclusters" | "drpolicies" | "drclusterconfigs" | "namespaces"
                | "placementdecisions" => false,
                "manifestworks" | "managedclusterviews" => is_of_app && words[2].contains("-vrg-"),
                "persistentvolumeclaims" | "persistentvolumes" | "placements" => {
                    ["ramendr", "replication.storage", "Retain"]
                        .iter()
                        .any(|word| fact.contains(word))
                }
                _ => true,
            }
        };
        let mut left: Vec<_> = facts(apps).await?.into_iter().filter(is_left).collect();
        for site in Cluster::SITES {
            let api = Api::new(site, "admin").await?;
            for resource in ["backups", "restores", "backupstoragelocations"] {
                let objects = api.list(&format!("{VELERO}/{resource}")).await?;
                left.extend(
                    objects
                        .iter()
                        .map(|object| format!("{} {resource} {}", site.name(), name(object))),
                );
            }
        }
        ensure!(left.is_empty(), "these are left: {left:#?}");
        Ok(())
    })
    .await
}

fn file(product: Product, moment: &str) -> PathBuf {
    layout::state().join(format!("{moment}.{product:?}"))
}

/// Each line has a cluster, a resource, a name and one fact.
async fn facts(apps: &[App]) -> anyhow::Result<BTreeSet<String>> {
    let mut facts = BTreeSet::new();
    for cluster in Cluster::ALL {
        let api = Api::new(cluster, "admin").await?;
        let groups = if cluster == Cluster::Hub {
            &ON_HUB[..]
        } else {
            &ON_SITES
        };
        for (group, resources) in groups {
            for resource in resources.split(' ') {
                for object in api.list(&format!("{group}/{resource}")).await? {
                    if resource == "namespaces" && !apps.iter().any(|app| app.name == name(&object))
                    {
                        continue;
                    }
                    // A PersistentVolume's own name is a UID.
                    let named = object
                        .pointer("/spec/claimRef")
                        .map(|claim| (text(claim, "/namespace"), text(claim, "/name")));
                    let (namespace, name) = named.unwrap_or((namespace(&object), name(&object)));
                    let subject = format!("{} {resource} {namespace}/{name}", cluster.name());
                    facts.extend(
                        describe(&object)
                            .iter()
                            .map(|fact| without_uids(&format!("{subject} {fact}"))),
                    );
                }
            }
        }
        if cluster != Cluster::Hub {
            for key in ramen_bed::keys(cluster).await? {
                // Captures alternate between two folders, and Velero's files in them are its own affair.
                let key = key
                    .replace("/kube-objects/1/", "/kube-objects/0/")
                    .replace("--1--", "--0--");
                if !key.contains("/velero/") || key.ends_with("/velero-backup.json") {
                    facts.insert(without_uids(&format!(
                        "{} key {key} exists",
                        cluster.name()
                    )));
                }
            }
        }
    }
    Ok(facts)
}

fn describe(object: &Value) -> Vec<String> {
    let mut facts = vec!["exists".to_owned()];
    for kind in ["label", "annotation"] {
        let keys = object["metadata"][format!("{kind}s")]
            .as_object()
            .into_iter()
            .flatten();
        facts.extend(keys.map(|(key, _)| format!("{kind} {key}")));
    }
    facts.extend(
        items(object, "/metadata/finalizers")
            .iter()
            .map(|name| format!("finalizer {name}")),
    );
    facts.extend(
        items(object, "/metadata/ownerReferences")
            .iter()
            .map(|owner| format!("owner {}", owner["kind"])),
    );
    facts.extend(
        FIELDS
            .split_whitespace()
            .filter_map(|field| Some(format!("{field} {}", object.pointer(field)?))),
    );
    if text(object, "/apiVersion").starts_with("ramendr") {
        for condition in items(object, "/status/conditions") {
            let [kind, status, reason] =
                ["/type", "/status", "/reason"].map(|field| text(condition, field));
            facts.push(format!("condition {kind}={status}/{reason}"));
        }
    }
    facts
}

fn without_uids(text: &str) -> String {
    let is_uid = |word: &str| {
        let lengths = word.split('-').map(str::len);
        lengths.eq([8, 4, 4, 4, 12])
            && word
                .chars()
                .all(|digit| digit == '-' || digit.is_ascii_hexdigit())
    };
    match (0..text.len()).find(|&at| text.get(at..at + 36).is_some_and(is_uid)) {
        Some(at) => format!("{}UID{}", &text[..at], without_uids(&text[at + 36..])),
        None => text.into(),
    }
}

/// A `*` in the pattern stands for any text.
fn matches(pattern: &str, text: &str) -> bool {
    match pattern.split_once('*') {
        None => pattern == text,
        Some((start, pattern)) => text.strip_prefix(start).is_some_and(|rest| {
            (0..=rest.len()).any(|at| rest.get(at..).is_some_and(|end| matches(pattern, end)))
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_is_expected_only_if_the_whole_line_matches() {
        let line = without_uids("+ east key a/pvc-0b3c7a52-91f4-4d0e-8a77-5d1c2f3e4a5b exists");
        assert!(matches("+ * key */pvc-UID exists", &line));
        assert!(!matches("- * key *", &line));
        assert!(!matches("+ east key", &line));
    }
}
