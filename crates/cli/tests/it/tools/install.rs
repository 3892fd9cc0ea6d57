//! The commands of docs/install/, in a lab without operators.

use std::collections::BTreeSet;

use farshore_needs::needs;

use crate::reader::Reader;
use crate::terminal::{Terminal, says};

#[needs(kubectl, helm)]
#[test]
fn the_installation_page_leads_from_empty_clusters_to_a_protected_vm_and_back() {
    let terminal = Terminal::open_with(&["--bare"]);
    let mut pages = Reader::of(
        &terminal,
        &[
            "docs/install/site-recovery.md",
            "docs/install/upgrade.md#Upgrade Site Recovery",
            "docs/install/uninstall.md#Uninstall Site Recovery",
        ],
    );
    let [registry, install, zone, access, upgrade, uninstall, plain] = [
        "export REGISTRY",
        "helm install",
        "zone create",
        "create rolebinding",
        "helm upgrade",
        "dr uninstall",
        "deploy/site-recovery.yaml",
    ]
    .map(|words| pages.take(words));
    // The first two need podman. `runbook` runs the third.
    for words in ["cargo install", "olm-bundle", "delete pz"] {
        pages.take(words);
    }
    let does = |block: &str| terminal.does(&format!("{registry}{block}"));
    assert!(!does("kubectl get deployments -A").contains("protectionzone"));
    for block in [&install, &zone, &access] {
        pages.printed(block, &does(block));
    }
    does(
        "kubectl --context east apply -f examples/site-recovery/2-vms.yaml
        kubectl --context east -n shop wait --for=condition=Ready vm/db01 --timeout=120s
        kubectl dr protect shop/db01 --yes --wait",
    );

    let images = does(
        "for c in hub west; do kubectl --context $c get pods -A -o jsonpath='{..image} '; done",
    );
    let wanted = [
        "protectionzone",
        "tsr-manager",
        "workload-manager",
        "drbd-node-agent",
        "anchor",
    ];
    let wanted = wanted.map(|name| {
        format!(
            "registry.example:5000/dr/{name}:{}",
            env!("CARGO_PKG_VERSION")
        )
    });
    assert_eq!(
        BTreeSet::from_iter(images.split_whitespace().map(str::to_owned)),
        wanted.into()
    );

    roles_allow_what_the_page_says(&terminal);

    pages.printed(&upgrade, &does(&upgrade));
    does(
        "kubectl --context west -n trilio-site-recovery-system wait daemonset --all --timeout=300s \
        --for=jsonpath='{.spec.template.spec.containers[0].resources.requests.memory}'=48Mi",
    );
    says(
        &does(&uninstall),
        &["Namespace dr-metro: it still has RoleBinding"],
    );
    pages.finish();
    for cluster in ["hub", "east", "west"] {
        let left = does(&format!(
            "kubectl --context {cluster} get deployments,daemonsets -A -o name"
        ));
        assert_eq!(left, "", "{cluster}");
    }
    for block in [&plain, &zone] {
        does(block);
    }

    let mut plans = Reader::of(&terminal, &["docs/install/plans.md"]);
    plans.take("podman");
    for words in ["helm install", "create token"] {
        let block = plans.take(words);
        plans.printed(&block, &does(&block));
    }
    plans.finish();
    assert!(terminal.close());
}

#[needs(kubectl, helm)]
#[test]
fn testudos_chart_is_installed_upgraded_and_uninstalled_as_documented() {
    let terminal = Terminal::open_with(&["--testudo", "--bare"]);
    let mut pages = Reader::of(
        &terminal,
        &[
            "docs/install/testudo.md",
            "docs/install/own-velero.md",
            "docs/install/upgrade.md#Upgrade Testudo",
        ],
    );
    pages.take("podman pull");
    let of_the_lab = |key: &str| {
        let value = terminal.does(&format!("sed -n 's/^ *{key}: //p' .farshore/testudo.yaml"));
        value.trim().to_owned()
    };
    let variables = format!(
        "{}export HUB=hub S3_PLAIN_HTTP=true S3_ENDPOINT={} S3_ACCESS_KEY={} S3_SECRET_KEY={}\n",
        pages.take("export HUB"),
        of_the_lab("endpoint"),
        of_the_lab("accessKey"),
        of_the_lab("secretKey"),
    );
    // The page begins without Velero. Its CRDs stay, as after any uninstallation.
    for cluster in ["east", "west"] {
        terminal.does(&format!(
            "kubectl --context {cluster} delete namespace velero"
        ));
    }
    terminal.does("kubectl --context east apply -f examples/testudo/2-shop.yaml");
    for words in [
        "install testudo",
        "testudo-velero-installer.yaml",
        "create token",
        "kind: Cluster",
        "kind: StorageRepository",
        "kind: DisasterInstance",
    ] {
        let block = pages.take(words);
        pages.printed(&block, &terminal.does(&format!("{variables}{block}")));
    }
    pages.follow("helm upgrade", &["REVISION: 2"]);
    terminal.does("kubectl --context west create namespace openshift-adp");
    pages.follow(
        "openshift-adp",
        &["role.rbac.authorization.k8s.io/testudo created"],
    );
    pages.finish();
    uninstalling_testudo_leaves_the_application_running(&terminal);
    assert!(terminal.close());
}

