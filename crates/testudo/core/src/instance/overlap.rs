//! The condition Overlap: instances that select the same objects. Their restores would collide, and a failover of one would
//! stop the application
//! of the other. So the one that came later stands back.

use std::time::Duration;

use farshore_common::conditions::{self, Truth};
use farshore_common::meta;
use farshore_common::object::{Object, WithJson, label, matches, name, namespace, path, text};
use farshore_common::projection::{Claim, Pod};
use farshore_common::{Seen, words};
use farshore_testudo_api::config::DisasterConfig;
use farshore_testudo_api::instance::{DisasterInstance, DisasterInstanceStatus, condition, reason};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use serde_json::Value;

use super::scope_hash;
use crate::app_restore::skeleton;

/// Of two instances that are created within one second, each may have looked before the other had its roles.
const NEW: Duration = Duration::from_secs(5);

/// The instances that one may have to stand back for.
#[derive(Clone, Debug)]
pub struct EarlierInstances {
    /// Those that [`precedes`] accepts and that share a cluster with it.
    pub instances: Vec<DisasterInstance>,
    /// Its namespaces on the primary cluster. Read only if [`needs_contents`].
    pub contents: Seen<Contents>,
}

/// What selectors select from.
#[derive(Clone, Debug, Default)]
pub struct Contents {
    pub workloads: Vec<Value>,
    pub pods: Vec<WithJson<Pod>>,
    pub claims: Vec<Claim>,
}

/// Whether its present namespaces and selector were found free.
fn is_settled(instance: &DisasterInstance) -> bool {
    instance.roles().is_some()
        && instance.status.as_ref().is_some_and(|status| {
            status.scope_hash == Some(scope_hash(instance))
                && !conditions::is_true(&status.conditions, condition::OVERLAP)
        })
}

/// Whether to look for rivals, which takes a list of all instances. Without a selector only an edit can bring one.
/// `routine`: the periodic look is due, and no operation runs or waits.
pub fn is_due(instance: &DisasterInstance, routine: bool, now: Timestamp) -> bool {
    let created = instance.metadata.creation_timestamp.as_ref();
    !is_settled(instance)
        || created.is_some_and(|created| now < created.0 + NEW)
        || (routine && instance.spec.label_selector.is_some() && !instance.standby_locked())
}

/// Whether `other` has a namespace of `instance`, and had it first.
pub fn precedes(other: &DisasterInstance, instance: &DisasterInstance) -> bool {
    fn rank(instance: &DisasterInstance) -> impl Ord {
        let metadata = &instance.metadata;
        (
            !is_settled(instance),
            &metadata.creation_timestamp,
            &metadata.name,
        )
    }
    other.metadata.name != instance.metadata.name
        && !shared_namespaces(other, instance).is_empty()
        && rank(other) < rank(instance)
}

/// The primary and the secondary cluster that an instance has, or will get from this config.
pub fn clusters<'a>(
    instance: &'a DisasterInstance,
    config: Option<&'a DisasterConfig>,
) -> Option<[&'a str; 2]> {
    let planned = config.map(|c| (&*c.spec.source_cluster, &*c.spec.target_cluster));
    instance.roles().or(planned).map(Into::into)
}

/// Whether the specs alone leave it open.
pub fn needs_contents(instance: &DisasterInstance, rivals: &[DisasterInstance]) -> bool {
    !rivals.is_empty() && rivals.iter().all(|r| selectors(r, instance).is_some())
}

fn shared_namespaces<'a>(one: &'a DisasterInstance, other: &DisasterInstance) -> Vec<&'a String> {
    let namespaces = one.spec.namespaces.iter();
    namespaces
        .filter(|name| other.spec.namespaces.contains(name))
        .collect()
}

/// The selectors of both, if they can divide a namespace.
fn selectors<'a>(
    one: &'a DisasterInstance,
    other: &'a DisasterInstance,
) -> Option<[&'a LabelSelector; 2]> {
    let one = one.spec.label_selector.as_ref()?;
    let other = other.spec.label_selector.as_ref()?;
    (one != other).then_some([one, other])
}

impl Contents {
    /// A PVC comes along with what mounts it.
    fn takes_claim(&self, selector: &LabelSelector, claim: &Claim) -> bool {
        let near = |o: &dyn Object| namespace(o) == namespace(claim) && matches(selector, o);
        let mut workloads = self.workloads.iter().filter(|it| near(it));
        let mut pods = self.pods.iter().filter(|it| near(it));
        matches(selector, claim)
            || workloads.any(|workload| skeleton::mounts(workload, name(claim)))
            || pods.any(|pod| pod.uses(name(claim)))
    }

