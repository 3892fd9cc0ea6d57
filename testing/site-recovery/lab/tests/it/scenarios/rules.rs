//! A group's rule protects the VMs that match it.

use std::time::Duration;

use anyhow::Result;
use farshore_chart::PROTECTIONZONE_CONTROLLER;
use farshore_lab::bench::Marks;
use farshore_lab::objects::{Objects, condition, items};
use farshore_site_recovery_api::meta::annotations::RETIRE;
use farshore_site_recovery_api::meta::images::TSR_MANAGER;
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::bench::fleet::Downtimes;
use farshore_site_recovery_lab::user::{Virtctl, Vm};
use serde_json::{Value, json};

use super::{assert_no_data_loss, instance_uid, lab_with_zone, pass, refusal, request_says, user};

/// The group `erp` as Git has it, with these further fields in its rule.
pub(super) fn manifest(mut rule: Value) -> Value {
    rule["namespaces"] = json!(["erp"]);
    if rule["selector"].is_null() {
        rule["selector"] = json!("tier=gold");
    }
    json!({
        "apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": "ProtectionGroup",
        "metadata": {"name": "erp", "namespace": "dr-metro"}, "spec": {"rule": rule},
    })
}

pub(super) fn gold(machine: &mut Value) {
    machine["metadata"]["labels"] = json!({"tier": "gold"});
}

pub(super) async fn create(
    lab: &SiteRecoveryLab,
    cluster: &str,
    namespace: &str,
    name: &str,
) -> Result<Vm> {
    let vm = Vm::new(namespace, name, 1, 32);
    user(lab).create_vm_with(cluster, &vm, |_| {}, gold).await?;
    user(lab).vm_runs(cluster, &vm).await?;
    Ok(vm)
}

/// Waits until `status.rule` has these fields, and returns the group.
pub(super) async fn rule_has(lab: &SiteRecoveryLab, fields: Value) -> Result<Value> {
    let has = |group: &Value| {
        let mut all = fields.as_object().unwrap().iter();
        all.all(|(name, value)| group["status"]["rule"][name] == *value)
    };
    let groups = user(lab).hub("ProtectionGroup");
    groups.until("erp", user(lab).patience(), &has).await
}

pub(super) fn refusals(group: &Value) -> Value {
    let all = items(&group["status"]["rule"]["refusedVMs"]);
    all.map(|it| json!([it["name"], it["reason"]])).collect()
}

