//! The simulated Kubernetes has the traps that a restore meets in a real one.

use farshore_chart::merged;
use farshore_lab::objects::{condition, text};
use farshore_lab::simulators::apps::WRITER;
use farshore_testudo_lab::{App, Options, User};
use serde_json::{Value, json};

use super::{CheckedUser, lab_of, pass};

async fn running(app: &App) -> CheckedUser {
    let user = lab_of(Options {
        operator: false,
        ..Options::default()
    })
    .await
    .unwrap();
    user.deploy("east", app).await.unwrap();
    user
}

async fn create(user: &User, kind: &str, name: &str, mut object: Value) {
    object["metadata"]["name"] = json!(name);
    user.objects("east", kind, "shop")
        .create(object)
        .await
        .unwrap();
}

/// A pod of one container, with further fields of both.
fn pod(spec: Value, container: Value) -> Value {
    let container = merged(&json!({ "name": "main", "image": "busybox" }), &container);
    json!({ "spec": merged(&json!({ "containers": [container] }), &spec) })
}

fn with_claim(claim: &str) -> Value {
    json!({ "volumes": [{ "name": "data", "persistentVolumeClaim": { "claimName": claim } }] })
}

/// Waits until a pod shows this in kubectl's column STATUS, or as the reason for which it has no node.
async fn shows(user: &User, name: &str, word: &str) {
    let wanted = |pod: &Value| {
        let waiting = &pod["status"]["containerStatuses"][0]["state"]["waiting"]["reason"];
        [
            waiting,
            &condition(pod, "PodScheduled")["message"],
            &pod["status"]["phase"],
        ]
        .iter()
        .any(|said| text(said).contains(word))
    };
    user.until_object(user.objects("east", "Pod", "shop"), name, &wanted)
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_pod_waits_for_what_it_lacks_and_says_so() {
    let mut app = App::new("shop").deployment("web").claim("single").claim("late").claim("stray").with(json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": { "name": "late" },
        "provisioner": "lab.farshore.io", "volumeBindingMode": "WaitForFirstConsumer",
    }));
    app.manifest("PersistentVolumeClaim", "single")["spec"]["accessModes"] =
        json!(["ReadWriteOncePod"]);
    app.manifest("PersistentVolumeClaim", "late")["spec"]["storageClassName"] = json!("late");
    app.manifest("PersistentVolumeClaim", "stray")["spec"]["volumeName"] =
        json!("of-another-cluster");
    let user = running(&app).await;
    assert!(user.volume("east", "shop", "late").is_err());
    user.apps("east").refuse_image("private", true);
    let port = json!({ "ports": [{ "containerPort": 80, "hostPort": 80 }] });
    let affinity = json!({ "affinity": { "nodeAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": {
        "nodeSelectorTerms": [{ "matchExpressions": [{ "key": "gpu", "operator": "Exists" }] }],
    } } } });
    let of_pod = |spec| pod(spec, json!({}));
    let of_container = |container| pod(json!({}), container);
    #[rustfmt::skip]
    let cases = [
        ("volume", of_pod(json!({ "volumes": [{ "name": "v", "configMap": { "name": "c" } }] })), "ContainerCreating"),
        ("optional", of_pod(json!({ "volumes": [{ "name": "v", "secret": { "secretName": "s", "optional": true } }] })), "Running"),
        ("env", of_container(json!({ "envFrom": [{ "secretRef": { "name": "s" } }] })), "CreateContainerConfigError"),
        ("root", of_pod(json!({ "securityContext": { "runAsNonRoot": true } })), "CreateContainerConfigError"),
        ("image", of_container(json!({ "image": "private" })), "ImagePullBackOff"),
        ("args", of_container(json!({ "command": ["sleep", "3600"], "args": ["--serve"] })), "CrashLoopBackOff"),
        ("probe", of_container(json!({ "command": ["sleep", "3600"], "livenessProbe": { "tcpSocket": { "port": 80 } } })), "CrashLoopBackOff"),
        ("selector", of_pod(json!({ "nodeSelector": { "disk": "ssd" } })), "disk=ssd"),
        ("affinity", of_pod(affinity), "node affinity"),
        ("large", of_container(json!({ "resources": { "requests": { "memory": "64Gi" } } })), "insufficient memory"),
        ("port-1", of_container(port.clone()), "Running"),
        ("port-2", of_container(port.clone()), "Running"),
        ("port-3", of_container(port), "host port 80"),
        ("same-node", of_pod(with_claim("web")), "Running"),
        ("other-node", of_pod(merged(&with_claim("web"), &json!({ "nodeName": "east-2" }))), "ContainerCreating"),
        ("single-1", of_pod(with_claim("single")), "Running"),
        ("single-2", of_pod(with_claim("single")), "ReadWriteOncePod"),
        ("late", of_pod(with_claim("late")), "Running"),
        ("stray", of_pod(with_claim("stray")), "is not bound"),
    ];
    for (name, pod, word) in cases {
        create(&user, "Pod", name, pod).await;
        shows(&user, name, word).await;
    }
    create(&user, "ConfigMap", "c", json!({})).await;
    create(&user, "Secret", "s", json!({})).await;
    user.apps("east").refuse_image("private", false);
    for name in ["volume", "env", "image"] {
        shows(&user, name, "Running").await;
    }

    // A claim in turn waits for its pod.
    let claims = user.objects("east", "PersistentVolumeClaim", "shop");
    claims.delete("late").await.unwrap();
    pass(3).await;
    assert!(claims.get("late").await.unwrap().is_object());
    user.objects("east", "Pod", "shop")
        .delete("late")
        .await
        .unwrap();
    user.until_object(claims, "late", &Value::is_null)
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn restore_wait_holds_a_pod_back_and_controllers_claim_pods_by_label_and_name() {
    let user = running(&App::shop().claim("restored")).await;
    let mounts = json!([{ "name": "data", "mountPath": "/restores/data" }]);
    let mut spec = with_claim("restored");
    spec["initContainers"] = json!([
        { "name": "restore-wait", "image": "velero", "args": ["uid"], "volumeMounts": mounts },
        { "name": "migrate", "image": WRITER, "volumeMounts": mounts },
    ]);
    create(&user, "Pod", "db-1", pod(spec, json!({}))).await;
    let sets = user.objects("east", "StatefulSet", "shop");
    sets.patch("db", json!({ "spec": { "replicas": 2 } }))
        .await
        .unwrap();
    pass(10).await;
    shows(&user, "db-1", "PodInitializing").await;
    let written = user.volume("east", "shop", "web").unwrap().tree();
    assert!(
        written.len() > 6 && !written.contains_key("log/00000001"),
        "{:?}",
        written.keys()
    );

    let volume = user.volume("east", "shop", "restored").unwrap();
    assert!(volume.tree().is_empty());
    volume.write(".velero/uid", "", user.lab.clock.now());
    shows(&user, "db-1", "Running").await;
    assert_eq!(
        Vec::from_iter(volume.tree().keys()),
        ["head", "log/00000001", "tables/1"]
    );

    // A stranger with a member's name blocks the StatefulSet.
    let pods = user.objects("east", "Pod", "shop");
    assert_eq!(sets.get("db").await.unwrap()["status"]["replicas"], 1);
    pods.delete("db-1").await.unwrap();
    user.rolled_out("east", "shop").await.unwrap();
    user.volume("east", "shop", "data-db-1").unwrap();

    // One with a ReplicaSet's labels is adopted, and is one too many.
    let mut twin = pod(json!({}), json!({}));
    twin["metadata"]["labels"] =
        pods.list("app=web").await.unwrap()[0]["metadata"]["labels"].clone();
    create(&user, "Pod", "z-twin", twin).await;
    user.until_object(pods, "z-twin", &Value::is_null)
        .await
        .unwrap();
}
