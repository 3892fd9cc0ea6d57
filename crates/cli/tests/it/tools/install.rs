//! docs/install.md, typed beside a lab that has no controller.

use std::collections::BTreeSet;

use farshore_needs::needs;

use crate::terminal::{Terminal, blocks, page};

#[needs(kubectl, helm)]
#[test]
fn the_installation_page_leads_from_empty_clusters_to_a_protected_vm_and_back() {
    let terminal = Terminal::open_with(&["--bare"]);
    let page = page("docs/install.md");
    let [
        registry,
        _images,
        install,
        zone,
        vms,
        protect,
        access,
        upgrade,
        uninstall,
        plain,
        _olm,
        policy,
    ] = blocks(&page)[..]
    else {
        panic!("the page has other commands than this test types")
    };
    let does = |block: &str| terminal.does(&format!("{registry}{block}"));
    assert!(!does("kubectl get deployments -A").contains("protectionzone"));
    for block in [install, zone, vms, access] {
        does(block);
    }
    assert!(does(protect).contains("Protected"));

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

    does(upgrade);
    does(
        "kubectl --context west -n trilio-site-recovery-system wait daemonset --all --timeout=300s \
        --for=jsonpath='{.spec.template.spec.containers[0].resources.requests.memory}'=48Mi",
    );
    does(uninstall);
    for cluster in ["hub", "east", "west"] {
        let left = does(&format!(
            "kubectl --context {cluster} get deployments,daemonsets -A -o name"
        ));
        assert_eq!(left, "", "{cluster}");
    }
    for block in [plain, policy, zone] {
        does(block);
    }
    assert!(terminal.close());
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