#[tokio::test(start_paused = true)]
async fn a_rule_from_git_protects_vms_in_turn_and_follows_its_group_to_the_other_site() -> Result<()>
{
    let lab = &lab_with_zone().await;
    let mut vms = Vec::new();
    for name in ["a", "b", "c"] {
        vms.push(create(lab, "east", "erp", name).await?);
    }
    create(lab, "east", "crm", "unlisted").await?;
    let diskless = Vm::new("erp", "diskless", 0, 0);
    user(lab)
        .create_vm_with("east", &diskless, |_| {}, gold)
        .await?;
    let said = refusal(
        user(lab)
            .apply("hub", &manifest(json!({"selector": "tier: gold"})))
            .await,
    );
    assert!(said.contains("spec.rule.selector"), "{said}");
    let said = refusal(
        user(lab)
            .apply("hub", &user(lab).group_manifest("empty", &[]))
            .await,
    );
    assert!(said.contains("at least 1 item"), "{said}");

    let in_git = manifest(json!({"restart": "Now", "maxConcurrentRestarts": 1}));
    let protect = async {
        user(lab).apply("hub", &in_git).await?;
        rule_has(lab, json!({"protected": 1})).await?;
        assert!(!lab.processes.restart(TSR_MANAGER).is_empty());
        rule_has(lab, json!({"protected": 3})).await.map(drop)
    };
    assert_eq!(Downtimes::during(lab, protect).await?.together, 1);
    let group = rule_has(lab, json!({"matched": 4, "reason": "Complete"})).await?;
    assert_eq!(refusals(&group), json!([["diskless", "RequestFailed"]]));
    user(lab).group_ready("erp").await?;

    user(lab).apply("hub", &in_git).await?;
    assert_eq!(
        user(lab).hub("ProtectionGroup").get("erp").await?["spec"],
        group["spec"]
    );
    pass(30).await;
    let marks = Marks::now(lab);
    pass(90).await;
    assert_eq!(Vec::from_iter(marks.writes(lab).into_keys()), [""; 0]);

    user(lab).fail_over("there", "erp", "west").await?;
    vms.push(create(lab, "west", "erp", "later").await?);
    rule_has(lab, json!({"matched": 5, "protected": 4})).await?;
    user(lab).group_ready("erp").await?;
    user(lab).fail_over("back", "erp", "east").await?;
    assert_no_data_loss(lab, "east", &vms).await;
    assert_eq!(user(lab).hub("ProtectionRequest").list("").await?.len(), 5);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn by_default_a_rule_restarts_nothing_and_a_joining_vm_blocks_no_failover() -> Result<()> {
    let lab = &lab_with_zone().await;
    let (first, hasty) = (
        create(lab, "east", "erp", "first").await?,
        create(lab, "east", "erp", "hasty").await?,
    );
    user(lab).apply("hub", &manifest(json!({}))).await?;
    let group = rule_has(lab, json!({"waiting": 2, "reason": "WaitingForStop"})).await?;
    assert_eq!(condition(&group, "MembersProtected")["reason"], "NoMembers");
    user(lab).virtctl("east", &first, Virtctl::Stop).await?;
    rule_has(lab, json!({"protected": 1, "waiting": 1})).await?;
    user(lab).virtctl("east", &first, Virtctl::Start).await?;
    user(lab).vm_runs("east", &first).await?;

    // Its owner starts it again before the sites are prepared.
    user(lab).virtctl("east", &hasty, Virtctl::Stop).await?;
    let requests = user(lab).hub("ProtectionRequest");
    let poll = (Duration::from_millis(10), Duration::from_secs(60));
    requests.until("hasty", poll, &Value::is_object).await?;
    user(lab).virtctl("east", &hasty, Virtctl::Start).await?;
    user(lab).vm_runs("east", &hasty).await?;
    let instance = instance_uid(lab, "east", &hasty).await;
    request_says(lab, "hasty", ("Protected", "False"), "allows a restart").await;
    pass(30).await;
    assert_eq!(instance_uid(lab, "east", &hasty).await, instance);

    user(lab).group_ready("erp").await?;
    lab.set_site("east", false).await?;
    user(lab).fail_over_unplanned("lost", "erp", "west").await?;
    user(lab).vm_runs("west", &first).await?;
    let failover = user(lab).hub("FailoverRequest").get("lost").await?;
    let said = condition(&failover, "VMsOutsideGroup")["message"].to_string();
    assert!(
        said.contains("1 of the 2 VMs that match its rule, including erp/hasty"),
        "{failover}"
    );
    rule_has(lab, json!({"reason": "ClusterUnreachable", "protected": 1})).await?;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_rule_undoes_no_unprotection_and_unprotects_nothing() -> Result<()> {
    let lab = &lab_with_zone().await;
    create(lab, "east", "erp", "relabelled").await?;
    let leaving = create(lab, "east", "erp", "leaving").await?;
    user(lab)
        .apply("hub", &manifest(json!({"restart": "Now"})))
        .await?;
    rule_has(lab, json!({"protected": 2})).await?;

    let (groups, requests) = (
        user(lab).hub("ProtectionGroup"),
        user(lab).hub("ProtectionRequest"),
    );
    let emptied = groups.patch("erp", json!({"spec": {"members": []}})).await;
    let said = refusal(emptied.map_err(Into::into));
    assert!(said.contains("cannot be emptied"), "{said}");
    pass(5).await;
    let group = groups.get("erp").await?;
    assert!(condition(&group, "VMsOutsideGroup").is_null(), "{group}");
    let members = json!([{"protectionRequestRef": "relabelled"}]);
    groups
        .patch("erp", json!({"spec": {"members": members}}))
        .await?;
    user(lab).unprotect(&leaving).await?;
    let machines = lab.objects("east", "VirtualMachine", "erp");
    machines
        .patch(
            "relabelled",
            json!({"metadata": {"labels": {"tier": null}}}),
        )
        .await?;
    assert!(!lab.processes.restart(TSR_MANAGER).is_empty());
    pass(60).await;
    let unmatched = json!([{"namespace": "erp", "name": "relabelled"}]);
    let group = rule_has(
        lab,
        json!({"unmatchedVMs": unmatched, "reason": "Complete"}),
    )
    .await?;
    assert_eq!(refusals(&group), json!([["leaving", "Unprotected"]]));
    assert_eq!(requests.list("").await?.len(), 1);

    groups.patch("erp", json!({"spec": {"rule": null}})).await?;
    let is_plain = |group: &Value| group["status"]["rule"].is_null();
    groups.until("erp", user(lab).patience(), &is_plain).await?;
    user(lab).group_ready("erp").await
}

#[tokio::test(start_paused = true)]
async fn a_retired_member_leaves_a_group_only_if_a_rule_keeps_its_members() -> Result<()> {
    let lab = &lab_with_zone().await;
    let kept = create(lab, "east", "erp", "kept").await?;
    let retired = create(lab, "east", "erp", "retired").await?;
    let rule = manifest(json!({"restart": "Now"}));
    user(lab).apply("hub", &rule).await?;
    rule_has(lab, json!({"protected": 2})).await?;
    user(lab).vm_runs("east", &kept).await?;
    let before = instance_uid(lab, "east", &kept).await;

    let (groups, requests) = (
        user(lab).hub("ProtectionGroup"),
        user(lab).hub("ProtectionRequest"),
    );
    let retire = json!({"metadata": {"annotations": {RETIRE: "true"}}});
    requests.patch("retired", retire).await?;
    requests.delete("retired").await?;
    requests
        .until("retired", user(lab).patience(), &Value::is_null)
        .await?;
    let group = groups.get("erp").await?;
    let members = items(&group["spec"]["members"]).map(|it| &it["protectionRequestRef"]);
    assert_eq!(Vec::from_iter(members), [&json!("kept")]);
    pass(10).await;
    assert_eq!(instance_uid(lab, "east", &retired).await, Value::Null);
    assert_eq!(instance_uid(lab, "east", &kept).await, before);
    let machines = lab.objects("east", "VirtualMachine", "erp");
    assert!(machines.get("retired").await?.is_object());
    machines.delete("retired").await?;

    groups.patch("erp", json!({"spec": {"rule": null}})).await?;
    let said = refusal(requests.delete("kept").await.map_err(Into::into));
    assert!(said.contains("kubectl dr group delete erp"), "{said}");
    Ok(())
}

/// Its token is one of the embedded server.
#[tokio::test(start_paused = true)]
async fn only_a_user_who_may_protect_vms_may_set_a_rule_in_virtual_time() -> Result<()> {
    let lab = &lab_with_zone().await;
    let release = ("site-recovery", "site-recovery-system");
    lab.install_chart("hub", PROTECTIONZONE_CONTROLLER, release, &json!({}))
        .await?;
    let rbac = |kind: &str| json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": kind, "metadata": {"name": "editor", "namespace": "dr-metro"}});
    let (mut role, mut binding) = (rbac("Role"), rbac("RoleBinding"));
    role["rules"] = json!([{"apiGroups": ["siterecovery.trilio.io"], "resources": ["protectiongroups"], "verbs": ["create", "patch"]}]);
    binding["roleRef"] =
        json!({"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "editor"});
    binding["subjects"] =
        json!([{"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": "editor"}]);
    lab.apply_each("hub", &[role, binding]).await?;
    pass(5).await;
    let server = lab.cluster("hub").server.embedded().unwrap();
    let groups = Objects::new(
        &kube::Client::new(
            server.service(Some(&server.issue_token("editor", &[]))),
            "default",
        ),
        "ProtectionGroup",
        "dr-metro",
    );

    let created = groups.create(manifest(json!({}))).await;
    user(lab).apply("hub", &manifest(json!({}))).await?;
    let widened = groups
        .patch("erp", json!({"spec": {"rule": {"selector": null}}}))
        .await;
    for result in [created, widened] {
        let said = refusal(result.map_err(Into::into));
        assert!(said.contains("create on protectionrequests"), "{said}");
    }
    groups
        .patch("erp", json!({"spec": {"sla": {"rpoTargetSeconds": 5}}}))
        .await?;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_restart_by_a_rule_costs_no_more_than_one_by_hand_in_virtual_time() -> Result<()> {
    let fleet = farshore_site_recovery_lab::bench::fleet::run(2, 1).await?;
    let allowed = fleet.restart + Duration::from_secs(60);
    assert!(
        (fleet.restart / 2..=allowed).contains(&fleet.downtimes.longest),
        "{fleet}"
    );
    assert!(fleet.restart >= Duration::from_secs(240), "{fleet}");
    Ok(())
}
