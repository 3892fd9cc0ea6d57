//! The roles and bindings that every cluster has.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use serde_json::{Value, json};

use super::aggregate::rules_to_write;
use super::component_roles;

/// The ClusterRoles and ClusterRoleBindings that every cluster has: what everybody may do, and
/// `cluster-admin`, `admin`, `edit`, `view` and those of a cluster's parts for others to bind. A new server stores them;
/// from then on they are as their owner wants them.
pub fn default_objects() -> &'static [Value] {
    static OBJECTS: OnceLock<Vec<Value>> = OnceLock::new();
    OBJECTS.get_or_init(|| aggregate(build_default_objects()))
}

/// Writes the rules of aggregated roles, so that the controller finds them as they should be.
fn aggregate(mut objects: Vec<Value>) -> Vec<Value> {
    // What one of them gets, another gets from it.
    loop {
        let roles = objects.iter().filter(|o| o["kind"] == "ClusterRole");
        let roles: Vec<Value> = roles.cloned().collect();
        let mut all: Vec<&Value> = roles.iter().collect();
        all.sort_by_key(|r| r["metadata"]["name"].as_str());
        let mut settled = true;
        for object in &mut objects {
            if let Some(rules) = rules_to_write(object, &all) {
                object["rules"] = json!(rules);
                settled = false;
            }
        }
        if settled {
            return objects;
        }
    }
}

