use std::sync::Arc;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Value, json};

use super::*;
use crate::object::text;

const SCC: &str = "SecurityContextConstraints";

fn is_namespaced(kind: &str) -> bool {
    !kind.starts_with("Cluster") && kind != SCC
}

fn object(api_version: &str, kind: &str, name: &str, mut rest: Value) -> Value {
    (rest["apiVersion"], rest["kind"]) = (json!(api_version), json!(kind));
    rest["metadata"]["name"] = json!(name);
    if is_namespaced(kind) {
        rest["metadata"]["namespace"] = json!("shop");
    }
    rest
}

fn resource(object: &Value) -> Resource {
    let kind = text(&object["kind"]);
    let plural = format!("{}s", kind.to_lowercase());
    Resource {
        api_version: text(&object["apiVersion"]).into(),
        kind: kind.into(),
        plural: plural
            .replace("sss", "sses")
            .replace("cys", "cies")
            .replace("tss", "ts"),
        is_namespaced: is_namespaced(kind),
    }
}

/// A cluster that serves the kinds of [`shop`].
fn inventory_with(objects: &[Value], unread: &[Resource]) -> Inventory {
    let rules = Rules::built_in();
    let items = objects.iter().filter_map(|it| {
        let resource = Arc::new(resource(it));
        Item::read(&resource, rules.get(&resource.name()), it).map(Arc::new)
    });
    let (inside, outside): (Vec<_>, Vec<_>) = items.partition(|it| it.resource.is_namespaced);
    let discovery = Discovery {
        readable: shop().iter().map(resource).collect(),
        unread: unread.into(),
        ..Discovery::default()
    };
    let site = Arc::new(Site::new(discovery, outside));
    Inventory::new(site, ["shop".into()].into(), inside, Timestamp::UNIX_EPOCH)
}

fn inventory(objects: &[Value]) -> Inventory {
    inventory_with(objects, &[])
}

fn service(name: &str, address: &str) -> Value {
    let spec = json!({"selector": {"app": name}, "clusterIP": address, "ports": [{"port": 80}]});
    let rest = json!({"metadata": {"labels": {"of": name}}, "spec": spec});
    object("v1", "Service", name, rest)
}

fn ingress(service: &str, host: &str) -> Value {
    let paths = json!([{"backend": {"service": {"name": service}}}]);
    let spec = json!({"tls": [{"secretName": "tls"}], "rules": [{"host": host, "http": {"paths": paths}}]});
    let rest = json!({"spec": spec});
    object("networking.k8s.io/v1", "Ingress", service, rest)
}

fn binding(kind: &str, name: &str, subject: Value) -> Value {
    let rest = json!({"roleRef": {"kind": "ClusterRole", "name": "reader"}, "subjects": [subject]});
    object("rbac.authorization.k8s.io/v1", kind, name, rest)
}

fn account(name: &str) -> Value {
    json!({"kind": "ServiceAccount", "name": name, "namespace": "shop"})
}

/// A VM `db` and a Deployment `web` in one namespace.
fn shop() -> Vec<Value> {
    let template = |app: &str, spec: Value| json!({"spec": {"template": {"metadata": {"labels": {"app": app}}, "spec": spec}}});
    let pod = json!({"serviceAccountName": "web", "containers": [{"envFrom": [{"configMapRef": {"name": "web"}}]}]});
    let policy = |name: &str, selector: Value| {
        let rest = json!({"spec": {"podSelector": selector}});
        object("networking.k8s.io/v1", "NetworkPolicy", name, rest)
    };
    let custom = |kind: &str, name: &str, spec: Value| {
        object("example.com/v1", kind, name, json!({"spec": spec}))
    };
    let owner = json!([{"kind": "Firewall", "name": "edge", "controller": true}]);
    let certificate = json!({"spec": {"secretName": "tls"}});
    let (rbac, team) = (
        "rbac.authorization.k8s.io/v1",
        json!({"kind": "Group", "name": "dba"}),
    );
    vec![
        object(
            "kubevirt.io/v1",
            "VirtualMachine",
            "db",
            template("db", json!({})),
        ),
        object("apps/v1", "Deployment", "web", template("web", pod)),
        service("db", "10.0.0.1"),
        service("web", "10.0.0.2"),
        ingress("db", "db.example"),
        ingress("web", "web.example"),
        object("cert-manager.io/v1", "Certificate", "tls", certificate),
        policy("deny-all", json!({})),
        policy("of-web", json!({"matchLabels": {"app": "web"}})),
        policy("of-none", json!({"matchLabels": {"app": "gone"}})),
        object("v1", "ConfigMap", "web", json!({})),
        object("v1", "ConfigMap", "unused", json!({})),
        object("v1", "ConfigMap", "kube-root-ca.crt", json!({})),
        custom("Firewall", "edge", json!({"allow": "192.0.2.0/24"})),
        custom(
            "Probe",
            "db",
            json!({"selector": {"matchLabels": {"of": "db"}}}),
        ),
        custom(
            "Probe",
            "web",
            json!({"targetRef": {"kind": "Deployment", "name": "web"}}),
        ),
        object(
            "example.com/v1",
            "Probe",
            "made",
            json!({"metadata": {"ownerReferences": owner}}),
        ),
        binding("RoleBinding", "team", team),
        binding("ClusterRoleBinding", "web", account("web")),
        binding(
            "ClusterRoleBinding",
            "other",
            json!({"kind": "User", "name": "ann"}),
        ),
        object(rbac, "ClusterRole", "reader", json!({"rules": []})),
        object(rbac, "ClusterRole", "unrelated", json!({"rules": []})),
    ]
}

