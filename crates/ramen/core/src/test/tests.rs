use std::collections::BTreeMap;

use farshore_common::Seen;
use farshore_common::converge::{Decided, Pending, Query, Reads, Write};
use farshore_common::inventory::Rules;
use farshore_common::object::{label, name, namespace};
use farshore_ramen_api::config::RamenConfig;
use farshore_ramen_api::meta::{annotations, labels};
use farshore_ramen_api::test::{
    FINALIZER, HOLD_PREFIX, LABEL, TestPhase, TestStatus, VolumeReplicationGroupTest, reason,
};
use farshore_ramen_api::volsync::ENABLE;
use jiff::Timestamp;
use k8s_openapi::ByteString;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::hub::{self, Step};
use super::{CapturedObject, Observed, Version, site};
use crate::stored::Stored;
use crate::vrg;

const COPY: &str = "shop-test-1";
const API_VERSION: &str = "ramendr.openshift.io/v1alpha1";

fn typed<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

fn at(time: &str) -> Timestamp {
    format!("2026-01-01T{time}:00Z").parse().unwrap()
}

/// A captured object of the namespace `shop`, with these further fields. Its name is also its UID.
fn captured(resource: &str, kind: &str, named: &str, mut fields: Value) -> (String, Value) {
    fields["kind"] = json!(kind);
    for (key, value) in [("namespace", "shop"), ("name", named), ("uid", named)] {
        fields["metadata"][key] = json!(value);
    }
    (resource.into(), fields)
}

fn owned_by(kind: &str, named: &str) -> Value {
    json!({"ownerReferences": [{"kind": kind, "name": named, "uid": named, "controller": true}]})
}

fn deployment(template: Value) -> (String, Value) {
    captured(
        "deployments.apps",
        "Deployment",
        "web",
        json!({"spec": {"template": template}}),
    )
}

fn version_of(objects: Vec<(String, Value)>) -> Version {
    let mapping = BTreeMap::from([("shop".to_owned(), COPY.to_owned())]);
    let restored = |(resource, object)| CapturedObject {
        resource,
        object,
        is_restored: true,
    };
    let objects = objects.into_iter().map(restored).collect();
    Version::new(objects, &Rules::built_in(), &mapping)
}

fn names(version: &Version) -> Vec<&str> {
    version.objects.iter().map(|it| name(&it.1)).collect()
}

fn differences(version: &Version) -> Vec<String> {
    version.differences().collect()
}

#[test]
fn kinds_that_could_act_outside_the_copy_are_left_out_and_named() {
    for (resource, kind) in [
        ("cronjobs.batch", "CronJob"),
        ("jobs.batch", "Job"),
        ("ingresses.networking.k8s.io", "Ingress"),
        ("networkpolicies.networking.k8s.io", "NetworkPolicy"),
        ("helmreleases.helm.toolkit.fluxcd.io", "HelmRelease"),
        ("scheduledbackups.postgresql.cnpg.io", "ScheduledBackup"),
    ] {
        let version = version_of(vec![captured(resource, kind, "it", json!({}))]);
        assert!(
            version.objects.is_empty() && !version.has_workloads,
            "{kind}"
        );
        let sentence =
            format!("Left out, because they could act outside the copy: {kind} shop/it.");
        assert_eq!(differences(&version), [sentence]);
    }
}

#[test]
fn records_claims_and_generated_objects_are_left_out_silently() {
    let helm = json!({"metadata": {"labels": {"owner": "helm"}}});
    let mut foreign = captured("secrets", "Secret", "foreign", json!({}));
    foreign.1["metadata"]["namespace"] = json!("kube-system");
    let version = version_of(vec![
        captured("secrets", "Secret", "sh.helm.release.v1.shop.v1", helm),
        captured("secrets", "Secret", "password", json!({})),
        captured("configmaps", "ConfigMap", "kube-root-ca.crt", json!({})),
        captured(
            "persistentvolumeclaims",
            "PersistentVolumeClaim",
            "data",
            json!({}),
        ),
        foreign,
    ]);
    assert_eq!(names(&version), ["password"]);
    assert_eq!(differences(&version), [""; 0]);
    assert!(!version.has_workloads);
}

