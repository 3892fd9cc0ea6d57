//! The members of a large group hold their reports and marks back during a failover. Here it is disturbed meanwhile.
//! Protecting the VMs costs more than their failovers, so these share one lab.

use std::time::Duration;

use farshore_common::storage::mark::ROLE;
use farshore_lab::objects::{annotation, condition, name_of, uid_of};
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::Vm;
use farshore_workload::MARK_DELAY;
use futures::StreamExt;
use serde_json::{Value, json};

use super::{assert_no_data_loss, lab_from, options, pass, user, with_zone};

/// The smallest large group. Its last member has the second node of each site to itself.
const MEMBERS: usize = 17;
/// Seconds from the last start until the members report: the guest's boot, the 10 s without progress, and a round.
const REPORTED_AFTER: u64 = 15;

async fn lab_with_large_group() -> (SiteRecoveryLab, Vec<Vm>) {
    let mut options = options();
    options.timings.guest_write = Duration::from_secs(1);
    let lab = with_zone(lab_from(options).await).await;
    let vms = Vec::from_iter((0..MEMBERS).map(|n| Vm::new("shop", &format!("vm{n:02}"), 1, 4)));
    let (many, last) = vms.split_at(MEMBERS - 1);
    for (some, closed) in [(last, 1), (many, 2)] {
        let cordon = async |is_on: bool| {
            for site in ["east", "west"] {
                let node = format!("{site}-{closed}");
                user(&lab).cordon(site, &node, is_on).await.unwrap();
            }
        };
        cordon(true).await;
        user(&lab).protect("east", some, "Online").await.unwrap();
        cordon(false).await;
    }
    user(&lab).create_group("shop", &vms).await.unwrap();
    all_run(&lab, "east", &vms).await;
    (lab, vms)
}

async fn all_run(lab: &SiteRecoveryLab, site: &str, vms: &[Vm]) {
    for vm in vms {
        user(lab).vm_runs(site, vm).await.unwrap();
    }
}

async fn member(lab: &SiteRecoveryLab, vm: &Vm) -> Value {
    let requests = user(lab).hub("ProtectionRequest");
    requests.get(&vm.name).await.unwrap()
}

/// The pod of the last member's agent. From now on, a quota keeps it from being replaced.
async fn irreplaceable_agent(lab: &SiteRecoveryLab, site: &str) -> Value {
    let quota = json!({
        "apiVersion": "v1", "kind": "ResourceQuota",
        "metadata": {"name": "none", "namespace": WORKLOAD_NAMESPACE}, "spec": {"hard": {"pods": "0"}},
    });
    lab.apply(site, &quota).await.unwrap();
    let pods = lab.objects(site, "Pod", WORKLOAD_NAMESPACE);
    let agents = pods.list("app.kubernetes.io/component=drbd-node-agent");
    let mut agents = agents.await.unwrap().into_iter();
    let node = format!("{site}-2");
    agents.find(|it| it["spec"]["nodeName"] == node).unwrap()
}

/// Ends an agent before it gets another order.
async fn stop_agent(lab: &SiteRecoveryLab, site: &str, agent: &Value) {
    lab.processes.stop(uid_of(agent));
    let pods = lab.objects(site, "Pod", WORKLOAD_NAMESPACE);
    pods.delete(name_of(agent)).await.unwrap();
}

async fn let_agent_start(lab: &SiteRecoveryLab, site: &str) {
    let quotas = lab.objects(site, "ResourceQuota", WORKLOAD_NAMESPACE);
    quotas.delete("none").await.unwrap();
}

/// Requests a failover, and returns at the moment at which its roles begin to change.
async fn until_promoting(lab: &SiteRecoveryLab, name: &str, target: &str, type_: &str) {
    let mut manifest = user(lab).failover_manifest(name, "shop", target);
    manifest["spec"]["failoverType"] = json!(type_);
    let mut changes = user(lab).hub("FailoverRequest").changes();
    user(lab).apply("hub", &manifest).await.unwrap();
    loop {
        let (request, _) = changes.next().await.unwrap();
        if name_of(&request) == name {
            assert!(request["status"]["completionTime"].is_null(), "{request}");
            if request["status"]["state"] == "PromotingTarget" {
                return;
            }
        }
    }
}

async fn assert_completes(lab: &SiteRecoveryLab, name: &str) {
    let ended = json!(user(lab).failover_ended(name).await.unwrap());
    assert_eq!(ended["status"]["state"], "Completed", "{ended}");
}

