//! The guide to OpenShift, the tutorial and each engine's life, on OpenShift's own control plane. The engines' scenarios check
//! the data.

use crate::reader::Reader;
use crate::setup::register_testudo;
use crate::terminal::{Terminal, says};

/// What the lab lacks of an installed OpenShift: nodes with CoreOS, and the driver toolkit.
const COREOS: &str = r#"for site in east west; do
  for node in $(kubectl --context $site get nodes -o name); do
    kubectl --context $site patch $node --subresource status --type merge -p '{"status":{"nodeInfo":{"osImage":"Red Hat Enterprise Linux CoreOS 9.6.20250523-0 (Plow)"}}}'
  done
  kubectl --context $site create namespace openshift
  kubectl --context $site create -f - <<END
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: imagestreams.image.openshift.io}
spec:
  group: image.openshift.io
  scope: Namespaced
  names: {kind: ImageStream, plural: imagestreams}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
END
  kubectl --context $site wait crd/imagestreams.image.openshift.io --for=condition=Established --timeout=2m
  kubectl --context $site create -f - <<END
apiVersion: image.openshift.io/v1
kind: ImageStream
metadata: {name: driver-toolkit, namespace: openshift}
spec: {tags: [{name: latest, from: {kind: DockerImage, name: registry.example/toolkit-$site}}]}
END
done"#;

/// The quickstart's workloads and its plan, up to the approval. The VM has a Service, which its points share.
const SHOP: &str = r#"kubectl --context east apply -f examples/testudo/2-shop.yaml -f examples/plans/workloads-east.yaml
kubectl --context east -n database create -f - <<END
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {selector: {vm.kubevirt.io/name: db01}, ports: [{port: 5432}]}
END
kubectl --context east -n database wait --for=condition=Ready vm/db01 --timeout=5m
kubectl --context east -n shop wait sts/db --for=jsonpath='{.status.readyReplicas}'=2 --timeout=5m
sed 's/@every 1h/@every 8760h/' examples/plans/workloads-hub.yaml | kubectl apply -f -
sed '/name: go-live/,$d' examples/plans/shop.yaml | kubectl apply -f -
kubectl -n dr-plans wait recoveryplan/shop --for=condition=Ready --timeout=10m"#;

const PLACEMENT: &str = r#"kubectl create -f - <<END
apiVersion: cluster.open-cluster-management.io/v1beta1
kind: Placement
metadata:
  name: billing
  annotations:
    cluster.open-cluster-management.io/experimental-scheduling-disable: "true"
    lab.farshore.io/app: sc-snapshots
    lab.farshore.io/first-cluster: east
spec: {numberOfClusters: 1}
END"#;

/// A user who has nothing but roles in one namespace of the hub.
struct Team<'a>(&'a Terminal);

impl<'a> Team<'a> {
    fn create(t: &'a Terminal, namespace: &str, role: &str) -> Self {
        t.does(&format!(
            "kubectl -n {namespace} create serviceaccount team
            kubectl -n {namespace} create rolebinding team --clusterrole {role} --serviceaccount {namespace}:team
            token=$(kubectl -n {namespace} create token team --duration 2h)
            kubectl config view --raw --minify --flatten > team.kubeconfig
            kubectl --kubeconfig team.kubeconfig config set-credentials team --token $token
            kubectl --kubeconfig team.kubeconfig config set-context --current --user team --namespace {namespace}"
        ));
        let team = Self(t);
        team.does("test $(kubectl auth can-i list nodes -A) = no");
        team
    }

    fn does(&self, command: &str) -> String {
        let command = format!("export KUBECONFIG=team.kubeconfig\n{command}");
        self.0.does(&command)
    }

    #[track_caller]
    fn dr(&self, words: &str, printed: &[&str]) {
        says(&self.does(&format!("kubectl dr {words}")), printed);
    }
}

fn user_range(t: &Terminal, site: &str, namespace: &str) -> String {
    let range = t.does(&format!(
        r"kubectl --context {site} get namespace {namespace} -o jsonpath='{{.metadata.annotations.openshift\.io/sa\.scc\.uid-range}}'"
    ));
    says(&range, &["/10000"]);
    range
}

