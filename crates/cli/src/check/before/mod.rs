//! `check --pre`: whether the clusters are fit for an installation.

mod observe;
mod peers;
mod vm_nodes;
mod volsync;

use farshore_common::object::{items, name};
use farshore_common::{Seen, words};
use farshore_site_recovery_api::zone_settings::ModuleLoader;
use farshore_site_recovery_api::zone_settings::gates::HUB_ON_SITE;
use futures::future::join_all;
use serde_json::Value;

use self::observe::{Facts, Observed};
pub use self::peers::OCM;
pub use self::vm_nodes::TLS;
use super::finding::{Finding, Place, Report};
use super::{read, server};
use crate::install::component::Component;
use crate::install::rollout::condition;
use crate::install::site::Site;

/// Observes the hub and the sites, and judges them. `zone` has the fields that the zone's spec will get.
pub async fn report(hub: &Site, sites: &[Site], components: &[Component], zone: &Value) -> Report {
    let all = std::iter::once(hub).chain(sites).enumerate();
    let all = all.map(|(n, site)| observe::cluster(site, n == 0, components));
    decide(&join_all(all).await, components, zone)
}

/// The first cluster is the hub.
fn decide(clusters: &[Observed], components: &[Component], zone: &Value) -> Report {
    let mut checks = Vec::new();
    for (n, cluster) in clusters.iter().enumerate() {
        let (place, earlier) = (&cluster.place, &clusters[..n]);
        let hub = earlier.first().and_then(|hub| hub.server.as_ref().ok());
        checks.extend(server::judge(place, &cluster.server, hub));
        let Some(facts) = &cluster.facts else {
            continue;
        };
        let specs = [zone, stored_spec(&clusters[0], facts)];
        let has_gate = specs
            .iter()
            .any(|it| it["featureGates"][HUB_ON_SITE] == true);
        let may_be_hub = has_gate || !components.contains(&Component::SiteRecovery);
        checks.extend(identity(place, facts, earlier, may_be_hub));
        checks.extend([permissions(place, facts), nodes(place, facts)]);
        checks.extend(match n {
            0 => peers::of_hub(place, facts, components),
            _ => peers::of_site(place, facts, components),
        });
        if n > 0 && components.contains(&Component::SiteRecovery) {
            checks.extend(vm_nodes::of_site(place, facts, &clusters[1..]));
            let loader = module_loader(specs, &place.name);
            checks.extend(if loader.enabled {
                vm_nodes::driver_toolkit(place, facts, &loader)
            } else {
                vm_nodes::module(place, facts)
            });
            checks.extend(vm_nodes::tls(place, facts, loader.enabled));
        }
    }
    let has = |component| components.contains(&component);
    let limits = [
        (clusters.len() == 1, "The sites. Add --site for each."),
        (
            true,
            "Whether the nodes can pull the images, and whether the hub's pods reach the sites. Clusters are read from this machine.",
        ),
        (
            has(Component::SiteRecovery),
            "The DRBD module, and the ports and round trip between the sites. `check` and `check --link` report them once a zone's agents run. For nodes without the module, install with --module-loader.",
        ),
        (
            has(Component::Testudo) || has(Component::Ramen),
            "The S3 stores. `check` reports them once they are registered.",
        ),
        (
            has(Component::Ramen),
            "Whether the storage replicates between the sites.",
        ),
    ];
    Report::new(checks, &limits)
}

/// A site's loader, once the first of the zone's specs is laid over the second.
fn module_loader(specs: [&Value; 2], site: &str) -> ModuleLoader {
    let loaders = specs.map(|spec| &spec["moduleLoader"][site]);
    let field = |name: &str| {
        loaders
            .iter()
            .find_map(|loader| loader[name].as_str())
            .map(str::to_owned)
    };
    ModuleLoader {
        enabled: loaders.iter().any(|loader| loader["enabled"] == true),
        image: field("image"),
        driver_toolkit_image: field("driverToolkitImage"),
    }
}

