//! Testudo's instances, and the clusters that they live on.

use farshore_common::doubt::{self, is_doubt};
use farshore_common::text::shell;
use farshore_common::{conditions, words};
use farshore_testudo_api::app_backup::PODS_MAY_BE_FROZEN;
use farshore_testudo_api::cluster::ClusterPhase;
use farshore_testudo_api::config::ConfigPhase;
use farshore_testudo_api::instance::{FsmState, StandbyLock, condition, reason};
use farshore_testudo_api::{Cluster, DisasterConfig, DisasterInstance};
use kube::ResourceExt;

use super::credentials::{of_testudo, rejection};
use super::objects::{id, id_of, namespace_of};
use super::operations::{self, Sort};
use super::rows::{Category, Engine, Exposure, Instance, Pair, Site, Subject};
use super::{Board, Health, HubObjects, NOT_PROTECTED, SITE_UNREACHABLE, Verdict, met, unmet};

/// Reason of a Cluster whose API server is unreachable, or rejects the credential.
const UNREACHABLE: &str = "ClientError";

pub(super) fn show(objects: &HubObjects, board: &mut Board) {
    board
        .pairs
        .extend(objects.all().map(|config| pair(objects, config)));
    for instance in objects.all::<DisasterInstance>() {
        let status = instance.status.clone().unwrap_or_default();
        let exposure = match &status.rpo {
            Some(rpo) => Exposure::Since {
                time: rpo.recovery_point.clone(),
            },
            // The operator tells no recovery point of a standby that may have been started.
            None if status.standby_lock == Some(StandbyLock::Failover) => Exposure::Unknown,
            _ => Exposure::Everything,
        };
        board.instances.push(Instance {
            subject: Subject {
                id: id_of(instance),
                engine: Engine::Testudo,
                namespace: namespace_of(instance).into(),
                name: instance.name_any(),
                verdict: verdict(objects, instance),
                exposure,
                pair: id::<DisasterConfig>("", &instance.spec.config),
                active_cluster: status.primary_cluster,
                standby_cluster: status.secondary_cluster,
                contents: words::count(instance.spec.namespaces.len(), "namespace"),
                category: Category::NotVerified,
                last_test: None,
            },
            namespaces: instance.spec.namespaces.clone(),
            operations: status.available_operations,
            last_data_sync: status.last_data_sync_time,
            last_resource_sync: status.last_resource_sync_time,
            tested: operations::last_good(&board.operations, &id_of(instance), Sort::Test)
                .and_then(|drill| drill.start_time.clone()),
            conditions: status.conditions,
        });
    }
}

fn verdict(objects: &HubObjects, instance: &DisasterInstance) -> Verdict {
    let (state, status) = (instance.state(), instance.status.as_ref());
    let conditions = instance.conditions();
    let home = instance
        .roles()
        .map(|(primary, _)| site(objects, primary).verdict);
    let lost = home.filter(|home| home.health == Health::Critical);
    let health = match (state, lost, met(conditions, &[condition::ROLE_DRIFT])) {
        (FsmState::FailingOver | FsmState::FailingBack, ..) => Health::Busy,
        (_, Some(lost), _) => {
            return lost.named(SITE_UNREACHABLE);
        }
        (_, _, Some(drift)) => {
            let state = match &*drift.reason {
                reason::BOTH_ACTIVE_OBSERVED => "Runs on both sites",
                reason::BOTH_STANDBY => "Runs nowhere",
                reason::ROLE_REVERSED => "Runs on its standby",
                other => other,
            };
            return Health::Critical.is(state).by(drift);
        }
        (FsmState::Protected, ..) => {
            let incomplete = instance.incomplete_standby();
            return match (met(conditions, &[PODS_MAY_BE_FROZEN]), incomplete) {
                (Some(frozen), _) => Health::Warning.is("Pods may be frozen").by(frozen),
                (_, Some(incomplete)) => Health::Warning.is("Not recoverable").by(incomplete),
                (None, None) => match unmet(conditions, &[condition::RECOVERABLE]) {
                    Some(it) if it.reason == reason::PARTLY_PROTECTED => {
                        Health::Warning.is("Not fully protected").by(it)
                    }
                    Some(it) if it.reason == doubt::Kind::MissedSyncs.as_str() => {
                        Health::Warning.is("Syncs missed").by(it)
                    }
                    _ if let Some(policy) =
                        met(conditions, &[condition::RESTORE_POLICY_IRREVERSIBLE]) =>
                    {
                        Health::Warning.is("Cannot fail back").by(policy)
                    }
                    Some(it) if it.status == "False" || is_doubt(&it.reason) => {
                        Health::Ok.is(state).because(it.message.clone())
                    }
                    _ => Health::Ok.is(state),
                },
            };
        }
        (FsmState::Pending | FsmState::Initializing, ..) => Health::Busy,
        (FsmState::Paused | FsmState::Active | FsmState::ConfigError | FsmState::Failed, ..) => {
            Health::Warning
        }
    };
    let since = unmet(conditions, &[condition::PROTECTED]).map(|c| c.last_transition_time.0);
    let state = match state {
        FsmState::Active => NOT_PROTECTED,
        FsmState::ConfigError => "Cannot sync",
        FsmState::FailingOver => "Failing over",
        FsmState::FailingBack => "Failing back",
        other => other.as_str(),
    };
    health
        .is(state)
        .because(status.and_then(|status| status.message.clone()))
        .since(since)
}