fn install(t: &Terminal) {
    t.does(COREOS);
    let mut page = Reader::of(t, &["docs/install/openshift.md"]);
    page.follow("check --pre", &["namespace openshift-adp", " 0 failed"]);
    let printed = page.follow("--module-loader", &["zone metro of east and west created"]);
    register_testudo(t, &printed);
    t.does(
        "kubectl dr install ramen --site east --site west -f .farshore/ramen-values.yaml
        kubectl apply -f examples/ramen/1-policy.yaml",
    );
    page.follow("check --wait", &[" 0 warnings"]);
    page.finish();
    says(
        &t.does("kubectl -n dr-metro get pz/metro -o jsonpath='{.status.clusters[*].driverToolkitImage}'"),
        &["/toolkit-east", "/toolkit-west"],
    );
}

/// Returns its commands that create a VM.
fn follow_the_tutorial(t: &Terminal) -> String {
    let mut page = Reader::of(t, &["docs/tutorial.md"]).without_samples();
    page.take("cargo install");
    for words in ["check --pre", "install site-recovery", "--module-loader"] {
        page.follow(words, &[]);
    }
    let vm = page.take("kind: VirtualMachine");
    t.does(&vm);
    for words in ["dr protect", "install plans", "kind: RecoveryPlan"] {
        page.follow(words, &[]);
    }
    page.follow("--mode test", &["Tested on west: vms."]);
    page.follow("Verified", &["Passed"]);
    page.finish();
    vm
}

/// `create_vm` is the tutorial's.
fn a_team_protects_and_fails_over_a_vm(t: &Terminal, create_vm: &str) {
    t.does(&create_vm.replace("demo", "crm"));
    let team = Team::create(t, "dr-metro", "site-recovery-admin");
    team.dr("protect crm/vm01 --group crm --yes --wait", &["Protected"]);
    team.dr("points pg/crm --now", &["Ready: point"]);
    team.dr("points pg/crm --now", &["Ready: point"]);
    team.dr("test pg/crm --yes --wait", &["The test VMs run"]);
    team.dr("test pg/crm --cleanup --wait", &["cleaned up"]);
    for (words, result) in [
        ("failover pg/crm --to west", "running on west"),
        ("failback pg/crm", "running on east"),
    ] {
        team.dr("wait pg/crm", &[]);
        team.dr(&format!("{words} --yes --wait"), &[result]);
    }
}

fn a_plan_fails_over_all_engines_and_back(t: &Terminal) {
    let dr = |words: &str, printed: &[&str]| says(&t.does(&format!("kubectl dr {words}")), printed);
    let protected = "wait pg/database di/shop drpc/billing --for protected";
    t.does(SHOP);
    dr(protected, &[]);
    // The sites assign other ranges, and an application with files gets its own on both.
    let is_equal = |namespace| user_range(t, "east", namespace) == user_range(t, "west", namespace);
    assert_eq!(
        ["database", "shop", "billing-ns"].map(is_equal),
        [false, true, true]
    );

    dr("points plan/shop --every 8760h --keep 1d --yes", &[]);
    for _ in 0..2 {
        dr(
            "points plan/shop --now",
            &["pg/database  Ready: point", "di/shop  Ready: point"],
        );
    }
    dr("test plan/shop --yes --wait", &["Tested on west: db, web."]);
    for (mode, target) in [("planned", "west"), ("failback", "east")] {
        dr(protected, &[]);
        t.does(&format!(
            "kubectl -n dr-plans wait recoveryplan/shop --for=jsonpath='{{.status.targetCluster}}'={target} --timeout=5m
            kubectl -n dr-plans wait recoveryplan/shop --for=condition=Ready --timeout=5m"
        ));
        dr(
            &format!("run start shop --mode {mode} --yes --wait"),
            &[&format!("On {target}: db, billing, web.")],
        );
    }
    dr(protected, &[]);
}

/// An administrator's pod would get `anyuid`.
fn only_the_agents_are_privileged(t: &Terminal) {
    let pods = t.does(
        r#"for cluster in hub east west; do
          kubectl --context $cluster get pods -A -o jsonpath='{range .items[*]}{.metadata.name} {.metadata.annotations.openshift\.io/scc}{"\n"}{end}'
        done"#,
    );
    says(&pods, &["-agent-", "drbd-anchor-", "ramen-dr-cluster-"]);
    for line in pods.lines() {
        let (pod, admitted_by) = line.split_once(' ').unwrap();
        let is_agent = pod.contains("control-plane-agent-");
        let expected = if is_agent {
            "privileged"
        } else {
            "restricted-v2"
        };
        assert_eq!(admitted_by, expected, "{pod}");
    }
}

