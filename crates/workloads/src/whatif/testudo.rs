//! What a loss does to Testudo's instances.

use farshore_common::conditions::is_true;
use farshore_common::hub::rebuild::Command;
use farshore_common::meta::{name, namespace, path};
use farshore_testudo_api::instance::{ForcedFailover, StandbyLock, condition};
use farshore_testudo_api::operation::{OperationState, OperationType};
use farshore_testudo_api::{
    API_VERSION, Cluster, DisasterConfig, DisasterInstance, DisasterOperation,
};
use jiff::Timestamp;
use serde_json::json;

use super::loss::{Lost, Places};
use super::outcome::Verdict::{self, Blocked, Degraded, Recoverable, Unknown};
use super::outcome::{DataLoss, Estimate, Measured, Outcome, is_false};
use crate::assess::testudo::{Request, assess};
use crate::board::HubObjects;
use crate::board::objects::id_of;
use crate::board::rows::Engine;

pub fn add_places(objects: &HubObjects, hub_uid: Option<&str>, places: &mut Places) {
    for config in objects.all::<DisasterConfig>() {
        places.stores.insert(config.spec.repository().into());
        for site in [&config.spec.source_cluster, &config.spec.target_cluster] {
            let cluster = objects.find::<Cluster>("", site);
            let uid = cluster.and_then(|c| c.status.as_ref()?.cluster_uid.as_deref());
            places.add_site(site, uid, hub_uid);
            places.sites_with_pods.insert(site.clone());
        }
    }
}

pub fn judge(objects: &HubObjects, lost: &Lost, now: Timestamp) -> Vec<Outcome> {
    let instances = objects.all::<DisasterInstance>();
    instances
        .map(|instance| workload(objects, instance, lost, now))
        .collect()
}

fn workload(
    objects: &HubObjects,
    instance: &DisasterInstance,
    lost: &Lost,
    now: Timestamp,
) -> Outcome {
    let own = format!("di/{}", path(&instance.metadata));
    let mut out = Outcome::new(Engine::Testudo, id_of(instance), own.clone());
    let wanted = &instance.spec.config;
    let Some(config) = objects.find::<DisasterConfig>("", wanted) else {
        return out.unknown(format!("DisasterConfig {wanted} does not exist."));
    };
    let initial = (&*config.spec.source_cluster, &*config.spec.target_cluster);
    let (primary, standby) = instance.roles().unwrap_or(initial);
    let is_halfway = matches!(
        instance.standby_lock(),
        Some(StandbyLock::Failover | StandbyLock::Undo)
    );
    if is_halfway && !lost.has_site(primary) && !lost.has_site(standby) {
        return out.unknown("A failover or failback is running, or has ended halfway.");
    }
    let (store, all) = (config.spec.repository(), instance.conditions());
    let without_store = lost.stores.contains(store);
    if is_true(all, condition::ROLE_DRIFT) {
        out.quote(Some(Unknown), &own, all, condition::ROLE_DRIFT);
    }

    if is_halfway && !lost.has_site(primary) {
        out.effect(Recoverable, format!("It may already run on {standby}."));
        offer_fallback(instance, standby, &mut out);
    } else if !lost.has_site(primary) {
        check_ready(config, primary, &mut out);
        if !is_true(all, condition::PROTECTED) {
            out.quote(None, &own, all, condition::PROTECTED);
        }
        if lost.has_a_node_of(primary) {
            out.data_loss = DataLoss::Unknown;
            out.effect(Unknown, "The hub does not know the nodes of its pods. Kubernetes restarts them elsewhere, unless their volumes are local to the node.");
        }
        if lost.has_site(standby) || without_store {
            out.effect(
                Degraded,
                format!("It keeps running on {primary}. Syncs stop."),
            );
        } else if lost.has_a_node_of(standby) {
            out.effect(Degraded, "The hub does not know the nodes of its standby. Syncs fail if a volume is local to the node.");
        }
    } else if lost.has_site(standby) && without_store {
        out.data_loss = DataLoss::All;
        out.effect(Verdict::Lost, "It loses both clusters and its backups.");
    } else if lost.has_site(standby) {
        out.data_loss = DataLoss::Unknown;
        out.effect(
            Blocked,
            format!("It loses both clusters. Only the backups in store {store} are left."),
        );
    } else {
        out.effect(Recoverable, format!("It stops with {primary}."));
        out.data_loss = DataLoss::since(instance.recovery_point(), now);
        check_ready(config, standby, &mut out);
        out.report(assess(instance, Request::failover(false), &[]).findings);
        offer_fallback(instance, primary, &mut out);
        // A forced failover needs the store only to finish or repair a restore.
        let is_ready = instance.forced_failover() == Some(ForcedFailover::Starts);
        if instance.recovery_point().is_none() && !is_ready && out.verdict > Blocked {
            let message = "The standby has no recovery point at this moment. A failover needs the store to complete a restore first.";
            out.cause(without_store.then_some(Blocked), &own, message);
        }
        if without_store && instance.is_standby_updating() {
            out.quote(Some(Blocked), &own, all, condition::RECOVERABLE);
        }
        if lost.has_a_node_of(standby) {
            out.effect(
                Unknown,
                "The hub does not know whether its standby needs the lost node.",
            );
        }
        out.fail_over(
            standby,
            Command::Kubectl(forced_failover(instance)),
            estimate(instance, objects),
        );
    }
    let meanwhile = "Syncs stop and nothing fails over until the hub is rebuilt.";
    out.rebuild_hub(lost, [primary, standby], meanwhile);
    out
}

