//! Tries each entry of the table on an API server, as a user without its permission and with it. The kinds have no schemas here,
//! so that an object needs only the field in question.

use farshore_apiserver::{ApiServer, Options};
use farshore_chart::{PROTECTIONZONE_CONTROLLER, Release, olm_policy, overlay};
use farshore_site_recovery_api::meta::labels::MIRROR;
use kube::api::{ApiResource, DeleteParams, DynamicObject, Patch, PatchParams, PostParams};
use kube::{Api, Client};
use serde_json::{Value, json};

use crate::reach::policy::{REQUESTED_BY, REQUESTED_GENERATION, REQUESTER_CHECKED};
use crate::reach::table::{
    Check, Name, Namespace, Permission, Requester, Segment, Table, plural_and_group,
};

const RBAC: &str = "rbac.authorization.k8s.io";
/// The namespace of the objects, and the one that they reach.
const OWN: &str = "team";
const OTHER: &str = "payroll";
const RELEASE: &str = "system";
const RAMEN_OPS: &str = "ramen-ops";

/// One user's view of one kind.
struct Objects {
    api: Api<DynamicObject>,
    resource: ApiResource,
}

impl Objects {
    async fn create(&self, name: &str, mut object: Value) -> kube::Result<DynamicObject> {
        object["apiVersion"] = json!(self.resource.api_version);
        object["kind"] = json!(self.resource.kind);
        object["metadata"]["name"] = json!(name);
        let object = serde_json::from_value(object).unwrap();
        self.api.create(&PostParams::default(), &object).await
    }

    async fn patch(&self, name: &str, patch: &Value) -> kube::Result<DynamicObject> {
        let (params, merge) = (PatchParams::default(), Patch::Merge(patch));
        if patch["status"].is_object() {
            self.api.patch_status(name, &params, &merge).await
        } else {
            self.api.patch(name, &params, &merge).await
        }
    }
}

/// A cluster with one chart's policy, as its default values give it.
struct Cluster {
    server: ApiServer,
}

impl Cluster {
    async fn new(table: &Table, chart: &str) -> Self {
        let server = ApiServer::new(Options {
            rbac: true,
            ..Options::default()
        });
        let cluster = Self { server };
        for name in [OWN, OTHER, RELEASE, RAMEN_OPS] {
            cluster
                .add("namespaces", "Namespace", "", name, json!({}))
                .await;
        }
        for resource in table.charts[chart].keys() {
            let (plural, group) = plural_and_group(resource);
            let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
            let spec = json!({
                "group": group, "scope": "Namespaced", "names": {"plural": plural, "kind": kind_of(resource)},
                "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}, "subresources": {"status": {}}}],
            });
            let definitions = "customresourcedefinitions.apiextensions.k8s.io";
            let kind = "CustomResourceDefinition";
            cluster
                .add(definitions, kind, "", resource, json!({"spec": spec}))
                .await;
        }
        let (chart, release) = (
            crate::reach::chart(chart)
                .unwrap()
                .with_registry("farshore"),
            Release::new(RELEASE, "r"),
        );
        for manifest in chart.render(&release, &json!({})).unwrap() {
            let name = manifest["metadata"]["name"].as_str().unwrap();
            if name.ends_with("-reach") {
                cluster.add_policy(&manifest).await;
            }
        }
        cluster
    }

    /// Adds an admission policy or its binding.
    async fn add_policy(&self, manifest: &Value) {
        let name = manifest["metadata"]["name"].as_str().unwrap();
        let kind = manifest["kind"].as_str().unwrap();
        let plural = match kind {
            "ValidatingAdmissionPolicy" => "validatingadmissionpolicies",
            _ => "validatingadmissionpolicybindings",
        };
        let resource = format!("{plural}.admissionregistration.k8s.io");
        self.add(&resource, kind, "", name, manifest.clone()).await;
    }

