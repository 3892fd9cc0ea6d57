//! What an upgrade from an earlier release means for the objects that it has stored. The operators keep these rules
//! themselves, also under Helm. This only tells the user first.

use farshore_common::object::{self, items, label};
use farshore_ramen_core::fence;
use farshore_site_recovery_core::migrate::{is_chosen, policy};
use farshore_testudo_core::velero_install;
use serde_json::Value;

use crate::exit::Exit;
use crate::install::component::Component::{self, Ramen, SiteRecovery, Testudo};
use crate::install::release::Change;
use crate::install::site::Site;
use crate::{output, rest};

const RELEASES: [&str; 3] = ["0.1.0", "0.2.0", "0.3.0"];

/// Something to say about the stored objects of a resource.
struct Rule {
    component: Component,
    resource: &'static str,
    applies: fn(&Value) -> bool,
    text: &'static str,
}

/// Fields that release 0.1.0 ignored, and that would disturb a running cluster.
const IGNORED: &[Rule] = &[
    Rule {
        component: SiteRecovery,
        resource: "protectionzones",
        applies: has_ignored_network,
        text: "replicationNetwork would move the replication link",
    },
    Rule {
        component: Testudo,
        resource: "clusters",
        applies: |it| {
            !it["spec"]["veleroInstall"].is_null()
                && rest::typed(it.clone()).is_ok_and(|it| !velero_install::is_enabled(&it))
        },
        text: "veleroInstall would install Velero",
    },
    Rule {
        component: Ramen,
        resource: "drclusters",
        applies: |it| {
            it["spec"]["clusterFence"] == "Fenced"
                && rest::typed(it.clone()).is_ok_and(|it| fence::is_inactive(&it))
        },
        text: "clusterFence would cut the cluster off from its storage",
    },
];

const REFUSED: &str = "a refused schedule or duration takes effect if it is valid now, and its retention then deletes";
const EVERY_15_MINUTES: &str = "runs every 15 minutes, unless a DisasterPolicy applies";

