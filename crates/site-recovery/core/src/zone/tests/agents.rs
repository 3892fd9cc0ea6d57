//! What follows from the agents' reports and the zone's settings.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::super::nodes::Node;
use super::*;
use crate::drbd::model::Series;
use crate::drbd::node_report::{LinkReport, NodeReport};

/// A ready zone with two nodes on each cluster, whose agents have a module and have not measured the link.
fn world() -> Observed {
    let mut observed = observed(&Case::default());
    observed.zone.status = Some(ready());
    for (site, cluster) in observed.clusters.iter_mut().enumerate() {
        cluster.probe.as_mut().unwrap().claim = Claim::Held;
        cluster.details.record.epoch = 1;
        let node = |n| Node {
            name: format!("{}-{n}", cluster.name),
            ready: true,
            internal_ip: Some(format!("10.{site}.0.{n}")),
            os_image: String::new(),
            report: Some(NodeReport {
                module: Some(Series::V9),
                addresses: vec![format!("fd00:{site}::{n}")],
                ..NodeReport::default()
            }),
        };
        cluster.details.nodes = vec![node(1), node(2)];
    }
    observed
}

fn report(observed: &mut Observed, cluster: usize, node: usize) -> &mut NodeReport {
    observed.clusters[cluster].details.nodes[node]
        .report
        .as_mut()
        .unwrap()
}

/// Concludes a cycle, keeps its status, and returns a condition of it.
fn cycle(observed: &mut Observed, type_: &str) -> Condition {
    let status = conclude(observed, &success(observed, &plan(observed)), at(0)).status;
    let found = farshore_common::conditions::get(&status.conditions, type_).cloned();
    observed.zone.status = Some(status);
    found.unwrap()
}

fn measure(observed: &mut Observed, millis: u64) {
    for cluster in 0..2 {
        let target = settings::probe_target(observed, &observed.clusters[cluster]).unwrap();
        for node in 0..2 {
            report(observed, cluster, node).link = Some(LinkReport {
                target: target.clone(),
                round_trip_micros: Some(millis * 1000),
                error: None,
            });
        }
    }
}

fn values(observed: &Observed, cluster: usize) -> Value {
    settings::values(observed, &observed.clusters[cluster])
}

#[test]
fn nodes_without_a_module_are_named_and_only_a_whole_cluster_takes_readiness() {
    let mut observed = world();
    assert_eq!(cycle(&mut observed, "ModulesLoaded").status, "True");
    report(&mut observed, 1, 1).module = None;
    let told = cycle(&mut observed, "ModulesLoaded");
    for part in [
        "west-2 (cluster west)",
        r#"-p '{"spec":{"moduleLoader":{"west":{"enabled":true}}}}'"#,
    ] {
        assert!(told.message.contains(part), "{told:?}");
    }
    assert_eq!(cycle(&mut observed, "Ready").status, "True");
    assert_eq!(values(&observed, 1)["agent"]["maxUnavailable"], 2);

    report(&mut observed, 1, 0).module = None;
    assert_eq!(cycle(&mut observed, "Ready").reason, "ModuleMissing");
    for type_ in ["ClustersValidated", "ManagerDeployed"] {
        assert_eq!(cycle(&mut observed, type_).status, "True");
    }
    observed.zone.spec.module_loader =
        serde_json::from_value(json!({"west": {"enabled": true}})).unwrap();
    let told = cycle(&mut observed, "ModulesLoaded").message;
    assert!(told.contains("-c drbd-module-loader"), "{told}");
}

#[test]
fn no_rollout_waits_for_agents_without_a_module() {
    let status = json!({"observedGeneration": 1, "desiredNumberScheduled": 3, "updatedNumberScheduled": 3, "numberReady": 1});
    let agents = json!({"kind": "DaemonSet", "status": status});
    assert!(rollout::pending(&agents, 1).is_some());
    assert_eq!(rollout::pending(&agents, 2), None);
}

#[test]
fn the_loader_is_off_until_enabled_and_its_image_follows_the_distribution() {
    let mut observed = world();
    let image = |observed: &mut Observed, loader: Value| {
        observed.zone.spec.module_loader = serde_json::from_value(json!({"east": loader})).unwrap();
        assert!(values(observed, 1)["moduleLoader"].is_null());
        values(observed, 0)["moduleLoader"]["image"]
            .as_str()
            .map(str::to_owned)
    };
    assert_eq!(image(&mut observed, json!({"image": "own"})), None);
    assert_eq!(
        image(&mut observed, json!({"enabled": true, "image": "own"})).unwrap(),
        "own"
    );
    assert!(
        image(&mut observed, json!({"enabled": true}))
            .unwrap()
            .contains("linux9:")
    );
    observed.zone.spec.clusters[0].distribution_name =
        serde_json::from_value(json!("RHEL-CoreOS-10")).unwrap();
    assert!(
        image(&mut observed, json!({"enabled": true}))
            .unwrap()
            .contains("linux10:")
    );
    observed.zone.spec.module_loader =
        serde_json::from_value(json!({"est": {"enabled": true}})).unwrap();
    assert_eq!(
        cycle(&mut observed, "SettingsValid").reason,
        "UnknownCluster"
    );
}

#[test]
fn the_link_warns_above_50_ms_and_jitter_changes_no_message() {
    let mut observed = world();
    assert_eq!(cycle(&mut observed, "LinkHealthy").reason, "Measuring");
    for (measured, shown, reason) in [
        (1, 1, "Reachable"),
        (3, 1, "Reachable"),
        (20, 20, "Reachable"),
        (24, 20, "Reachable"),
        (17, 20, "Reachable"),
        (50, 50, "Reachable"),
        (51, 51, "HighLatency"),
        (49, 51, "HighLatency"),
        (120, 120, "HighLatency"),
        (45, 45, "Reachable"),
    ] {
        measure(&mut observed, measured);
        let told = cycle(&mut observed, "LinkHealthy");
        assert_eq!(told.reason, reason, "{measured}");
        assert!(
            told.message.contains(&format!("about {shown} ms")),
            "{measured}: {told:?}"
        );
        assert_eq!(cycle(&mut observed, "Ready").status, "True");
    }
}