    fn objects(&self, token: &str, resource: &str, kind: &str, namespace: &str) -> Objects {
        let (plural, group) = plural_and_group(resource);
        let resource = ApiResource {
            group: group.into(),
            version: "v1".into(),
            api_version: format!("{group}/v1").trim_start_matches('/').into(),
            kind: kind.into(),
            plural: plural.into(),
        };
        let client = Client::new(self.server.service(Some(token)), "default");
        let api = match namespace {
            "" => Api::all_with(client, &resource),
            namespace => Api::namespaced_with(client, namespace, &resource),
        };
        Objects { api, resource }
    }

    async fn add(&self, resource: &str, kind: &str, namespace: &str, name: &str, object: Value) {
        let objects = self.objects(&self.server.admin_token(), resource, kind, namespace);
        objects.create(name, object).await.unwrap();
    }

    fn admin(&self, resource: &str) -> Objects {
        self.objects(
            &self.server.admin_token(),
            resource,
            &kind_of(resource),
            OWN,
        )
    }

    /// An empty namespace stands for all.
    async fn grant(&self, user: &str, name: &str, namespace: &str, rule: Value) {
        let (name, role) = (format!("{user}-{name}"), json!({"rules": [rule]}));
        self.add(
            &format!("clusterroles.{RBAC}"),
            "ClusterRole",
            "",
            &name,
            role,
        )
        .await;
        let binding = json!({
            "roleRef": {"apiGroup": RBAC, "kind": "ClusterRole", "name": name},
            "subjects": [{"apiGroup": RBAC, "kind": "User", "name": user}],
        });
        let kind = if namespace.is_empty() {
            "ClusterRoleBinding"
        } else {
            "RoleBinding"
        };
        let resource = format!("{}s.{RBAC}", kind.to_lowercase());
        self.add(&resource, kind, namespace, &name, binding).await;
    }

    /// A user who may do only this with a kind and its status, in the objects' namespace.
    async fn user(&self, user: &str, resource: &str, verbs: &[&str]) -> Objects {
        let (plural, group) = plural_and_group(resource);
        let rule = json!({"apiGroups": [group], "resources": [plural, format!("{plural}/status")], "verbs": verbs});
        self.grant(user, "writes", OWN, rule).await;
        let token = self.server.issue_token(user, &[]);
        self.objects(&token, resource, &kind_of(resource), OWN)
    }

    async fn permit(&self, user: &str, permission: &Permission, own_resource: &str) {
        let (plural, group) =
            plural_and_group(permission.resource.as_deref().unwrap_or(own_resource));
        let resource = match &permission.subresource {
            Some(subresource) => format!("{plural}/{subresource}"),
            None => plural.into(),
        };
        let mut rule =
            json!({"apiGroups": [group], "resources": [resource], "verbs": [permission.verb]});
        if permission.name == Name::Value {
            rule["resourceNames"] = json!([OTHER]);
        }
        let namespace = match permission.namespace {
            Namespace::Own => OWN,
            Namespace::Value => OTHER,
            Namespace::Release => RELEASE,
            Namespace::RamenOps => RAMEN_OPS,
            Namespace::All => "",
        };
        self.grant(user, "reaches", namespace, rule).await;
    }
}

fn kind_of(resource: &str) -> String {
    format!("Of{}", plural_and_group(resource).0)
}

/// An object that has this value in the checked field.
fn with_value(check: &Check, value: Value) -> Value {
    let nest = |inner, segment: &Segment| match *segment {
        Segment::Field(name) | Segment::Key(name) => json!({name: inner}),
        Segment::Items => json!([inner]),
    };
    let mut object = check.segments().iter().rev().fold(value, nest);
    if let Some(beside) = &check.beside {
        overlay(&mut object, beside);
    }
    object
}

#[track_caller]
fn assert_refused(result: kube::Result<DynamicObject>, words: &str) {
    let said = result.map_or_else(|error| error.to_string(), |_| "admitted".into());
    assert!(said.contains(words), "{said}\nlacks: {words}");
}

