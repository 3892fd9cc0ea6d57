//! `kubectl dr install` and `check` in a lab without operators. The real Helm judges the releases.

use farshore_needs::needs;
use serde_json::Value;

use crate::night::until;
use crate::reader::Reader;
use crate::terminal::{Running, Terminal, says};

const REGISTRY: &str = "--registry registry.example/dr";
const ZONE: &str = "--zone metro --site east --site west";
/// The section that needs all engines.
pub const RENEWAL: &str = "docs/operations/renew-a-credential.md#Renew all credentials of a site";

/// The lab runs the console on this machine, so it gets a loopback port and the hub's address.
pub const CONSOLE: &str = r#"
hub() { kubectl config view --raw --flatten --minify -o jsonpath="{.clusters[0].cluster.$1}"; }
{ printf 'hub:\n  server: %s\n  authority: |\n' "$(hub server)"; hub certificate-authority-data | base64 -d | sed 's/^/    /'; } > console.yaml
INSTALL -f console:console.yaml --set env.CONSOLE_ADDRESS=127.0.0.1:0
"#;

/// The version of every object of the hub that an installation writes, but for the statuses of Deployments.
fn versions(terminal: &Terminal) -> String {
    terminal.does(
        "kubectl get secrets,serviceaccounts,clusterroles,clusterrolebindings,crds -A -o jsonpath='{.items[*].metadata.resourceVersion}'
        kubectl get deployments -A -o jsonpath='{.items[*].metadata.generation}'",
    )
}

/// `cluster check` of each check with this result.
fn with_result(report: &str, result: &str) -> Vec<String> {
    let report: Value = serde_json::from_str(report).unwrap();
    let checks = report["checks"].as_array().unwrap().iter();
    let found = checks.filter(|it| it["result"] == result);
    found
        .inspect(|it| assert_eq!(it["fix"].is_string(), result != "Passed", "{it}"))
        .map(|it| format!("{} {}", it["cluster"], it["check"]).replace('"', ""))
        .collect()
}

/// Runs the commands that `install --grant-access` has printed, with the lab's bucket.
pub fn register_testudo(terminal: &Terminal, printed: &str) {
    let last = "kubectl dr check testudo --wait";
    let script = &printed[printed.find("# To finish").unwrap()..printed.find(last).unwrap()];
    terminal.does(&format!(
        r#"lab() {{ sed -n "s/^ *$1: //p" .farshore/testudo.yaml; }}
S3_PLAIN_HTTP=true S3_ENDPOINT=$(lab endpoint) S3_REGION=$(lab region) S3_BUCKET=$(lab bucket) S3_ACCESS_KEY=$(lab accessKey) S3_SECRET_KEY=$(lab secretKey)
{script}{last}"#
    ));
}

/// Only east has a Velero, whose password west needs.
fn the_granted_access_protects_a_namespace(terminal: &Terminal, printed: &str) {
    register_testudo(terminal, printed);
    terminal.does(
        "sed 's/: shop/: store/' examples/testudo/2-shop.yaml | kubectl --context east apply -f -
        kubectl --context east -n store wait sts/db --for=jsonpath='{.status.readyReplicas}'=2 --timeout=2m
        kubectl dr protect namespace/store --yes --wait --timeout 3m",
    );
    says(
        &terminal.does(
            "kubectl -n dr-plans get secret west -o jsonpath='{.data.kubeconfig}' | base64 -d > plans.kubeconfig
            kubectl --kubeconfig plans.kubeconfig auth can-i create jobs -n shop
            kubectl --kubeconfig plans.kubeconfig auth can-i delete nodes -A || true",
        ),
        &["yes\nno"],
    );
}

/// A plan in the namespace `team`, with a copy of the Secret `dr-plans/east`.
const PLAN_OF_A_TEAM: &str = r#"kubectl create namespace team
kubectl -n team create secret generic east --from-file=kubeconfig=old-dr-plans
kubectl apply -f - <<EOF
apiVersion: farshore.io/v1alpha1
kind: RecoveryPlan
metadata: {name: team, namespace: team}
spec:
  primary: {name: east, kubeconfigSecretRef: {name: east}}
  recovery: {name: west}
  steps: [{name: go, approval: {}}]
EOF"#;

