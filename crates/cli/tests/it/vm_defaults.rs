//! Site Recovery's defaults are the operators': the smallest manifest, the CLI and the console get the same.

use farshore_needs::needs;
use serde_json::{Value, json};

use crate::five_commands::console;
use crate::night::until;
use crate::terminal::Terminal;

/// Each front end protects the VM `web01` of the namespace of its name, in a group of that name.
const FRONT_ENDS: [&str; 3] = ["manifest", "cli", "console"];

const ZONE: &str = "
kubectl create namespace dr-metro
for site in east west; do
  kubectl -n dr-metro create secret generic $site-kubeconfig --from-file=kubeconfig=.farshore/zone-$site.kubeconfig
done
kubectl apply -f examples/site-recovery/1-zone.yaml";

const APPLICATION: &str = r#"
kubectl --context east create namespace NAME
kubectl --context east -n NAME create secret generic login --from-literal=password=x
kubectl --context east -n NAME apply -f - <<END
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: closed}
spec: {podSelector: {matchLabels: {app: web}}, policyTypes: [Ingress]}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: root}
spec: {storageClassName: lab-block, accessModes: [ReadWriteOnce], volumeMode: Block, resources: {requests: {storage: 32Mi}}}
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: web01}
spec:
  runStrategy: Always
  template:
    metadata: {labels: {app: web}}
    spec:
      domain: {devices: {}, resources: {requests: {memory: 1Gi}}}
      volumes:
      - {name: root, persistentVolumeClaim: {claimName: root}}
      - {name: login, secret: {secretName: login}}
END"#;

fn apply(t: &Terminal, kind: &str, spec: &Value) {
    let object = json!({
        "apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": kind,
        "metadata": {"name": "manifest", "namespace": "dr-metro"}, "spec": spec,
    });
    t.does(&format!("echo '{object}' | kubectl apply -f -"));
}

fn list(t: &Terminal, what: &str) -> Vec<Value> {
    let all: Value = serde_json::from_str(&t.does(&format!("kubectl {what} -o json"))).unwrap();
    all["items"].as_array().unwrap().clone()
}

/// The specs of a kind on the hub, without the fields that name each front end's own objects.
fn assert_same_specs(t: &Terminal, resource: &str, own: &[&str]) {
    let mut specs = Vec::new();
    for mut object in list(t, &format!("-n dr-metro get {resource}")) {
        let spec = object["spec"].as_object_mut().unwrap();
        spec.retain(|field, _| !own.contains(&field.as_str()));
        specs.push(spec.clone());
    }
    assert_eq!(specs.len(), FRONT_ENDS.len(), "{resource}");
    specs.dedup();
    assert_eq!(specs.len(), 1, "{resource}: {specs:#?}");
}

#[needs(kubectl, curl)]
#[test]
fn a_manifest_the_cli_and_the_console_protect_and_test_a_vm_alike() {
    let t = Terminal::open();
    t.does(ZONE);
    for name in FRONT_ENDS {
        t.does(&APPLICATION.replace("NAME", name));
    }
    let curl = console(&t);
    let post = |path: &str, body: Value| {
        t.does(&format!(
            "{curl}/api/v1/zones/metro/{path} -H 'Content-Type: application/json' -d '{body}'"
        ))
    };
    t.does("kubectl -n dr-metro wait pz/metro --for=condition=Ready --timeout=2m");

    let request = json!({"vmNamespace": "manifest", "vmName": "web01", "sourceCluster": "east"});
    apply(&t, "ProtectionRequest", &request);
    let group = json!({"members": [{"protectionRequestRef": "manifest"}]});
    apply(&t, "ProtectionGroup", &group);
    t.does("kubectl dr protect cli/web01 --group cli --yes");
    let vms = json!({"vms": ["console/web01"], "sourceCluster": "east", "group": "console", "syncMode": "Offline"});
    post("protections", vms);
    t.does(
        "kubectl -n dr-metro wait pr --all --for=condition=Recoverable --timeout=5m
        kubectl -n dr-metro wait pr --all --for=condition=Encrypted --timeout=5m
        kubectl dr wait",
    );

    // Equal specs get the same monthly verification, node failover and isolation of copies, which the lab's scenarios show.
    assert_same_specs(&t, "pr", &["vmNamespace"]);
    assert_same_specs(&t, "pg", &["members"]);
    let policies = list(&t, "-n dr-metro get drbdreplicationpolicies");
    assert_eq!(policies.len(), 1);
    assert_eq!(policies[0]["spec"]["verifySchedule"], Value::Null);
    for name in FRONT_ENDS {
        let west = format!("--context west -n {name} get");
        t.does(&format!("kubectl {west} secret/login networkpolicy/closed"));
        let net = &list(&t, &format!("{west} drbdresources"))[0]["spec"]["net"];
        assert_eq!(
            [&net["verifyAlgorithm"], &net["csumsAlgorithm"]],
            ["sha256"; 2]
        );
    }

    let test = json!({"protectionGroupRef": {"name": "manifest"}});
    apply(&t, "TestFailover", &test);
    t.does("kubectl dr test pg/cli");
    post("groups/console/test-failover", json!({}));
    assert_same_specs(&t, "testfailovers", &["protectionGroupRef"]);
    let isolated = "--context west get networkpolicies -A --field-selector metadata.name=isolated";
    until(
        &t,
        &format!("test $(kubectl {isolated} -o name | wc -l) = 3"),
    );
    for policy in list(&t, isolated) {
        assert_eq!(policy["spec"]["policyTypes"], json!(["Ingress", "Egress"]));
    }
    assert!(t.close());
}