async fn try_check(table: &Table, cluster: &Cluster, resource: &str, check: &Check, id: &str) {
    let what = format!("{resource} {}", check.field);
    let refusal = format!("to set {}, you need", check.field.trim_end_matches("[]"));
    let reaching = with_value(check, check.example.clone().unwrap_or(json!(OTHER)));
    let needs = Vec::from_iter(check.needs.iter().map(|it| table.permission(it).unwrap()));
    let admin = cluster.admin(resource);
    // Another check may cover the field that holds this one.
    let holders = table
        .charts
        .values()
        .filter_map(|kinds| kinds.get(resource));
    let holder = holders
        .flat_map(|kind| &kind.checked)
        .find(|other| check.field.starts_with(&format!("{}.", other.field)));
    let new_user = async |name: &str, verbs: &[&str]| {
        let user = cluster.user(name, resource, verbs).await;
        if let Some(holder) = holder {
            let rule = table.permission(&holder.needs[0]).unwrap();
            let (plural, group) = plural_and_group(rule.resource.as_deref().unwrap());
            let rule = json!({"apiGroups": [group], "resources": [plural], "verbs": [rule.verb]});
            cluster.grant(name, "holds", OWN, rule).await;
        }
        user
    };

    let is_own_creation = |it: &&Permission| {
        (it.verb.as_str(), it.resource.as_deref()) == ("create", Some(resource))
            && it.namespace == Namespace::Own
    };
    if !check.is_in_status() && !needs.iter().any(is_own_creation) {
        let creator = new_user(&format!("{id}-creator"), &["create"]).await;
        assert_refused(creator.create(id, reaching.clone()).await, &refusal);
    }

    let editor = new_user(id, &["patch"]).await;
    admin.create(id, json!({})).await.unwrap();
    assert_refused(editor.patch(id, &reaching).await, &refusal);
    if needs.iter().any(|it| it.namespace == Namespace::Value) {
        editor
            .patch(id, &with_value(check, json!(OWN)))
            .await
            .expect(&what);
    }
    if check.condition.is_some() && check.beside.is_some() {
        let mut unconditional = reaching.clone();
        let beside = check
            .beside
            .iter()
            .flat_map(|it| it["spec"].as_object())
            .flatten();
        for (field, _) in beside {
            unconditional["spec"][field] = Value::Null;
        }
        editor.patch(id, &unconditional).await.expect(&what);
        assert_refused(editor.patch(id, &reaching).await, &refusal);
    }

    // What is stored stays editable, so that it can fail over.
    admin.patch(id, &reaching).await.expect(&what);
    let failover = json!({"spec": {"action": "Failover"}});
    editor.patch(id, &failover).await.expect(&what);
    if check.anew.is_some() {
        let renewal = check.renewal.as_ref().expect(&what);
        assert_refused(editor.patch(id, renewal).await, &refusal);
    }

    for (index, permission) in needs.iter().enumerate() {
        let name = format!("{id}-{index}");
        let user = new_user(&name, &["patch"]).await;
        cluster.permit(&name, permission, resource).await;
        admin.create(&name, json!({})).await.unwrap();
        user.patch(&name, &reaching).await.expect(&what);
    }
}

