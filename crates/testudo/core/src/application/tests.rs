use farshore_testudo_api::hold_kinds::HoldKind;
use serde_json::{Value, from_value, json};

use super::WorkloadKind::*;
use super::*;
use crate::typed;

/// An object whose UID is its name, with the label `app`, and a controller given as kind and name.
fn object(name: &str, app: &str, owner: Option<(&str, &str)>, spec: Value) -> Value {
    let owner = owner
        .map(|(kind, name)| json!({"kind": kind, "name": name, "uid": name, "controller": true}));
    let metadata = json!({"namespace": "n", "name": name, "uid": name, "labels": {"app": app}, "ownerReferences": Vec::from_iter(owner)});
    json!({"metadata": metadata, "spec": spec})
}

fn scaled(name: &str, owner: Option<(&str, &str)>) -> Value {
    let spec = json!({"replicas": 2, "selector": {"matchLabels": {"app": name}}});
    object(name, name, owner, spec)
}

fn pod(name: &str, app: &str, owner: Option<(&str, &str)>) -> Value {
    object(name, app, owner, json!({}))
}

fn read(workloads: &[(WorkloadKind, Value)], pods: &[Value]) -> Application {
    let mut application = Application::default();
    application.add(None, workloads, &typed::<Vec<_>>(pods));
    application
}

fn listed(path: Option<&str>, scale: Value) -> Result<WorkloadKind, Unusable> {
    listed_as(json!({"replicasPath": path}), scale)
}

fn listed_as(mut entry: Value, scale: Value) -> Result<WorkloadKind, Unusable> {
    entry["resource"] = "statefulsets.example.com".into();
    let entry: HoldKind = from_value(entry).unwrap();
    let definition = json!({"spec": {
        "group": "example.com", "scope": "Namespaced", "names": {"kind": "StatefulSet", "plural": "statefulsets"},
        "versions": [{"name": "v2", "served": true, "storage": true, "subresources": {"scale": scale}}, {"name": "v1", "served": true}],
    }});
    ListedKind::of(&entry, &definition, |name| name.to_owned().leak()).map(Listed)
}

#[test]
fn a_set_is_held_only_without_a_controller_and_pods_go_by_their_owners() {
    let application = read(
        &[
            (ReplicaSet, scaled("mailer", None)),
            (Rollout, scaled("canary", None)),
            (ReplicaSet, scaled("canary-1", Some(("Rollout", "canary")))),
            (DeploymentConfig, scaled("legacy", None)),
            (
                ReplicationController,
                scaled("legacy-1", Some(("DeploymentConfig", "legacy"))),
            ),
            (ReplicaSet, scaled("cache-1", Some(("Cache", "cache")))),
            (Deployment, scaled("web", None)),
        ],
        &[
            pod("a", "", Some(("ReplicaSet", "mailer"))),
            pod("b", "", Some(("ReplicaSet", "canary-1"))),
            pod("c", "", Some(("ReplicationController", "legacy-1"))),
            pod("d", "web", Some(("ReplicaSet", "unread"))),
            pod("e", "", Some(("ReplicaSet", "cache-1"))),
            pod("debug", "web", None),
        ],
    );
    let keys: Vec<_> = application.running().map(|w| w.key("n")).collect();
    let held = [
        "n/replicasets/mailer",
        "n/rollouts/canary",
        "n/deploymentconfigs/legacy",
        "n/deployments/web",
    ];
    assert_eq!(keys, held);
    assert_eq!(
        application.pods,
        ["Pod n/a", "Pod n/b", "Pod n/c", "Pod n/d"]
    );
    assert_eq!(
        application.left_running().unwrap(),
        "Pod n/debug, the pods of Cache n/cache"
    );
    assert!(application.unmanaged_pods.is_empty());
}