    /// The PVCs and workloads in these namespaces that both selectors take.
    fn shared(&self, selectors: [&LabelSelector; 2], namespaces: &[&String]) -> Vec<String> {
        let counts = |object: &dyn Object| {
            namespaces.iter().any(|name| *name == namespace(object))
                && label(object, "velero.io/exclude-from-backup") != "true"
        };
        let claims = (self.claims.iter().filter(|it| counts(it)))
            .filter(|claim| selectors.iter().all(|s| self.takes_claim(s, claim)))
            .map(|claim| format!("PVC {}", path(claim)));
        let workloads = (self.workloads.iter().filter(|it| counts(it)))
            .filter(|workload| selectors.iter().all(|s| matches(s, workload)))
            .map(|workload| format!("{} {}", text(&workload["kind"]), path(workload)));
        claims.chain(workloads).collect()
    }
}

/// Sets or removes the condition `Overlap`. What cannot be read changes nothing for an instance that has roles.
pub(super) fn evaluate(
    instance: &DisasterInstance,
    rivals: &EarlierInstances,
    status: &mut DisasterInstanceStatus,
    now: Timestamp,
) {
    let found = rivals.instances.iter().find_map(|rival| {
        let namespaces = shared_namespaces(instance, rival);
        let shared = match selectors(instance, rival) {
            None => vec![format!("namespace {}", words::list(&namespaces))],
            Some(both) => rivals.contents.present()?.shared(both, &namespaces),
        };
        (!shared.is_empty()).then_some((meta::name(&rival.metadata), shared))
    });
    let (truth, reason, message) = match (found, &rivals.contents, rivals.instances.first()) {
        (Some((rival, shared)), ..) => (
            Truth::True,
            reason::OVERLAP,
            format!(
                "DisasterInstance {rival} already protects {}, so this instance does not sync. Delete one of the two, or give them disjoint namespaces or labelSelectors.",
                words::list(&shared)
            ),
        ),
        (None, Seen::Unknown(_), Some(_)) if instance.roles().is_some() => return,
        (None, Seen::Unknown(why), Some(rival)) => (
            Truth::Unknown,
            reason::CHECK_FAILED,
            format!(
                "DisasterInstance {} protects the same namespace. Syncs wait until an overlap is ruled out: {why}.",
                meta::name(&rival.metadata)
            ),
        ),
        _ => return conditions::remove(&mut status.conditions, condition::OVERLAP),
    };
    let all = &mut status.conditions;
    conditions::set(all, condition::OVERLAP, truth, reason, message, None, now);
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    fn instance(name: &str, created: i64, app: &str) -> DisasterInstance {
        let spec = json!({"config": "c", "namespaces": ["shop"], "labelSelector": {"matchLabels": {"app": app}}});
        let mut instance = DisasterInstance::new(name, from_value(spec).unwrap());
        let created = Timestamp::from_second(created).unwrap();
        instance.metadata.creation_timestamp = from_value(json!(created)).unwrap();
        instance
    }

    fn settled(mut instance: DisasterInstance) -> DisasterInstance {
        let status = json!({"primaryCluster": "east", "secondaryCluster": "west", "scopeHash": scope_hash(&instance)});
        instance.status = from_value(status).unwrap();
        instance
    }

    #[test]
    fn the_older_instance_goes_first_unless_its_edit_brought_the_overlap() {
        let (mut old, young) = (instance("z", 1, "db"), instance("a", 2, "web"));
        assert!(precedes(&old, &young) && !precedes(&young, &old));
        let young = settled(young);
        old = settled(old);
        assert!(precedes(&old, &young) && !precedes(&young, &old));
        old.spec.label_selector = None;
        assert!(!precedes(&old, &young) && precedes(&young, &old));
    }

    #[test]
    fn a_cluster_that_cannot_be_read_holds_a_new_instance_back_and_leaves_a_working_one_alone() {
        let rivals = EarlierInstances {
            instances: vec![settled(instance("db", 1, "db"))],
            contents: Seen::Unknown("no answer".into()),
        };
        let said = |instance: &DisasterInstance| {
            let mut status = DisasterInstanceStatus::default();
            evaluate(instance, &rivals, &mut status, Timestamp::UNIX_EPOCH);
            status.conditions.pop().map(|condition| condition.status)
        };
        let new = instance("web", 2, "web");
        assert_eq!(said(&new).as_deref(), Some("Unknown"));
        assert_eq!(said(&settled(new)), None);
    }
}
