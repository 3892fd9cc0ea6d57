//! The controller as OLM runs it: with the bundle's permissions and environment, and nothing else applied.

use farshore_chart::APPLY_POLICIES;
use farshore_runtime::Process;
use farshore_site_recovery_api::ProtectionZone;
use farshore_site_recovery_api::meta::labels::MIRROR;
use k8s_openapi::api::admissionregistration::v1::ValidatingAdmissionPolicyBinding;
use k8s_openapi::api::core::v1::Namespace;
use kube::api::{DeleteParams, ListParams, PostParams};
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};

use crate::support::World;

const SERVICE_VERSION: &str = include_str!(
    "../../../../../deploy/olm/manifests/farshore-site-recovery.clusterserviceversion.yaml"
);

fn installation() -> Value {
    let version: Value = serde_saphyr::from_str(SERVICE_VERSION).unwrap();
    version["spec"]["install"]["spec"].clone()
}

/// Returns the token of a new user, who has these rules in a namespace, or everywhere.
async fn user(world: &World, name: &str, namespace: Option<&str>, rules: &Value) -> String {
    let (group, version) = ("rbac.authorization.k8s.io", "rbac.authorization.k8s.io/v1");
    let role = json!({"apiVersion": version, "kind": "ClusterRole", "metadata": {"name": name}, "rules": rules});
    let mut binding = json!({
        "apiVersion": version, "kind": "ClusterRoleBinding", "metadata": {"name": name},
        "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": name},
        "subjects": [{"apiGroup": group, "kind": "User", "name": name}],
    });
    if let Some(namespace) = namespace {
        binding["kind"] = json!("RoleBinding");
        binding["metadata"]["namespace"] = json!(namespace);
    }
    world.make("hub", role).await;
    world.make("hub", binding).await;
    world.servers["hub"].issue_token(name, &[])
}

async fn controller(world: &World, rules: &Value) -> Process {
    let mut process = world.process(&user(world, "controller", None, rules).await);
    let installation = installation();
    let pod = &installation["deployments"][0]["spec"]["template"]["spec"];
    assert_eq!(pod["containers"][0]["name"], "protectionzone");
    let variables = pod["containers"][0]["env"].as_array().unwrap();
    let variable = variables.iter().find(|it| it["name"] == APPLY_POLICIES);
    let value = variable.unwrap()["value"].as_str().unwrap();
    process.env.insert(APPLY_POLICIES.into(), value.into());
    process
}

#[tokio::test(start_paused = true)]
async fn under_olm_a_namespaces_administrator_creates_no_zone_and_the_namespace_can_be_deleted() {
    let world = World::new(true).await;
    let process = controller(&world, &installation()["clusterPermissions"][0]["rules"]).await;
    tokio::spawn(async move { farshore_zone::run(process).await.unwrap() });
    world.served().await;
    let bindings: Api<ValidatingAdmissionPolicyBinding> = Api::all(world.client("hub"));
    let bindings = bindings.list(&ListParams::default()).await.unwrap();
    assert_eq!(
        Vec::from_iter(bindings.iter().map(ResourceExt::name_any)),
        ["force", "olm", "reach"].map(|name| format!("site-recovery-{name}"))
    );
    let zone = world.zone("dr-metro1", "metro1", &["east", "west"]).await;
    world.ready().await;

    world.namespace("team").await;
    let rules = json!([
        {"apiGroups": ["siterecovery.trilio.io"], "resources": ["protectionzones"], "verbs": ["*"]},
        {"apiGroups": [""], "resources": ["secrets"], "verbs": ["*"]},
    ]);
    let token = user(&world, "tenant", Some("team"), &rules).await;
    let tenant = Client::new(world.servers["hub"].service(Some(&token)), "team");
    let zones: Api<ProtectionZone> = Api::default_namespaced(tenant);
    let own = ProtectionZone::new("own", zone.spec);
    let refusal = zones.create(&PostParams::default(), &own).await;
    let refusal = refusal.unwrap_err().to_string();
    assert!(refusal.contains("site-recovery-zone-admin"), "{refusal}");

    let mirror = json!({
        "apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": "ProtectionGroup",
        "metadata": {"name": "shop", "namespace": "team", "labels": {MIRROR: "true"}},
        "spec": {"members": [{"protectionRequestRef": "db01"}]},
    });
    world.make("hub", mirror).await;
    let namespaces: Api<Namespace> = Api::all(world.client("hub"));
    let params = DeleteParams::default();
    namespaces.delete("team", &params).await.unwrap();
    let is_gone = || async {
        let found = namespaces.get_opt("team").await.unwrap();
        found.is_none().then_some(())
    };
    world.until("the namespace is gone", is_gone).await;
}

#[tokio::test(start_paused = true)]
async fn under_olm_the_controller_does_not_start_without_its_admission_policies() {
    let world = World::new(true).await;
    let mut rules = installation()["clusterPermissions"][0]["rules"].clone();
    let list = rules.as_array_mut().unwrap();
    list.retain(|rule| rule["resources"][0] != "validatingadmissionpolicies");
    let ended = farshore_zone::run(controller(&world, &rules).await).await;
    let message = ended.unwrap_err().to_string();
    for part in [
        "cannot start without admission policies",
        "site-recovery-olm",
    ] {
        assert!(message.contains(part), "{message}");
    }
}