#[test]
fn a_custom_resource_is_kept_only_if_it_runs_pods() {
    let volumes = json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]);
    let pod = json!({"metadata": owned_by("StatefulSet", "db-set"), "spec": {"volumes": volumes}});
    let set = json!({"metadata": owned_by("Postgres", "db")});
    let finalized = json!({"metadata": {"finalizers": ["example.com/cleanup"]}});
    let version = version_of(vec![
        captured("postgreses.example.com", "Postgres", "db", finalized),
        captured("statefulsets.apps", "StatefulSet", "db-set", set),
        captured("pods", "Pod", "db-set-0", pod),
        captured("buckets.example.com", "Bucket", "invoices", json!({})),
    ]);
    assert_eq!(names(&version), ["db", "db-set"]);
    assert!(version.objects[0].1["metadata"]["finalizers"].is_null());
    assert!(version.has_workloads && version.mounted.contains("shop/data"));
    assert_eq!(
        differences(&version),
        ["Left out, because they could act outside the copy: Bucket shop/invoices."]
    );
}

#[test]
fn a_service_claims_nothing_outside_the_copy() {
    let exposed = json!({
        "metadata": {"annotations": {"external-dns.alpha.kubernetes.io/hostname": "shop.example", "team": "a"}},
        "spec": {
            "type": "LoadBalancer", "clusterIP": "10.96.0.7", "loadBalancerIP": "192.0.2.1", "externalTrafficPolicy": "Local",
            "selector": {"app": "web"}, "ports": [{"port": 80, "nodePort": 30080}],
        },
    });
    let headless = json!({"spec": {"type": "ClusterIP", "clusterIP": "None"}});
    let version = version_of(vec![
        captured("services", "Service", "exposed", exposed),
        captured("services", "Service", "headless", headless.clone()),
    ]);
    let confined = &version.objects[0].1;
    let spec = json!({"type": "ClusterIP", "selector": {"app": "web"}, "ports": [{"port": 80}]});
    assert_eq!(confined["spec"], spec);
    assert_eq!(confined["metadata"]["annotations"], json!({"team": "a"}));
    assert_eq!(version.objects[1].1["spec"], headless["spec"]);
    assert_eq!(
        differences(&version),
        ["Reachable only inside the copy: Service shop/exposed."]
    );
}

#[test]
fn a_writable_nfs_volume_becomes_an_empty_dir() {
    let nfs = json!({"server": "192.0.2.2", "path": "/export"});
    let mounts =
        json!([{"name": "uploads"}, {"name": "catalog", "readOnly": true}, {"name": "data"}]);
    let mut volumes = json!([
        {"name": "uploads", "nfs": nfs}, {"name": "catalog", "nfs": nfs},
        {"name": "data", "persistentVolumeClaim": {"claimName": "data"}},
    ]);
    let pod = json!({"spec": {"containers": [{"volumeMounts": mounts}], "volumes": volumes}});
    let version = version_of(vec![deployment(pod)]);
    volumes[0] = json!({"name": "uploads", "emptyDir": {}});
    assert_eq!(
        version.objects[0].1["spec"]["template"]["spec"]["volumes"],
        volumes
    );
    assert_eq!(
        differences(&version),
        ["Without the storage that has no PVC: Deployment shop/web."]
    );
}