fn one_command_renews_all_credentials_and_only_from_their_own_cluster(terminal: &Terminal) {
    let secrets = [
        ("dr-metro", "east-kubeconfig"),
        ("disaster-system", "east-kubeconfig"),
        ("ramen-system", "east"),
        ("dr-plans", "east"),
    ];
    let save = |prefix: &str, (namespace, name): (&str, &str)| {
        format!(
            "kubectl -n {namespace} get secret {name} -o jsonpath='{{.data.kubeconfig}}' | base64 -d > {prefix}-{namespace}\n"
        )
    };
    terminal.does(&(String::from_iter(secrets.map(|it| save("old", it))) + PLAN_OF_A_TEAM));
    let before = versions(terminal);
    terminal.exits(4, "kubectl dr renew testudo --site east=west");
    terminal.exits(4, "kubectl dr renew --site east=west");
    terminal.exits(1, "kubectl dr renew plans --site east -n default");
    let command = "kubectl dr renew --site east -n dr-plans -n team";
    says(
        &terminal.exits(4, "kubectl dr renew --site east"),
        &[command],
    );
    says(
        &terminal.does(&format!("{command} --dry-run")),
        &["2 credentials of ", " on cluster east renewed", "(dry run)"],
    );
    assert_eq!(versions(terminal), before);

    let mut page = Reader::of(terminal, &[RENEWAL]);
    let renew = page.take("dr renew");
    let renewed = terminal.does(&format!("{} -n dr-plans -n team --grace 0", renew.trim()));
    page.printed(&renew, &renewed);
    page.finish();
    for (namespace, _) in secrets {
        terminal.exits(
            1,
            &format!("kubectl --kubeconfig old-{namespace} auth whoami"),
        );
    }
    terminal.does(&format!(
        "{}kubectl --kubeconfig new-team auth whoami
        kubectl -n team delete recoveryplan team --timeout=2m
        kubectl -n team delete secret east",
        save("new", ("team", "east"))
    ));
    says(
        &terminal.does("kubectl dr check --wait --site east --site west"),
        &[" 0 warnings"],
    );
}

/// Its check and its installation are the commands of `quick_install`. Returns what they have printed.
fn the_tutorial_leads_to_a_tested_plan(terminal: &Terminal, quick_install: &str) -> String {
    let mut page = Reader::of(terminal, &["docs/tutorial.md"]);
    page.take("cargo install");
    let installed = String::from_iter(quick_install.lines().map(|line| page.follow(line, &[])));
    a_site_gets_its_own_registry_and_that_one_is_checked(terminal);
    the_loader_is_added_to_the_zone(terminal);
    page.follow(
        "--module-loader",
        &["zone metro of east and west unchanged"],
    );
    for words in [
        "kind: VirtualMachine",
        "dr protect",
        "install plans",
        "kind: RecoveryPlan",
        "--mode test",
        "Verified",
    ] {
        page.follow(words, &[]);
    }
    page.finish();
    terminal.does("kubectl -n dr-plans delete recoveryruns,recoveryplans --all");
    installed
}

fn a_site_gets_its_own_registry_and_that_one_is_checked(terminal: &Terminal) {
    let install = |registry: &str| {
        terminal.does(&format!(
            "kubectl dr install site-recovery {ZONE} --site-registry west={registry} --dry-run 2>&1"
        ))
    };
    says(
        &install("registry.west.example/dr"),
        &[
            "updated (dry run)",
            r#""imageRegistry":"registry.west.example/dr""#,
        ],
    );
    let printed = install("image-registry.openshift-image-registry.svc:5000/dr");
    says(&printed, &["--context west -n dr create rolebinding"]);
    assert_eq!(
        printed.matches("create rolebinding").count(),
        1,
        "{printed}"
    );
}

/// The node loses its module only now. An installation fails if that node's agent is the only one that has reported.
fn the_loader_is_added_to_the_zone(terminal: &Terminal) {
    let node =
        terminal.does("kubectl --context west get nodes -o jsonpath='{.items[-1].metadata.name}'");
    terminal.fault(&format!("module west/{node} missing"));
    let check = "kubectl dr check --pre site-recovery --site east --site west -o json";
    until(
        terminal,
        &format!("{check} | grep -q 'no DRBD module is loaded'"),
    );
    says(
        &terminal.does(check),
        &["no DRBD module is loaded on 1 node", "add --module-loader"],
    );
    says(
        &terminal.does(&format!(
            "kubectl dr install site-recovery {ZONE} --module-loader --dry-run"
        )),
        &["updated (dry run)", "set spec.moduleLoader"],
    );
    let mut page = Reader::of(terminal, &["docs/install/drbd-module.md"]);
    page.follow("--module-loader", &["zone metro of east and west updated"]);
    page.follow("https_proxy", &[]);
    page.finish();
}

