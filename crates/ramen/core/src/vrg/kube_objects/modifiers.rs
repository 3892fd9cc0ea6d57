//! Velero's resource modifiers for a restore on OpenShift. They run after OADP's plugin, and undo two of its changes:
//!
//! - It drops a Route's host even if you have set it. Velero alone would keep even one in the other cluster's domain.
//! - It scales a DeploymentConfig with volumes to zero, because it expects that Velero restores its pods.

use farshore_common::digest;
use farshore_common::object::{find, name, namespace, uid};
use farshore_common::route::{Host, ROUTES};
use farshore_velero::kinds::BACKUP;
use serde_json::{Value, json};

use super::super::Observed;
use super::super::contents::Contents;
use super::velero;
use crate::kinds::CONFIG_MAP;

/// Velero's names for pods, in lower case.
const PODS: [&str; 4] = ["*", "po", "pod", "pods"];

/// The ConfigMap for the Restores of a Backup, unless they need none. It never changes, and is deleted with that Backup.
pub(super) fn config_map(o: &Observed, contents: &Contents, backup: &str) -> Option<Value> {
    let rules = rules(o, contents);
    if rules.is_empty() {
        return None;
    }
    let home = o.kube_objects.namespace();
    let owner = uid(find(&o.kube_objects.backups, home, backup)?);
    let text = json!({"version": "v1", "resourceModifierRules": rules}).to_string();
    let named = format!("ramen-modifiers-{}", digest::of(&json!([owner, text])));
    let mut metadata = velero::metadata(o, home, &named);
    metadata["ownerReferences"] = json!([
        {"apiVersion": BACKUP.api_version, "kind": BACKUP.kind, "name": backup, "uid": owner},
    ]);
    Some(CONFIG_MAP.manifest(json!({"metadata": metadata, "data": {"modifiers.yaml": text}})))
}

fn rules(o: &Observed, contents: &Contents) -> Vec<Value> {
    let mut all = Vec::new();
    // The plugin detaches a restored pod from its DeploymentConfig, which would start a second one on the same volume.
    let scales_up = !restores_pods(o, contents);
    for (resource, object) in contents.changed_by_oadp() {
        let spec = if *resource == ROUTES {
            match Host::read(object) {
                Some(Host::Generated) => json!({"host": null}),
                Some(Host::Edited(host)) => json!({"host": host}),
                None => continue,
            }
        } else if scales_up {
            json!({"replicas": object["spec"]["replicas"], "paused": object["spec"]["paused"]})
        } else {
            continue;
        };
        let conditions = json!({
            "groupResource": resource, "namespaces": [namespace(object)],
            "resourceNameRegex": format!("^{}$", name(object).replace('.', "\\.")),
        });
        let patch = json!({"spec": spec}).to_string();
        all.push(json!({"conditions": conditions, "mergePatches": [{"patchData": patch}]}));
    }
    all
}

fn restores_pods(o: &Observed, contents: &Contents) -> bool {
    let has_pods = |types: &[String]| {
        (types.iter()).any(|type_| PODS.iter().any(|it| type_.eq_ignore_ascii_case(it)))
    };
    o.restore_groups().any(|(group, _)| {
        if group.included.is_empty() {
            contents.has_pod_to_restore() && !has_pods(&group.excluded)
        } else {
            has_pods(&group.included)
        }
    })
}

#[cfg(test)]
mod tests {
    use farshore_common::object::{items, text};

    use super::*;
    use crate::vrg::inventory::tests::{captured, discovered, object};

    /// The patches for a capture.
    fn patches(objects: &[Value]) -> Vec<Value> {
        let mut o = discovered();
        let home = o.kube_objects.namespace().to_owned();
        let backup = json!({"metadata": {"namespace": home, "name": "backup", "uid": "7"}});
        o.kube_objects.backups.push(backup);
        let Some(map) = config_map(&o, &captured(objects).contents, "backup") else {
            return Vec::new();
        };
        assert_eq!(map["metadata"]["ownerReferences"][0]["uid"], "7");
        let parse = |json: &Value| serde_json::from_str::<Value>(text(json)).unwrap();
        let modifiers = parse(&map["data"]["modifiers.yaml"]);
        let rules = items(&modifiers["resourceModifierRules"]);
        Vec::from_iter(rules.map(|it| parse(&it["mergePatches"][0]["patchData"])["spec"].clone()))
    }

    #[test]
    fn a_route_keeps_an_edited_host_and_loses_a_generated_one() {
        let route = |mark: &str, host: &str| {
            let metadata = json!({"annotations": {"openshift.io/host.generated": mark}});
            let rest = json!({"metadata": metadata, "spec": {"host": host}});
            patches(&[object("route.openshift.io/v1", "Route", "web", rest)])
        };
        assert_eq!(route("true", "web-shop.apps.east"), [json!({"host": null})]);
        assert_eq!(
            route("true", "shop.example"),
            [json!({"host": "shop.example"})]
        );
        assert!(route("", "shop.example").is_empty());
    }

    #[test]
    fn a_deployment_config_keeps_its_replicas_unless_pods_are_restored() {
        let spec = json!({"spec": {"replicas": 2}});
        let config = object("apps.openshift.io/v1", "DeploymentConfig", "db", spec);
        let owned = json!({"metadata": {"ownerReferences": [{"uid": "db", "controller": true}]}});
        assert_eq!(
            patches(&[config.clone(), object("v1", "Pod", "db-1", owned)]),
            [json!({"replicas": 2, "paused": null})]
        );
        assert!(patches(&[config, object("v1", "Pod", "bare", json!({}))]).is_empty());
    }
}