#[test]
fn pods_and_vms_lose_their_multus_networks() {
    let pod =
        json!({"metadata": {"annotations": {"k8s.v1.cni.cncf.io/networks": "vlan"}}, "spec": {}});
    let vm = json!({"spec": {"template": {"spec": {
        "networks": [{"name": "default", "pod": {}}, {"name": "lan", "multus": {"networkName": "vlan"}}],
        "domain": {"devices": {"interfaces": [{"name": "default", "macAddress": "02:00:00:00:00:01"}, {"name": "lan"}]}},
    }}}});
    let vm = captured("virtualmachines.kubevirt.io", "VirtualMachine", "db", vm);
    let version = version_of(vec![deployment(pod), vm]);
    let [pod, vm] = [0_usize, 1].map(|n| &version.objects[n].1["spec"]["template"]);
    assert_eq!(pod["metadata"]["annotations"], json!({}));
    assert_eq!(
        vm["spec"]["networks"],
        json!([{"name": "default", "pod": {}}])
    );
    assert_eq!(
        vm["spec"]["domain"]["devices"]["interfaces"],
        json!([{"name": "default"}])
    );
    assert_eq!(
        differences(&version),
        [
            "Without their further networks, fixed addresses and priority: Deployment shop/web, VirtualMachine shop/db."
        ]
    );
}

#[test]
fn hosts_in_the_original_namespace_are_redirected() {
    let data = json!({"long": "db.shop.svc.cluster.local", "short": "db.shop:5432", "site": "www.shop", "title": "shop"});
    let version = version_of(vec![
        captured("configmaps", "ConfigMap", "settings", json!({"data": data})),
        captured("services", "Service", "db", json!({"spec": {}})),
    ]);
    let expected = json!({
        "long": "db.shop-test-1.svc.cluster.local", "short": "db.shop-test-1:5432", "site": "www.shop", "title": "shop",
    });
    assert_eq!(version.objects[0].1["data"], expected);
    // Velero maps the object itself.
    assert_eq!(namespace(&version.objects[0].1), "shop");
    assert_eq!(
        differences(&version),
        ["Redirected to the copy's namespaces: ConfigMap shop/settings."]
    );
}

#[test]
fn a_host_in_a_secret_is_redirected() {
    let encoded = |text: &str| json!({"data": {"url": ByteString(text.into()), "key": ByteString(vec![255])}});
    let secret = captured(
        "secrets",
        "Secret",
        "db",
        encoded("postgres://db.shop.svc/orders"),
    );
    assert_eq!(
        version_of(vec![secret]).objects[0].1["data"],
        encoded("postgres://db.shop-test-1.svc/orders")["data"]
    );
}

#[test]
fn a_pod_loses_its_restore_hooks_its_priority_and_the_paths_of_its_node() {
    let pod = json!({
        "metadata": {"annotations": {"post.hook.restore.velero.io/command": "true"}},
        "spec": {
            "priorityClassName": "high", "priority": 1000,
            "containers": [{"volumeMounts": [{"name": "zone", "readOnly": true}]}],
            "volumes": [{"name": "zone", "hostPath": {"path": "/etc/localtime"}}],
        },
    });
    let version = version_of(vec![captured("pods", "Pod", "bare", pod)]);
    let copy = &version.objects[0].1;
    assert_eq!(copy["metadata"]["annotations"], json!({}));
    let spec = json!({"containers": [{"volumeMounts": []}], "volumes": [{"name": "zone", "emptyDir": {}}]});
    assert_eq!(copy["spec"], spec);
}

#[test]
fn the_copy_of_a_database_does_not_write_into_the_archive_of_the_original() {
    let spec = json!({"spec": {"instances": 1, "backup": {"barmanObjectStore": {}}}});
    let pod = json!({"metadata": owned_by("Cluster", "db"), "spec": {}});
    let version = version_of(vec![
        captured("clusters.postgresql.cnpg.io", "Cluster", "db", spec),
        captured("pods", "Pod", "db-1", pod),
    ]);
    assert_eq!(names(&version), ["db"]);
    assert_eq!(version.objects[0].1["spec"], json!({"instances": 1}));
    assert_eq!(
        differences(&version),
        ["Without their backups and plugins: Cluster shop/db."]
    );
}

#[test]
fn a_copy_of_a_vm_has_not_started_while_it_has_no_pod() {
    let vm = |named, strategy| {
        let spec = json!({"spec": {"runStrategy": strategy}});
        captured("virtualmachines.kubevirt.io", "VirtualMachine", named, spec)
    };
    assert!(!version_of(vec![vm("off", "Halted")]).has_workloads);
    let version = version_of(vec![vm("off", "Halted"), vm("on", "Always")]);
    let mut o = on_standby();
    o.status.capture = Some(typed(json!({"replicas": version.replicas})));
    let outcome = decided(&o, &[], super::pods::ready);
    assert!(
        matches!(&outcome, Err(Pending::Waiting(why)) if why.starts_with("0 of 1 pods")),
        "{outcome:?}"
    );
}