/// All members but the last run, and each reports its state although the failover goes on.
async fn assert_last_holds_up_no_other(lab: &SiteRecoveryLab, site: &str, vms: &[Vm], why: &str) {
    let (last, others) = vms.split_last().unwrap();
    all_run(lab, site, others).await;
    pass(REPORTED_AFTER).await;
    assert_eq!(lab.guests.places(&last.key()), Vec::<String>::new());
    let request = member(lab, last).await;
    assert_eq!(condition(&request, "Protected")["reason"], why, "{request}");
    for vm in others {
        let request = member(lab, vm).await;
        assert_ne!(request["status"]["phase"], "FailingOver", "{request}");
    }
}

/// The group is protected again with all its data, and each claim has the mark of its new role.
async fn assert_settles(lab: &SiteRecoveryLab, [primary, standby]: [&str; 2], vms: &[Vm]) {
    for vm in vms {
        user(lab).protected(vm).await.unwrap();
    }
    user(lab).group_ready("shop").await.unwrap();
    let poll = (Duration::from_secs(1), MARK_DELAY + Duration::from_secs(5));
    for (site, role) in [(primary, "primary"), (standby, "standby")] {
        let claims = lab.objects(site, "PersistentVolumeClaim", "shop");
        let is_marked = |claim: &Value| annotation(claim, ROLE) == role;
        for vm in vms {
            let marked = claims.until(&vm.disks[0].0, poll, &is_marked).await;
            marked.unwrap_or_else(|error| panic!("no mark {role} on {site}: {error}"));
        }
    }
    all_run(lab, primary, vms).await;
    assert_no_data_loss(lab, primary, vms).await;
}

async fn the_source_is_lost_between_the_role_changes(lab: &SiteRecoveryLab, vms: &[Vm]) {
    let agent = irreplaceable_agent(lab, "east").await;
    until_promoting(lab, "planned", "west", "planned").await;
    stop_agent(lab, "east", &agent).await;
    assert_last_holds_up_no_other(lab, "west", vms, "NotSecondary").await;

    lab.set_site("east", false).await.unwrap();
    user(lab)
        .fail_over_unplanned("east-is-lost", "shop", "west")
        .await
        .unwrap();
    all_run(lab, "west", vms).await;
    assert_no_data_loss(lab, "west", vms).await;
    lab.set_site("east", true).await.unwrap();
    let_agent_start(lab, "east").await;
    assert_settles(lab, ["west", "east"], vms).await;
}

async fn an_agent_of_the_target_is_down(lab: &SiteRecoveryLab, vms: &[Vm]) {
    let agent = irreplaceable_agent(lab, "east").await;
    lab.set_site("west", false).await.unwrap();
    until_promoting(lab, "west-is-lost", "east", "unplanned").await;
    stop_agent(lab, "east", &agent).await;
    assert_last_holds_up_no_other(lab, "east", vms, "NotPrimary").await;

    let_agent_start(lab, "east").await;
    assert_completes(lab, "west-is-lost").await;
    lab.set_site("west", true).await.unwrap();
    assert_settles(lab, ["east", "west"], vms).await;
}

async fn the_lost_site_returns_while_the_vms_start(lab: &SiteRecoveryLab, vms: &[Vm]) {
    // The starts take 20 s, and never pause for long enough to end the hold.
    let in_order = |(at, vm): (usize, &Vm)| json!({"protectionRequestRef": vm.name, "startOrder": at / 4, "startDelaySeconds": 3});
    let members = Vec::from_iter(vms.iter().enumerate().map(in_order));
    let (groups, patch) = (
        user(lab).hub("ProtectionGroup"),
        json!({"spec": {"members": members}}),
    );
    groups.patch("shop", patch).await.unwrap();
    pass(5).await;
    lab.set_site("east", false).await.unwrap();
    until_promoting(lab, "east-returns", "west", "unplanned").await;
    all_run(lab, "west", &vms[..1]).await;
    assert_eq!(member(lab, &vms[0]).await["status"]["phase"], "FailingOver");

    lab.set_site("east", true).await.unwrap();
    all_run(lab, "west", vms).await;
    let returned = lab.objects("east", "DRBDResource", "shop");
    let returned = returned.list("").await.unwrap();
    let roles = Vec::from_iter(returned.iter().map(|it| it["spec"]["role"].clone()));
    assert_eq!(roles, ["Secondary"; MEMBERS]);
    assert_completes(lab, "east-returns").await;
    assert_settles(lab, ["west", "east"], vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_large_group_survives_lost_sites_and_agents_during_its_failovers_in_virtual_time() {
    let (lab, vms) = lab_with_large_group().await;
    Box::pin(the_source_is_lost_between_the_role_changes(&lab, &vms)).await;
    Box::pin(an_agent_of_the_target_is_down(&lab, &vms)).await;
    Box::pin(the_lost_site_returns_while_the_vms_start(&lab, &vms)).await;

    // Undisturbed, all are demoted at once, so that a mark waits.
    user(&lab).fail_over("home", "shop", "east").await.unwrap();
    assert_settles(&lab, ["east", "west"], &vms).await;
}