/// The spec of the hub's zone that has this site, or null. Another zone may have a site of the same name.
fn stored_spec<'a>(hub: &'a Observed, site: &Facts) -> &'a Value {
    let is_site = |it: &Value| {
        site.uid
            .present()
            .is_some_and(|uid| it["clusterUID"] == *uid)
    };
    let mut zones = hub.facts.iter().flat_map(|it| read::all(&it.zones));
    let zone = zones.find(|it| items(&it["status"]["clusters"]).any(is_site));
    zone.map_or(&Value::Null, |it| &it["spec"])
}

/// Only for a site that is one of the earlier clusters, or may be.
fn identity(
    place: &Place,
    facts: &Facts,
    earlier: &[Observed],
    may_be_hub: bool,
) -> Option<Finding> {
    let check = place.check("identity");
    if let Seen::Unknown(cause) = &facts.uid {
        return Some(check.unread("namespace kube-system", cause));
    }
    let uid = facts.uid.present()?;
    let is_same = |other: &Observed| {
        other
            .facts
            .as_ref()
            .is_some_and(|it| it.uid.present() == Some(uid))
    };
    let same = earlier.iter().rposition(is_same)?;
    let own = &place.name;
    let other_context = format!("Select another cluster with --site {own}=CONTEXT");
    Some(match same {
        0 if !may_be_hub => check.failed(
            format!("cluster {own} is the hub, which Site Recovery accepts only with the feature gate HubOnSite"),
            format!("{other_context} or --context, or add --hub-on-site: docs/operations/losing-the-hub.md#a-hub-on-a-site"),
        ),
        0 => check.warning(
            format!("cluster {own} is the hub. If it is lost, you must rebuild the hub before you can fail over"),
            "Use a third cluster as the hub, or the standby",
        ),
        _ => check.failed(format!("cluster {own} is cluster {}", earlier[same].place.name), other_context),
    })
}

fn permissions(place: &Place, facts: &Facts) -> Finding {
    let check = place.check("permissions");
    check.of("your permissions", &facts.denied, |denied| match denied {
        Some(denied) if denied.is_empty() => check.passed("you have the permissions to install"),
        Some(denied) => check.failed(
            format!("you may not {}", words::list(denied)),
            format!(
                "Use the context of a cluster administrator. {}",
                place.run("auth can-i --list")
            ),
        ),
        None => check.warning(
            "the cluster does not review permissions",
            "Use the context of a cluster administrator",
        ),
    })
}

fn nodes(place: &Place, facts: &Facts) -> Finding {
    let check = place.check("nodes");
    check.of("the nodes", &facts.nodes, |nodes| {
        let nodes = nodes.map_or(&[][..], Vec::as_slice);
        let (ready, down): (Vec<&Value>, Vec<_>) = nodes
            .iter()
            .partition(|node| condition(node, "Ready")["status"] == "True");
        let takes_pods = |node: &&&Value| {
            node["spec"]["unschedulable"] != true
                && items(&node["spec"]["taints"]).all(|taint| taint["effect"] == "PreferNoSchedule")
        };
        let counted = format!(
            "{} of {} ready",
            ready.len(),
            words::count(nodes.len(), "node")
        );
        let look = place.run("describe nodes");
        if ready.is_empty() {
            check.failed(counted, format!("Add a node, or repair one. {look}"))
        } else if !down.is_empty() {
            let down = words::list_by(&down, |node| name(node).to_owned());
            check.warning(format!("{counted}; not ready: {down}"), look)
        } else if ready.iter().filter(takes_pods).count() == 0 {
            check.warning(
                format!("{counted}, but each is cordoned or tainted"),
                format!("Uncordon one, or set the Helm value tolerations. {look}"),
            )
        } else {
            check.passed(counted)
        }
    })
}

#[cfg(test)]
mod tests {
    use farshore_common::{Cause, CauseKind};
    use farshore_site_recovery_api::meta::annotations::NODE_REPORT;
    use serde_json::json;

    use super::super::finding::Outcome::{self, Failed, Unknown, Warning};
    use super::super::read::Server;
    use super::*;