/// What starts it after the loss of this site, if that needs a consent.
fn offer_fallback(instance: &DisasterInstance, lost: &str, out: &mut Outcome) {
    let Some(fallback) = instance.fallback(lost) else {
        return;
    };
    let own = out.workload.clone();
    out.data_loss = DataLoss::Unknown;
    let message = format!(
        "It starts only on older data. {} To accept that after the loss, run: kubectl dr failover {own} --type unplanned --force",
        fallback.loss
    );
    out.cause(Some(Blocked), &own, message);
}

/// A cluster is also not ready when only its Velero is down, so this proves nothing about the application.
fn check_ready(config: &DisasterConfig, site: &str, out: &mut Outcome) {
    let all = config
        .status
        .as_ref()
        .map_or(&[][..], |status| &status.conditions);
    let type_ = format!("ClusterReady.{site}");
    if is_false(all, &type_) {
        out.quote(
            Some(Unknown),
            &format!("dc/{}", name(&config.metadata)),
            all,
            &type_,
        );
    }
}

fn forced_failover(instance: &DisasterInstance) -> String {
    let (place, name) = (namespace(&instance.metadata), name(&instance.metadata));
    let operation = json!({
        "apiVersion": API_VERSION,
        "kind": "DisasterOperation",
        "metadata": { "namespace": place, "generateName": format!("{name}-failover-") },
        "spec": { "instanceName": name, "operationType": "failover", "force": true },
    });
    format!("create -f - <<'END'\n{operation}\nEND")
}

