//! Kubeconfigs as people have them, and stored ones that do not work.

use std::net::TcpListener;

use farshore_needs::needs;
use serde_json::{Value, json};

use crate::terminal::{Running, Terminal, says};

fn read(t: &Terminal, file: &str) -> Value {
    let text = std::fs::read_to_string(t.folder().join(".farshore").join(file)).unwrap();
    serde_saphyr::from_str(&text).unwrap()
}

fn write(t: &Terminal, name: &str, text: impl ToString) {
    std::fs::write(t.folder().join(name), text.to_string()).unwrap();
}

fn store(t: &Terminal, namespace: &str, secret: &str, kubeconfig: impl ToString) {
    write(
        t,
        "patch",
        json!({"stringData": {"kubeconfig": kubeconfig.to_string()}}),
    );
    t.does(&format!(
        "kubectl -n {namespace} patch secret {secret} --type merge --patch-file patch"
    ));
}

/// A credential of east with the CA of west, as after a rotation of the CA.
fn with_another_ca(t: &Terminal) -> Value {
    let (mut east, ca) = (
        read(t, "east.kubeconfig"),
        "/clusters/0/cluster/certificate-authority-data",
    );
    *east.pointer_mut(ca).unwrap() = read(t, "west.kubeconfig").pointer(ca).unwrap().clone();
    east
}

fn wait_for_reason(t: &Terminal, object: &str, condition: &str, reason: &str) {
    t.does(&format!(
        r#"kubectl wait {object} --for=jsonpath='{{.status.conditions[?(@.type=="{condition}")].reason}}'={reason} --timeout=2m"#
    ));
}

const ZONE: &str = "-n dr-metro pz/metro";

#[needs(kubectl)]
#[test]
fn kubeconfigs_work_or_are_refused_with_their_cause() {
    let t = Terminal::open();
    t.does(
        "kubectl --context east apply -f examples/site-recovery/2-vms.yaml
        tsrctl zone-credential create --zone metro --cluster east
        tsrctl zone-credential create --zone metro --cluster west
        pgctl zone create metro --primary east --dr west --wait
        pgctl protect db01 -n shop --zone metro --online --wait
        pgctl group create shop --vm db01
        pgctl status --wait",
    );
    own_files(&t);
    proxy_variables(&t);
    a_stored_plugin_is_not_run(&t);
    a_stored_file_works_as_people_save_it(&t);
    another_ca_is_no_lost_site(&t);
    a_certificate_error_of_the_hub_is_named_while_waiting(&t);
    let restarts = t.does("kubectl get pods -A -o jsonpath='{..restartCount}'");
    assert!(restarts.split(' ').all(|count| count == "0"), "{restarts}");
    assert!(t.close());
}

fn own_files(t: &Terminal) {
    let mut hub = read(t, "hub.kubeconfig");
    let server = &mut hub["clusters"][0]["cluster"]["server"];
    *server = json!(server.as_str().unwrap().trim_start_matches("https://"));
    write(
        t,
        "users",
        json!({"users": hub["users"].take(), "current-context": ""}),
    );
    write(t, "clusters", hub);
    t.does("KUBECONFIG=gone:users:clusters pgctl config set-hub split --config named.yaml");
    t.does(r"printf '\r\n---\r\n' >>named.yaml");
    let elsewhere = "cd .farshore; KUBECONFIG=east.kubeconfig pgctl --config ../named.yaml --hub split zone list";
    says(&t.does(elsewhere), &["metro"]);

    says(
        &t.does("pgctl --config typo.yaml status 2>&1 >/dev/null"),
        &["warning", "typo.yaml", "does not exist"],
    );
    t.does("PGCTL_CONFIG=not-yet.yaml pgctl status");
    write(t, "broken.yaml", "hubs: {}\ncurrnet: a\n");
    says(
        &t.exits(2, "pgctl --config broken.yaml status"),
        &["broken.yaml", "line 2"],
    );
}

fn proxy_variables(t: &Terminal) {
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = proxy.local_addr().unwrap();
    t.does(&format!(
        "export HTTPS_PROXY=http://{address} no_proxy='.test,,'
        pgctl zone list
        tsrctl zone-credential inspect --zone metro
        gather --dest-dir proxied"
    ));
    proxy.set_nonblocking(true).unwrap();
    assert!(proxy.accept().is_err(), "loopback is never proxied");
}