    fn fit(name: &str) -> Observed {
        let one = |object| Seen::Present(vec![object]);
        let class = json!({"metadata": {"name": "block", "labels": {"ramendr.openshift.io/storageid": "a"}}});
        let pod = json!({"spec": {"containers": [{"image": "mirror:5000/velero:v1.18.1"}]}});
        Observed {
            place: Place::new(name, Some(name)),
            server: Ok(Server {
                version: "v1.34.0".into(),
                clock_offset: Some(0),
            }),
            facts: Some(Facts {
                uid: Seen::Present(name.into()),
                denied: Seen::Present(vec![]),
                is_openshift: Seen::Present(false),
                toolkits: Seen::Absent,
                nodes: one(
                    json!({"status": {"conditions": [{"type": "Ready", "status": "True"}]}}),
                ),
                storage_classes: one(class.clone()),
                snapshot_classes: one(json!({"metadata": {"name": "block"}})),
                replication_classes: one(class),
                volsync_sources: Seen::Absent,
                volsync_destinations: Seen::Absent,
                kubevirt_api: Seen::Present(json!({"resources": [{"name": "virtualmachines"}]})),
                kubevirts: Seen::Absent,
                volumes: Seen::Present(vec![]),
                lvm_clusters: Seen::Absent,
                veleros: one(json!({"spec": {"template": pod}})),
                ramendr: Seen::Present(vec![]),
                ocm: Seen::Present(vec![]),
                zones: Seen::Absent,
                agent_leases: Seen::Absent,
            }),
        }
    }

    /// What does not pass after a change to the site west.
    fn after(
        components: &[Component],
        change: impl FnOnce(&mut Facts),
    ) -> Vec<(&'static str, Outcome)> {
        let mut clusters = ["hub", "east", "west"].map(fit);
        change(clusters[2].facts.as_mut().unwrap());
        let mut checks = decide(&clusters, components, &Value::Null).checks;
        checks.retain(|it| it.result != Outcome::Passed);
        assert!(
            checks.iter().all(
                |it| it.cluster == "west" && it.fix.as_ref().is_some_and(|fix| !fix.is_empty())
            )
        );
        checks.iter().map(|it| (it.check, it.result)).collect()
    }

    #[test]
    fn each_fault_of_a_site_is_one_finding_with_a_fix() {
        let all = &Component::ALL;
        let none = || Seen::Present(vec![]);
        let velero = |image: &str| {
            Seen::Present(vec![
                json!({"spec": {"template": {"spec": {"containers": [{"image": image}]}}}}),
            ])
        };
        assert_eq!(after(all, |_| ()), []);
        assert_eq!(
            after(all, |it| it.uid = Seen::Present("east".into())),
            [("identity", Failed)]
        );
        assert_eq!(
            after(all, |it| it.denied =
                Seen::Present(vec!["create secrets".into()])),
            [("permissions", Failed)]
        );
        assert_eq!(after(all, |it| it.nodes = none()), [("nodes", Failed)]);
        assert_eq!(
            after(all, |it| it.kubevirt_api = Seen::Absent),
            [("kubevirt", Failed)]
        );
        assert_eq!(
            after(all, |it| it.storage_classes = none()),
            [("storage", Failed)]
        );
        assert_eq!(
            after(all, |it| it.snapshot_classes = Seen::Absent),
            [("snapshots", Warning)]
        );
        assert_eq!(
            after(all, |it| it.veleros = velero("velero:v1.13.2")),
            [("velero", Failed)]
        );
        assert_eq!(
            after(all, |it| it.veleros = velero("velero@sha256:1")),
            [("velero", Warning)]
        );
        assert_eq!(
            after(all, |it| it.replication_classes = Seen::Absent),
            [("csi-addons", Failed)]
        );
        assert_eq!(
            after(all, |it| it.ramendr =
                Seen::Present(vec![json!({"spec": {"replicas": 1}})])),
            [("ramendr", Failed)]
        );
    }

    #[test]
    fn a_site_with_only_snapshots_needs_volsync_a_snapshot_class_and_a_route() {
        let findings = |change: fn(&mut Facts)| {
            after(&[Component::Ramen], |it| {
                it.replication_classes = Seen::Absent;
                it.snapshot_classes = it.storage_classes.clone();
                it.volsync_sources = Seen::Present(vec![]);
                change(it)
            })
        };
        assert_eq!(findings(|_| ()), []);
        assert_eq!(
            findings(|it| it.volsync_sources = Seen::Absent),
            [("csi-addons", Failed), ("volsync", Warning)]
        );
        let faults: [fn(&mut Facts); 3] = [
            |it| it.snapshot_classes = Seen::Absent,
            |it| it.volsync_destinations = Seen::Present(vec![json!({})]),
            |it| {
                let status = json!({"latestMoverStatus": {"result": "Failed"}});
                it.volsync_sources = Seen::Present(vec![json!({"status": status})])
            },
        ];
        for fault in faults {
            assert_eq!(findings(fault), [("volsync", Warning)]);
        }
    }

