//! What a loss does to Ramen's applications.

use std::collections::BTreeMap;

use farshore_api::ramen::conditions::{AVAILABLE, FENCED, PEER_READY, PROTECTED, ROLLED_BACK};
use farshore_api::ramen::drpc::{DRPlacementControlStatus, Stage};
use farshore_api::ramen::meta::{NO_S3, labels};
use farshore_api::ramen::policy::DrType;
use farshore_api::ramen::{Action, DRCluster, DRPlacementControl, DRPolicy};
use farshore_common::conditions::is_true;
use farshore_common::meta::{label, name, namespace, path};
use farshore_common::text::shell;
use jiff::Timestamp;
use serde_json::{Value, json};

use super::loss::{Lost, Places};
use super::outcome::Verdict::{self, Blocked, Degraded, Recoverable, Unknown};
use super::outcome::{DataLoss, Estimate, Outcome, is_false};
use crate::time;

pub const ENGINE: &str = "Ramen";

#[derive(Default)]
pub struct Objects {
    pub drpcs: Vec<DRPlacementControl>,
    pub policies: Vec<DRPolicy>,
    pub clusters: Vec<DRCluster>,
}

fn store(cluster: &DRCluster) -> Option<&String> {
    Some(&cluster.spec.s3_profile_name).filter(|name| *name != NO_S3)
}

pub fn add_places(objects: &Objects, hub_uid: Option<&str>, places: &mut Places) {
    for cluster in &objects.clusters {
        let site = name(&cluster.metadata);
        places.add_site(
            site,
            cluster.status.as_ref().map(|s| &*s.cluster_id),
            hub_uid,
        );
        places.sites_with_pods.insert(site.into());
        places.stores.extend(store(cluster).cloned());
    }
}

pub fn judge(objects: &Objects, lost: &Lost, now: Timestamp) -> Vec<Outcome> {
    // A global group fails over together or not at all, so a member that is in the way holds the others.
    let mut holders = BTreeMap::new();
    for drpc in objects.drpcs.iter().filter(|drpc| !group(drpc).is_empty()) {
        let out = workload(objects, drpc, None, lost, now);
        if out.verdict <= Unknown {
            let own = (out.verdict.max(Blocked), out.workload);
            let worst = holders.entry(group(drpc)).or_insert_with(|| own.clone());
            *worst = own.min(worst.clone());
        }
    }
    let drpcs = objects.drpcs.iter();
    drpcs
        .map(|drpc| workload(objects, drpc, holders.get(group(drpc)), lost, now))
        .collect()
}

fn group(drpc: &DRPlacementControl) -> &str {
    label(&drpc.metadata, labels::GLOBAL_VGR)
}

