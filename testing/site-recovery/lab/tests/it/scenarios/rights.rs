//! What the processes may do, and that they do it.

use std::collections::BTreeSet;

use farshore_chart::{Chart, Release, WORKLOAD_CONTROL_PLANE};
use farshore_lab::objects::name_of;
use farshore_lab::processes::account_token;
use farshore_lab::servers::ServerKind;
use farshore_lab::topology::CLUSTERS;
use farshore_lab::wait::eventually;
use farshore_site_recovery_api::failover_request::FailoverState;
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use farshore_site_recovery_api::test_failover::TestPhase;
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest, ProtectionZone};
use farshore_site_recovery_core::site_access::Access;
use farshore_site_recovery_core::zone::permissions::{Permission, of_roles};
use farshore_site_recovery_lab::{SiteRecoveryLab, points};
use k8s_openapi::api::authorization::v1::SelfSubjectAccessReview;
use k8s_openapi::api::core::v1::{Node, Secret};
use kube::api::{Api, ListParams, Patch, PatchParams, PostParams};
use serde_json::{Value, json};

use super::{
    ZONE, assert_no_data_loss, dependencies, engine, lab_with_group, lab_with_vm, pass,
    test_failover, user,
};

/// Selector the zone's kubeconfigs authenticate as.
const ACCOUNT: &str = "system:serviceaccount:site-recovery-access:site-recovery";

/// Needed, and not in the log: an apply of what is not there yet is a patch in it, and takes both rights.
const APPLIED: [&str; 10] = [
    "create serviceaccounts",
    "create services",
    "create mutatingwebhookconfigurations.admissionregistration.k8s.io",
    "create validatingwebhookconfigurations.admissionregistration.k8s.io",
    "create customresourcedefinitions.apiextensions.k8s.io",
    "create daemonsets.apps",
    "create deployments.apps",
    "create clusterrolebindings.rbac.authorization.k8s.io",
    "create clusterroles.rbac.authorization.k8s.io",
    "create priorityclasses.scheduling.k8s.io",
];

/// Needed for what this story lacks: an instance type's revision, a pending start on the standby, and LVMS.
const FOR_OTHER_STORIES: [&str; 4] = [
    "create controllerrevisions.apps",
    "patch virtualmachines.kubevirt.io/status",
    "list lvmclusters.lvm.topolvm.io",
    "watch lvmclusters.lvm.topolvm.io",
];

/// What the zone did on the workload clusters so far. The servers' logs forget, so that this is asked often.
fn did(lab: &SiteRecoveryLab, all: &mut BTreeSet<Permission>) {
    for cluster in ["east", "west"] {
        let requests = lab.cluster(cluster).server.requests();
        all.extend(
            requests
                .into_iter()
                .filter(|r| r.user == ACCOUNT && !r.resource.is_empty())
                .map(|r| Permission {
                    group: r.group,
                    resource: r.resource,
                    subresource: r.subresource,
                    verb: r.verb,
                }),
        );
    }
}

/// What these users were refused for want of a right.
fn refusals(lab: &SiteRecoveryLab, users: &str) -> Vec<String> {
    let refused = |cluster: &str| {
        let requests = lab.cluster(cluster).server.requests().into_iter();
        requests
            .filter(|r| r.code == 403 && r.user.starts_with(users))
            .map(|r| format!("{cluster}: {r}"))
            .collect::<Vec<_>>()
    };
    CLUSTERS.into_iter().flat_map(refused).collect()
}