    #[test]
    fn a_finding_names_its_flag_until_the_flag_or_the_stored_zone_has_the_setting() {
        let fixes = |wanted: &Value, stored: &Value| {
            let mut clusters = ["hub", "east", "west"].map(fit);
            clusters[0].facts.as_mut().unwrap().zones = Seen::Present(vec![
                json!({"spec": stored, "status": {"clusters": [{"clusterUID": "hub"}]}}),
            ]);
            let west = clusters[2].facts.as_mut().unwrap();
            west.uid = Seen::Present("hub".into());
            west.agent_leases = Seen::Present(vec![
                json!({"metadata": {"annotations": {NODE_REPORT: "{}"}}}),
            ]);
            let checks = decide(&clusters, &[Component::SiteRecovery], wanted).checks;
            let fixes = String::from_iter(checks.into_iter().filter_map(|it| it.fix));
            ["--hub-on-site", "--module-loader"].map(|flag| fixes.contains(flag))
        };
        let spec = json!({"featureGates": {"HubOnSite": true}, "moduleLoader": {"west": {"enabled": true}}});
        assert_eq!(fixes(&Value::Null, &Value::Null), [true; 2]);
        assert_eq!(fixes(&spec, &Value::Null), [false; 2]);
        assert_eq!(fixes(&Value::Null, &spec), [false; 2]);
    }

    #[test]
    fn on_openshift_testudo_needs_a_velero_and_accepts_that_of_oadp() {
        let findings = |component, veleros: Vec<Value>| {
            after(&[component], |facts| {
                facts.is_openshift = Seen::Present(true);
                facts.veleros = Seen::Present(veleros);
            })
        };
        let oadp = json!({
            "metadata": {"ownerReferences": [{"kind": "DataProtectionApplication"}]},
            "spec": {"template": {"spec": {"containers": [{"image": "registry.example/oadp@sha256:1"}]}}},
        });
        assert_eq!(findings(Component::Testudo, vec![]), [("velero", Failed)]);
        assert_eq!(findings(Component::Testudo, vec![oadp]), []);
        assert_eq!(findings(Component::Ramen, vec![]), []);
    }

    #[test]
    fn on_coreos_the_loader_is_neither_accepted_nor_proposed_without_a_toolkit() {
        let report = |loader: Value, toolkits: Seen<Value>| {
            let mut clusters = ["hub", "east"].map(fit);
            let east = clusters[1].facts.as_mut().unwrap();
            east.is_openshift = Seen::Present(true);
            east.toolkits = toolkits;
            east.nodes = Seen::Present(vec![json!({"status": {
                "nodeInfo": {"osImage": "Red Hat Enterprise Linux CoreOS 9.6"},
                "conditions": [{"type": "Ready", "status": "True"}],
            }})]);
            let zone = json!({"moduleLoader": {"east": loader}});
            let report = decide(&clusters, &[Component::SiteRecovery], &zone);
            let fixes = String::from_iter(report.checks.iter().filter_map(|it| it.fix.as_deref()));
            (
                report.exit().is_some(),
                fixes.contains("--driver-toolkit-image \"east=$(oc --context east "),
            )
        };
        let stream = || {
            let tag = json!({"name": "latest", "from": {"kind": "DockerImage", "name": "toolkit"}});
            Seen::Present(json!({"spec": {"tags": [tag]}}))
        };
        assert_eq!(report(json!({"enabled": true}), Seen::Absent), (true, true));
        assert_eq!(report(json!({"enabled": true}), stream()), (false, false));
        let own = json!({"enabled": true, "driverToolkitImage": "own"});
        assert_eq!(report(own, Seen::Absent), (false, false));
        assert_eq!(report(Value::Null, Seen::Absent), (false, true));
        assert_eq!(report(Value::Null, stream()), (false, false));
    }