fn a_stored_plugin_is_not_run(t: &Terminal) {
    let (mut east, ran) = (read(t, "zone-east.kubeconfig"), t.folder().join("ran"));
    east["contexts"][0]["context"]["user"] = json!(1001);
    east["users"] = json!([{"name": 1001, "user": {"exec": {"command": "touch", "args": [ran]}}}]);
    store(t, "dr-metro", "east-kubeconfig", east);
    wait_for_reason(t, ZONE, "Ready", "KubeconfigInvalid");
    for tool in [
        "pgctl explain pz/metro",
        "tsrctl zone-credential inspect --zone metro",
        "gather --dest-dir refused; cat refused/summary.md",
    ] {
        says(&t.types(&format!("set +e; {tool}")).1, &["uses exec"]);
    }
    assert!(!ran.exists());
}

fn a_stored_file_works_as_people_save_it(t: &Terminal) {
    let mut east = read(t, "zone-east.kubeconfig");
    let token = &mut east["users"][0]["user"]["token"];
    *token = json!(format!("{}\n", token.as_str().unwrap()));
    store(
        t,
        "dr-metro",
        "east-kubeconfig",
        format!("\u{feff}{east}\r\n---\r\n"),
    );
    wait_for_reason(t, ZONE, "Ready", "Ready");
    t.does("tsrctl zone-credential inspect --zone metro");
}

fn a_certificate_error_of_the_hub_is_named_while_waiting(t: &Terminal) {
    write(t, "another-ca", with_another_ca(t));
    let out = t.exits(
        3,
        "pgctl --kubeconfig another-ca status --wait --timeout 2s",
    );
    says(&out, &["certificate check failed"]);
    Running::start(t, "pgctl --kubeconfig another-ca status --wait").says("kubeconfig. Retrying");
    assert!(!out.contains("is unreachable"), "{out}");
}

fn another_ca_is_no_lost_site(t: &Terminal) {
    store(t, "dr-metro", "east-kubeconfig", with_another_ca(t));
    wait_for_reason(t, ZONE, "Ready", "CertificateInvalid");
    // A failover stays possible: the certificate may be that of a load balancer in front of a lost site.
    wait_for_reason(t, ZONE, "ClustersValidated", "Validated");
    // The annotation wakes the manager, which would otherwise read the cluster a minute later.
    t.does(
        r#"for i in $(seq 120); do
          kubectl -n dr-metro annotate pr/db01 --overwrite wake=$i
          kubectl -n dr-metro wait pr/db01 --for=condition=Protected=False --timeout=1s && exit
        done; exit 1"#,
    );
    for command in [
        "pgctl status",
        "pgctl explain pz/metro",
        "pgctl explain pg/shop",
    ] {
        let out = t.types(command).1;
        says(&out, &["invalid peer certificate"]);
        for misleading in ["is unreachable", "does not answer", "is lost", "unplanned"] {
            assert!(
                !out.contains(misleading),
                "{command}: {misleading:?} in\n{out}"
            );
        }
    }
    t.does(
        "tsrctl zone-credential rotate --zone metro --cluster east --source-context east --grace 0",
    );
    wait_for_reason(t, ZONE, "Ready", "Ready");
}

#[needs(kubectl)]
#[test]
fn testudo_reports_a_certificate_error_as_such() {
    let t = Terminal::open_with(&["--testudo"]);
    t.does("kubectl apply -f .farshore/testudo.yaml");
    store(
        &t,
        "disaster-system",
        "east-kubeconfig",
        with_another_ca(&t),
    );
    t.does(
        "kubectl annotate clusters.testudo.softcdata.com/east wake=now
        kubectl wait clusters.testudo.softcdata.com/east --for=jsonpath='{.status.reason}'=CertificateInvalid --timeout=2m",
    );
    assert!(t.close());
}

#[needs(kubectl)]
#[test]
fn ramen_reports_a_certificate_error_as_such() {
    let t = Terminal::open_with(&["--ramen", "--transport", "direct"]);
    store(&t, "ramen-system", "east", with_another_ca(&t));
    t.does("kubectl apply -f examples/ramen/1-policy.yaml");
    wait_for_reason(&t, "drcluster/east", "Validated", "CertificateInvalid");
    assert!(t.close());
}