#[test]
fn a_copy_gets_only_what_the_restore_workflow_of_its_recipe_takes() {
    let o = on_standby();
    let mut vrg = o.vrg.clone().unwrap();
    vrg.vrg.spec.kube_object_protection = Some(typed(json!({"recipeRef": {"name": "shop"}})));
    let mut head = vrg.vrg.clone();
    let captures = json!({"captureToRecoverFrom": {"number": 1}});
    head.status = Some(typed(json!({"kubeObjectProtection": captures})));
    let stored = Stored {
        vrg: Some(head),
        ..Stored::default()
    };
    let source = o.source(&vrg, &vec![("s3".into(), Seen::Present(stored))]);
    let recipe = json!({"spec": {
        "groups": [
            {"name": "all", "type": "resource"}, {"name": "unused", "type": "resource"},
            {"name": "some", "type": "resource", "backupRef": "all", "includedResourceTypes": ["sts", "Secret"]},
        ],
        "workflows": [
            {"name": "backup", "sequence": [{"group": "all"}, {"group": "unused"}]},
            {"name": "restore", "sequence": [{"group": "some"}]},
        ],
    }});
    let archives = source.unwrap().archives(&vrg, Some(recipe)).unwrap();
    assert_eq!(archives.len(), 1);
    assert!(archives[0].key.ends_with("/shop--shop--1--all--s3.tar.gz"));
    for (resource, kind, is_restored) in [
        ("statefulsets.apps", "StatefulSet", true),
        ("secrets", "Secret", true),
        ("configmaps", "ConfigMap", false),
    ] {
        let (_, object) = captured(resource, kind, "it", json!({}));
        assert_eq!(
            archives[0].object(resource, object).is_restored,
            is_restored
        );
    }
}

fn running() -> Value {
    json!({"phase": "Running", "namespaces": {"shop": COPY}, "volumes": ["shop/data"], "deadline": at("10:15")})
}

fn site_test() -> VolumeReplicationGroupTest {
    typed(json!({
        "apiVersion": API_VERSION, "kind": "VolumeReplicationGroupTest", "metadata": {"namespace": "shop", "name": "test-1"},
        "spec": {"vrgName": "shop", "networkIsolation": "None"}, "status": running(),
    }))
}

/// A running test on a standby that receives the PVC `shop/data`.
fn on_standby() -> Observed {
    let group = typed(json!({
        "apiVersion": API_VERSION, "kind": "VolumeReplicationGroup",
        "metadata": {"namespace": "shop", "name": "shop", "annotations": {ENABLE: "true"}},
        "spec": {
            "pvcSelector": {}, "replicationState": "secondary", "s3Profiles": [],
            "volSync": {"rdSpec": [{"protectedPVC": {"namespace": "shop", "name": "data"}}]},
        },
    }));
    Observed {
        test: site_test(),
        status: typed(running()),
        vrg: Some(vrg::Observed::new(
            group,
            "ramen-system",
            RamenConfig::default(),
        )),
        now: at("10:00"),
    }
}

fn is_selected(object: &Value, selector: &str) -> bool {
    match selector.split_once('=') {
        Some((key, value)) => label(object, key) == value,
        None => selector.is_empty() || !label(object, selector).is_empty(),
    }
}

/// What a sequence decides on a cluster that has these objects.
fn decided<T>(
    o: &Observed,
    objects: &[Value],
    sequence: fn(&Observed, &Reads) -> Decided<T>,
) -> Decided<()> {
    let mut reads = Reads::default();
    loop {
        let query = match sequence(o, &reads) {
            Err(Pending::Read(query)) => query,
            other => return other.map(drop),
        };
        let (Query::Get(kind, within, wanted) | Query::List(kind, within, wanted)) = &query;
        let mut all = objects.to_vec();
        all.retain(|it| {
            it["kind"] == kind.kind && (within.is_empty() || namespace(it) == within.as_str())
        });
        let answer = match &query {
            Query::Get(..) => json!(all.iter().find(|it| name(*it) == wanted.as_str())),
            Query::List(..) => json!(Vec::from_iter(
                all.iter().filter(|it| is_selected(it, wanted))
            )),
        };
        reads.answer(query, answer);
    }
}