fn pair(objects: &HubObjects, config: &DisasterConfig) -> Pair {
    let status = config.status.clone().unwrap_or_default();
    let through = format!("Via repository {}", config.spec.repository());
    Pair {
        id: id_of(config),
        engine: Engine::Testudo,
        name: config.name_any(),
        sites: [&config.spec.source_cluster, &config.spec.target_cluster]
            .map(|name| site(objects, name))
            .into(),
        link: match status.status.unwrap_or(ConfigPhase::Pending) {
            ConfigPhase::Ready => Health::Ok.is(through),
            ConfigPhase::Pending => Health::Busy.is("Validating"),
            ConfigPhase::NotReady | ConfigPhase::Error => {
                Health::Warning.is("Cannot sync").because(status.message)
            }
        },
    }
}

/// A Cluster can hold a credential, so many users may not read it. Each config repeats the readiness of its two.
fn by_configs(objects: &HubObjects, name: &str) -> Verdict {
    let of = |config: &DisasterConfig| {
        let all = &config.status.as_ref()?.conditions;
        let is_own = config.spec.source_cluster == name || config.spec.target_cluster == name;
        Some(
            match conditions::get(all, &format!("ClusterReady.{name}")) {
                Some(ready) if ready.status == "True" => Health::Ok.is("Reachable"),
                Some(ready) if ready.reason == UNREACHABLE => {
                    Health::Critical.is("Unreachable").by(ready)
                }
                Some(ready) => Health::Warning.is("Not usable").by(ready),
                None if is_own && config.is_ready() => Health::Ok.is("Reachable"),
                None => return None,
            },
        )
    };
    let unknown = || {
        Health::Unknown.is("Unknown").because(format!(
            "Run: kubectl describe clusters.testudo.softcdata.com {}",
            shell(name)
        ))
    };
    objects
        .all()
        .filter_map(of)
        .min_by_key(|verdict| verdict.health)
        .unwrap_or_else(unknown)
}

fn site(objects: &HubObjects, name: &str) -> Site {
    let cluster = objects.find::<Cluster>("", name);
    let rejected = rejection(name, of_testudo(objects, name));
    let Some(status) = cluster.and_then(|it| it.status.clone()) else {
        let verdict = rejected.unwrap_or_else(|| by_configs(objects, name));
        return Site {
            name: name.into(),
            verdict,
            facts: Vec::new(),
        };
    };
    let is_left_out = cluster.is_some_and(super::left_out::by_testudo);
    let verdict = match status.status.unwrap_or(ClusterPhase::Pending) {
        ClusterPhase::Ready => Health::Ok.is("Reachable"),
        ClusterPhase::NotReady if is_left_out || status.reason.as_deref() == Some(UNREACHABLE) => {
            Health::Critical.is("Unreachable")
        }
        ClusterPhase::NotReady => Health::Warning.is("Not usable"),
        phase => Health::Busy.is(phase),
    };
    let since = unmet(&status.conditions, &["Ready"]).map(|c| c.last_transition_time.0);
    let facts = [
        status
            .k8s_version
            .map(|version| format!("Kubernetes {version}")),
        status
            .velero_version
            .map(|version| format!("Velero {version}")),
    ];
    Site {
        name: name.into(),
        verdict: rejected.unwrap_or(verdict.because(status.message).since(since)),
        facts: facts.into_iter().flatten().collect(),
    }
}
