//! Velero's resource modifiers for a restore on OpenShift. They run after OADP's plugin, and give the same result without it:
//!
//! - It drops a Route's host even if you have set it. Velero alone would keep even one in the other cluster's domain.
//! - It scales a DeploymentConfig with volumes to zero, and takes from its pods the labels by which Services select them.
//! - It leaves out [serving certificates](serving_certificate).

use farshore_common::object::{controller, find, items, label, name, namespace, path, uid};
use farshore_common::route::{Host, ROUTES};
use farshore_common::{digest, serving_certificate};
use farshore_velero::kinds::BACKUP;
use serde_json::{Value, json};

use super::super::Observed;
use super::super::contents::{
    Contents, DEPLOYMENT_CONFIGS, OF_DEPLOYMENT_CONFIG, has_restore_hook,
};
use super::velero;
use crate::kinds::{CONFIG_MAP, POD, SECRET};
use crate::recipe::Group;

/// Velero's names for pods and for DeploymentConfigs, in lower case.
const PODS: [&str; 4] = ["*", "po", "pod", "pods"];
const CONFIGS: [&str; 5] = [
    "*",
    "dc",
    "deploymentconfig",
    "deploymentconfigs",
    DEPLOYMENT_CONFIGS,
];
/// The UID of no object.
const NO_UID: &str = "00000000-0000-0000-0000-000000000000";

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
    for route in contents.of_openshift(ROUTES) {
        let host = match Host::read(route) {
            Some(Host::Generated) => Value::Null,
            Some(Host::Edited(host)) => json!(host),
            None => continue,
        };
        all.push(rule(ROUTES, route, &json!({"spec": {"host": host}})));
    }
    if o.has_user_ranges() {
        for secret in contents.of_openshift(SECRET.plural) {
            let owners = [serving_certificate::owner(secret)];
            let patch = json!({"metadata": {"ownerReferences": owners}});
            all.push(rule(SECRET.plural, secret, &patch));
        }
    }
    if !o.restore_groups().any(|(group, _)| takes(group, &CONFIGS)) {
        return all;
    }
    let restores_pods = o.restore_groups().any(|(group, _)| takes(group, &PODS));
    for config in contents.of_openshift(DEPLOYMENT_CONFIGS) {
        let pods = pods_of(contents, config);
        if restores_pods && pods.iter().copied().any(must_run) {
            let patch = json!({"metadata": {"labels": {OF_DEPLOYMENT_CONFIG: name(config)}}});
            all.extend(pods.iter().map(|pod| rule(POD.plural, pod, &patch)));
            continue;
        }
        let spec = &config["spec"];
        let patch = json!({"spec": {"replicas": spec["replicas"], "paused": spec["paused"]}});
        all.push(rule(DEPLOYMENT_CONFIGS, config, &patch));
        for pod in pods {
            if restores_pods && !has_restore_hook(pod) {
                all.push(rule(POD.plural, pod, &discard(config)));
            }
        }
    }
    all
}

fn rule(resource: &str, object: &Value, patch: &Value) -> Value {
    let conditions = json!({
        "groupResource": resource, "namespaces": [namespace(object)],
        "resourceNameRegex": format!("^{}$", name(object).replace('.', "\\.")),
    });
    json!({"conditions": conditions, "mergePatches": [{"patchData": patch.to_string()}]})
}

/// The patch for a pod that its DeploymentConfig replaces. Velero cannot leave out single objects, and two pods must not share a
/// volume. So this one is never scheduled, and is deleted because its owner does not exist.
fn discard(config: &Value) -> Value {
    let owner = json!({
        "apiVersion": "v1", "kind": "ReplicationController", "name": name(config), "uid": NO_UID, "controller": true,
    });
    let gates = json!([{"name": "ramendr.openshift.io/replaced"}]);
    json!({"metadata": {"ownerReferences": [owner]}, "spec": {"schedulingGates": gates}})
}

fn pods_of<'a>(contents: &'a Contents, config: &Value) -> Vec<&'a Value> {
    let mut all = contents.of_openshift(POD.plural);
    all.retain(|pod| {
        namespace(*pod) == namespace(config)
            && label(*pod, OF_DEPLOYMENT_CONFIG) == name(config)
            && controller(*pod).is_some_and(|owner| owner.kind == "ReplicationController")
    });
    all
}

/// Whether a restored pod must keep its PVC: Velero runs a hook in no other pod.
fn must_run(pod: &Value) -> bool {
    let is_claim = |volume: &Value| volume["persistentVolumeClaim"].is_object();
    has_restore_hook(pod) && items(&pod["spec"]["volumes"]).any(is_claim)
}