#[test]
fn a_listed_kind_is_held_at_its_scale_path_or_the_stated_one() {
    let scale =
        json!({"specReplicasPath": ".spec.pool.size", "labelSelectorPath": ".status.selector"});
    let kind = listed(None, scale.clone()).unwrap();
    assert_eq!(kind.api().api_version, "example.com/v2");
    let mut pool = object("db", "", None, json!({"pool": {"size": 1}}));
    pool["status"]["selector"] = json!("app=db");
    let mut member = pod("db-0", "db", Some(("PodSet", "db-pods")));
    let workloads = [(kind, pool)];
    assert!(!read(&workloads, std::slice::from_ref(&member)).workloads[0].ready);
    member["status"]["conditions"] = json!([{"type": "Ready", "status": "True"}]);
    let application = read(&workloads, &[member]);
    let workload = &application.workloads[0];
    assert!(workload.ready && application.unheld("east").is_empty());
    assert_eq!(workload.key("n"), "n/statefulsets.example.com/db");
    assert_eq!(workload.hold()["spec"], json!({"pool": {"size": 0}}));
    assert_eq!(workload.release(3)["spec"], json!({"pool": {"size": 3}}));

    let mistyped = listed(Some(".spec.sise"), scale).unwrap();
    let application = read(&[(mistyped, workloads[0].1.clone())], &[]);
    assert!(application.workloads.is_empty());
    assert!(
        application.unheld("east")[0].contains(
            "StatefulSet n/db on cluster east is not held: it has no number at .spec.sise"
        )
    );
    assert!(matches!(
        listed(None, Value::Null),
        Err(Unusable::NoScale(_))
    ));
}

#[test]
fn fields_stop_an_object_and_get_their_values_back() {
    let ignore = json!({"path": "/metadata/labels/ignore", "value": "true", "standbyOnly": true});
    let fields = json!([
        {"path": "/spec/paused", "value": "true"},
        {"path": "/metadata/annotations/a.test~1sleep", "value": "true"},
        ignore,
    ]);
    let kind = listed_as(json!({"fields": fields}), Value::Null).unwrap();
    let patched = |workload: &Workload, patch: Value| {
        let mut object = workload.object.clone();
        json_patch::merge(&mut object, &patch);
        Workload::read(kind, &object)
    };
    let mut database = object("db", "", None, json!({"size": 3}));
    database["metadata"]["annotations"] = json!({"a.test/sleep": "no"});
    let running = Workload::read(kind, &database);
    let held = patched(&running, running.hold());
    assert_eq!((running.replicas, held.replicas), (1, 0));
    assert_eq!(held.object["spec"], json!({"size": 3, "paused": true}));
    assert_eq!(
        held.object["metadata"]["annotations"]["a.test/sleep"],
        "true"
    );
    assert!(held.object["metadata"]["labels"]["ignore"].is_null());

    let standby = patched(&held, json!({"metadata": {"labels": {"ignore": "true"}}}));
    assert_eq!(patched(&standby, standby.release(1)).object, database);
    let off = patched(&standby, standby.release(0));
    assert!(off.replicas == 0 && off.object["metadata"]["labels"]["ignore"].is_null());

    // A rollback keeps what the owner had set.
    let ignored = patched(
        &running,
        json!({"metadata": {"labels": {"ignore": "true"}}}),
    );
    let held = patched(&ignored, ignored.hold());
    assert_eq!(patched(&held, held.release(1)).object, ignored.object);

    let never_stops = listed_as(json!({"fields": [ignore]}), Value::Null);
    assert!(matches!(never_stops, Err(Unusable::NoStoppingField(_))));
}