/// Helm has installed it, and Testudo has installed Velero.
fn uninstalling_testudo_leaves_the_application_running(terminal: &Terminal) {
    let application = || {
        terminal.does(
            "kubectl --context east -n shop get pods,pvc --no-headers -o custom-columns=\\
:.metadata.name,:.metadata.uid,:.metadata.deletionTimestamp,:.status.phase,:.status.containerStatuses[*].restartCount",
        )
    };
    let before = application();
    assert_eq!(before.matches("Running").count(), 3, "{before}");
    terminal.does(
        "kubectl dr unprotect di/shop --yes --wait
        kubectl dr uninstall testudo --site east --site west --yes",
    );
    assert_eq!(application(), before);
    let left = terminal.does(
        "for cluster in hub east west; do kubectl --context $cluster get secrets,deployments,clusterrolebindings,crds -A -o name; done",
    );
    for gone in ["testudo", "kubeconfig", "s3", "deployment.apps/velero"] {
        assert!(!left.contains(gone), "{gone}: {left}");
    }
    assert_eq!(left.matches("velero-repo-credentials").count(), 2, "{left}");
}

fn roles_allow_what_the_page_says(terminal: &Terminal) {
    let roles = ["viewer", "operator", "admin", "zone-admin"];
    let adds = [
        "list protectiongroups",
        "create failoverrequests",
        "delete protectionrequests",
        "get secrets",
    ];
    for role in roles {
        terminal.does(&format!("kubectl -n dr-metro create rolebinding {role} --clusterrole=site-recovery-{role} --user={role}"));
    }
    let may = |role: &str, what: &str| {
        terminal
            .types(&format!(
                "kubectl -n dr-metro --as {role} auth can-i {what}"
            ))
            .0
    };
    for (n, what) in adds.iter().enumerate() {
        assert!(
            may(roles[n], what) && (n == 0 || !may(roles[n - 1], what)),
            "{what}"
        );
    }
    terminal.does("pgctl group create shop --zone metro --vm shop/db01 --wait");
    for (role, force, allowed) in [
        ("operator", false, true),
        ("operator", true, false),
        ("admin", true, true),
    ] {
        let (done, out) = terminal.types(&format!(
            r#"kubectl patch --local -f examples/site-recovery/5-failover.yaml --type=merge -p '{{"spec": {{"force": {force}}}}}' -o yaml |
               kubectl --as {role} create --dry-run=server -f -"#
        ));
        assert_eq!(
            (done, out.contains("the verb force")),
            (allowed, !allowed),
            "{role}: {out}"
        );
    }
    terminal.does("kubectl -n dr-metro delete protectiongroup shop");
}

/// RamenDR's operators are played by Deployments that do nothing.
#[needs(linux, kubectl, helm)]
#[test]
fn ramen_is_taken_over_and_handed_back_as_documented() {
    let terminal = Terminal::open_with(&["--ramen", "--bare"]);
    let mut pages = Reader::of(
        &terminal,
        &["docs/install/ramen-takeover.md", "docs/install/ramen.md"],
    );
    terminal.does(
        r#"
printf 'kind: RamenConfig\nhealth:\n  healthProbeBindAddress: :8081\nramenOpsNamespace: theirs\ndrClusterOperator: {}\n' > theirs.yaml
for pair in hub:hub east:dr-cluster west:dr-cluster; do
  k="kubectl --context ${pair%:*} -n ramen-system" operator=ramen-${pair#*:}-operator
  $k create deployment $operator --image=ramendr
  $k create configmap $operator-config --from-file=ramen_manager_config.yaml=theirs.yaml
done
kubectl -n ramen-system create service clusterip ramen-hub-operator-metrics-service --tcp=8443
for cluster in east west; do
  echo '{"apiVersion": "work.open-cluster-management.io/v1", "kind": "ManifestWork", "metadata": {"name": "ramen-dr-cluster"},
    "spec": {"workload": {"manifests": [{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "ramen-system"}}]}}}' |
    kubectl -n $cluster create -f -
done"#,
    );
    for words in [
        "get drpc",
        "Orphan",
        "jsonpath",
        "--server-side",
        " install ramen",
    ] {
        let block = pages.take(words);
        pages.printed(
            &block,
            &terminal.does(&format!("REGISTRY=farshore\n{block}")),
        );
    }
    let config =
        "kubectl -n ramen-system get configmap ramen-hub-operator-config -o jsonpath='{.data.*}'";
    assert!(terminal.does(config).contains("ramenOpsNamespace: theirs"));
    terminal.does("kubectl apply -f examples/ramen/1-policy.yaml && kubectl wait drcluster east --for=condition=Validated=False --timeout=2m");

    for words in ["uninstall", "annotate"] {
        pages.follow(words, &[]);
    }
    let restored = terminal.does(config);
    for setting in [
        "ramenOpsNamespace: theirs",
        "\nvolumeUnprotectionEnabled: false",
        "\n  deploymentAutomationEnabled: false",
    ] {
        assert!(restored.contains(setting), "{restored}");
    }

    // Without RamenDR, the clusters take a first installation.
    terminal.does(
        "for cluster in hub east west; do kubectl --context $cluster -n ramen-system delete deployments,configmaps --all; done
        cp .farshore/ramen-values.yaml values.yaml
        printf '\\nimage: {registry: farshore}\\n' >> values.yaml",
    );
    pages.take("xtask push");
    pages.follow("-f values.yaml", &[]);
    pages.finish();
    assert!(terminal.close());
}
