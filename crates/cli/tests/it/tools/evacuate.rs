//! The plan of `pgctl protect`, the evacuation of a node, and the hand-over of a zone.

use farshore_needs::needs;

use crate::terminal::{Terminal, says};

const ZONE: &str = "
kubectl create namespace dr-metro
for c in east west; do
  kubectl -n dr-metro create secret generic $c-kubeconfig --from-file=kubeconfig=.farshore/zone-$c.kubeconfig
done
kubectl apply -f examples/site-recovery/1-zone.yaml
";

fn lab() -> Terminal {
    let t = Terminal::open();
    t.does(ZONE);
    t.does("kubectl --context east apply -f examples/site-recovery/2-vms.yaml");
    t.does("kubectl -n dr-metro wait --for=condition=Ready protectionzone/metro --timeout=120s");
    t.does("kubectl --context east -n shop wait --for=condition=Ready vm --all --timeout=120s");
    t
}

#[needs(kubectl)]
#[test]
fn a_vm_is_planned_protected_and_evacuated_from_its_node() {
    let t = lab();
    let plan = [
        "Preview for shop/db01",
        "Replicate volume",
        "Expected downtime",
        "VirtualMachineSnapshot",
    ];
    says(&t.does("pgctl protect shop/db01 --dry-run"), &plan);
    says(
        &t.exits(4, "pgctl protect shop/db01 shop/db02 --dry-run"),
        &["shop/db02 would be refused"],
    );
    // Only the zone manager knows this.
    t.does(r#"kubectl --context east -n shop patch vm web01 --type=merge -p '{"spec":{"template":{"spec":{"nodeSelector":{"gpu":"yes"}}}}}'"#);
    says(
        &t.exits(4, "pgctl protect shop/web01 --dry-run"),
        &["Refused: ", "gpu=yes"],
    );
    assert_eq!(t.does("kubectl -n dr-metro get pr -o name"), "");
    let made =
        t.does("pgctl protect shop/db01 --target-node west-2 --online --wait -o json 2>plan");
    let made: serde_json::Value = serde_json::from_str(&made).unwrap();
    let status = &made["items"][0]["status"];
    assert_eq!(status["targetNode"], "west-2");
    says(&t.does("cat plan"), &plan);

    let retire = "pgctl node evacuate west-2 --cluster west --within-site";
    t.does("kubectl --context west cordon west-1");
    says(&t.exits(4, &format!("{retire} --yes")), &["west-1"]);
    t.does("kubectl --context west uncordon west-1");
    says(
        &t.does(&format!("{retire} --dry-run")),
        &["to west-1", "one copy"],
    );
    t.exits(2, retire);
    let standby = "kubectl -n dr-metro get pr db01 -o jsonpath='{.status.targetNode}'";
    assert_eq!(t.does(standby), "west-2");
    t.does(&format!("{retire} --yes --timeout 3m"));
    assert_eq!(t.does(standby), "west-1");

    let node = status["sourceNode"].as_str().unwrap();
    let evacuate = format!("pgctl node evacuate {node} --cluster east");
    says(
        &t.exits(4, &evacuate),
        &["shop/db01 without a group", "group create"],
    );
    t.does("pgctl group create shop --vm db01 && pgctl status shop --wait");
    says(
        &t.exits(1, "pgctl node evacuate east-9 --cluster east"),
        &["has no node east-9"],
    );
    says(
        &t.does(&format!("{evacuate} --dry-run")),
        &["fails over to west", "Nothing was changed"],
    );
    t.exits(2, &format!("{evacuate} --type unplanned --yes"));
    says(
        &t.exits(2, &evacuate),
        &["Group shop (1 VM) fails over to west", "add --yes"],
    );
    assert_eq!(t.does("kubectl -n dr-metro get fr -o name"), "");
    says(
        &t.does(&format!("{evacuate} --yes --timeout 3m")),
        &["You can drain it now"],
    );
    t.does("kubectl --context west -n shop get vmi db01");
    says(&t.does(&evacuate), &["You can drain it now"]);
    t.does(&format!("kubectl --context east cordon {node}"));
    t.does("kubectl --context east -n shop delete pods --all --wait=false");
    t.does("kubectl -n dr-metro wait --for=condition=StandbyNodeDrained pr/db01 --timeout=120s");
    says(
        &t.does(&format!("{evacuate} --timeout 1m")),
        &["uncordoned"],
    );
    assert_eq!(
        t.does("kubectl -n dr-metro get fr -o name").lines().count(),
        1
    );
    assert!(t.close());
}

#[needs(kubectl)]
#[test]
fn a_zone_in_a_new_namespace_takes_its_clusters_and_its_vm_over() {
    let t = lab();
    t.does("pgctl protect shop/db01 --online --wait");
    t.does("kubectl --context east -n shop wait --for=condition=Ready vm/db01 --timeout=60s");
    says(&t.does("pgctl zone take-over metro"), &["unchanged"]);
    let site = "kubectl --context east -n shop get vmi,drbdresources -o jsonpath='{.items[*].metadata.uid}'";
    let before = t.does(site);
    t.does("gather --dest-dir bundle");
    says(
        &t.does("cat bundle/workload/metro/west/leases/drbd-node-agent-west-1.yaml"),
        &["node-report"],
    );
    t.does("kubectl annotate namespace dr-metro siterecovery.trilio.io/break-glass=true");
    t.does("kubectl delete namespace dr-metro --timeout=180s");
    t.does(ZONE);
    says(
        &t.exits(2, "pgctl zone take-over metro"),
        &["Take the clusters of zone metro over", "add --yes"],
    );
    says(
        &t.does("pgctl zone take-over metro --yes --wait --timeout 2m"),
        &["taken over"],
    );
    t.does("pgctl protect shop/db01 --online --wait --timeout 2m");
    assert_eq!(t.does(site), before);
    assert!(t.close());
}