    #[test]
    fn lvms_needs_a_selector_or_the_static_policy() {
        for (class, warnings) in [
            (json!({}), 1),
            (json!({"deviceDiscoveryPolicy": "Dynamic"}), 1),
            (json!({"deviceDiscoveryPolicy": "Static"}), 0),
            (json!({"deviceSelector": {"paths": ["/dev/sdb"]}}), 0),
        ] {
            let all = vec![json!({"spec": {"storage": {"deviceClasses": [class]}}})];
            let found = after(&Component::ALL, |it| it.lvm_clusters = Seen::Present(all));
            assert_eq!(found, vec![("lvms", Warning); warnings], "{class}");
        }
    }

    #[test]
    fn advice_about_the_nodes_changes_no_exit_code() {
        let nodes = |system: &str, labels: Value| {
            let status = json!({"nodeInfo": {"osImage": system}, "conditions": [{"type": "Ready", "status": "True"}]});
            Seen::Present(vec![
                json!({"metadata": {"labels": labels}, "status": status}),
            ])
        };
        let [old, new] =
            ["9.4.0", "9.6.0"].map(|it| format!("machine-type.node.kubevirt.io/pc-q35-rhel{it}"));
        let (old, new) = (old.as_str(), new.as_str());
        let mut clusters = ["hub", "east", "west"].map(fit);
        let east = clusters[1].facts.as_mut().unwrap();
        east.nodes = nodes(
            "Red Hat Enterprise Linux CoreOS 9.6",
            json!({old: "true", new: "true"}),
        );
        east.storage_classes =
            Seen::Present(vec![json!({"parameters": {"backendType": "ontap-san"}})]);
        let west = clusters[2].facts.as_mut().unwrap();
        west.nodes = nodes("Ubuntu 24.04 LTS", json!({old: "true"}));
        west.volumes = Seen::Present(vec![json!({"spec": {"fc": {"lun": 1}}})]);
        west.lvm_clusters = Seen::Unknown(Cause::new(CauseKind::Forbidden, "no"));
        let report = decide(&clusters, &[Component::SiteRecovery], &Value::Null);
        let warnings = report.checks.iter().filter(|it| it.result == Warning);
        assert_eq!(
            Vec::from_iter(warnings.map(|it| (it.cluster.as_str(), it.check))),
            [
                ("east", "multipath"),
                ("east", "drbd-module"),
                ("west", "lvms"),
                ("west", "multipath"),
                ("west", "lvm-filter"),
                ("west", "machine-types"),
                ("west", "tls")
            ]
        );
        assert_eq!((report.exit(), report.failing_warnings()), (None, 0));
    }

    #[test]
    fn a_module_without_tls_is_named_with_the_setting_for_clear_text() {
        let fix = |version: &str| {
            let mut clusters = ["hub", "east"].map(fit);
            let report = json!({"module": "V9", "moduleVersion": version}).to_string();
            let annotation = farshore_site_recovery_api::meta::annotations::NODE_REPORT;
            let lease = json!({"metadata": {"annotations": {annotation: report}}});
            clusters[1].facts.as_mut().unwrap().agent_leases = Seen::Present(vec![lease]);
            let checks = decide(&clusters, &[Component::SiteRecovery], &Value::Null).checks;
            checks.into_iter().find(|it| it.check == "tls")?.fix
        };
        assert!(fix("9.3.2").unwrap().contains("spec.tls: false"));
        assert_eq!(fix("9.3.4"), None);
    }

    #[test]
    fn only_the_peers_of_the_chosen_engines_count_and_unread_is_not_missing() {
        let testudo = &[Component::Testudo];
        assert_eq!(after(testudo, |it| it.kubevirt_api = Seen::Absent), []);
        let forbidden = Seen::Unknown(Cause::new(CauseKind::Forbidden, "no"));
        assert_eq!(
            after(testudo, |it| it.veleros = forbidden),
            [("velero", Unknown)]
        );
        let on_hub = |it: &mut Facts| it.uid = Seen::Present("hub".into());
        assert_eq!(after(testudo, on_hub), [("identity", Warning)]);
        assert_eq!(
            after(&[Component::SiteRecovery], on_hub),
            [("identity", Failed)]
        );
    }
}