#[tokio::test(start_paused = true)]
async fn each_checked_field_needs_its_permission() {
    let table = Table::read().unwrap();
    for (chart, kinds) in &table.charts {
        let cluster = Cluster::new(&table, chart).await;
        let checks = kinds
            .iter()
            .flat_map(|(resource, kind)| kind.checked.iter().map(move |it| (resource, it)));
        for (index, (resource, check)) in checks.enumerate() {
            try_check(&table, &cluster, resource, check, &format!("case{index}")).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_names_no_one_but_its_caller() {
    let table = Table::read().unwrap();
    let annotated = |annotations: Value| json!({"metadata": {"annotations": annotations}});
    for (chart, kinds) in &table.charts {
        let cluster = Cluster::new(&table, chart).await;
        for (index, (resource, kind)) in kinds.iter().enumerate() {
            let Some(when) = kind.requester else { continue };
            let (alice, oscar) = (format!("alice{index}"), format!("oscar{index}"));
            let hers = cluster.user(&alice, resource, &["create", "patch"]).await;
            let his = cluster.user(&oscar, resource, &["create", "patch"]).await;
            let by = |user: &str, checked: &str| {
                annotated(json!({REQUESTED_BY: user, REQUESTER_CHECKED: checked}))
            };
            let plain = his.create("plain", json!({})).await.unwrap();
            if when == Requester::AtCreation {
                hers.create("hers", by(&alice, "true")).await.unwrap();
                assert_refused(his.create("copy", by(&alice, "true")).await, REQUESTED_BY);
                assert_refused(his.patch("plain", &by(&alice, "true")).await, REQUESTED_BY);
                assert_refused(his.patch("hers", &by(&oscar, "true")).await, REQUESTED_BY);
                let abort = json!({"spec": {"abort": true}});
                his.patch("hers", &abort).await.unwrap();
                continue;
            }
            let uid = plain.metadata.uid.unwrap();
            assert_refused(his.patch("plain", &by(&alice, &uid)).await, REQUESTED_BY);
            hers.patch("plain", &by(&alice, &uid)).await.unwrap();
            let later = annotated(json!({REQUESTED_GENERATION: "9"}));
            assert_refused(his.patch("plain", &later).await, REQUESTED_BY);
            let failover = json!({"spec": {"action": "Failover"}});
            his.patch("plain", &failover).await.unwrap();
            his.patch("plain", &by(&oscar, &uid)).await.unwrap();
            his.create("restored", by(&alice, &uid)).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn what_olm_grants_in_every_namespace_writes_no_zone_drbd_resource_or_mirror() {
    const GROUP: &str = "siterecovery.trilio.io";
    const REFUSAL: &str = "the roles admin and edit do not cover";
    let cluster = Cluster::new(&Table::read().unwrap(), PROTECTIONZONE_CONTROLLER).await;
    for manifest in olm_policy().unwrap() {
        cluster.add_policy(&manifest).await;
    }
    let mirror = json!({"metadata": {"labels": {MIRROR: "true"}}});
    let unlabel = json!({"metadata": {"labels": {MIRROR: null}}});
    for plural in ["protectionzones", "drbdresources", "protectiongroups"] {
        let resource = format!("{plural}.{GROUP}");
        let user = async |name: &str, namespace: &str, verb: &str| {
            let rule = json!({"apiGroups": [GROUP], "resources": [plural], "verbs": [verb]});
            cluster.grant(name, plural, namespace, rule).await;
            let token = cluster.server.issue_token(name, &[]);
            cluster.objects(&token, &resource, &kind_of(&resource), OWN)
        };
        let tenant = user("tenant", OWN, "*").await;
        assert_refused(tenant.create("a", mirror.clone()).await, REFUSAL);
        // As the processes and `site-recovery-zone-admin`.
        let with_status = cluster.user(plural, &resource, &["create", "patch"]).await;
        with_status.create("a", mirror.clone()).await.unwrap();
        if plural == "protectionzones" {
            continue;
        }
        assert_refused(tenant.patch("a", &unlabel).await, REFUSAL);
        let params = DeleteParams::default();
        let refusal = tenant.api.delete("a", &params).await.unwrap_err();
        assert!(refusal.to_string().contains(REFUSAL), "{refusal}");
        let collector = user("collector", "", "delete").await;
        collector.api.delete("a", &params).await.unwrap();
        if plural == "protectiongroups" {
            tenant.create("of-the-hub", json!({})).await.unwrap();
            assert_refused(tenant.patch("of-the-hub", &mirror).await, REFUSAL);
        }
    }
}