fn build_default_objects() -> Vec<Value> {
    const AUTHENTICATED: &str = "system:authenticated";
    const UNAUTHENTICATED: &str = "system:unauthenticated";
    let health = ["/healthz", "/livez", "/readyz", "/version", "/version/"];
    let discovery = [
        "/api",
        "/api/*",
        "/apis",
        "/apis/*",
        "/healthz",
        "/livez",
        "/openapi",
        "/openapi/*",
        "/readyz",
        "/version",
        "/version/",
    ];
    let urls = |urls: &[&str]| json!([{"verbs": ["get"], "nonResourceURLs": urls}]);
    let everything = json!([
        {"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]},
        {"verbs": ["*"], "nonResourceURLs": ["*"]},
    ]);
    let parts = component_roles::roles().into_iter();
    let parts = parts.map(|(name, rules)| cluster_role(name, Value::Array(rules), &[]));
    let mut objects = vec![
        cluster_role("cluster-admin", everything, &[]),
        cluster_role("system:discovery", urls(&discovery), &[]),
        cluster_role("system:public-info-viewer", urls(&health), &[]),
        cluster_role(
            "system:basic-user",
            json!([
                {"verbs": ["create"], "apiGroups": ["authorization.k8s.io"], "resources": ["selfsubjectaccessreviews", "selfsubjectrulesreviews"]},
                {"verbs": ["create"], "apiGroups": ["authentication.k8s.io"], "resources": ["selfsubjectreviews"]},
            ]),
            &[],
        ),
        aggregated("admin", &[]),
        aggregated("edit", &["admin"]),
        aggregated("view", &["edit"]),
        cluster_role("system:aggregate-to-admin", admin_rules(), &["admin"]),
        cluster_role("system:aggregate-to-edit", edit_rules(), &["edit"]),
        cluster_role("system:aggregate-to-view", view_rules(), &["view"]),
        cluster_role_binding("cluster-admin", &["system:masters"]),
        cluster_role_binding("system:discovery", &[AUTHENTICATED]),
        cluster_role_binding("system:basic-user", &[AUTHENTICATED]),
        cluster_role_binding(
            "system:public-info-viewer",
            &[AUTHENTICATED, UNAUTHENTICATED],
        ),
        cluster_role_binding(
            "system:service-account-issuer-discovery",
            &["system:serviceaccounts"],
        ),
    ];
    objects.extend(parts);
    objects.extend(controller(
        "generic-garbage-collector",
        json!([
            {"verbs": ["delete", "get", "list", "patch", "update", "watch"], "apiGroups": ["*"], "resources": ["*"]},
            {"verbs": ["create", "patch", "update"], "apiGroups": ["", "events.k8s.io"], "resources": ["events"]},
        ]),
    ));
    objects.extend(controller(
        "namespace-controller",
        json!([
            {"verbs": ["delete", "get", "list", "watch"], "apiGroups": [""], "resources": ["namespaces"]},
            {"verbs": ["update"], "apiGroups": [""], "resources": ["namespaces/finalize", "namespaces/status"]},
            {"verbs": ["delete", "deletecollection", "get", "list", "watch"], "apiGroups": ["*"], "resources": ["*"]},
        ]),
    ));
    objects
}

/// The role and the binding of a controller of the server. It is never authorized itself, but an admission policy may
/// ask what it is allowed.
fn controller(account: &str, rules: Value) -> [Value; 2] {
    let name = format!("system:controller:{account}");
    let mut binding = cluster_role_binding(&name, &[]);
    binding["subjects"] =
        json!([{"kind": "ServiceAccount", "name": account, "namespace": "kube-system"}]);
    [cluster_role(&name, rules, &[]), binding]
}

const READ: [&str; 3] = ["get", "list", "watch"];
const CHANGE: [&str; 5] = ["create", "delete", "deletecollection", "patch", "update"];
const ALL: [&str; 8] = [
    "create",
    "delete",
    "deletecollection",
    "get",
    "list",
    "patch",
    "update",
    "watch",
];

/// What `admin` may do beyond `edit`.
fn admin_rules() -> Value {
    json!([
        {"verbs": ["create"], "apiGroups": ["authorization.k8s.io"], "resources": ["localsubjectaccessreviews"]},
        {"verbs": ALL, "apiGroups": ["rbac.authorization.k8s.io"], "resources": ["rolebindings", "roles"]},
    ])
}

/// What `edit` may do beyond `view`, which sees no Secrets.
fn edit_rules() -> Value {
    json!([
        {"verbs": READ, "apiGroups": [""], "resources": ["pods/attach", "pods/exec", "pods/portforward", "pods/proxy", "secrets", "services/proxy"]},
        {"verbs": ["impersonate"], "apiGroups": [""], "resources": ["serviceaccounts"]},
        {"verbs": CHANGE, "apiGroups": [""], "resources": ["pods", "pods/attach", "pods/exec", "pods/portforward", "pods/proxy"]},
        {"verbs": ["create"], "apiGroups": [""], "resources": ["pods/eviction"]},
        {"verbs": CHANGE, "apiGroups": [""], "resources": ["configmaps", "events", "persistentvolumeclaims", "replicationcontrollers", "replicationcontrollers/scale", "secrets", "serviceaccounts", "services", "services/proxy"]},
        {"verbs": ["create"], "apiGroups": [""], "resources": ["serviceaccounts/token"]},
        {"verbs": CHANGE, "apiGroups": ["apps"], "resources": ["daemonsets", "deployments", "deployments/rollback", "deployments/scale", "replicasets", "replicasets/scale", "statefulsets", "statefulsets/scale"]},
        {"verbs": CHANGE, "apiGroups": ["autoscaling"], "resources": ["horizontalpodautoscalers"]},
        {"verbs": CHANGE, "apiGroups": ["batch"], "resources": ["cronjobs", "jobs"]},
        {"verbs": CHANGE, "apiGroups": ["extensions"], "resources": ["daemonsets", "deployments", "deployments/rollback", "deployments/scale", "ingresses", "networkpolicies", "replicasets", "replicasets/scale", "replicationcontrollers/scale"]},
        {"verbs": CHANGE, "apiGroups": ["policy"], "resources": ["poddisruptionbudgets"]},
        {"verbs": CHANGE, "apiGroups": ["networking.k8s.io"], "resources": ["ingresses", "networkpolicies"]},
        {"verbs": ALL, "apiGroups": ["coordination.k8s.io"], "resources": ["leases"]},
        {"verbs": CHANGE, "apiGroups": ["resource.k8s.io"], "resources": ["resourceclaims", "resourceclaimtemplates"]},
    ])
}

/// What `view` may read.
fn view_rules() -> Value {
    json!([
        {"verbs": READ, "apiGroups": [""], "resources": ["configmaps", "endpoints", "persistentvolumeclaims", "persistentvolumeclaims/status", "pods", "replicationcontrollers", "replicationcontrollers/scale", "serviceaccounts", "services", "services/status"]},
        {"verbs": READ, "apiGroups": [""], "resources": ["bindings", "events", "limitranges", "namespaces/status", "pods/log", "pods/status", "replicationcontrollers/status", "resourcequotas", "resourcequotas/status"]},
        {"verbs": READ, "apiGroups": [""], "resources": ["namespaces"]},
        {"verbs": READ, "apiGroups": ["discovery.k8s.io"], "resources": ["endpointslices"]},
        {"verbs": READ, "apiGroups": ["apps"], "resources": ["controllerrevisions", "daemonsets", "daemonsets/status", "deployments", "deployments/scale", "deployments/status", "replicasets", "replicasets/scale", "replicasets/status", "statefulsets", "statefulsets/scale", "statefulsets/status"]},
        {"verbs": READ, "apiGroups": ["autoscaling"], "resources": ["horizontalpodautoscalers", "horizontalpodautoscalers/status"]},
        {"verbs": READ, "apiGroups": ["batch"], "resources": ["cronjobs", "cronjobs/status", "jobs", "jobs/status"]},
        {"verbs": READ, "apiGroups": ["extensions"], "resources": ["daemonsets", "daemonsets/status", "deployments", "deployments/scale", "deployments/status", "ingresses", "ingresses/status", "networkpolicies", "replicasets", "replicasets/scale", "replicasets/status", "replicationcontrollers/scale"]},
        {"verbs": READ, "apiGroups": ["policy"], "resources": ["poddisruptionbudgets", "poddisruptionbudgets/status"]},
        {"verbs": READ, "apiGroups": ["networking.k8s.io"], "resources": ["ingresses", "ingresses/status", "networkpolicies"]},
        {"verbs": READ, "apiGroups": ["resource.k8s.io"], "resources": ["resourceclaims", "resourceclaims/status", "resourceclaimtemplates"]},
    ])
}

fn cluster_role(name: &str, rules: Value, aggregate_to: &[&str]) -> Value {
    let mut labels: BTreeMap<String, &str> = BTreeMap::new();
    for to in aggregate_to {
        labels.insert(label(to), "true");
    }
    labels.insert("kubernetes.io/bootstrapping".into(), "rbac-defaults");
    json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole",
        "metadata": {"name": name, "labels": labels}, "rules": rules,
    })
}

/// The label of the roles that are part of an aggregated one.
fn label(name: &str) -> String {
    format!("rbac.authorization.k8s.io/aggregate-to-{name}")
}

fn aggregated(name: &str, aggregate_to: &[&str]) -> Value {
    let selector = json!({"matchLabels": {label(name): "true"}});
    let mut role = cluster_role(name, json!([]), aggregate_to);
    role["aggregationRule"] = json!({"clusterRoleSelectors": [selector]});
    role
}

fn cluster_role_binding(name: &str, groups: &[&str]) -> Value {
    let subjects: Vec<Value> = groups
        .iter()
        .map(|g| json!({"kind": "Group", "apiGroup": "rbac.authorization.k8s.io", "name": g}))
        .collect();
    json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding",
        "metadata": {"name": name, "labels": {"kubernetes.io/bootstrapping": "rbac-defaults"}},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": name},
        "subjects": subjects,
    })
}