/// VMs that refer to all that a VM can refer to: what each site has of its own, and what is copied.
async fn refer(lab: &SiteRecoveryLab) {
    dependencies::install_kinds(lab).await;
    let object = |api_version: &str, kind: &str, name: &str, data: &Value| {
        let mut object = data.clone();
        object["apiVersion"] = json!(api_version);
        object["kind"] = json!(kind);
        object["metadata"] = json!({ "name": name });
        if !kind.contains("Cluster") {
            object["metadata"]["namespace"] = json!("shop");
        }
        object
    };
    let types = "instancetype.kubevirt.io/v1beta1";
    let (data, spec) = (json!({ "data": { "a": "eA==" } }), json!({ "spec": {} }));
    for (cluster, objects) in [
        (
            "east",
            vec![
                object("v1", "Secret", "settings", &data),
                object("v1", "ConfigMap", "settings", &data),
                object(types, "VirtualMachineInstancetype", "own", &spec),
                object(types, "VirtualMachinePreference", "own", &spec),
            ],
        ),
        ("west", Vec::new()),
    ] {
        let shared = [
            object(types, "VirtualMachineClusterInstancetype", "all", &spec),
            object(types, "VirtualMachineClusterPreference", "all", &spec),
            object(
                "k8s.cni.cncf.io/v1",
                "NetworkAttachmentDefinition",
                "vlan7",
                &spec,
            ),
        ];
        for object in objects.iter().chain(&shared) {
            user(lab).apply(cluster, object).await.unwrap();
        }
    }
    let own = json!({
        "instancetype": { "kind": "VirtualMachineInstancetype", "name": "own" },
        "preference": { "kind": "VirtualMachinePreference", "name": "own" },
    });
    let shared = json!({
        "instancetype": { "name": "all" }, "preference": { "name": "all" },
        "template": { "spec": { "networks": [{ "name": "storage", "multus": { "networkName": "vlan7" } }] } },
    });
    let settings = [
        json!({ "name": "settings", "configMap": { "name": "settings" } }),
        json!({ "name": "secrets", "secret": { "secretName": "settings" } }),
    ];
    for request in ["db01", "web01"] {
        dependencies::set_copying(lab, request, false).await;
    }
    dependencies::refer(lab, "db01", shared, &settings).await;
    dependencies::refer(lab, "web01", own, &[]).await;
    for request in ["db01", "web01"] {
        dependencies::lacks(lab, request, true).await;
        dependencies::set_copying(lab, request, true).await;
        dependencies::lacks(lab, request, false).await;
    }
}

/// A test of a VM that reads a Secret and a ConfigMap, with a Job that looks at it.
async fn rehearse(lab: &SiteRecoveryLab) {
    let standby = user(lab).machines("west", "shop");
    eventually("the standby in step", || async {
        Ok(standby
            .get("db01")
            .await?
            .data
            .to_string()
            .contains("secretName")
            .then_some(()))
    })
    .await
    .unwrap();
    let job = json!({ "spec": { "template": { "spec": {
        "restartPolicy": "Never", "containers": [{ "name": "look", "image": "example/look:1" }] } } } });
    let spec = json!({ "hooks": { "verify": [{ "name": "look", "jobTemplate": job }] } });
    user(lab)
        .apply("hub", &test_failover::manifest("friday", spec))
        .await
        .unwrap();
    let status = test_failover::in_phase(lab, "friday", TestPhase::Running).await;
    let secrets: Api<Secret> = Api::namespaced(
        lab.cluster("west").admin.clone(),
        &status.test_namespace.unwrap(),
    );
    assert!(secrets.get("settings").await.unwrap().data.is_some());
    test_failover::clean_up(lab, "friday").await;
    test_failover::in_phase(lab, "friday", TestPhase::Completed).await;
}