/// The new defaults. The rules of a resource stand together, so that it is listed once.
const TURNED_ON: &[Rule] = &[
    Rule {
        component: SiteRecovery,
        resource: "protectionrequests",
        applies: |it| {
            it["spec"]["copyDependencies"] != true && !is_chosen(it, &["spec", "copyDependencies"])
        },
        text: "the VM's Secrets, ConfigMaps, Services, policies and routes are copied to the standby, unless its rule has copyDependencies: false",
    },
    Rule {
        component: SiteRecovery,
        resource: "protectionrequests",
        applies: |it| {
            it["spec"]["copyDependencies"] == true
                && it["spec"]["copyNetworking"].is_null()
                && it["status"]["copyNetworkingDefault"] != true
        },
        text: "the VM's policies and routes are copied to the standby",
    },
    Rule {
        component: SiteRecovery,
        resource: "protectionrequests",
        applies: |_| true,
        text: "the VM restarts elsewhere if its node is out of service, unless its group turns nodeFailover off. Its backing claims get its labels, and its copies are isolated",
    },
    Rule {
        component: SiteRecovery,
        resource: "protectionrequests",
        applies: |it| {
            condition(it, "ReplicasVerified").is_some_and(|it| it["reason"] == "ScheduleInvalid")
        },
        text: REFUSED,
    },
    Rule {
        component: SiteRecovery,
        resource: "protectionrequests",
        applies: |it| {
            condition(it, "ReplicasVerified").is_some_and(|it| it["reason"] == "ReplicasDiffer")
        },
        text: "the replicas differ, so after their next disconnect they wait for a recovery point or resync-from. Resolve that first",
    },
    Rule {
        component: SiteRecovery,
        resource: "protectiongroups",
        applies: |it| {
            condition(it, "RecoveryPointsCurrent")
                .is_some_and(|it| it["reason"] == "PointSettingsInvalid")
        },
        text: REFUSED,
    },
    Rule {
        component: SiteRecovery,
        resource: "drbdreplicationpolicies",
        applies: |it| it["spec"]["tls"].is_null(),
        text: "replication is encrypted, unless tls is false. Four VMs at a time reconnect, and have one copy for up to about a minute",
    },
    Rule {
        component: SiteRecovery,
        resource: "drbdreplicationpolicies",
        applies: |it| it["spec"]["verifySchedule"].is_null(),
        text: "each VM is verified every 30 days",
    },
    Rule {
        component: SiteRecovery,
        resource: "drbdreplicationpolicies",
        applies: |it| policy::patch(it, &Value::Null).is_some(),
        text: "blocks are compared by SHA-256, unless the zone has chosen another algorithm",
    },
    Rule {
        component: Testudo,
        resource: "disasterinstances",
        applies: |_| true,
        text: "a planned failover syncs once more after the stop, drills are isolated, and external-dns does not publish the standby",
    },
    Rule {
        component: Testudo,
        resource: "disasterinstances",
        applies: |it| it["spec"]["propagateDeletions"].is_null(),
        text: "what was deleted on the primary is deleted on the standby, unless propagateDeletions is false",
    },
    Rule {
        component: Testudo,
        resource: "disasterinstances",
        applies: |it| {
            it["spec"]["copyUnmountedVolumes"].is_null()
                && it["status"]["copiesUnmountedVolumesByDefault"] != true
        },
        text: "PVCs that no pod mounts are copied, unless copyUnmountedVolumes is false",
    },
    Rule {
        component: Testudo,
        resource: "disasterinstances",
        applies: |it| it["spec"]["syncFromSnapshots"].is_null(),
        text: "syncs copy from snapshots where they can, unless syncFromSnapshots is false",
    },
    Rule {
        component: Testudo,
        resource: "disasterinstances",
        applies: |it| it["spec"]["runRestoreHooks"].is_null(),
        text: "the pods' restore hooks run, unless runRestoreHooks is false",
    },
    Rule {
        component: Testudo,
        resource: "datasyncs",
        applies: has_no_schedule,
        text: EVERY_15_MINUTES,
    },
    Rule {
        component: Testudo,
        resource: "datasyncs",
        applies: |it| object::true_condition(it, "InvalidTrigger").is_some(),
        text: REFUSED,
    },
    Rule {
        component: Testudo,
        resource: "resourcesyncs",
        applies: has_no_schedule,
        text: EVERY_15_MINUTES,
    },
    Rule {
        component: Testudo,
        resource: "resourcesyncs",
        applies: |it| object::true_condition(it, "InvalidTrigger").is_some(),
        text: REFUSED,
    },
    Rule {
        component: Testudo,
        resource: "disasterpolicies",
        applies: |it| it["status"]["reason"] == "InvalidSchedule",
        text: REFUSED,
    },
    Rule {
        component: Testudo,
        resource: "appbackups",
        applies: |it| it["status"]["reason"] == "InvalidSpec",
        text: REFUSED,
    },
    Rule {
        component: Testudo,
        resource: "operatorruntimeconfigs",
        applies: |it| object::true_condition(it, "Invalid").is_some(),
        text: REFUSED,
    },
    Rule {
        component: Ramen,
        resource: "drplacementcontrols",
        applies: |it| !it["spec"]["kubeObjectProtection"].is_null(),
        text: "kubeObjectProtection captures and runs its Recipe's hooks, also if it was ignored",
    },
    Rule {
        component: Ramen,
        resource: "drplacementcontrols",
        applies: |it| it["spec"]["volSyncSpec"]["disabled"] != true,
        text: "VolSync copies the PVCs that the storage does not mirror, unless volSyncSpec.disabled is true",
    },
    Rule {
        component: Ramen,
        resource: "drclusters",
        applies: |it| it["spec"]["s3ProfileName"] == "NoS3",
        text: "a failover takes no PVC that was provisioned on its target, unless it has Ramen's mark. Annotate each that a standby's VRG names in NoClusterDataConflict",
    },
];

fn has_no_schedule(sync: &Value) -> bool {
    object::text(&sync["spec"]["trigger"]["schedule"]).is_empty()
}

fn condition<'a>(object: &'a Value, type_: &str) -> Option<&'a Value> {
    items(&object["status"]["conditions"]).find(|it| it["type"] == type_)
}

/// Release 0.1.0 did not have the condition.
fn has_ignored_network(zone: &Value) -> bool {
    items(&zone["spec"]["clusters"]).any(|it| it["replicationNetwork"]["cidr"].is_string())
        && match condition(zone, "ReplicationNetworkReady") {
            Some(found) => found["reason"] == "NotActivated",
            None => object::true_condition(zone, "Ready").is_some(),
        }
}

/// Whether the change replaces the operator of an earlier release.
fn is_from_earlier(change: &Change) -> bool {
    change.details().any(|(_, it)| {
        let version = it
            .live
            .as_ref()
            .map(|live| label(live, "app.kubernetes.io/version"));
        it.manifest["kind"] == "Deployment" && version.is_some_and(|it| RELEASES.contains(&it))
    })
}

impl Rule {
    /// Its line, if it applies to one of the objects.
    fn line(&self, objects: &[Value]) -> Option<String> {
        const NAMED: usize = 5;
        let found = Vec::from_iter(objects.iter().filter(|it| (self.applies)(it)));
        let names = found
            .iter()
            .take(NAMED)
            .map(|it| object::path(*it).trim_start_matches('/').to_owned());
        let mut names = Vec::from_iter(names).join(", ");
        if found.len() > NAMED {
            names = format!("{names} and {} more", found.len() - NAMED);
        }
        (!found.is_empty()).then(|| format!("\n  {} {names}: {}", self.resource, self.text))
    }
}