fn an_existing_zone_gets_recovery_points_only_on_request(terminal: &Terminal) {
    let binding = "clusterrolebinding site-recovery-points --context west";
    terminal.does(&format!("kubectl delete {binding}"));
    let upgrade = format!("kubectl dr install site-recovery {ZONE}");
    let request = format!("{upgrade} --grant-access");
    says(
        &terminal.does(&upgrade),
        &["not permitted on west", &request],
    );
    terminal.exits(1, &format!("kubectl get {binding}"));
    terminal.does(&format!("{request} && kubectl get {binding}"));
}

/// West is down. A rule that no access file has stands for an outdated role.
fn an_upgrade_leaves_out_a_site_that_is_down_until_it_is_repeated(terminal: &Terminal) {
    let upgrade = format!(
        "kubectl dr install site-recovery testudo ramen plans {ZONE} --set ramen:logLevel=debug"
    );
    let outdate = |site: &str| {
        terminal.does(&format!(
            r#"for file in zone testudo plan; do
              role=$(kubectl --context {site} get -f charts/$file-access.yaml -o name | grep ^clusterrole.rbac | head -1)
              kubectl --context {site} patch $role --type json -p '[{{"op":"add","path":"/rules/-","value":{{"apiGroups":["old.example"],"resources":["things"],"verbs":["get"]}}}}]'
            done"#
        ));
    };
    let outdated = |site: &str| {
        let roles = terminal.does(&format!(
            "kubectl --context {site} get clusterroles -o yaml"
        ));
        roles.matches("- old.example").count()
    };
    outdate("east");
    assert_eq!(outdated("east"), 3);
    says(
        &terminal.exits(3, &upgrade),
        &[
            "ramen on the hub upgraded",
            "ramen on cluster east upgraded",
            "cluster west is left out",
            "repeat this command",
        ],
    );
    assert_eq!(outdated("east"), 0);
    says(
        &terminal.exits(3, "kubectl dr install plans --site west"),
        &["nothing was changed"],
    );

    terminal.fault("west up");
    until(terminal, "kubectl --context west get namespace default");
    outdate("west");
    says(
        &terminal.does(&upgrade),
        &[
            "ramen on the hub unchanged",
            "ramen on cluster west upgraded",
            "Ready. Run:",
        ],
    );
    assert_eq!(outdated("west"), 0);
}