#[tokio::test(start_paused = true)]
async fn a_zone_is_refused_nothing_and_uses_each_right_that_it_has_on_a_workload_cluster() {
    let mut done = BTreeSet::new();
    let (lab, _) = lab_with_group().await;
    did(&lab, &mut done);

    refer(&lab).await;
    rehearse(&lab).await;
    super::gather::bundle(&lab, 600).await;
    did(&lab, &mut done);

    // A failover with a hook, to nodes that have lost quorum.
    let nodes: Api<Node> = Api::all(lab.cluster("west").admin.clone());
    for node in nodes.list(&ListParams::default()).await.unwrap() {
        let taint = json!({ "key": "siterecovery.trilio.io/quorum-lost", "effect": "NoSchedule" });
        let patch = Patch::Merge(json!({ "spec": { "taints": [taint] } }));
        let name = node.metadata.name.unwrap();
        let params = PatchParams::default();
        nodes.patch(&name, &params, &patch).await.unwrap();
    }
    let mut failover = user(&lab).failover_manifest("to-west", "shop", "west");
    failover["spec"]["hooks"] = json!({ "postFailover": [{ "name": "announce", "namespace": "default",
        "jobTemplate": { "spec": { "template": { "spec": {
            "restartPolicy": "Never", "containers": [{ "name": "hook", "image": "example/hook:1" }] } } } } }] });
    user(&lab).apply("hub", &failover).await.unwrap();
    let ended = user(&lab).failover_ended("to-west").await.unwrap();
    let status = ended.status.unwrap();
    assert_eq!(
        status.state,
        Some(FailoverState::Completed),
        "{:?}",
        status.message
    );
    did(&lab, &mut done);

    // And back, where everything is taken away again.
    user(&lab).group_ready("shop").await.unwrap();
    user(&lab)
        .fail_over("to-east", "shop", "east")
        .await
        .unwrap();
    did(&lab, &mut done);
    let groups: Api<ProtectionGroup> = user(&lab).api();
    groups.delete("shop", &Default::default()).await.unwrap();
    let requests: Api<ProtectionRequest> = user(&lab).api();
    for name in ["db01", "web01"] {
        // Where processors are scarce, the manager that has to admit it may just begin anew.
        eventually("the deletion of a request", || async {
            Ok(Some(requests.delete(name, &Default::default()).await?))
        })
        .await
        .unwrap();
    }
    eventually("the VMs unprotected", || async {
        let left = requests.list(&ListParams::default()).await?.items;
        Ok(left.is_empty().then_some(()))
    })
    .await
    .unwrap();
    did(&lab, &mut done);
    for site in ["east", "west"] {
        for kind in ["Role", "RoleBinding"] {
            let left = lab.objects(site, kind, "shop").list("").await.unwrap();
            assert_eq!(left, Vec::<Value>::new(), "{site}");
        }
    }
    // All processes; the manager loses its rights just before it ends with the zone.
    let all = "system:serviceaccount:";
    assert_eq!(refusals(&lab, all), Vec::<String>::new());
    let zones: Api<ProtectionZone> = user(&lab).api();
    zones.delete(ZONE, &Default::default()).await.unwrap();
    eventually("the zone gone", || async {
        Ok(zones.get_opt(ZONE).await?.is_none().then_some(()))
    })
    .await
    .unwrap();
    did(&lab, &mut done);

    assert_eq!(refusals(&lab, ACCOUNT), Vec::<String>::new());
    let release = Release {
        name: "site-recovery".into(),
        namespace: "trilio-site-recovery-system".into(),
    };
    let values = json!({ "zone": { "name": ZONE }, "cluster": { "name": "east" },
        "webhook": { "enabled": true, "caBundle": "Q0E=" } });
    let chart = Chart::embedded(WORKLOAD_CONTROL_PLANE)
        .unwrap()
        .with_registry("farshore");
    let mut given_on = chart.render(&release, &values).unwrap();
    let in_namespace = Access::new(ZONE, "shop", &[], &[]).manifests();
    given_on.extend(in_namespace.into_iter().map(|(_, manifest)| manifest));
    let given_on = of_roles(&given_on);
    let mut unused: Vec<String> = farshore_zone::required_permissions()
        .unwrap()
        .iter()
        .filter(|right| !done.contains(right) && !given_on.contains(right))
        .map(ToString::to_string)
        .collect();
    unused.retain(|right| !FOR_OTHER_STORIES.contains(&right.as_str()));
    if engine() == ServerKind::Kube {
        // Their stores are used again and keep the definitions: none may have to be looked for by its name.
        unused.retain(|right| right != "get customresourcedefinitions.apiextensions.k8s.io");
    }
    assert_eq!(unused, APPLIED);
}

const AGENT: &str = "drbd-node-agent";
const WORKLOAD_MANAGER: &str = "workload-control-plane";

/// Reading Secrets, and what amounts to it: as verb, API group and resource.
const READING_SECRETS: [[&str; 3]; 14] = [
    ["get", "", "secrets"],
    ["list", "", "secrets"],
    ["watch", "", "secrets"],
    ["patch", "", "secrets"],
    ["create", "", "secrets"],
    ["create", "", "pods"],
    ["patch", "", "pods"],
    ["create", "", "pods/exec"],
    ["create", "", "serviceaccounts/token"],
    ["create", "batch", "jobs"],
    ["patch", "apps", "deployments"],
    ["create", "kubevirt.io", "virtualmachines"],
    ["patch", "kubevirt.io", "virtualmachines"],
    ["create", "rbac.authorization.k8s.io", "rolebindings"],
];

