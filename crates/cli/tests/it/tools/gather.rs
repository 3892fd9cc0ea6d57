//! `gather` from a workstation, with the commands of its page.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use farshore_needs::needs;
use serde_json::Value;

use crate::reader::Reader;
use crate::terminal::{Terminal, says};

const WITH_RAMEN: &str = "docs/operations/support-bundle.md#With Ramen";

/// A zone with two protected VMs, one of which has a password in its cloud-init. The zone's Secrets are applied, so
/// that their annotations hold their values too.
const PROTECT: &str = r#"
kubectl create namespace dr-metro
for c in east west; do
  kubectl -n dr-metro create secret generic $c-kubeconfig --from-file=kubeconfig=.farshore/zone-$c.kubeconfig --dry-run=client -o yaml | kubectl apply -f -
done
kubectl apply -f examples/site-recovery/1-zone.yaml
kubectl --context east apply -f examples/site-recovery/2-vms.yaml
kubectl --context east -n shop patch vm db01 --type=json -p '[{"op": "add", "path": "/spec/template/spec/volumes/-",
  "value": {"name": "init", "cloudInitNoCloud": {"userData": "chpasswd: root:hunter22"}}}]'
kubectl -n dr-metro wait --for=condition=Ready protectionzone/metro --timeout=300s
kubectl apply -f examples/site-recovery/3-protection.yaml
kubectl -n dr-metro wait --for=condition=Protected protectionrequest --all --timeout=300s
"#;

/// A group of those VMs, whose first recovery point is taken at once.
const KEEP_POINTS: &str = r#"
for c in east west; do kubectl --context $c apply -f charts/zone-points-access.yaml; done
kubectl apply -f examples/site-recovery/4-group.yaml
kubectl -n dr-metro patch pg/shop --type merge -p '{"spec":{"recoveryPoints":{"schedule":"@every 24h","retention":"48h"}}}'
"#;

/// This page shares the lab, so that it needs none of its own.
fn points_are_deleted_by_hand(terminal: &Terminal) {
    terminal.does("kubectl -n dr-metro wait pg/shop --for=jsonpath='{.status.recoveryPoints[0].name}' --timeout=5m");
    let before = terminal.does("kubectl --context west get volumesnapshotcontents -o name");
    let mut page = Reader::of(
        terminal,
        &["docs/operations/delete-points.md#Delete recovery points"],
    );
    page.follow("delete", &[]);
    page.finish();
    let before = before.replace('\n', " ");
    terminal.does(&format!(
        "kubectl --context west wait --for=delete --timeout=5m {before}"
    ));
}

/// Every value of every Secret of the lab, encoded and not, and every token; each with where it is from.
fn secrets(terminal: &Terminal) -> Vec<(String, String)> {
    let mut all = vec![("cloud-init".into(), "hunter22".into())];
    for cluster in ["hub", "east", "west"] {
        let list = terminal.does(&format!(
            "kubectl --context {cluster} get secrets -A -o json"
        ));
        let list: Value = serde_json::from_str(&list).unwrap();
        for secret in list["items"].as_array().unwrap() {
            // An authority's certificate is public: webhooks are configured with it. The plan operator's is self-signed.
            let authority = match secret["metadata"]["name"] == "plan-operator-webhook" {
                true => "tls.crt",
                false => "ca.crt",
            };
            let data = secret["data"].as_object().unwrap().iter();
            for (key, value) in data.filter(|(key, _)| *key != authority) {
                let value = value.as_str().unwrap();
                let plain = String::from_utf8(STANDARD.decode(value).unwrap()).unwrap();
                let from = format!("{} {key}", secret["metadata"]["name"]);
                let lines = plain
                    .lines()
                    .filter(|l| key.ends_with(".key") && l.len() > 40);
                all.extend(
                    lines
                        .chain([value, &plain])
                        .map(|v| (from.clone(), v.to_owned())),
                );
            }
        }
    }
    let tokens = terminal.does("for f in .farshore/*.kubeconfig; do kubectl --kubeconfig $f config view --raw -o jsonpath='{..token} '; done");
    all.extend(
        tokens
            .split_whitespace()
            .map(|t| ("token".into(), t.into())),
    );
    all
}