/// `holder` is the member of its global group with the worst verdict, if that is in the way of a failover.
fn workload(
    objects: &Objects,
    drpc: &DRPlacementControl,
    holder: Option<&(Verdict, String)>,
    lost: &Lost,
    now: Timestamp,
) -> Outcome {
    let own = format!("drpc/{}", path(&drpc.metadata));
    let mut out = Outcome::new(ENGINE, own.clone());
    let placed = drpc.status.as_ref().and_then(|status| {
        let primary = status
            .primary
            .as_ref()
            .filter(|p| p.stage == Stage::Placed)?;
        Some((status, &*primary.cluster))
    });
    let Some((status, primary)) = placed else {
        return out.unknown(
            "The application is not placed: its deployment, failover or relocation has not ended.",
        );
    };
    let policy = objects
        .policies
        .iter()
        .find(|p| p.metadata.name == drpc.spec.dr_policy_ref.name);
    let standby =
        policy.and_then(|policy| policy.spec.dr_clusters.iter().find(|site| *site != primary));
    let (Some(policy), Some(standby)) = (policy, standby.map(String::as_str)) else {
        return out.unknown("Its DRPolicy does not exist, or has no second cluster.");
    };
    let cluster = |site: &str| objects.clusters.iter().find(|c| name(&c.metadata) == site);
    let stores = Vec::from_iter(
        [primary, standby]
            .into_iter()
            .filter_map(|site| store(cluster(site)?)),
    );
    let lost_stores = stores
        .iter()
        .filter(|store| lost.stores.contains(**store))
        .count();
    let is_metro = policy.status.as_ref().and_then(|status| status.dr_type) == Some(DrType::Metro);
    let all = &status.conditions;

    if !lost.has_site(primary) {
        if !is_true(all, AVAILABLE) {
            out.quote(Some(Unknown), &own, all, AVAILABLE);
        } else if !is_true(all, PROTECTED) {
            out.quote(None, &own, all, PROTECTED);
        }
        if lost.has_a_node_of(primary) {
            out.effect(Unknown, "The hub does not know the nodes of its pods. Kubernetes restarts them elsewhere once their volumes are detached.");
        }
        if is_metro && lost.link {
            out.effect(
                Unknown,
                "The sites share their storage, which decides which of them keeps access.",
            );
        } else if lost.link || lost.has_site(standby) {
            out.effect(
                Degraded,
                format!("It keeps running on {primary}. Its writes no longer reach {standby}."),
            );
        }
        if lost_stores > 0 {
            out.effect(Degraded, format!("It keeps running on {primary}. Without every store it cannot relocate, and without any it cannot fail over."));
        }
    } else if lost.has_site(standby) {
        out.data_loss = DataLoss::All;
        out.effect(Verdict::Lost, "It loses both clusters.");
    } else {
        out.effect(Recoverable, format!("It stops with {primary}."));
        if !stores.is_empty() && lost_stores == stores.len() {
            out.cause(
                Some(Blocked),
                &own,
                "A failover restores PVs and PVCs from an S3 store, and none is left.",
            );
        }
        check_replica(drpc, status, &mut out);
        let mut commands = Vec::new();
        if is_metro {
            let target = cluster(standby).and_then(|cluster| cluster.status.as_ref());
            if let Some(target) = target.filter(|target| is_true(&target.conditions, FENCED)) {
                out.quote(
                    Some(Blocked),
                    &format!("drcluster/{standby}"),
                    &target.conditions,
                    FENCED,
                );
            }
            out.cause(None, &own, format!("The failover waits until {primary} is fenced. That cuts all of its applications off from the shared storage."));
            commands.push(patch(
                &format!("drcluster {}", shell(primary)),
                json!({ "clusterFence": "Fenced" }),
            ));
        } else {
            out.data_loss =
                DataLoss::since(status.last_group_sync_time.as_ref().map(|at| at.0), now);
            if out.data_loss == DataLoss::Unknown {
                out.cause(None, &own, "No sync time is reported. Ask the storage system how far its replica is behind.");
            }
        }
        if let Some((verdict, member)) = holder.filter(|(verdict, _)| *verdict < out.verdict) {
            out.cause(
                Some(*verdict),
                &own,
                format!(
                    "Global group {} fails over together, and waits for {member}.",
                    group(drpc)
                ),
            );
        }
        let it = format!(
            "drpc {} -n {}",
            shell(name(&drpc.metadata)),
            shell(namespace(&drpc.metadata))
        );
        commands.push(patch(
            &it,
            json!({ "action": "Failover", "failoverCluster": standby }),
        ));
        out.fail_over(commands, estimate(status));
    }
    let meanwhile =
        "Nothing fails over until the hub is rebuilt. The storage does not need the hub.";
    out.rebuild_hub(lost, [primary, standby], meanwhile);
    if lost.hub {
        let needs = "The new hub needs your GitOps. With the transport ocm, install Open Cluster Management on it before pgctl recover, and import the sites afterwards.";
        out.cause(None, &out.workload.clone(), needs);
    }
    out
}

fn check_replica(drpc: &DRPlacementControl, status: &DRPlacementControlStatus, out: &mut Outcome) {
    let (all, own) = (&status.conditions, out.workload.clone());
    let mut vrg = status.resource_conditions.iter();
    let has_pvcs = vrg.any(|vrg| !vrg.resource_meta.protectedpvcs.is_empty());
    if drpc.spec.dry_run {
        out.cause(
            Some(Blocked),
            &own,
            "No action runs while spec.dryRun is set.",
        );
    }
    if !is_true(all, PEER_READY) {
        let verdict = if is_false(all, PEER_READY) {
            Blocked
        } else {
            Unknown
        };
        out.quote(Some(verdict), &own, all, PEER_READY);
    } else if !has_pvcs && drpc.spec.kube_object_protection.is_none() {
        out.quote(Some(Blocked), &own, all, PROTECTED);
    } else if !is_true(all, PROTECTED) {
        // One reason covers a late replica, which fails over, and an unusable standby, which does not.
        out.quote(Some(Unknown), &own, all, PROTECTED);
    }
}

fn patch(object: &str, spec: Value) -> String {
    let change = json!({ "spec": spec }).to_string();
    format!("kubectl patch {object} --type merge -p {}", shell(&change))
}