fn estimate(instance: &DisasterInstance, objects: &HubObjects) -> Option<Estimate> {
    let measured = objects.all::<DisasterOperation>().filter_map(|operation| {
        let status = operation.status.as_ref()?;
        let counts = operation.metadata.namespace == instance.metadata.namespace
            && operation.spec.instance_name == instance.metadata.name
            && operation.spec.operation_type == OperationType::Failover
            && operation.state() == OperationState::Completed;
        let ended = status.completion_time.as_ref()?.0;
        counts.then_some(Measured {
            ended,
            seconds: ended
                .duration_since(status.start_time.as_ref()?.0)
                .as_secs(),
            unplanned: operation.spec.force,
        })
    });
    Estimate::of(measured.collect())
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::whatif::fixtures::{self, EARLIER, add, lost, now, object};

    #[derive(Default)]
    struct Objects {
        instances: Vec<DisasterInstance>,
        configs: Vec<DisasterConfig>,
        operations: Vec<DisasterOperation>,
    }

    impl Objects {
        fn hub(&self) -> HubObjects {
            let mut hub = HubObjects::default();
            add(&mut hub, &self.instances);
            add(&mut hub, &self.configs);
            add(&mut hub, &self.operations);
            hub
        }
    }

    /// The instance shop, which has failed over to east since its config was written.
    fn shop(conditions: &str) -> Objects {
        let pair =
            json!({ "sourceCluster": "west", "targetCluster": "east", "storageRepository": "s3" });
        let status = json!({
            "fsmState": "Protected",
            "primaryCluster": "east",
            "secondaryCluster": "west",
            "rpo": { "recoveryPoint": EARLIER },
            "conditions": fixtures::conditions::<Value>(conditions),
        });
        Objects {
            instances: vec![object(
                "dr",
                "shop",
                json!({ "config": "pair", "namespaces": ["shop"] }),
                status,
            )],
            configs: vec![object("", "pair", pair, Value::Null)],
            ..Objects::default()
        }
    }

    fn after(words: &str, objects: &Objects) -> Outcome {
        judge(&objects.hub(), &lost(words), now()).remove(0)
    }

    #[test]
    fn each_loss_has_its_verdict() {
        let objects = shop("Protected=True Recoverable=True");
        for (words, verdict) in [
            ("site east", Recoverable),
            ("site east store s3", Recoverable),
            ("site east hub", Recoverable),
            ("site east site west", Blocked),
            ("site east site west store s3", Verdict::Lost),
            ("site west", Degraded),
            ("node east/e1", Unknown),
            ("node west/w1", Degraded),
            ("link", Verdict::Unaffected),
            ("hub", Degraded),
            ("store s3", Degraded),
            ("store other", Verdict::Unaffected),
        ] {
            assert_eq!(after(words, &objects).verdict, verdict, "{words}");
        }
    }

    #[test]
    fn a_failover_is_forced_loses_what_was_not_synced_and_is_timed_by_earlier_ones() {
        let mut objects = shop("Recoverable=True");
        for (type_, end) in [
            ("failover", "2026-01-01T00:00:40Z"),
            ("reprotect", "2026-01-01T00:03:00Z"),
        ] {
            let spec = json!({ "instanceName": "shop", "operationType": type_ });
            let status =
                json!({ "state": "Completed", "startTime": EARLIER, "completionTime": end });
            objects.operations.push(object("dr", type_, spec, status));
        }
        let out = after("site east hub", &objects);
        assert!(matches!(
            out.data_loss,
            DataLoss::Since { seconds: 300, .. }
        ));
        assert_eq!(out.time.unwrap().seconds, 40);
        assert!(
            matches!(out.failover, Some((_, Command::Kubectl(it))) if it.contains(r#""force":true"#))
        );
    }

    #[test]
    fn the_condition_recoverable_decides_and_is_quoted() {
        for (condition, verdict) in [
            ("Recoverable=False/StandbyIncomplete", Verdict::Incomplete),
            ("Recoverable=False/NoStandby", Blocked),
            ("Recoverable=False/NotSynced", Blocked),
            ("Recoverable=Unknown/CheckFailed", Unknown),
        ] {
            let out = after("site east", &shop(condition));
            assert_eq!((out.verdict, &*out.causes[0].message), (verdict, condition));
        }
    }

    #[test]
    fn the_operators_forecast_decides_whether_a_failover_would_start() {
        use ForcedFailover::{NotSynced, ObjectsDeleted, Starts, StartsAfterRestore};
        for (condition, forecast, verdict) in [
            ("False/NotSynced", StartsAfterRestore, Recoverable),
            ("False/NotSynced", Starts, Verdict::Incomplete),
            ("False/NotSynced", NotSynced, Blocked),
            ("False/StandbyIncomplete", Starts, Verdict::Incomplete),
            ("False/StandbyIncomplete", ObjectsDeleted, Blocked),
            ("True", NotSynced, Blocked),
        ] {
            let mut objects = shop(&format!("Recoverable={condition}"));
            let status = objects.instances[0].status.as_mut().unwrap();
            status.forced_failover = Some(forecast);
            let found = after("site east", &objects).verdict;
            assert_eq!(found, verdict, "{condition} {forecast:?}");
        }
    }

    #[test]
    fn a_failover_that_is_halfway_is_resumed_or_needs_a_consent_to_return() {
        let mut objects = shop("Recoverable=True");
        let status = objects.instances[0].status.as_mut().unwrap();
        (status.standby_lock, status.rpo) = (Some(StandbyLock::Failover), None);
        status.forced_failover = Some(ForcedFailover::Starts);
        for (words, verdict) in [
            ("site east store s3", Recoverable),
            ("site west", Blocked),
            ("link", Unknown),
        ] {
            assert_eq!(after(words, &objects).verdict, verdict, "{words}");
        }
    }

    #[test]
    fn a_standby_that_needs_a_consent_is_not_promised() {
        let mut objects = shop("Recoverable=True");
        let copy = json!({ "point": "p1", "loss": "An hour is lost." });
        let status = objects.instances[0].status.as_mut().unwrap();
        status.older_copy = serde_json::from_value(copy).unwrap();
        let out = after("site east", &objects);
        assert_eq!((out.verdict, out.failover.is_none()), (Blocked, true));
        let message = &out.causes[0].message;
        assert!(message.contains("An hour is lost."), "{message}");
    }

    #[test]
    fn a_standby_without_a_recovery_point_needs_the_store() {
        let mut objects = shop("Recoverable=True");
        objects.instances[0].status.as_mut().unwrap().rpo = None;
        let out = after("site east", &objects);
        assert_eq!(
            (out.verdict, out.data_loss),
            (Recoverable, DataLoss::Unknown)
        );
        assert_eq!(after("site east store s3", &objects).verdict, Blocked);
    }
}
