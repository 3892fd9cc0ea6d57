//! Testudo's defaults are the operator's: the smallest manifest, the CLI and the console get the same.

use farshore_needs::needs;
use serde_json::{Value, json};

use crate::five_commands::console;
use crate::terminal::Terminal;

/// Each front end protects the namespace of its name.
const FRONT_ENDS: [&str; 3] = ["manifest", "cli", "console"];
const HUB: &str = "-n disaster-system";

/// It has a mounted PVC, an unmounted one, and scratch space.
const APPLICATION: &str = r#"
kubectl --context east create namespace NAME
kubectl --context east -n NAME apply -f - <<END
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: ConfigMap, metadata: {name: revoked}}
- apiVersion: v1
  kind: PersistentVolumeClaim
  metadata: {name: data}
  spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
- apiVersion: v1
  kind: PersistentVolumeClaim
  metadata: {name: archive}
  spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: web}
  spec:
    selector: {matchLabels: {app: web}}
    template:
      metadata: {labels: {app: web}}
      spec:
        containers:
        - name: web
          image: farshore/lab-writer:1
          volumeMounts: [{name: data, mountPath: /data}, {name: scratch, mountPath: /tmp}]
        volumes: [{name: data, persistentVolumeClaim: {claimName: data}}, {name: scratch, emptyDir: {}}]
END"#;

fn apply(t: &Terminal, kind: &str, spec: &Value) {
    let object = json!({
        "apiVersion": "testudo.softcdata.com/v1", "kind": kind, "metadata": {"name": "manifest"}, "spec": spec,
    });
    t.does(&format!("echo '{object}' | kubectl {HUB} apply -f -"));
}

fn list(t: &Terminal, what: &str) -> Vec<Value> {
    let all: Value = serde_json::from_str(&t.does(&format!("kubectl {what} -o json"))).unwrap();
    all["items"].as_array().unwrap().clone()
}

/// Waits until each front end's object of a kind has a value in its status, and returns them. Their specs must be equal, but
/// for the fields that name their own namespace.
fn reach(t: &Terminal, resource: &str, field: &str, value: &str) -> Vec<Value> {
    // The operations of drills have this label.
    let all = format!("{resource} -l '!testudo.softcdata.com/drill'");
    t.does(&format!(
        "kubectl {HUB} wait {all} --for=jsonpath='{{.status.{field}}}'={value} --timeout=5m"
    ));
    let all = list(t, &format!("{HUB} get {all}"));
    let own = ["namespaces", "instance", "instanceName", "namespaceMapping"];
    let mut specs = Vec::new();
    for object in &all {
        let mut spec = object["spec"].as_object().unwrap().clone();
        spec.retain(|field, _| !own.contains(&field.as_str()));
        specs.push(spec);
    }
    assert_eq!(specs.len(), FRONT_ENDS.len(), "{resource}");
    specs.dedup();
    assert_eq!(specs.len(), 1, "{resource}: {specs:#?}");
    all
}

/// The entry of a list whose field has this value.
fn entry<'a>(list: &'a Value, field: &str, value: &str) -> &'a Value {
    let mut all = list.as_array().unwrap().iter();
    all.find(|it| it[field] == value).unwrap()
}