fn takes(group: &Group, names: &[&str]) -> bool {
    let has = |types: &[String]| {
        (types.iter()).any(|type_| names.iter().any(|it| type_.eq_ignore_ascii_case(it)))
    };
    if group.included.is_empty() {
        !has(&group.excluded)
    } else {
        has(&group.included)
    }
}

/// Names each DeploymentConfig whose restored pods run in place of its own.
pub(super) fn warnings(contents: &Contents, group: &Group) -> Vec<String> {
    let mut all = Vec::new();
    for config in contents.of_openshift(DEPLOYMENT_CONFIGS) {
        if takes(group, &PODS) && pods_of(contents, config).into_iter().any(must_run) {
            all.push(format!(
                "the pods of DeploymentConfig {} were restored for their hooks. If OADP has left it at zero replicas, delete them, then scale it up",
                path(config)
            ));
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use farshore_common::object::text;
    use farshore_common::users::UID_RANGE;

    use super::*;
    use crate::vrg::inventory::tests::{captured, discovered, object};

    /// The patches for a capture.
    fn patches(objects: &[Value]) -> Vec<Value> {
        patches_on(discovered(), objects)
    }

    fn patches_on(mut o: Observed, objects: &[Value]) -> Vec<Value> {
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
        Vec::from_iter(rules.map(|it| parse(&it["mergePatches"][0]["patchData"])))
    }

    #[test]
    fn a_route_keeps_an_edited_host_and_loses_a_generated_one() {
        let route = |mark: &str, host: &str| {
            let metadata = json!({"annotations": {"openshift.io/host.generated": mark}});
            let rest = json!({"metadata": metadata, "spec": {"host": host}});
            patches(&[object("route.openshift.io/v1", "Route", "web", rest)])
        };
        assert_eq!(
            route("true", "web-shop.apps.east"),
            [json!({"spec": {"host": null}})]
        );
        assert_eq!(
            route("true", "shop.example"),
            [json!({"spec": {"host": "shop.example"}})]
        );
        assert!(route("", "shop.example").is_empty());
    }

    #[test]
    fn a_deployment_config_gets_its_replicas_and_its_pod_runs_only_for_a_hook() {
        let spec = json!({"spec": {"replicas": 2}});
        let config = object("apps.openshift.io/v1", "DeploymentConfig", "db", spec);
        let owner = json!({"kind": "ReplicationController", "uid": "db-1", "controller": true});
        let rest = json!({
            "metadata": {"labels": {OF_DEPLOYMENT_CONFIG: "db"}, "ownerReferences": [owner]},
            "spec": {"volumes": [{"persistentVolumeClaim": {"claimName": "data"}}]},
        });
        let bare = object("v1", "Pod", "bare", json!({}));
        let mut all = [config, object("v1", "Pod", "db-1-a", rest), bare];
        let warned = |all: &[Value]| warnings(&captured(all).contents, &Group::default());

        let found = patches(&all);
        assert_eq!(found.len(), 2);
        assert_eq!(found[0], json!({"spec": {"replicas": 2, "paused": null}}));
        assert_eq!(found[1]["metadata"]["ownerReferences"][0]["uid"], NO_UID);
        assert_eq!(items(&found[1]["spec"]["schedulingGates"]).count(), 1);
        assert!(warned(&all).is_empty());

        all[1]["metadata"]["annotations"] = json!({"post.hook.restore.velero.io/command": "true"});
        let labelled = json!({"metadata": {"labels": {OF_DEPLOYMENT_CONFIG: "db"}}});
        assert_eq!(patches(&all), [labelled]);
        assert!(warned(&all)[0].contains("DeploymentConfig shop/db"));
    }

    #[test]
    fn a_serving_certificate_gets_the_service_of_its_source_as_owner_only_on_openshift() {
        let issued = json!({"metadata": {"annotations": {
            "service.alpha.openshift.io/originating-service-name": "web",
            "service.alpha.openshift.io/originating-service-uid": "east-1",
        }}});
        let secrets = [("tls", issued), ("password", json!({}))]
            .map(|(named, rest)| object("v1", "Secret", named, rest));
        assert!(patches(&secrets).is_empty());

        let mut o = discovered();
        let metadata = json!({"name": "shop", "annotations": {UID_RANGE: "5000/100"}});
        o.cluster_namespaces.push(json!({"metadata": metadata}));
        let owner = json!({"apiVersion": "v1", "kind": "Service", "name": "web", "uid": "east-1"});
        assert_eq!(
            patches_on(o, &secrets),
            [json!({"metadata": {"ownerReferences": [owner]}})]
        );
    }
}