/// Which of those one of west's processes may do, as `kubectl auth can-i` asks it. An empty name stands for all.
async fn allowed(lab: &SiteRecoveryLab, account: &str, namespace: &str, name: &str) -> Vec<String> {
    let token = account_token(&lab.cluster("west").admin, WORKLOAD_NAMESPACE, account).await;
    let client = lab.wire.own_client("west", &token.unwrap()).await.unwrap();
    let (reviews, mut all) = (Api::<SelfSubjectAccessReview>::all(client), Vec::new());
    for [verb, group, path] in READING_SECRETS {
        let (resource, subresource) = path.split_once('/').unwrap_or((path, ""));
        let asked = json!({"verb": verb, "group": group, "resource": resource, "subresource": subresource, "namespace": namespace, "name": name});
        let review =
            serde_json::from_value(json!({"metadata": {}, "spec": {"resourceAttributes": asked}}))
                .unwrap();
        let answer = reviews
            .create(&PostParams::default(), &review)
            .await
            .unwrap();
        if answer.status.unwrap().allowed {
            all.push(format!("{verb} {path}"));
        }
    }
    all
}

async fn assert_least_access(lab: &SiteRecoveryLab) {
    const NOTHING: [&str; 0] = [];
    for account in [AGENT, WORKLOAD_MANAGER] {
        for namespace in [
            "",
            "default",
            "kube-system",
            "site-recovery-access",
            WORKLOAD_NAMESPACE,
        ] {
            let found = allowed(lab, account, namespace, "").await;
            assert_eq!(found, NOTHING, "{account} in {namespace:?}");
        }
    }
    assert_eq!(allowed(lab, AGENT, "shop", "").await, NOTHING);
    let shared = lab
        .objects("west", "Secret", "shop")
        .list("")
        .await
        .unwrap();
    assert_eq!(
        allowed(lab, AGENT, "shop", name_of(&shared[0])).await,
        ["get secrets"]
    );
    assert_eq!(
        allowed(lab, WORKLOAD_MANAGER, "shop", "").await,
        ["get secrets", "create pods", "patch virtualmachines"]
    );
}

async fn delete_roles(lab: &SiteRecoveryLab) {
    for kind in ["RoleBinding", "Role"] {
        let all = lab.objects("west", kind, "shop");
        for object in all.list("").await.unwrap() {
            all.delete(name_of(&object)).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_sites_processes_reach_secrets_only_where_a_vm_is_protected_and_get_deleted_roles_back() {
    let (lab, _) = lab_with_vm(1).await;
    assert_least_access(&lab).await;
    points::allow(&lab).await.unwrap();
    delete_roles(&lab).await;
    pass(360).await;
    assert_least_access(&lab).await;
    let of_points = allowed(&lab, WORKLOAD_MANAGER, "site-recovery-points", "").await;
    assert!(of_points.contains(&"create pods".into()), "{of_points:?}");
}

#[tokio::test(start_paused = true)]
async fn a_site_gets_its_roles_before_it_loses_the_old_permissions_although_the_other_is_lost() {
    let (lab, vms) = lab_with_vm(1).await;
    lab.set_site("east", false).await.unwrap();
    delete_roles(&lab).await;
    let name = "site-recovery-site-recovery-workload-control-plane-agent";
    let roles = lab.objects("west", "ClusterRole", "");
    let mut old = roles.get(name).await.unwrap();
    let every_secret = json!({"apiGroups": [""], "resources": ["secrets"], "verbs": ["get"]});
    old["rules"].as_array_mut().unwrap().push(every_secret);
    roles.replace(&old).await.unwrap();
    eventually("the new role", || async {
        let rules = roles.get(name).await?["rules"].to_string();
        Ok((!rules.contains("secrets")).then_some(()))
    })
    .await
    .unwrap();
    assert_least_access(&lab).await;
    let user = user(&lab);
    user.fail_over_unplanned("lost", "shop", "west")
        .await
        .unwrap();
    user.vm_runs("west", &vms[0]).await.unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;
}