/// A DRPC keeps only its last action, whose clock runs until the old cluster is cleaned up.
fn estimate(status: &DRPlacementControlStatus) -> Option<Estimate> {
    let action = status.primary.as_ref()?.action;
    let basis = match action.filter(|_| !is_true(&status.conditions, ROLLED_BACK))? {
        Action::Failover => "failover with its cleanup",
        Action::Relocate => "relocation",
    };
    Some(Estimate {
        seconds: time::duration(&status.action_duration).ok()?.as_secs(),
        samples: 1,
        basis,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pgctl::whatif::fixtures::{EARLIER, conditions, lost, now, object};

    const HEALTHY: &str = "Available=True PeerReady=True Protected=True";

    fn drpc(name: &str, all: &str) -> DRPlacementControl {
        let spec =
            json!({ "placementRef": {}, "drPolicyRef": { "name": "pair" }, "pvcSelector": {} });
        let status = json!({
            "primary": { "cluster": "east", "epoch": 2, "stage": "Placed", "action": "Relocate" },
            "actionDuration": "1m2s",
            "lastGroupSyncTime": EARLIER,
            "resourceConditions": { "resourceMeta": { "kind": "VolumeReplicationGroup", "name": name, "namespace": "apps", "protectedpvcs": ["data"] } },
            "conditions": conditions::<Value>(all),
        });
        object("apps", name, spec, status)
    }

    fn shop(dr_type: &str, all: &str) -> Objects {
        let cluster = |name: &str| {
            object(
                "",
                name,
                json!({ "s3ProfileName": format!("s3-{name}") }),
                Value::Null,
            )
        };
        let pair = json!({ "drClusters": ["east", "west"], "schedulingInterval": "5m" });
        Objects {
            drpcs: vec![drpc("shop", all)],
            policies: vec![object("", "pair", pair, json!({ "drType": dr_type }))],
            clusters: vec![cluster("east"), cluster("west")],
        }
    }

    fn after(words: &str, objects: &Objects) -> Outcome {
        judge(objects, &lost(words), now()).remove(0)
    }

    #[test]
    fn each_loss_has_its_verdict() {
        for (words, verdict) in [
            ("site east", Recoverable),
            ("site east hub", Recoverable),
            ("site east store s3-east", Recoverable),
            ("site east store s3-east store s3-west", Blocked),
            ("site east site west", Verdict::Lost),
            ("site west", Degraded),
            ("node east/e1", Unknown),
            ("node west/w1", Verdict::Unaffected),
            ("link", Degraded),
            ("hub", Degraded),
            ("store s3-west", Degraded),
        ] {
            assert_eq!(
                after(words, &shop("Regional", HEALTHY)).verdict,
                verdict,
                "{words}"
            );
        }
    }

    #[test]
    fn a_failover_loses_what_was_not_synced_and_is_timed_by_the_last_action() {
        let mut objects = shop("Regional", HEALTHY);
        let out = after("site east", &objects);
        assert!(matches!(
            out.data_loss,
            DataLoss::Since { seconds: 300, .. }
        ));
        assert_eq!(out.time.unwrap().seconds, 62);
        let command = r#"kubectl patch drpc shop -n apps --type merge -p '{"spec":{"action":"Failover","failoverCluster":"west"}}'"#;
        assert_eq!(out.commands, [command]);

        let status = objects.drpcs[0].status.as_mut().unwrap();
        status.last_group_sync_time = None;
        status.primary.as_mut().unwrap().action = None;
        let out = after("site east", &objects);
        assert_eq!((out.data_loss, out.time), (DataLoss::Unknown, None));
    }

    #[test]
    fn shared_storage_is_fenced_first_and_loses_nothing() {
        let objects = shop("Metro", HEALTHY);
        let out = after("site east", &objects);
        assert_eq!((out.verdict, out.data_loss), (Recoverable, DataLoss::None));
        assert!(out.commands[0].starts_with("kubectl patch drcluster east"));
        assert_eq!(after("link", &objects).verdict, Unknown);
    }

    #[test]
    fn a_member_that_is_not_ready_holds_its_global_group() {
        for (all, verdict) in [
            ("PeerReady=False Protected=False", Blocked),
            ("Protected=False PeerReady=True", Unknown),
        ] {
            let mut objects = shop("Regional", HEALTHY);
            objects.drpcs.push(drpc("mail", all));
            assert_eq!(after("site east", &objects).verdict, Recoverable);
            for drpc in &mut objects.drpcs {
                drpc.metadata.labels = Some([(labels::GLOBAL_VGR.into(), "lun".into())].into());
            }
            let out = judge(&objects, &lost("site east"), now());
            assert_eq!([out[0].verdict, out[1].verdict], [verdict; 2]);
            assert!(out[0].causes[0].message.ends_with("drpc/apps/mail."));
            assert!(all.starts_with(&out[1].causes[0].message));
        }
    }
}