#[test]
fn an_object_with_fields_is_ready_with_all_its_replicas_and_no_job_counts() {
    let entry = json!({"replicasPath": ".spec.size", "fields": [{"path": "/spec/paused", "value": "true"}]});
    let (kind, db) = (listed_as(entry, Value::Null).unwrap(), ("Database", "db"));
    let workloads = [
        (kind, object("db", "", None, json!({"size": 2}))),
        (Job, object("join", "", Some(db), json!({}))),
    ];
    let pods = [("a", db), ("b", ("Job", "join")), ("c", db)].map(|(name, owner)| {
        let mut pod = pod(name, "", Some(owner));
        pod["status"]["conditions"] = json!([{"type": "Ready", "status": "True"}]);
        pod
    });
    assert!(!read(&workloads, &pods[..2]).workloads[0].ready);
    assert!(read(&workloads, &pods).workloads[0].ready);
}

#[test]
fn what_scales_up_from_zero_is_named_and_a_plain_autoscaler_is_not() {
    let autoscaler = |name, least: u32, owner| {
        let target = json!({"kind": "Deployment", "name": "web"});
        object(
            name,
            "",
            owner,
            json!({"minReplicas": least, "scaleTargetRef": target}),
        )
    };
    let mut application = read(
        &[
            (Deployment, scaled("web", None)),
            (StatefulSet, scaled("db", Some(("Redis", "main")))),
        ],
        &[],
    );
    application.add_autoscalers(&[
        autoscaler("plain", 1, None),
        autoscaler("to-zero", 0, None),
        autoscaler("keda-hpa-queue", 1, Some(("ScaledObject", "queue"))),
    ]);
    let said = application.unheld("east").join(" ");
    for name in [
        "HorizontalPodAutoscaler n/to-zero",
        "ScaledObject n/queue",
        "Redis n/main",
    ] {
        assert!(said.contains(name), "{said}");
    }
    assert!(
        !said.contains("plain") && application.restarted_writer().is_none(),
        "{said}"
    );
}

#[test]
fn a_listed_kind_without_its_permission_is_named() {
    let kind = listed(Some(".spec.replicas"), Value::Null).unwrap();
    let mut application = read(&[(Deployment, scaled("web", None))], &[]);
    application.unusable.push(Unusable::Forbidden(kind));
    let said = application.unheld("east").join(" ");
    assert!(said.contains("may not list them. Run: "), "{said}");
    assert_eq!(application.cannot_hold(kind, "east"), Some(said));
}

#[test]
fn a_selector_takes_in_the_pods_of_what_it_selects_and_no_others() {
    let kind = listed(Some(".spec.replicas"), Value::Null).unwrap();
    let mut application = Application::default();
    application.add(
        Some(&from_value(json!({"matchLabels": {"app": "db"}})).unwrap()),
        &[
            (kind, scaled("db", None)),
            (StatefulSet, scaled("db-set", Some(("StatefulSet", "db")))),
        ],
        &[
            pod("a", "", Some(("StatefulSet", "db-set"))),
            pod("other", "blog", None),
        ]
        .map(typed),
    );
    assert_eq!(application.pods, ["Pod n/a"]);
    assert_eq!(application.unheld("east"), [""; 0]);
}

#[test]
fn a_pod_that_excludes_a_pvc_from_backups_writes_to_it_if_another_has_it_backed_up() {
    let volumes =
        json!({"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "db"}}]});
    let mut import = object("import", "", None, volumes.clone());
    import["metadata"]["annotations"] = json!({"backup.velero.io/backup-volumes-excludes": "data"});
    let web = [(Deployment, scaled("web", None))];
    let pods = [
        import,
        object("a", "", Some(("Deployment", "web")), volumes),
    ];
    assert!(read(&web, &pods[..1]).unmanaged_pods.is_empty());
    assert_eq!(read(&web, &pods).unmanaged_pods, ["Pod n/import"]);
}

#[test]
fn a_volume_after_a_space_is_not_excluded_because_velero_copies_it() {
    let pod = json!({"metadata": {"annotations": {EXCLUDED_VOLUMES: "cache,tmp, data"}}});
    let excluded = ["cache", "tmp", "data"].map(|volume| excludes(&pod, volume));
    assert_eq!(excluded, [true, true, false]);
}