fn names(entries: &[Entry]) -> Vec<String> {
    Vec::from_iter(entries.iter().map(|it| format!("{}/{}", it.kind, it.name)))
}

fn members_of(all: &Inventory, kind: &str) -> Vec<String> {
    names(&all.entries(all.members(all.items().filter(|it| it.id.kind == kind))))
}

#[test]
fn a_vm_has_what_leads_to_it_and_what_applies_to_its_namespace() {
    assert_eq!(
        members_of(&inventory(&shop()), "VirtualMachine"),
        [
            "Certificate/tls",
            "ClusterRole/reader",
            "Firewall/edge",
            "Ingress/db",
            "NetworkPolicy/deny-all",
            "Probe/db",
            "RoleBinding/team",
            "Service/db",
            "VirtualMachine/db",
        ]
    );
}

#[test]
fn a_deployment_has_the_bindings_of_its_account() {
    let members = members_of(&inventory(&shop()), "Deployment");
    for own in ["ClusterRoleBinding/web", "ConfigMap/web", "Probe/web"] {
        assert!(members.contains(&own.into()), "{members:?}");
    }
    assert!(!members.iter().any(|it| it.ends_with("/db")), "{members:?}");
}

#[test]
fn a_whole_namespace_has_all_but_what_is_derived_or_the_clusters_own() {
    let all = inventory(&shop());
    let members = names(&all.entries(all.all_members()));
    let each = shop().into_iter();
    let each = each.map(|it| format!("{}/{}", text(&it["kind"]), text(&it["metadata"]["name"])));
    assert_eq!(
        Vec::from_iter(each.filter(|it| !members.contains(it))),
        [
            "ConfigMap/kube-root-ca.crt",
            "Probe/made",
            "ClusterRoleBinding/other",
            "ClusterRole/unrelated"
        ]
    );
}

#[test]
fn an_application_has_the_custom_sccs_that_its_accounts_may_use() {
    let scc = |name: &str, rest: Value| object("security.openshift.io/v1", SCC, name, rest);
    let rule = json!({"resources": ["securitycontextconstraints"], "resourceNames": ["by-role", "anyuid"], "verbs": ["use"]});
    let role = json!({"rules": [rule]});
    let all = inventory(&[
        object("rbac.authorization.k8s.io/v1", "Role", "web", role),
        scc("anyuid", json!({})),
        scc("by-role", json!({})),
        scc(
            "by-user",
            json!({"users": ["system:serviceaccount:shop:web"]}),
        ),
        scc(
            "by-group",
            json!({"groups": ["system:serviceaccounts:shop"]}),
        ),
        scc(
            "other",
            json!({"users": ["system:serviceaccount:bank:web"]}),
        ),
    ]);
    let members = all.entries(all.all_members());
    let sccs = members.iter().filter(|it| it.kind == SCC);
    assert_eq!(
        Vec::from_iter(sccs.map(|it| it.name.as_str())),
        ["by-group", "by-role", "by-user"]
    );
}

fn states(source: &[Value], target: &Inventory) -> Vec<State> {
    let source = inventory(source);
    let found = target.differences(&source.entries(source.all_members()));
    found.into_iter().map(|it| it.state).collect()
}

#[test]
fn only_what_the_owner_chose_is_compared() {
    let of_web = |name: &str| binding("ClusterRoleBinding", name, account("web"));
    let source = [service("db", "10.0.0.1"), of_web("a"), ingress("db", "a")];
    let target = [service("db", "10.9.9.9"), of_web("b"), ingress("db", "a")];
    assert_eq!(states(&source, &inventory(&target)), []);
    let target = [service("db", "None"), ingress("db", "b")];
    assert_eq!(
        states(&source, &inventory(&target)),
        [State::Missing, State::Changed, State::Changed]
    );
}

