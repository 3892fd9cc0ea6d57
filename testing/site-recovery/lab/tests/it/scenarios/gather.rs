//! The support bundle. Logs and the command line are tested in `crates/cli`, beside a lab that keeps logs.

use std::collections::BTreeMap;
use std::time::Duration;

use farshore_cli::gather::{Options, collect};
use farshore_lab::fence::{CrashPoint, Fence};
use farshore_lab::topology::CLUSTERS;
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::User;
use serde_json::json;

use super::{engine, lab_with_group, pass, user};

/// The files of a bundle, with so many seconds for each cluster.
pub(super) async fn bundle(lab: &SiteRecoveryLab, seconds: u64) -> BTreeMap<String, String> {
    let options = Options {
        zones: Vec::new(),
        clients: BTreeMap::new(),
        since: None,
        timeout: Duration::from_secs(seconds),
        max_bytes: 64 << 20,
        stop: Default::default(),
    };
    let fence = Fence::of("gather", "hub");
    // It dies at its first write to any cluster, and reads nothing from then on.
    fence.kill_at_write(1, CrashPoint::BeforeSent);
    let hub = lab
        .wire
        .client("hub", &lab.cluster("hub").token, &fence)
        .await
        .unwrap();
    let gathered = collect(
        hub.clone(),
        lab.wire.connector(&fence),
        lab.clock.clone(),
        &options,
    )
    .await;
    assert!(gathered.failure.is_none(), "{:?}", gathered.failure);
    hub.apiserver_version().await.expect("gather has written");
    gathered.bundle.into_files()
}

// C37
#[tokio::test(start_paused = true)]
async fn gather_only_reads_and_covers_the_hub_and_the_clusters_of_all_zones() {
    let (lab, _) = lab_with_group().await;
    let second = User::new(&lab, "second");
    second.create_credentials().await.unwrap();
    second.apply("hub", &second.zone_manifest()).await.unwrap();
    second
        .zone_condition("ClustersValidated", "False")
        .await
        .unwrap();

    let files = bundle(&lab, 600).await;
    for zone in ["metro", "second"] {
        assert!(files.contains_key(&format!(
            "manager/zones/dr-{zone}/crs/protectionzones/{zone}.yaml"
        )));
        for cluster in &CLUSTERS[1..] {
            let file = |name: &str| &files[&format!("workload/{zone}/{cluster}/{name}.yaml")];
            assert!(file("nodes").contains(&format!("{cluster}-2")));
            for (name, holds) in [
                ("vms", "db01"),
                ("pvc", "db01"),
                ("pv", "db01"),
                ("daemonset", "agent"),
                ("deployment", "workload-manager"),
                ("webhooks", "drbdresources"),
            ] {
                assert!(file(name).contains(holds), "{name}");
            }
        }
    }
    // Leases are listed, so a node costs only the requests for its logs.
    assert!(files.contains_key("workload/metro/west/leases/drbd-node-agent-west-2.yaml"));
    let by_name = "/leases/drbd-node-agent-west-2: ";
    assert!(!files.values().any(|text| text.contains(by_name)));
    let summary = &files["summary.md"];
    assert!(
        summary.contains("- zone second: ") && !summary.contains("- zone metro: "),
        "{summary}"
    );
    if !engine().is_virtual() {
        return;
    }

    // More than one page, a lost node, and a cluster that is too slow for its time.
    for n in 0..501 {
        let event = json!({"apiVersion": "v1", "kind": "Event", "involvedObject": {"namespace": "shop"},
            "metadata": {"namespace": "shop", "name": format!("many-{n}")}});
        user(&lab).apply("west", &event).await.unwrap();
    }
    for node in ["west-1", "west-2"] {
        lab.set_node("west", node, false).await.unwrap();
    }
    pass(60).await;
    lab.cluster("east")
        .server
        .set_latency(Duration::from_secs(4));
    let files = bundle(&lab, 10).await;
    assert_eq!(
        files["workload/metro/west/events.yaml"]
            .matches("many-")
            .count(),
        501
    );
    assert!(
        files
            .keys()
            .any(|f| f.starts_with("workload/metro/east/crs/drbdresources/shop/"))
    );
    assert!(
        !files.contains_key("workload/metro/east/vms.yaml"),
        "unknown is not empty"
    );
    let summary = &files["summary.md"];
    for told in [
        "workload/metro/east: timed out",
        "[Node west-1](workload/metro/west/nodes.yaml) is not ready",
        "[ProtectionRequest db01](manager/zones/dr-metro/crs/protectionrequests/db01.yaml) is Degraded",
        "logs/agent/west-1/agent.current.log: node west-1 is unreachable",
    ] {
        assert!(summary.contains(told), "{told}\n{summary}");
    }
}
