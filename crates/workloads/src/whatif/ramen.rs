//! What a loss does to Ramen's applications.

use std::collections::BTreeMap;

use farshore_common::conditions::is_true;
use farshore_common::doubt::is_doubted;
use farshore_common::hub::rebuild::Command;
use farshore_common::meta::{name, namespace_and_name, path};
use farshore_common::text::shell;
use farshore_ramen_api::conditions::{AVAILABLE, PROTECTED, ROLLED_BACK};
use farshore_ramen_api::drpc::{DRPlacementControlStatus, Stage};
use farshore_ramen_api::meta::NO_S3;
use farshore_ramen_api::{Action, DRCluster, DRPlacementControl};
use farshore_ramen_core::drpc::is_relocating;
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use super::loss::{Lost, Places};
use super::outcome::Verdict::{self, Blocked, Degraded, Recoverable, Unknown};
use super::outcome::{DataLoss, Estimate, Outcome};
use crate::assess::ramen::{Request, check_member, policy, shares_storage, without_sync_time};
use crate::board::HubObjects;
use crate::board::objects::id_of;
use crate::board::rows::Engine;

fn store(cluster: &DRCluster) -> Option<&String> {
    Some(&cluster.spec.s3_profile_name).filter(|name| *name != NO_S3)
}

pub fn add_places(objects: &HubObjects, hub_uid: Option<&str>, places: &mut Places) {
    for cluster in objects.all::<DRCluster>() {
        let site = name(&cluster.metadata);
        // A site is recognized as the hub only if its cluster ID is the UID of its namespace `kube-system`.
        places.add_site(
            site,
            cluster.status.as_ref().map(|s| &*s.cluster_id),
            hub_uid,
        );
        places.sites_with_pods.insert(site.into());
        places.stores.extend(store(cluster).cloned());
    }
}

pub fn judge(objects: &HubObjects, lost: &Lost, now: Timestamp) -> Vec<Outcome> {
    // A global group's storage is promoted for all members at once.
    let (mut holders, drpcs) = (BTreeMap::new(), || objects.all::<DRPlacementControl>());
    for (drpc, group) in drpcs().filter_map(|it| Some((it, it.global_group()?))) {
        let out = workload(objects, drpc, None, lost, now);
        if out.verdict <= Unknown && can_hold_group(objects, drpc, lost) {
            let why = format!(
                "Global group {group} fails over together, and waits for {}.",
                out.workload
            );
            let own = (out.verdict.max(Blocked), why);
            let worst = holders.entry(Some(group)).or_insert_with(|| own.clone());
            *worst = own.min(worst.clone());
        }
    }
    let outcomes = drpcs().map(|it| {
        let mut out = workload(objects, it, holders.get(&it.global_group()), lost, now);
        // Only here, because a doubt holds no other member.
        if out.verdict == Recoverable && is_doubted(it.conditions()) {
            out.verdict = Unknown;
        }
        out
    });
    outcomes.collect()
}

/// Whether its group waits for a member that cannot start. Any other has its volumes promoted with the rest, and waits alone.
/// One that is being deleted has no vote.
fn can_hold_group(objects: &HubObjects, drpc: &DRPlacementControl, lost: &Lost) -> bool {
    drpc.metadata.deletion_timestamp.is_none()
        && (drpc.captures_resources()
            || drpc.spec.dry_run
            || policy(objects, drpc).is_none()
            || needed_site(objects, drpc, lost).is_none())
}

/// The site without which it stops. A relocation needs both, and a failover to the one that is left replaces it.
fn needed_site<'a>(
    objects: &'a HubObjects,
    drpc: &'a DRPlacementControl,
    lost: &Lost,
) -> Option<&'a str> {
    if is_relocating(drpc) {
        let sites = &policy(objects, drpc)?.spec.dr_clusters;
        return sites
            .iter()
            .map(String::as_str)
            .find(|it| lost.has_site(it));
    }
    let primary = drpc.primary().filter(|it| it.stage == Stage::Placed)?;
    Some(&primary.cluster)
}