#[needs(kubectl, curl)]
#[test]
fn a_manifest_the_cli_and_the_console_protect_drill_and_fail_over_a_namespace_alike() {
    let t = Terminal::open_with(&["--testudo"]);
    let allow_http = |is_allowed: bool| {
        let patch = json!({"spec": {"allowPlainHTTP": is_allowed}});
        t.does(&format!(
            "kubectl {HUB} patch storagerepository lab --type merge -p '{patch}'"
        ));
    };
    t.does("kubectl apply -f .farshore/testudo.yaml");
    allow_http(false);
    t.does("kubectl apply -f examples/testudo/1-config.yaml");
    for name in FRONT_ENDS {
        t.does(&APPLICATION.replace("NAME", name));
    }
    let curl = console(&t);
    let post = |path: &str, body: Value| {
        t.does(&format!(
            "{curl}/api/v1/testudo/instances/disaster-system{path} -H 'Content-Type: application/json' -d '{body}'"
        ))
    };
    t.does(
        "kubectl wait dc/east-west --for=jsonpath='{.status.status}'=Ready --timeout=2m
        kubectl --context east wait deployments -A --field-selector metadata.name=web --for=condition=Available --timeout=2m",
    );

    apply(
        &t,
        "DisasterInstance",
        &json!({"config": "east-west", "namespaces": ["manifest"]}),
    );
    t.does("kubectl dr protect namespace/cli --yes");
    post(
        "",
        json!({"name": "console", "config": "east-west", "namespaces": ["console"]}),
    );
    reach(&t, "disasterinstances", "reason", "PlainHTTP");
    assert_eq!(
        list(&t, "--context east -n velero get backups.velero.io").len(),
        0
    );
    allow_http(true);
    reach(&t, "disasterinstances", "fsmState", "Protected");
    for sync in list(&t, &format!("{HUB} get datasyncs")) {
        assert_eq!(sync["spec"]["trigger"]["schedule"], "*/15 * * * *");
        for claim in ["data", "archive"] {
            let volume = entry(&sync["status"]["volumes"], "pvc", claim);
            assert_eq!(volume["state"], "Verified", "{sync}");
            assert!(
                volume["pod"].as_str().unwrap().starts_with("snapshot-"),
                "{sync}"
            );
        }
    }

    for name in FRONT_ENDS {
        t.does(&format!(
            r#"kubectl --context west -n {name} get configmap revoked
            kubectl --context east -n {name} delete configmap revoked
            kubectl {HUB} patch di/{name} --type merge -p '{{"spec":{{"skipPodReadyCheck":true}}}}'"#
        ));
    }
    let mapping = json!({"manifest": "manifest-drill"});
    apply(
        &t,
        "DisasterDrill",
        &json!({"instanceName": "manifest", "namespaceMapping": mapping, "confirmed": true}),
    );
    t.does("kubectl dr test di/cli --yes");
    post(
        "/console/drills",
        json!({"namespaceMapping": {"console": "console-drill"}}),
    );
    reach(&t, "disasterdrills", "state", "Completed");
    let of_drills = list(&t, &format!("{HUB} get disasteroperations"));
    assert_eq!(of_drills.len(), FRONT_ENDS.len());
    for operation in of_drills {
        assert_eq!(operation["spec"]["waitUntilReady"], true, "{operation}");
    }
    for name in FRONT_ENDS {
        let policies = list(
            &t,
            &format!("--context west -n {name}-drill get networkpolicies"),
        );
        assert_eq!(
            policies[0]["spec"]["policyTypes"],
            json!(["Ingress", "Egress"])
        );
    }

    apply(
        &t,
        "DisasterOperation",
        &json!({"instanceName": "manifest", "operationType": "failover"}),
    );
    t.does("kubectl dr failover di/cli --to west --yes");
    post(
        "/console/operations",
        json!({"operationType": "failover", "primaryCluster": "east"}),
    );
    for failover in reach(&t, "disasteroperations", "state", "Completed") {
        let lossless = entry(&failover["status"]["conditions"], "type", "Lossless");
        assert_eq!(lossless["status"], "True", "{failover}");
    }
    let revoked = "--context west get configmaps -A --field-selector metadata.name=revoked";
    let mut left = list(&t, revoked);
    left.retain(|it| {
        FRONT_ENDS
            .iter()
            .any(|name| it["metadata"]["namespace"] == *name)
    });
    assert_eq!(left.len(), 0, "{left:#?}");
    let uploads = list(&t, "--context east -n velero get podvolumebackups");
    assert!(
        !uploads.is_empty() && uploads.iter().all(|it| it["spec"]["volume"] == "data"),
        "{uploads:#?}"
    );
    assert!(t.close());
}