#[test]
fn a_pvc_that_is_bound_to_a_foreign_volume_fails_the_test_and_that_volume_is_retained() {
    let o = on_standby();
    let hold = format!("{HOLD_PREFIX}{}", o.id());
    let objects = [
        json!({
            "kind": "VolumeSnapshot",
            "metadata": {
                "namespace": "shop", "name": "received", "annotations": {annotations::RECEIVED: at("09:55")},
                "labels": {labels::OWNER_NAMESPACE: "shop", labels::OWNER_NAME: "shop", hold: "true"},
            },
            "spec": {"source": {"persistentVolumeClaimName": "data-vs-replica"}}, "status": {"readyToUse": true},
        }),
        json!({"kind": "Namespace", "metadata": {"name": COPY, "labels": {LABEL: o.id()}}}),
        json!({
            "kind": "PersistentVolumeClaim", "metadata": {"namespace": COPY, "name": "data", "uid": "claim-uid"},
            "spec": {"volumeName": "spare"}, "status": {"phase": "Bound"},
        }),
        json!({
            "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "spare"},
            "spec": {"claimRef": {"namespace": COPY, "name": "data", "uid": "claim-uid"}, "persistentVolumeReclaimPolicy": "Delete"},
        }),
    ];
    let outcome = decided(&o, &objects, site::clone);
    let fact = "PersistentVolume spare, which was not provisioned from the snapshot";
    assert!(
        matches!(&outcome, Err(Pending::Failed(why)) if why.contains(fact)),
        "{outcome:?}"
    );

    let Err(Pending::Write(writes)) = decided(&o, &objects, site::remove) else {
        panic!("the removal writes nothing");
    };
    let [Write::Patch(_, patch)] = &writes[..] else {
        panic!("{writes:?}");
    };
    assert_eq!(name(patch), "spare");
    assert_eq!(patch["spec"]["persistentVolumeReclaimPolicy"], "Retain");
}

#[test]
fn a_foreign_namespace_is_neither_used_nor_deleted() {
    let o = on_standby();
    for marks in [json!({}), json!({LABEL: "another"})] {
        let objects = [json!({"kind": "Namespace", "metadata": {"name": COPY, "labels": marks}})];
        let why = format!("namespace {COPY} exists, and was not created by this test");
        assert_eq!(
            decided(&o, &objects, site::start),
            Err(Pending::Failed(why))
        );
        assert_eq!(decided(&o, &objects, site::remove), Ok(()));
    }
}

/// A test that runs on west, as the hub sees it.
fn on_hub() -> hub::Observed {
    let mut status = running();
    (status["cluster"], status["vrgNamespace"]) = (json!("west"), json!("shop"));
    hub::Observed {
        test: typed(json!({
            "apiVersion": API_VERSION, "kind": "DRTest",
            "metadata": {"namespace": "shop", "name": "drill", "uid": "1", "finalizers": [FINALIZER]},
            "spec": {"drpcName": "shop", "networkIsolation": "None"}, "status": status,
        })),
        drpc: None,
        policy: None,
        is_registered: true,
        shown: Seen::Present(site_test()),
        is_view_new: false,
        sent: Seen::Present(site_test()),
        failure: None,
    }
}

/// Decides with this view of the cluster, and stores the status as the operator would.
fn reconcile(
    o: &mut hub::Observed,
    seen: Seen<VolumeReplicationGroupTest>,
    time: &str,
) -> (TestStatus, Option<Step>) {
    (o.shown, o.sent) = (seen.clone(), seen);
    let decision = hub::decide(o, at(time));
    o.test.status = Some(decision.status.clone());
    (decision.status, decision.step)
}