/// `holder` is the worst verdict in its global group with the cause, if that is in the way of a failover.
fn workload(
    objects: &HubObjects,
    drpc: &DRPlacementControl,
    holder: Option<&(Verdict, String)>,
    lost: &Lost,
    now: Timestamp,
) -> Outcome {
    let own = format!("drpc/{}", path(&drpc.metadata));
    let mut out = Outcome::new(Engine::Ramen, id_of(drpc), own.clone());
    let placed = drpc.status.as_ref().zip(needed_site(objects, drpc, lost));
    let Some((status, primary)) = placed else {
        return out.unknown(
            "The application is not placed: its deployment, failover or relocation has not ended.",
        );
    };
    let policy = policy(objects, drpc);
    let standby =
        policy.and_then(|policy| policy.spec.dr_clusters.iter().find(|site| *site != primary));
    let (Some(policy), Some(standby)) = (policy, standby.map(String::as_str)) else {
        return out.unknown("Its DRPolicy does not exist, or has no second cluster.");
    };
    let clusters = [primary, standby].map(|site| objects.find::<DRCluster>("", site));
    let stores = Vec::from_iter(clusters.into_iter().flatten().filter_map(store));
    let lost_stores = stores
        .iter()
        .filter(|store| lost.stores.contains(**store))
        .count();
    let is_metro = shares_storage(policy);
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
        if let Some(rejected) = clusters[1].and_then(farshore_ramen_core::cluster::rejection) {
            out.cause(
                Some(Blocked),
                &format!("drcluster/{standby}"),
                &rejected.message,
            );
        }
        let request = Request {
            action: Action::Failover,
            target: standby,
        };
        out.report(check_member(objects, drpc, request, false));
        if request.keeps(drpc) {
            out.cause(
                None,
                &own,
                format!("It returns to {standby}, where it last ran."),
            );
        } else if is_metro {
            out.cause(None, &own, format!("The failover waits until {primary} is fenced. That cuts all of its applications off from the shared storage."));
            let it = format!("drcluster {}", shell(primary));
            let fence = patch(&it, json!({ "clusterFence": "Fenced" }));
            let fenced = format!("wait {it} --for=condition=Fenced --timeout=5m");
            out.preparations.extend([fence, Command::Kubectl(fenced)]);
        } else {
            out.data_loss = DataLoss::since(drpc.recovery_point().map(|at| at.0), now);
            if out.data_loss == DataLoss::Unknown {
                let meaning = without_sync_time(Some(policy));
                out.cause(None, &own, format!("No sync time is reported. {meaning}"));
            }
        }
        if let Some((verdict, why)) = holder.filter(|(verdict, _)| *verdict < out.verdict) {
            out.cause(Some(*verdict), &own, why);
        }
        let (namespace, name) = namespace_and_name(&drpc.metadata);
        let it = format!("drpc {} -n {}", shell(name), shell(namespace));
        let spec = request.action.spec(standby);
        out.fail_over(standby, patch(&it, spec), estimate(status));
    }
    let meanwhile =
        "Nothing fails over until the hub is rebuilt. The storage does not need the hub.";
    out.rebuild_hub(lost, [primary, standby], meanwhile);
    if lost.hub {
        let needs = "The new hub needs your GitOps. With the transport ocm, install Open Cluster Management on it before you rebuild it, and import the sites afterwards.";
        out.cause(None, &own, needs);
    }
    out
}

fn patch(object: &str, spec: Value) -> Command {
    let change = json!({ "spec": spec }).to_string();
    Command::Kubectl(format!("patch {object} --type merge -p {}", shell(&change)))
}

/// A DRPC keeps only its last action, whose clock runs until the old cluster is cleaned up.
fn estimate(status: &DRPlacementControlStatus) -> Option<Estimate> {
    let action = status.primary.as_ref()?.action;
    let basis = match action.filter(|_| !is_true(&status.conditions, ROLLED_BACK))? {
        Action::Failover => "failover with its cleanup",
        Action::Relocate => "relocation",
    };
    Some(Estimate {
        seconds: status
            .action_duration
            .parse::<SignedDuration>()
            .ok()?
            .unsigned_abs()
            .as_secs(),
        samples: 1,
        basis,
    })
}

#[cfg(test)]
mod tests {
    use farshore_ramen_api::DRPolicy;
    use farshore_ramen_api::meta::labels;

    use super::*;
    use crate::whatif::fixtures::{EARLIER, add, conditions, lost, now, object};