fn an_uninstallation_leaves_only_workloads_data_and_what_it_names(terminal: &Terminal) {
    let mut page = Reader::of(
        terminal,
        &["docs/install/uninstall.md#Uninstall everything"],
    );
    terminal.does(
        "kubectl -n farshore-system create secret generic mine --from-literal=a=b
        kubectl dr points pg/shop --every 1h --keep 1d --yes
        kubectl dr points pg/shop --now --wait",
    );
    // The operators create these only on real API servers, with VolSync, and for a volume that is not copied.
    terminal.does(
        "ensure() { kubectl $1 get $2 $3 || kubectl $1 create $2 $4 $3; }
        ensure '-n farshore-system' secret plan-operator-webhook generic
        ensure '-n ramen-system' secret ramen-volsync-key generic
        ensure '--context west -n ramen-system' secret ramen-volsync-key generic
        ensure '--context east -n velero' configmap testudo-volume-policy",
    );
    let before = versions(terminal);
    let preview = page.take("--dry-run");
    let refused = terminal.exits(4, &format!("exec 2>&1\n{preview}"));
    page.printed(&preview, &refused);
    says(
        &refused,
        &["delete protectionrequests --all", "--keep-points"],
    );
    for (flags, words) in [
        ("--site east", "Add --site west"),
        ("ramen --site east --site west=hub", "another cluster"),
    ] {
        says(
            &terminal.exits(4, &format!("kubectl dr uninstall {flags} --yes")),
            &[words],
        );
    }
    assert_eq!(versions(terminal), before);

    page.follow("delete protectiongroups", &[]);
    let uninstall = "kubectl dr uninstall --site east --site west";
    terminal.exits(4, &format!("{uninstall} --yes"));
    terminal.does("kubectl --context west -n site-recovery-points delete configmaps -l siterecovery.trilio.io/protection-group");
    // A finalizer interrupts it after the objects that name the Secrets are gone.
    let hold = |finalizers: &str| {
        terminal.does(&format!(
            r#"kubectl -n farshore-system patch serviceaccount plan-operator --type merge -p '{{"metadata":{{"finalizers":{finalizers}}}}}'"#
        ))
    };
    hold(r#"["example.com/hold"]"#);
    Running::start(terminal, &format!("{uninstall} --yes"))
        .says("ServiceAccount farshore-system/plan-operator on hub");
    hold("null");
    page.follow(
        "--yes",
        &["Namespace farshore-system: it still has Secret mine"],
    );
    page.finish();

    let left = terminal.does(
        "for cluster in hub east west; do kubectl --context $cluster get -A -o name \
          secrets,configmaps,serviceaccounts,deployments,daemonsets,clusterroles,clusterrolebindings,crds,validatingwebhookconfigurations,mutatingwebhookconfigurations,validatingadmissionpolicies
        done",
    );
    for gone in [
        "site-recovery",
        "trilio",
        "testudo",
        "ramen",
        "farshore",
        "plan-operator",
        "kubeconfig",
        "token",
        "s3",
        "helm",
        "secret/east",
    ] {
        assert!(!left.contains(gone), "{gone}: {left}");
    }
    terminal.does(
        "kubectl --context east -n velero get deployment/velero secret/velero-repo-credentials
        kubectl --context west -n velero get secret/velero-repo-credentials
        kubectl --context west -n store get pvc/uploads
        kubectl --context east -n shop wait --for=condition=Ready vm/db01 --timeout=120s",
    );
    says(
        &terminal.does(&format!("{uninstall} --yes")),
        &["Nothing to delete."],
    );
}

#[needs(kubectl, helm)]
#[test]
fn the_quick_install_leads_from_empty_clusters_to_a_protected_vm_and_check_finds_what_breaks() {
    let terminal = Terminal::open_with(&["--all", "--bare"]);
    let mut page = Reader::of(&terminal, &["docs/install/quick-install.md"]);
    says(
        &terminal.exits(1, "kubectl dr check"),
        &["no engine is installed", "check --pre"],
    );
    page.take("cargo install");
    let install = page.take("check --pre");
    let installed = the_tutorial_leads_to_a_tested_plan(&terminal, &install);
    page.printed(&install, &installed);
    page.follow("2-vms.yaml", &[]);
    page.follow(
        "dr protect",
        &[
            "Protected",
            "with a round trip of about",
            "registry.example/dr/drbd-node-agent:",
            "reaches the webhook in dr-metro",
            "works, and expires in 36",
        ],
    );
    terminal.does("kubectl --context west delete namespace velero");
    let printed = page.follow(
        "install ramen",
        &["release ramen-system/ramen on cluster west installed"],
    );
    the_granted_access_protects_a_namespace(&terminal, &printed);
    page.follow(
        "helm list",
        &[
            "  update Deployment farshore-system/plan-operator",
            "testudo on the hub upgraded",
            "deployed",
        ],
    );
    let mut console = Reader::of(&terminal, &["docs/install/console.md"]);
    let install = console.take("dr install");
    let installed = terminal.does(&CONSOLE.replace("INSTALL", install.trim()));
    console.printed(&install, &installed);
    console.follow("farshore-console-operator", &[]);
    console.finish();
    terminal
        .does("kubectl dr install ramen --site east --site west -f .farshore/ramen-values.yaml");
    terminal.does(
        r#"for site in east west; do
          printf 'apiVersion: ramendr.openshift.io/v1alpha1\nkind: DRCluster\nmetadata: {name: %s}\nspec: {s3ProfileName: s3-%s}\n' $site $site | kubectl apply -f -
        done
        kubectl dr check --wait"#,
    );
    let report = terminal.does(&format!("{} -o json", page.take("check --site").trim()));
    let passed = with_result(&report, "Passed");
    for (check, times) in [
        ("hub workload", 6),
        ("hub webhook", 2),
        ("hub cluster", 4),
        ("hub store", 1),
        ("west workload", 3),
        ("west credential", 3),
    ] {
        assert_eq!(
            passed.iter().filter(|it| *it == check).count(),
            times,
            "{check}: {passed:?}"
        );
    }
    page.finish();

    one_command_renews_all_credentials_and_only_from_their_own_cluster(&terminal);
    an_existing_zone_gets_recovery_points_only_on_request(&terminal);

    let before = versions(&terminal);
    let mut upgrade = Reader::of(
        &terminal,
        &["docs/install/upgrade.md#Upgrade with one command"],
    );
    upgrade.follow("dr install", &["Ready. Run:"]);
    upgrade.finish();
    let again = terminal.does(&format!(
        "kubectl dr install site-recovery testudo ramen plans console {ZONE} --grant-access"
    ));
    assert_eq!(
        again.matches("its credential is kept").count(),
        4,
        "{again}"
    );
    assert_eq!(again.matches(" unchanged").count(), 8, "{again}");
    assert_eq!(versions(&terminal), before);
    says(
        &terminal.does(
            "kubectl --context west delete -f charts/testudo-velero-installer.yaml
            kubectl dr install testudo --site east --site west --grant-access --allow-velero-install
            kubectl --context west get -f charts/testudo-velero-installer.yaml",
        ),
        &["east granted;", "west granted, also to install Velero"],
    );
    for (namespace, release) in [
        ("site-recovery-system", "site-recovery"),
        ("site-recovery-system", "console"),
        ("disaster-system", "testudo"),
        ("farshore-system", "plans"),
        ("ramen-system", "ramen"),
    ] {
        let compared = format!(
            "helm -n {namespace} get manifest {release} | kubectl diff --server-side --field-manager helm -f -"
        );
        assert_eq!(terminal.does(&compared), "");
    }

    let check = |code, flags: &str| {
        terminal.exits(
            code,
            &format!("kubectl dr check {flags} -o json 2>/dev/null"),
        )
    };
    terminal.does(
        "kubectl -n farshore-system scale deployment plan-operator --replicas=0
        kubectl -n farshore-system wait --for=delete pod --all --timeout=120s",
    );
    assert_eq!(
        with_result(&check(1, "plans"), "Failed"),
        ["hub workload", "hub webhook"]
    );
    assert_eq!(
        with_result(&check(5, "plans --wait --timeout 1s"), "Failed").len(),
        2
    );
    says(
        &terminal.does("kubectl dr install plans"),
        &["repaired", "revision 2"],
    );
    check(0, "plans --wait");

    says(
        &terminal.does(&format!(
            "kubectl dr install site-recovery {ZONE} --clear-text
            kubectl -n dr-metro get drbdreplicationpolicy metro-default -o jsonpath='tls={{.spec.tls}}'"
        )),
        &["anyone on the link can read", "tls=false"],
    );

    terminal.fault("west down");
    assert!(with_result(&check(3, "site-recovery"), "Unknown").contains(&"west credential".into()));
    assert_eq!(
        with_result(&check(3, "--pre --site east --site west"), "Failed"),
        ["west connection"]
    );
    says(
        &terminal.exits(3, "kubectl dr uninstall --site east --site west --yes"),
        &["nothing was changed"],
    );
    an_upgrade_leaves_out_a_site_that_is_down_until_it_is_repeated(&terminal);
    an_uninstallation_leaves_only_workloads_data_and_what_it_names(&terminal);
    assert!(terminal.close());
}

#[needs(kubectl, helm)]
#[test]
fn helm_and_install_take_turns_on_a_release_and_wrong_input_changes_nothing() {
    let terminal = Terminal::open_with(&["--testudo", "--bare"]);
    terminal.does(
        "kubectl create clusterrole site-recovery-viewer --verb=get --resource=pods
        kubectl create serviceaccount unprivileged
        kubectl config set-credentials unprivileged --token=$(kubectl create token unprivileged)
        kubectl config set-context unprivileged --cluster=hub --user=unprivileged",
    );
    let before = versions(&terminal);
    for (code, flags, words) in [
        (2, "testudo".into(), "Add --registry"),
        (
            2,
            format!("testudo {REGISTRY} --set replicas=many"),
            "the value replicas must",
        ),
        (
            2,
            format!("testudo {REGISTRY} --set replica=2"),
            "has the value replica",
        ),
        (
            2,
            format!("testudo {REGISTRY} -f missing.yaml"),
            "missing.yaml",
        ),
        (
            2,
            format!("site-recovery {REGISTRY} --zone metro --site east"),
            "two sites",
        ),
        (
            2,
            format!("ramen {REGISTRY} --site north"),
            "--site north=CONTEXT",
        ),
        (
            4,
            format!("site-recovery {REGISTRY} {ZONE}"),
            "Install KubeVirt",
        ),
        (
            4,
            format!("ramen {REGISTRY} --site east --site west=east"),
            "cluster west is cluster east",
        ),
        (
            4,
            format!("testudo {REGISTRY} --context unprivileged"),
            "you may not create namespaces",
        ),
        (
            4,
            format!("testudo site-recovery {REGISTRY}"),
            "ClusterRole site-recovery-viewer exists",
        ),
        (
            4,
            format!("plans {REGISTRY} --set monitoring.enabled=true"),
            "does not serve the kind",
        ),
        (
            0,
            format!("plans {REGISTRY} --set probe.imgae=x --dry-run"),
            "Did you mean probe.image?",
        ),
        (
            0,
            format!("testudo {REGISTRY} --dry-run"),
            "  create CustomResourceDefinition clusters.testudo",
        ),
    ] {
        says(
            &terminal.exits(code, &format!("kubectl dr install {flags}")),
            &[words],
        );
    }
    assert_eq!(versions(&terminal), before);

    // As Helm 3 writes. Helm 4 applies on the server's side unless it is told otherwise.
    let client_side =
        "$(helm install --help | grep -q -- --server-side && echo --server-side=false)";
    let (helm, chart) = ("helm -n ops", "charts/testudo-operator");
    terminal.does(&format!(
        "{helm} install mine {chart} --create-namespace {client_side} --set image.registry=old.example --set nodeSelector.gone=soon"
    ));
    let deployment = |field: &str| {
        terminal.does(&format!(
            "kubectl -n ops get deployment testudo-operator -o jsonpath='{{{field}}}'"
        ))
    };
    let policies = || terminal.does("kubectl get validatingadmissionpolicies -o name");
    assert!(policies().contains("testudo-namespace"));
    terminal.exits(4, "kubectl dr install testudo -n elsewhere");
    says(
        &terminal.does("echo 'admissionPolicies: false' > values.yaml; kubectl dr install testudo -f values.yaml --set nodeSelector=null"),
        &["release ops/mine on the hub upgraded", "revision 2"],
    );
    assert!(!policies().contains("testudo-namespace"));
    assert_eq!(deployment("..nodeSelector"), "");
    assert!(deployment("..image").starts_with("old.example/"));
    says(
        &terminal.does(&format!("{helm} history mine")),
        &["superseded", "deployed"],
    );

    terminal.does(&format!(
        "{helm} upgrade mine {chart} --reset-then-reuse-values --set replicas=2 --wait"
    ));
    assert_eq!(
        (
            deployment(".spec.replicas"),
            policies().contains("testudo-namespace")
        ),
        ("2".into(), false)
    );
    terminal.does(&format!("{helm} rollback mine 2 --wait"));
    assert_eq!(deployment(".spec.replicas"), "1");
    says(
        &terminal.does(&format!(
            "kubectl dr install testudo --reset-values {REGISTRY}"
        )),
        &["revision 5"],
    );
    assert!(policies().contains("testudo-namespace"));
    terminal.does(&format!("{helm} uninstall mine --wait"));
    let left = terminal
        .does("kubectl get deployments,clusterroles,validatingadmissionpolicies -A -o name");
    assert!(!left.contains("testudo"), "{left}");

    let helm = format!("HELM_DRIVER=configmap {helm}");
    terminal.does(&format!(
        "{helm} install mine {chart} --set image.registry=old.example
        echo 'replicas: 2' | kubectl dr install testudo -f - --set-string nodeSelector.infra=true --no-wait"
    ));
    says(
        &terminal.does(&format!("{helm} get values mine")),
        &["old.example", "replicas: 2", r#"infra: "true""#],
    );
    terminal.does(&format!("{helm} uninstall mine --wait"));

    let stuck = format!("kubectl dr install testudo {REGISTRY} --set nodeSelector.no=where");
    Running::start(&terminal, &stuck).says("Unschedulable");
    says(
        &terminal.exits(5, &format!("{stuck} --timeout 2s")),
        &["Unschedulable", "describe pods"],
    );
    assert!(terminal.close());
}

#[needs(kubectl, helm)]
#[test]
fn ramen_has_two_releases_on_a_hub_that_is_a_site() {
    let terminal = Terminal::open_with(&["--ramen", "--bare"]);
    let install = format!(
        "kubectl dr install ramen --context west {REGISTRY} --site east --site west --set transport=direct --no-wait"
    );
    terminal.does("kubectl --context west delete crd managedclusterviews.view.open-cluster-management.io --ignore-not-found");
    let installed = terminal.does(&install);
    assert!(!installed.contains("--set transport=direct"), "{installed}");
    assert_eq!(terminal.does(&install).matches(" unchanged").count(), 3);
    let result = terminal.does(&format!("{install} -o json 2>/dev/null"));
    let result: Value = serde_json::from_str(&result).unwrap();
    let [hub, _, west] = &result["releases"].as_array().unwrap()[..] else {
        panic!("{result}")
    };
    assert_eq!([&hub["name"], &hub["result"]], ["ramen-hub", "unchanged"]);
    assert_eq!([&west["cluster"], &west["name"]], ["west", "ramen"]);
    let planned = format!("{install} --set logLevel=debug --dry-run -o yaml 2>/dev/null");
    says(
        &terminal.does(&planned),
        &["dryRun: true", "result: upgraded", "action: update"],
    );
    let listed = terminal.does("helm --kube-context west -n ramen-system list --short");
    assert_eq!(listed, "ramen\nramen-hub\n");
    terminal.does("kubectl dr uninstall --context west --site east --site west --yes");
    let left = terminal.does("kubectl --context west get deployments,secrets,crds -A -o name");
    assert!(!left.contains("ramen"), "{left}");
    assert!(terminal.close());
}

/// The lab's token is bound to no Secret.
#[needs(kubectl)]
#[test]
fn a_renewal_revokes_the_old_tokens_and_an_interrupted_one_leaves_a_valid_one() {
    let terminal = Terminal::open_with(&["--testudo"]);
    terminal.does("kubectl apply -f .farshore/testudo.yaml && kubectl wait clusters.testudo.softcdata.com east --for=condition=Ready --timeout=2m");
    let save = |file: &str| {
        terminal.does(&format!(
            "kubectl -n disaster-system get secret east-kubeconfig -o jsonpath='{{.data.kubeconfig}}' | base64 -d > {file}"
        ))
    };
    let request =
        |file: &str| format!("kubectl --kubeconfig {file} -n velero get backups.velero.io");
    let renew = "kubectl dr renew testudo --site east";
    // The first round has to recreate the account, and the second does not.
    for revoked in ["all earlier tokens", "old token"] {
        save("first");
        // It is killed after it has stored the second token.
        terminal.does(&format!(
            "mkfifo said; {renew} --grace 1h > said & read -r line < said; kill -9 $!; rm said"
        ));
        save("second");
        terminal.does(&format!(
            "{} && {} && ! cmp first second",
            request("first"),
            request("second")
        ));
        says(&terminal.does(&format!("{renew} --grace 0")), &[revoked]);
        save("third");
        terminal.does(&request("third"));
        for file in ["first", "second"] {
            says(&terminal.exits(1, &request(file)), &["logged in"]);
        }
    }
    // As on EKS. The second renewal replaces a token that does not expire.
    terminal.fault("tokens east 24");
    for _ in 0..2 {
        save("old");
        let renewed = terminal.does(&format!("{renew} --grace 0 2>&1"));
        says(&renewed, &["limits tokens to", "expires: never"]);
        save("new");
        terminal.does(&request("new"));
        says(&terminal.exits(1, &request("old")), &["logged in"]);
    }
    let tokens = terminal.does("kubectl --context east -n testudo-access get secrets -o name");
    assert_eq!(tokens.lines().count(), 1, "{tokens}");
    let left = terminal.does("kubectl --context east get serviceaccounts,rolebindings,clusterrolebindings,secrets -A -o name");
    assert!(!left.contains("renewal"), "{left}");
}