fn unreachable() -> Seen<VolumeReplicationGroupTest> {
    Seen::Unknown("connection refused".into())
}

#[test]
fn a_test_on_an_unreachable_cluster_times_out_and_is_withdrawn_when_that_returns() {
    let o = &mut on_hub();
    let (status, step) = reconcile(o, unreachable(), "10:19");
    assert_eq!((status.phase, step), (Some(TestPhase::Running), None));
    assert!(status.message.contains("connection refused"), "{status:?}");

    let (status, step) = reconcile(o, unreachable(), "10:20");
    assert_eq!((status.reason.as_str(), step), (reason::TIMED_OUT, None));
    assert_eq!(status.cleanup_time, None);

    let (status, step) = reconcile(o, Seen::Present(site_test()), "10:30");
    assert_eq!(status.reason, reason::TIMED_OUT);
    assert_eq!(step, Some(Step::Withdraw));
}

#[test]
fn a_deleted_test_is_released_only_when_its_cluster_no_longer_has_it() {
    let o = &mut on_hub();
    o.test.metadata.deletion_timestamp = Some(typed(json!(at("10:01"))));
    let (status, step) = reconcile(o, Seen::Present(site_test()), "10:01");
    assert_eq!(status.reason, reason::CANCELLED);
    assert_eq!(step, Some(Step::Withdraw));

    let (status, step) = reconcile(o, unreachable(), "10:02");
    assert!(status.cleanup_message.contains("cannot be removed yet"));
    assert_eq!((status.cleanup_time, step), (None, None));

    let (status, step) = reconcile(o, Seen::Absent, "10:03");
    assert_eq!(status.cleanup_message, "The copy is removed.");
    assert_eq!(step, Some(Step::Release));
}

#[test]
fn a_removed_dr_cluster_interrupts_its_test_and_is_not_waited_for() {
    let o = &mut on_hub();
    o.is_registered = false;
    let (status, step) = reconcile(o, Seen::Present(site_test()), "10:01");
    assert_eq!(status.reason, reason::INTERRUPTED);
    assert_eq!(step, Some(Step::Withdraw));

    let (status, step) = reconcile(o, unreachable(), "10:02");
    assert_eq!(
        status.cleanup_message,
        "Cluster west may keep the copy until it expires."
    );
    assert_eq!(step, Some(Step::Release));
}

#[test]
fn an_application_in_another_namespace_is_tested_only_if_its_drpc_allows_that() {
    use farshore_ramen_api::test::{ALLOW_TESTS, unsupported};
    for (used, allowed, is_refused) in [
        ("team", "", false),
        ("payroll", "", true),
        ("payroll", "team", true),
        ("payroll", "payroll", false),
    ] {
        let drpc = typed(json!({
            "apiVersion": API_VERSION, "kind": "DRPlacementControl",
            "metadata": {"namespace": "team", "name": "shop", "annotations": {ALLOW_TESTS: allowed}},
            "spec": {"drPolicyRef": {}, "placementRef": {}, "pvcSelector": {}},
            "status": {"volSyncPVCs": ["data"], "resourceConditions": {"resourceMeta": {"namespace": used, "protectedpvcs": ["data"]}}},
        }));
        let why = unsupported(&drpc);
        assert_eq!(why.is_some(), is_refused, "{used}: {why:?}");
    }
}

#[test]
fn the_copy_of_a_deployment_config_lacks_the_marks_for_which_oadp_scales_it_to_zero() {
    let annotations = json!({"oadp.openshift.io/pods-have-volumes": "true", "team": "shop"});
    let fields = json!({"metadata": {"annotations": annotations}, "spec": {"replicas": 2}});
    let resource = "deploymentconfigs.apps.openshift.io";
    let version = version_of(vec![captured(resource, "DeploymentConfig", "db", fields)]);
    let copy = &version.objects[0].1;
    assert_eq!(copy["metadata"]["annotations"], json!({"team": "shop"}));
    assert_eq!(copy["spec"]["replicas"], 2);
}