fn uninstall(t: &Terminal) {
    t.does(
        "kubectl -n dr-plans delete recoveryruns,recoveryplans --all
        kubectl -n dr-metro delete protectiongroups --all
        kubectl -n dr-metro delete protectionrequests --all
        kubectl dr unprotect di/shop --yes --wait
        kubectl dr unprotect drpc/billing --yes --wait
        for site in east west; do
          kubectl --context $site -n site-recovery-points delete configmaps -l siterecovery.trilio.io/protection-group
        done
        kubectl dr uninstall --site east --site west --yes
        kubectl --context east -n database wait --for=condition=Ready vm/db01 --timeout=5m",
    );
    says(
        &nothing_of_ours_is_left(t),
        &["deployment.apps/web", "deployment.apps/velero"],
    );
}

/// Returns what is left.
fn nothing_of_ours_is_left(t: &Terminal) -> String {
    let left = t.does(
        "for cluster in hub east west; do
          kubectl --context $cluster get -A -o name namespaces,secrets,configmaps,deployments,daemonsets,clusterroles,clusterrolebindings,crds
        done",
    );
    let ours = [
        "site-recovery",
        "trilio",
        "testudo",
        "ramen",
        "farshore",
        "plan-operator",
    ];
    let is_ours = |line: &&str| ours.iter().any(|word| line.contains(word));
    assert_eq!(Vec::from_iter(left.lines().filter(is_ours)), [""; 0]);
    left
}

#[test]
#[ignore = "needs OpenShift's control plane: cargo xtask verify openshift"]
fn the_guide_installs_all_engines_which_fail_over_and_back_and_are_uninstalled() {
    let t = Terminal::open_with(&["--all", "--bare", "--platform", "openshift"]);
    install(&t);
    // Both mostly wait, so they do that side by side.
    std::thread::scope(|scope| {
        scope.spawn(|| a_team_protects_and_fails_over_a_vm(&t, &follow_the_tutorial(&t)));
        a_plan_fails_over_all_engines_and_back(&t);
    });
    only_the_agents_are_privileged(&t);
    uninstall(&t);
    assert!(t.close());
}

/// Ramen's tests need VolSync, which cannot share a lab with Site Recovery.
#[test]
#[ignore = "needs OpenShift's control plane: cargo xtask verify openshift"]
fn a_namespaces_administrator_protects_tests_and_relocates_with_ramen() {
    let lab = "--ramen --volsync --bare --view-interval 2 --platform openshift";
    let t = Terminal::open_with(&Vec::from_iter(lab.split(' ')));
    t.does(
        "kubectl dr install ramen --registry registry.example/dr --site east --site west -f .farshore/ramen-values.yaml
        kubectl apply -f examples/ramen/1-policy.yaml
        kubectl create namespace billing-ns",
    );
    let team = Team::create(&t, "billing-ns", "admin");
    let grant = Reader::of(&t, &["docs/ramen/protect.md#As a team"]).take("create role");
    t.does(&grant.replace("--group=billing", "--serviceaccount=billing-ns:team"));

    team.does(PLACEMENT);
    team.dr(
        "protect placement/billing -n billing-ns --policy policy-5m --source east --yes --wait",
        &["placed on east"],
    );
    let protected = "wait drpc/billing --for protected";
    team.dr(protected, &[]);
    assert_eq!(
        user_range(&t, "east", "billing-ns"),
        user_range(&t, "west", "billing-ns")
    );
    team.dr("test drpc/billing --wait", &["1 PVC restored"]);
    team.dr("test drpc/billing --cleanup --wait", &[]);
    for site in ["west", "east"] {
        team.dr(
            &format!("failover drpc/billing --to {site} --yes --wait"),
            &[&format!("placed on {site}")],
        );
        team.dr(protected, &[]);
    }
    team.dr("unprotect drpc/billing --yes --wait", &["Deleted"]);
    t.does("kubectl dr uninstall --site east --site west --yes");
    nothing_of_ours_is_left(&t);
    assert_eq!(t.does("kubectl get -A -o name manifestworks"), "");
    assert!(t.close());
}
