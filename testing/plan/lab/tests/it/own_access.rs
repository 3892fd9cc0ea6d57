//! The plan operator reaches Secrets only in the namespaces that have a plan, and cannot grant itself more.

use anyhow::Result;
use farshore_lab::lab::documents;
use farshore_lab::objects::{Objects, items, text};
use farshore_lab::processes::account_token;
use farshore_lab::scenario::{engine, pass};
use farshore_lab::servers::ServerKind;
use farshore_lab::wait::eventually;
use farshore_plan_api::run::{Phase, State};
use farshore_plan_api::{NAMESPACE, OPERATOR};
use farshore_plan_core::permissions;
use farshore_plan_lab::plans::ACCESS;
use kube::Client;
use kube::api::{ApiResource, GroupVersionKind};
use serde_json::json;

use crate::*;

const NOTHING: [&str; 0] = [];

async fn operator(lab: &CombinedLab) -> Result<Client> {
    let token = account_token(&lab.lab.cluster("hub").admin, NAMESPACE, OPERATOR).await?;
    lab.lab.wire.own_client("hub", &token).await
}

/// Which ways to a namespace's Secrets are open, as `kubectl auth can-i` asks it.
async fn allowed(client: &Client, namespace: &str) -> Result<Vec<String>> {
    let kind = GroupVersionKind::gvk("authorization.k8s.io", "v1", "SelfSubjectAccessReview");
    let reviews = Objects::of(client, ApiResource::from_gvk(&kind), "");
    let mut all = Vec::new();
    for (verb, group, resource) in [
        ("get", "", "secrets"),
        ("list", "", "secrets"),
        ("create", "", "secrets"),
        ("create", "", "pods"),
        ("create", "batch", "jobs"),
    ] {
        let asked =
            json!({ "verb": verb, "group": group, "resource": resource, "namespace": namespace });
        let answer = reviews
            .create(json!({ "metadata": {}, "spec": { "resourceAttributes": asked } }))
            .await?;
        if answer["status"]["allowed"] == true {
            all.push(format!("{verb} {resource}"));
        }
    }
    Ok(all)
}

#[tokio::test(start_paused = true)]
async fn its_permissions_come_with_a_plan_and_go_with_the_last_run() -> Result<()> {
    let (lab, admin) = lab(NONE).await?;
    let operator = operator(&lab).await?;
    assert_eq!(allowed(&operator, "dr-plans").await?, NOTHING);
    let steps = json!([step("ask", &[], approval()), step("a", &["ask"], job(0, 1))]);
    admin.plan(steps).await?;
    let name = admin.start("Unplanned").await?;
    admin.reaches(&name, "approval/ask", State::Running).await?;
    assert_eq!(
        allowed(&operator, "dr-plans").await?,
        ["get secrets", "create pods", "create jobs"]
    );
    for namespace in ["", "default", "kube-system"] {
        assert_eq!(allowed(&operator, namespace).await?, NOTHING);
    }

    admin.plans.delete("shop").await?;
    pass(10).await;
    admin.approve(&name, "ask").await?;
    admin.ends(&name, Phase::Completed).await?;
    admin.runs.delete(&name).await?;
    pass(10).await;
    assert_eq!(allowed(&operator, "dr-plans").await?, NOTHING);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn it_can_grant_itself_nothing_else() -> Result<()> {
    let (lab, admin) = lab(NONE).await?;
    admin.plan(json!([step("a", &[], job(0, 1))])).await?;
    let operator = operator(&lab).await?;
    let binding = |labels: Value, account: &str| {
        json!({
            "metadata": { "name": "more", "labels": labels },
            "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "plan-operator-namespace" },
            "subjects": [{ "kind": "ServiceAccount", "name": account, "namespace": NAMESPACE }],
        })
    };
    let label = json!({ "farshore.io/plan-operator": "true" });
    // A real API server loads its policies, and finds their parameters, some time after their creation.
    let elsewhere = Objects::new(&operator, "RoleBinding", "default");
    eventually("the policies", || async {
        let answer = elsewhere
            .create_dry_run(binding(label.clone(), OPERATOR))
            .await;
        Ok(format!("{answer:?}")
            .contains("no params found")
            .then_some(()))
    })
    .await?;
    let beside_plan = Objects::new(&operator, "RoleBinding", "dr-plans");
    beside_plan
        .create_dry_run(binding(label.clone(), OPERATOR))
        .await?;
    for (namespace, binding, policy) in [
        (
            "default",
            binding(label.clone(), OPERATOR),
            "plan-operator-needs-a-plan",
        ),
        (
            "default",
            binding(json!({}), OPERATOR),
            "plan-operator-grants",
        ),
        (
            "dr-plans",
            binding(label, "default"),
            "plan-operator-grants",
        ),
    ] {
        let bindings = Objects::new(&operator, "RoleBinding", namespace);
        let refusal = bindings.create(binding).await.unwrap_err().to_string();
        assert!(refusal.contains(policy), "{refusal}");
    }
    let of_admin = lab.lab.objects("hub", "RoleBinding", "default");
    of_admin.create(binding(json!({}), "default")).await?;

    // The embedded server applies no policy to webhook configurations.
    if engine() == ServerKind::Kube {
        it_changes_only_the_ca_of_its_webhooks(&operator).await?;
    }
    Ok(())
}

async fn it_changes_only_the_ca_of_its_webhooks(operator: &Client) -> Result<()> {
    let configurations = Objects::new(operator, "MutatingWebhookConfiguration", "");
    let mut webhooks = configurations.get(OPERATOR).await?;
    webhooks["webhooks"][0]["clientConfig"]["caBundle"] = "eA==".into();
    let mut webhooks = configurations.replace(&webhooks).await?;
    webhooks["webhooks"][0]["rules"][0]["resources"] = json!(["secrets"]);
    let answer = format!("{:?}", configurations.replace(&webhooks).await);
    assert!(answer.contains("rules of its webhooks"), "{answer}");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_run_waits_for_a_binding_that_is_refused_at_first() -> Result<()> {
    let (lab, admin) = lab(NONE).await?;
    let policies = lab.lab.objects("hub", "ValidatingAdmissionPolicy", "");
    let find = async |kind: &str| {
        let patch = json!({ "spec": { "paramKind": { "apiVersion": "farshore.io/v1alpha1", "kind": kind } } });
        policies.patch("plan-operator-needs-a-plan", patch).await
    };
    find("NotServedYet").await?;
    pass(2).await;
    admin.plan(json!([step("a", &[], job(0, 1))])).await?;
    let name = admin.start("Planned").await?;
    pass(20).await;
    find("RecoveryPlan").await?;
    admin.ends(&name, Phase::Completed).await?;
    Ok(())
}

#[test]
fn the_check_of_a_sites_role_asks_for_just_what_the_access_file_grants() -> Result<()> {
    let all = documents(ACCESS)?;
    let rules = Value::from_iter(all.iter().flat_map(|it| items(&it["rules"]).cloned()));
    assert_eq!(permissions::missing(&rules), NOTHING);
    let checked = permissions::missing(&Value::Null);
    for rule in items(&rules) {
        for resource in items(&rule["resources"]) {
            for verb in items(&rule["verbs"]) {
                let granted = format!("{} {}", text(verb), text(resource));
                assert!(checked.contains(&granted), "{granted} is not checked");
            }
        }
    }
    Ok(())
}