/// The lines of the rules that apply to these components' objects.
async fn lines(rules: &[Rule], components: &[Component], hub: &Site) -> kube::Result<String> {
    let (mut lines, mut listed, mut objects) = (String::new(), "", Vec::new());
    for rule in rules.iter().filter(|it| components.contains(&it.component)) {
        if listed != rule.resource {
            listed = rule.resource;
            let path = format!("/apis/{}/{listed}", rule.component.package().api);
            objects =
                rest::found(rest::list(&hub.cluster.client, &path).await)?.unwrap_or_default();
        }
        lines.extend(rule.line(&objects));
    }
    Ok(lines)
}

/// Refuses the upgrade while an ignored field is stored, and otherwise lists what it turns on. Only reads.
pub(super) async fn review(changes: &[Change], hub: &Site) -> anyhow::Result<()> {
    let upgrades = changes.iter().filter(|it| is_from_earlier(it));
    let components = Vec::from_iter(upgrades.map(|it| it.target.component));
    let ignored = lines(IGNORED, &components, hub).await?;
    if !ignored.is_empty() {
        return Err(Exit::Refused.because(format!(
            "nothing was changed: these fields have had no effect since release 0.1.0:{ignored}\nRemove them, also in Git, and repeat this command. Then set those that you want again"
        )));
    }
    let turned_on = lines(TURNED_ON, &components, hub).await?;
    if !turned_on.is_empty() {
        output::note(&format!(
            "The upgrade turns on, for stored objects:{turned_on}"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn said(rules: &[Rule], resource: &str, objects: &[Value]) -> String {
        let rules = rules.iter().filter(|it| it.resource == resource);
        String::from_iter(rules.filter_map(|it| it.line(objects)))
    }

    fn stored(spec: Value, conditions: &[(&str, &str)]) -> Value {
        let conditions = Value::from_iter(conditions.iter().map(|(type_, reason)| {
            json!({"type": type_, "status": "True", "reason": reason, "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"})
        }));
        json!({"metadata": {"name": "east", "generation": 1}, "spec": spec, "status": {"conditions": conditions}})
    }

    #[test]
    fn a_default_is_listed_unless_the_object_has_chosen() {
        let instance = |spec| said(TURNED_ON, "disasterinstances", &[stored(spec, &[])]);
        assert!(instance(json!({})).contains("is deleted on the standby"));
        assert!(
            !instance(json!({"propagateDeletions": false})).contains("is deleted on the standby")
        );
        let refused = json!({"metadata": {"name": "a"}, "status": {"reason": "InvalidSpec"}});
        let line = said(TURNED_ON, "appbackups", &vec![refused; 7]);
        assert!(
            line.ends_with(&format!("a and 2 more: {REFUSED}")),
            "{line}"
        );
    }

    #[test]
    fn only_a_field_that_was_ignored_stops_the_upgrade() {
        let asks = |resource, spec: &Value, conditions: &[(&str, &str)]| {
            said(IGNORED, resource, &[stored(spec.clone(), conditions)]).contains("east")
        };
        let zone = json!({"clusters": [{"replicationNetwork": {"cidr": "192.0.2.0/24"}}]});
        assert!(asks("protectionzones", &zone, &[("Ready", "Ready")]));
        assert!(asks(
            "protectionzones",
            &zone,
            &[("ReplicationNetworkReady", "NotActivated")]
        ));
        assert!(!asks(
            "protectionzones",
            &zone,
            &[("ReplicationNetworkReady", "InForce")]
        ));
        assert!(!asks("protectionzones", &json!({}), &[("Ready", "Ready")]));

        let cluster = json!({"veleroInstall": {}});
        assert!(asks("clusters", &cluster, &[]));
        assert!(asks(
            "clusters",
            &cluster,
            &[("VeleroManaged", "NotEnabled")]
        ));
        assert!(!asks(
            "clusters",
            &cluster,
            &[("VeleroManaged", "UpToDate")]
        ));
        assert!(!asks("clusters", &json!({}), &[]));

        let fenced = json!({"s3ProfileName": "east", "clusterFence": "Fenced"});
        assert!(asks(
            "drclusters",
            &fenced,
            &[("Fenced", "FenceError"), ("Clean", "Clean")]
        ));
        assert!(!asks(
            "drclusters",
            &fenced,
            &[("Fenced", "Fenced"), ("Clean", "Fenced")]
        ));
    }
}