#[needs(kubectl)]
#[test]
fn a_bundle_holds_logs_and_drbd_state_and_no_secret_and_is_written_whatever_is_down() {
    let terminal = Terminal::open();
    let mut page =
        Reader::of(&terminal, &["docs/operations/support-bundle.md"]).without(&[WITH_RAMEN]);
    let holds = |files: &str, what: &str| {
        let text = terminal.does(&format!("cat {files}"));
        assert!(text.contains(what), "{what} is not in {files}:\n{text}");
    };
    terminal.does(PROTECT);
    // An agent reports as it starts, and has a previous log from then on.
    terminal.fault("restart drbd-node-agent");
    terminal.does("kubectl --context east -n trilio-site-recovery-system wait pod -l app.kubernetes.io/component=drbd-node-agent \
        --for=jsonpath='{.status.containerStatuses[0].restartCount}'=1 --timeout=120s");

    page.follow("--archive", &[]);
    terminal.does(KEEP_POINTS);
    terminal.does("tar xzf bundle.tar.gz && diff -r must-gather bundle");
    assert_eq!(terminal.does("cat bundle/errors.txt"), "");
    holds("bundle/summary.md", "had 1 restart");
    holds(
        "bundle/manager/protectionzone-controller/logs/*/protectionzone.current.log",
        "leading",
    );
    holds(
        "bundle/manager/zones/dr-metro/logs/*/manager.current.log",
        "db01",
    );
    holds(
        "bundle/manager/zones/dr-metro/secrets-metadata.yaml",
        "east-kubeconfig",
    );
    holds(
        "bundle/workload/metro/west/logs/workload-control-plane/*/*.current.log",
        "leading",
    );
    holds(
        "bundle/workload/metro/east/logs/agent/*/agent.previous.log",
        "INFO",
    );
    holds("bundle/workload/metro/east/drbd/*/status.json", "UpToDate");
    holds(
        "bundle/workload/metro/east/drbd/*/show.json",
        r#""sharedSecret": "***""#,
    );
    holds("bundle/workload/metro/east/vms.yaml", "userData");
    holds(
        "bundle/workload/metro/east/mutating-webhooks.yaml",
        "kind: MutatingWebhookConfiguration",
    );

    let everything = terminal.does("find bundle -type f -exec cat {} +");
    let secrets = secrets(&terminal);
    for kind in ["drbd-secret-", "tls.key", "kubeconfig", "token"] {
        assert!(
            secrets.iter().any(|(from, _)| from.contains(kind)),
            "{kind}"
        );
    }
    for (from, secret) in secrets {
        assert!(!everything.contains(&secret), "{from} is in the bundle");
    }
    assert!(!everything.contains(farshore_runtime::node_report::MARK));

    // As `oc adm must-gather --since-time` runs it, with nobody reading its output.
    terminal.does(
        "mkdir pod; GATHER_DEST_DIR=pod MUST_GATHER_SINCE_TIME=2999-01-01T00:00:00Z gather | true",
    );
    assert_eq!(terminal.does("cat pod/manager/zones/*/logs/*/*.log"), "");
    holds("pod/workload/metro/east/drbd/*/status.json", "UpToDate");

    terminal.does("cp .farshore/hub.kubeconfig other
        kubectl create serviceaccount nobody
        kubectl --kubeconfig other config set-credentials nobody --token=$(kubectl create token nobody)
        kubectl --kubeconfig other config set-credentials expired --token=expired
        for user in nobody expired; do kubectl --kubeconfig other config set-context $user --cluster=hub --user=$user; done");
    for (code, command, says) in [
        (2, "gather --dest-dir bundle", "already exists"),
        (2, "gather --since 5", "an age in s, m, h"),
        (
            2,
            "gather --dest-dir a --zone metor",
            "zone metor not found",
        ),
        (1, "gather --dest-dir other/b", "--dest-dir"),
        (
            4,
            "gather --dest-dir c --kubeconfig other --context nobody",
            "Ask an administrator",
        ),
        (
            4,
            "gather --dest-dir d --kubeconfig other --context expired",
            "Log in again",
        ),
        (0, "gather --dest-dir e --context east", "--context"),
    ] {
        let out = terminal.exits(code, command);
        assert!(out.contains(says), "{command}\n{out}");
    }

    points_are_deleted_by_hand(&terminal);

    terminal.fault("east down");
    let out = page.follow("--zone", &[]);
    assert!(
        out.contains("could not be read\n\n- workload/metro/east: "),
        "{out}"
    );
    holds("must-gather-*/workload/metro/west/vms.yaml", "db01");
    terminal.fault("hub down");
    terminal.exits(3, &page.take("--cluster"));
    page.finish();
    holds("sites/workload/metro/west/vms.yaml", "db01");
    assert!(terminal.close());
}

/// Credentials in every place of Testudo's and the plans' objects that takes one. Each is applied, so that its annotation holds it too.
const CANARIES: &str = r#"
kubectl apply -f - <<END
apiVersion: testudo.softcdata.com/v1
kind: Cluster
metadata: {name: by-token}
spec: {endpoint: "$(kubectl config view --context west --minify -o jsonpath='{..server}')", token: hunter22-token}
---
apiVersion: testudo.softcdata.com/v1
kind: Cluster
metadata: {name: by-file}
spec: {kubeConfig: hunter22}
---
apiVersion: testudo.softcdata.com/v1
kind: StorageRepository
metadata: {name: inline, namespace: disaster-system}
spec: {storageType: S3, endpoint: "$(sed -n 's/^ *endpoint: //p' .farshore/testudo.yaml)", region: us-east-1, bucket: other, accessKey: hunter22-access, secretKey: hunter22-secret}
---
apiVersion: testudo.softcdata.com/v1
kind: AppRestore
metadata: {name: patched, namespace: disaster-system}
spec:
  cluster: nowhere
  backupSource: none
  template: {backupName: none}
  resourceModifierRules:
    - conditions: {groupResource: secrets}
      patches: [{operation: replace, path: /data/pin, value: hunter22}]
END
kubectl patch --local -f examples/plans/shop.yaml --type=json -o yaml \
  -p '[{"op": "add", "path": "/spec/steps/-", "value": {"name": "notify", "job": {"template": {"spec": {"template": {"spec": {"containers": [
    {"name": "main", "image": "busybox", "env": [{"name": "PIN", "value": "hunter22"}]}]}}}}}}}]' | kubectl apply -f -