#[test]
fn a_kind_that_was_not_read_is_no_finding_and_one_that_is_not_served_is() {
    let new = [object("example.org/v1", "Novelty", "one", json!({}))];
    assert_eq!(states(&new, &inventory(&[])), [State::Unserved]);
    assert_eq!(states(&new, &inventory_with(&[], &[resource(&new[0])])), []);
}

#[test]
fn the_proposed_command_accepts_what_the_message_names() {
    let (east, west) = (
        inventory(&[service("db", ""), ingress("db", "a")]),
        inventory(&[ingress("db", "b"), ingress("old", "c")]),
    );
    let mut found = west.differences(&east.entries(east.all_members()));
    found.extend(west.leftovers(west.all_members(), &east));
    let message = |accepted: &str| {
        let own = json!({"namespace": "dr", "name": "db", "annotations": {ACCEPT: accepted}});
        let own: ObjectMeta = serde_json::from_value(own).unwrap();
        problem(&found, "west", "pr", &own).map(|it| it.to_string())
    };
    let all = "Role/*,Service/db,Ingress/db,Ingress/old";
    assert_eq!(
        message("Role/*").unwrap(),
        format!(
            "A failover would not carry every object: cluster west lacks Service shop/db; cluster west has another \
             Ingress shop/db; only cluster west has Ingress shop/old. Make the sites equal, or accept the difference \
             with the command. Run: kubectl -n dr annotate pr db --overwrite '{ACCEPT}={all}'"
        )
    );
    assert_eq!(message(all), None);
    assert_eq!(message(" service/shop/d* , Ingress"), None);
    assert!(message("Service/other/db,Ingress").is_some());
}

#[test]
fn a_missing_webhook_comes_with_a_warning_against_installing_it_as_it_is() {
    let message = |kind: &str, state| {
        let entry = Entry {
            kind: kind.into(),
            name: "nginx".into(),
            ..Entry::default()
        };
        let found = [Difference { state, entry }];
        let problem = problem(&found, "west", "pr", &ObjectMeta::default());
        problem.unwrap().to_string()
    };
    let warning = "give it failurePolicy Ignore";
    assert!(message("ValidatingWebhookConfiguration", State::Missing).contains(warning));
    assert!(message("MutatingWebhookConfiguration", State::Missing).contains(warning));
    assert!(!message("MutatingWebhookConfiguration", State::Changed).contains(warning));
    assert!(!message("ClusterRole", State::Missing).contains(warning));
}

#[test]
fn a_workload_names_what_controls_deploys_and_scales_it() {
    let labels =
        json!({"helm.toolkit.fluxcd.io/name": "web", "helm.toolkit.fluxcd.io/namespace": "flux"});
    let scaled = json!({"spec": {"scaleTargetRef": {"name": "web"}}});
    let all = inventory(&[
        object(
            "apps/v1",
            "Deployment",
            "web",
            json!({"metadata": {"labels": labels}}),
        ),
        object("keda.sh/v1alpha1", "ScaledObject", "queue", scaled),
    ]);
    assert_eq!(
        all.managers(all.items().next().unwrap()),
        [
            "is deployed by HelmRelease flux/web",
            "is scaled by ScaledObject shop/queue"
        ]
    );
}

#[test]
fn a_users_table_adds_to_the_built_in_one() {
    let table = "\u{feff}- resources: [services, '*.example.com']\r\n  class: local\r\n---\r\n";
    let rules = Rules::built_in().extended(table).unwrap();
    assert_eq!(rules.get("probes.eu.example.com").class, Class::Local);
    assert_eq!(rules.get("probes.example.org").class, Class::Unknown);
    let services = rules.get("services");
    assert!(services.class == Class::Local && !services.assigned.is_empty());
    assert_eq!(Rules::built_in().extended("").unwrap(), *Rules::built_in());
}

#[test]
fn a_wrong_table_is_refused_with_the_field() {
    for (table, error) in [
        ("- resources: [Pods]", "[0].resources[0]"),
        (
            "- {resources: [a.b], hold: [{path: /status/x, value: a}]}",
            "[0].hold[0].path",
        ),
        ("- {resources: [a.b], clas: local}", "clas"),
        ("- {resources: [a.b], class: unknown}", "unknown"),
    ] {
        let why = Rules::built_in().extended(table).unwrap_err();
        assert!(why.contains(error), "{why}");
    }
}