#[test]
fn a_link_that_is_blocked_in_one_direction_names_the_node_and_the_target() {
    let mut observed = world();
    measure(&mut observed, 1);
    report(&mut observed, 1, 1)
        .link
        .as_mut()
        .unwrap()
        .round_trip_micros = None;
    let told = cycle(&mut observed, "LinkHealthy").message;
    assert!(
        told.contains("10.0.0.1:8000 is unreachable from node west-2 of cluster west"),
        "{told}"
    );
    // The probes of an earlier target prove nothing.
    observed.clusters[0].details.nodes[0].ready = false;
    assert_eq!(cycle(&mut observed, "LinkHealthy").reason, "Measuring");
}

#[test]
fn a_network_is_in_force_only_if_it_is_valid_and_not_recorded_as_inactive() {
    let mut observed = world();
    let mut set = |cidr: &str, epoch: Option<u32>| {
        observed.zone.spec.clusters[0].replication_network =
            serde_json::from_value(json!({"cidr": cidr})).unwrap();
        if let Some(epoch) = epoch {
            observed.clusters[0].details.record.epoch = epoch;
        }
        let details = &mut observed.clusters[0].details;
        let recorded = details.record.inactive_network.as_deref();
        details.inactive_network =
            crate::migrate::zone::inactive_network(cidr, details.record.epoch, recorded);
        let reason = cycle(&mut observed, "ReplicationNetworkReady").reason;
        let used = !values(&observed, 0)["replicationNetwork"].is_null();
        let target = settings::probe_target(&observed, &observed.clusters[1]).unwrap_or_default();
        observed.clusters[0].details.record = hand_over::record(&observed, &observed.clusters[0]);
        format!("{reason} {used} {target}")
    };
    assert_eq!(set("fd00::/64", None), "InForce true [fd00::1]:8000");
    assert_eq!(
        set("fd00::/64", Some(0)),
        "NotActivated false 10.0.0.1:8000"
    );
    assert_eq!(set("fd00::/64", None), "NotActivated false 10.0.0.1:8000");
    assert_eq!(set("fd00::/48", None), "InForce true [fd00::1]:8000");
    assert_eq!(set("fd00::/64", None), "InForce true [fd00::1]:8000");
    assert_eq!(set("192.0.2.0/24", None), "NodesOutsideNetwork true ");
    assert_eq!(set("eth1", None), "InvalidCIDR false 10.0.0.1:8000");
}

#[test]
fn anchors_get_the_default_class_unless_the_zone_names_another() {
    let mut observed = world();
    let own = json!({"priorityClassName": "site-recovery-anchor", "createPriorityClass": true});
    assert_eq!(values(&observed, 0), json!({"anchor": own}));
    let anchor = json!({"priorityClassName": "ours", "resources": {"limits": {"cpu": "1"}}});
    observed.zone.spec.anchor = serde_json::from_value(anchor.clone()).unwrap();
    observed.zone.spec.minimum_metadata_size = Some("1Gi".into());
    let mut expected = json!({"anchor": anchor, "minimumMetadataSize": "1Gi"});
    expected["anchor"]["createPriorityClass"] = json!(false);
    assert_eq!(values(&observed, 1), expected);
}

#[test]
fn a_module_with_known_faults_is_named_and_blocks_nothing() {
    for (version, named) in [
        ("9.1.23", true),
        ("9.2.18", true),
        ("9.2.20", false),
        ("9.3.3", true),
        ("9.3.4", false),
        ("9.3.2-1", true),
        ("9.3.10", false),
        ("8.4.11", false),
    ] {
        let mut observed = world();
        report(&mut observed, 1, 1).module_version = Some(version.into());
        let told = cycle(&mut observed, "ModulesLoaded");
        assert_eq!(told.status, "True");
        assert_eq!(told.message.contains("west-2"), named, "{version}");
    }
}

#[test]
fn the_chosen_toolkit_outlasts_a_failed_read_and_yields_to_the_spec() {
    let mut observed = world();
    let set_loader = |observed: &mut Observed, loader: Value| {
        observed.zone.spec.module_loader = serde_json::from_value(json!({"east": loader})).unwrap();
    };
    let toolkit =
        |observed: &Observed| values(observed, 0)["moduleLoader"]["driverToolkitImage"].clone();
    set_loader(&mut observed, json!({"enabled": true}));
    observed.clusters[0].details.nodes[0].os_image = "Red Hat Enterprise Linux CoreOS 9.6".into();
    for (read, chosen) in [(Some("old"), "old"), (None, "old"), (Some("new"), "new")] {
        observed.clusters[0].details.driver_toolkit = read.map(Into::into);
        assert_eq!(toolkit(&observed), chosen);
        cycle(&mut observed, "Ready");
    }
    set_loader(
        &mut observed,
        json!({"enabled": true, "driverToolkitImage": "own"}),
    );
    assert_eq!(toolkit(&observed), "own");
}

#[test]
fn only_gke_gets_the_quota_for_the_agents_priority() {
    let mut observed = world();
    observed.clusters[1].probe.as_mut().unwrap().server_version = "v1.34.1-gke.1829001".into();
    assert!(values(&observed, 0)["gke"].is_null());
    assert_eq!(values(&observed, 1)["gke"], true);
}