kubectl -n dr-plans wait recoveryplan/shop --for=condition=Copied --timeout=5m
kubectl -n disaster-system wait storagerepository/inline --for=jsonpath='{.status.status}'=Unavailable --timeout=2m
"#;

#[needs(kubectl)]
#[test]
fn a_bundle_covers_every_engine_and_plans_without_their_credentials() {
    let terminal = Terminal::open_with(&["--all", "--transport", "ocm"]);
    Reader::of(&terminal, &[crate::quickstart::PLAN]).follow("workloads-hub.yaml", &[]);
    terminal.does(CANARIES);
    // The page does not wait for protection, and the bundle must show it.
    terminal.does(
        "kubectl -n disaster-system wait di/shop --for=condition=Protected --timeout=5m &&
        kubectl -n billing-ns wait drpc/billing --for=jsonpath='{.status.phase}'=Deployed --timeout=5m",
    );
    let mut page = Reader::of(&terminal, &[WITH_RAMEN]);
    page.follow("--site", &[]);
    page.finish();
    says(
        &terminal.does("gather --dest-dir stored"),
        &["StorageRepository inline", "Add --site east"],
    );
    for (files, what) in [
        ("*/manager/zones/dr-metro/crs/protectionrequests/*", "db01"),
        (
            "*/manager/testudo/crs/clusters/by-token.yaml",
            "token: \"***\"",
        ),
        (
            "*/manager/testudo/crs/disasterinstances/disaster-system/shop.yaml",
            "Protected",
        ),
        ("*/manager/testudo/logs/*/*.current.log", "leading"),
        ("*/manager/ramen/config.yaml", "s3-east"),
        (
            "*/manager/ramen/crs/drplacementcontrols/billing-ns/billing.yaml",
            "Deployed",
        ),
        (
            "*/manager/ramen/ocm/vrgs/east/billing-ns/billing.yaml",
            "primary",
        ),
        (
            "*/manager/plans/crs/recoveryplans/dr-plans/shop.yaml",
            "PIN",
        ),
        ("*/manager/plans/logs/*/*.current.log", "leading"),
        ("*/sites/east/velero/backups.yaml", "Completed"),
        (
            "everything/sites/east/ramen/crs/drclusterconfigs/east.yaml",
            "hub-copy",
        ),
        (
            "everything/sites/west/ramen/logs/*/*.current.log",
            "leading",
        ),
    ] {
        says(&terminal.does(&format!("cat {files}")), &[what]);
    }
    // Only the two Clusters above are missing: the stored credentials may read all that is asked of them.
    let errors = terminal.does("cat everything/errors.txt stored/errors.txt");
    assert!(
        errors
            .lines()
            .all(|it| it.starts_with("sites/by-") || it.contains("Add --site")),
        "{errors}"
    );

    let everything = terminal.does("find everything stored -type f -exec cat {} +");
    let secrets = secrets(&terminal);
    for kind in ["secretKey", "AWS_SECRET_ACCESS_KEY", "kubeconfig"] {
        assert!(
            secrets.iter().any(|(from, _)| from.contains(kind)),
            "{kind}"
        );
    }
    for (from, secret) in secrets {
        assert!(!everything.contains(&secret), "{from} is in the bundle");
    }
    assert!(terminal.close());
}

#[needs(kubectl)]
#[test]
fn a_hub_without_site_recovery_is_a_hub() {
    let terminal = Terminal::open_with(&["--ramen", "--transport", "direct"]);
    terminal.does("kubectl apply -f examples/ramen/1-policy.yaml && kubectl wait drpolicy --all --for=condition=Validated --timeout=2m");
    let out = terminal.does("gather --dest-dir own --site east --site west");
    says(&out, &["This bundle covers ramen.", "No problems found"]);
    let errors = terminal.does("gather --dest-dir stored >/dev/null 2>&1; cat stored/errors.txt");
    assert_eq!(
        (errors.lines().count(), errors.matches("Add --site").count()),
        (2, 2),
        "{errors}"
    );
    terminal.does("test -s stored/sites/east/ramen/crs/drclusterconfigs/east.yaml");
    terminal.fault("hub down");
    terminal.exits(3, "gather --dest-dir lost --site west");
    terminal.does("grep -q leading lost/sites/west/ramen/logs/*/*.current.log");
    assert!(terminal.close());
}