    struct Objects {
        drpcs: Vec<DRPlacementControl>,
        policies: Vec<DRPolicy>,
        clusters: Vec<DRCluster>,
    }

    impl Objects {
        fn hub(&self) -> HubObjects {
            let mut hub = HubObjects::default();
            add(&mut hub, &self.drpcs);
            add(&mut hub, &self.policies);
            add(&mut hub, &self.clusters);
            hub
        }
    }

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
        judge(&objects.hub(), &lost(words), now()).remove(0)
    }

    #[test]
    fn a_doubt_leaves_the_outcome_unknown() {
        let objects = shop(
            "Regional",
            &format!("{HEALTHY} Recoverable=False/ObjectsNotCarried Doubted=True/UnseenLink"),
        );
        assert_eq!(after("site east", &objects).verdict, Unknown);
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
        let command = r#"patch drpc shop -n apps --type merge -p '{"spec":{"action":"Failover","failoverCluster":"west"}}'"#;
        assert_eq!(out.failover.unwrap().1, Command::Kubectl(command.into()));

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
        assert!(
            matches!(&out.preparations[..], [Command::Kubectl(it), _] if it.starts_with("patch drcluster east"))
        );
        assert_eq!(after("link", &objects).verdict, Unknown);
    }

    fn join(objects: &mut Objects) {
        for drpc in &mut objects.drpcs {
            drpc.metadata.labels = Some([(labels::GLOBAL_VGR.into(), "lun".into())].into());
        }
    }

    #[test]
    fn a_failover_replaces_a_relocation_that_loses_either_site() {
        let mut objects = shop(
            "Regional",
            "Available=False PeerReady=False Protected=False",
        );
        let status = objects.drpcs[0].status.as_mut().unwrap();
        status.primary.as_mut().unwrap().stage = Stage::Vacating;
        status.preferred_decision = serde_json::from_value(json!({"clusterName": "east"})).unwrap();
        for (words, target, loses_data) in
            [("site east", "west", true), ("site west", "east", false)]
        {
            let out = after(words, &objects);
            assert_eq!(out.data_loss != DataLoss::None, loses_data, "{words}");
            assert_eq!(out.verdict, Recoverable, "{words}");
            assert_eq!(out.failover.unwrap().0, target);
        }
        assert_eq!(after("link", &objects).verdict, Unknown);
    }

    #[test]
    fn a_member_that_is_being_deleted_holds_no_other_and_starts_only_with_its_last_copy() {
        for (reason, verdict) in [("Deleting", Blocked), ("LastCopyKept", Recoverable)] {
            let mut objects = shop("Regional", HEALTHY);
            let mut mail = drpc("mail", &format!("PeerReady=False/{reason}"));
            mail.metadata.deletion_timestamp = Some(farshore_common::meta::time(now()));
            mail.spec.kube_object_protection = serde_json::from_value(json!({})).unwrap();
            objects.drpcs.push(mail);
            join(&mut objects);
            let out = judge(&objects.hub(), &lost("site east"), now());
            let of = |name: &str| {
                out.iter()
                    .find(|it| it.workload.ends_with(name))
                    .unwrap()
                    .verdict
            };
            assert_eq!([of("shop"), of("mail")], [Recoverable, verdict], "{reason}");
        }
    }

    #[test]
    fn a_member_that_is_not_ready_holds_its_global_group_only_if_its_promotion_would_start_it() {
        for (all, verdict) in [
            ("PeerReady=False Protected=False", Blocked),
            ("Protected=False PeerReady=True", Unknown),
        ] {
            let mut objects = shop("Regional", HEALTHY);
            objects.drpcs.push(drpc("mail", all));
            join(&mut objects);
            assert_eq!(after("site east", &objects).verdict, Recoverable);
            objects.drpcs[1].spec.kube_object_protection =
                serde_json::from_value(json!({})).unwrap();
            let out = judge(&objects.hub(), &lost("site east"), now());
            assert_eq!([out[0].verdict, out[1].verdict], [verdict; 2]);
            assert!(out[0].causes[0].message.ends_with("drpc/apps/mail."));
            assert!(all.starts_with(&out[1].causes[0].message));
        }
    }
}
