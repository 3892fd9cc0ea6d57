//! The classes and registries that a new DisasterInstance maps, and the StorageClasses that it would lack.

use std::collections::BTreeSet;

use farshore_common::kind::{
    INGRESS_CLASS, Kind, PERSISTENT_VOLUME, PERSISTENT_VOLUME_CLAIM, POD, STORAGE_CLASS,
};
use farshore_common::object::{annotation, name, namespace, text};
use farshore_common::projection::Claim;
use farshore_common::text::is_name;
use farshore_common::{Cause, spelling, words};
use farshore_testudo_api::restore_policy::RestorePolicy;
use farshore_testudo_core::modifiers::{ClassKind, Direction};
use farshore_testudo_core::sites::missing::{self, Storage};
use farshore_testudo_core::sites::{Mapping, Sites};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::propose::proposal::{Blocker, Proposal};
use crate::site_lists::{Listing, SiteLists};

const STORAGE_CLASSES: &str = "storageClasses";
const INGRESS_CLASSES: &str = "ingressClasses";
const REGISTRIES: &str = "registries";

/// Names on the DisasterConfig's source cluster, each with the name on its target cluster.
#[derive(Clone, Debug, Default)]
pub struct Mappings {
    pub storage_classes: Vec<(String, String)>,
    pub ingress_classes: Vec<(String, String)>,
    pub registries: Vec<(String, String)>,
}

impl Mappings {
    /// What is read, beside the source's storage and pods.
    pub(super) fn listings(&self, source: &str, target: &str, namespaces: &[&str]) -> Vec<Listing> {
        let mut all = Listing::within(target, PERSISTENT_VOLUME_CLAIM, namespaces);
        all.extend([STORAGE_CLASS, PERSISTENT_VOLUME].map(|kind| Listing::all(target, kind)));
        if !self.ingress_classes.is_empty() {
            all.extend([source, target].map(|cluster| Listing::all(cluster, INGRESS_CLASS)));
        }
        all
    }

    /// Refuses what is no name, and what could not be reversed.
    pub(super) fn check_input(&self) -> Result<(), Blocker> {
        let is_class: fn(&str) -> bool = is_name;
        let is_registry: fn(&str) -> bool =
            |text| !text.is_empty() && !text.contains("//") && !text.contains(char::is_whitespace);
        for (field, pairs, is_valid, what) in [
            (
                STORAGE_CLASSES,
                &self.storage_classes,
                is_class,
                "the name of a StorageClass",
            ),
            (
                INGRESS_CLASSES,
                &self.ingress_classes,
                is_class,
                "the name of an IngressClass",
            ),
            (
                REGISTRIES,
                &self.registries,
                is_registry,
                "a registry such as registry.example/shop",
            ),
        ] {
            let (mut sources, mut targets) = (BTreeSet::new(), BTreeSet::new());
            for (source, target) in pairs {
                for (value, seen) in [(source, &mut sources), (target, &mut targets)] {
                    if !is_valid(value) {
                        return Err(Blocker::invalid(field, format!("{value:?} is not {what}.")));
                    }
                    if !seen.insert(value.trim_end_matches('/')) {
                        let why = format!(
                            "{value} is in two pairs. A failback reverses them, so each name needs exactly one counterpart."
                        );
                        return Err(Blocker::invalid(field, why));
                    }
                }
            }
        }
        Ok(())
    }

    /// The instance's `spec.restorePolicy`, if it needs one.
    pub(super) fn policy(&self) -> Option<Value> {
        let mut policy = Value::Null;
        for (field, pairs) in [
            ("storageClassMapping", &self.storage_classes),
            ("ingressClassMapping", &self.ingress_classes),
        ] {
            if !pairs.is_empty() {
                let pair = |(source, target): &(String, String)| json!({"sourceClass": source, "targetClass": target});
                policy[field] = json!({"mappings": Vec::from_iter(pairs.iter().map(pair))});
            }
        }
        if !self.registries.is_empty() {
            let action = |(source, target): &(String, String)| json!({"action": "rewriteImage", "imageRewrite": {"sourcePrefix": source, "targetPrefix": target}});
            policy["bulkModifierActions"] = self.registries.iter().map(action).collect();
        }
        (!policy.is_null()).then_some(policy)
    }

    /// Adds a step for each pair, and refuses classes that a cluster lacks.
    pub(super) fn add(
        &self,
        proposal: &mut Proposal,
        lists: &SiteLists,
        sites: &Sites,
        direction: Direction,
    ) {
        let (source, target) = direction.clusters();
        for (what, pairs) in [
            (STORAGE_CLASS.kind, &self.storage_classes),
            (INGRESS_CLASS.kind, &self.ingress_classes),
            ("registry", &self.registries),
        ] {
            for (here, there) in pairs {
                proposal.steps.push(format!("Map {what} {here} on {source} to {there} on {target}, and back after a failover."));
            }
        }
        for (field, kind, pairs) in [
            (STORAGE_CLASSES, STORAGE_CLASS, &self.storage_classes),
            (INGRESS_CLASSES, INGRESS_CLASS, &self.ingress_classes),
        ] {
            for (here, there) in pairs {
                for (cluster, class) in [(source, here), (target, there)] {
                    match usable_classes(lists, cluster, kind) {
                        Ok(known) if known.contains(class.as_str()) => {}
                        Ok(known) => {
                            let choices = spelling::choices(class, &known);
                            let why = format!("Cluster {cluster} has no {} {class} {choices}.", kind.kind);
                            proposal.blockers.push(Blocker::invalid(field, why));
                        }
                        Err(why) => proposal.warnings.push(format!(
                            "Make sure that {cluster} has {} {class}, which was not checked: {why}.",
                            kind.kind
                        )),
                    }
                }
            }
        }
        if proposal.blockers.is_empty() {
            let policy = self
                .policy()
                .and_then(|policy| RestorePolicy::deserialize(policy).ok());
            let mapping = Mapping {
                sites,
                policy: policy.as_ref(),
                direction,
            };
            // What was not read here, the operator checks before the first backup.
            proposal
                .blockers
                .extend(missing_classes(lists, mapping).ok().flatten());
        }
    }
}

/// A cluster's classes of a kind. A static PV may have a class that is no object.
fn usable_classes<'a>(
    lists: &'a SiteLists,
    cluster: &str,
    kind: Kind,
) -> Result<BTreeSet<&'a str>, Cause> {
    let mut known = BTreeSet::from_iter(lists.index(cluster, kind)?.into_values().map(name));
    if kind == STORAGE_CLASS {
        let volumes = lists.index(cluster, PERSISTENT_VOLUME)?.into_values();
        known.extend(volumes.map(|volume| text(&volume["spec"]["storageClassName"])));
        known.remove("");
    }
    Ok(known)
}

/// Names the PVCs that the target could not bind, and proposes a class for each of theirs.
fn missing_classes(lists: &SiteLists, mapping: Mapping) -> Result<Option<Blocker>, Cause> {
    let (source, target) = mapping.direction.clusters();
    let (here, there) = (
        lists.index(source, STORAGE_CLASS)?,
        lists.index(target, STORAGE_CLASS)?,
    );
    let claims: Vec<Claim> = lists.typed(source, PERSISTENT_VOLUME_CLAIM)?;
    let on_target = Vec::from_iter(there.values().map(|class| name(class).to_owned()));
    let storage = Storage {
        source_classes: here.values().map(|class| name(class).to_owned()).collect(),
        pods: lists.typed(source, POD)?,
        target_claims: lists.typed(target, PERSISTENT_VOLUME_CLAIM)?,
        target_volumes: lists.typed(target, PERSISTENT_VOLUME)?,
    };
    let mut needed = missing::classes(mapping, &Vec::from_iter(&claims), &on_target);
    needed.retain(|class| storage.needs(class));
    if needed.is_empty() {
        return Ok(None);
    }
    // A class that other PVCs get there could not be mapped back.
    let mut free = Vec::from_iter(there.values().copied());
    for claim in &claims {
        let taken = mapping.class(ClassKind::Storage, namespace(claim), claim.class());
        free.retain(|class| name(class) != taken);
    }
    let mut pairs = Vec::new();
    for class in BTreeSet::from_iter(needed.iter().map(|one| one.claim.class())) {
        let own = here.values().find(|own| name(own) == class);
        let rank = |other: &Value| {
            (
                own.is_none_or(|own| own["provisioner"] != other["provisioner"]),
                annotation(other, "storageclass.kubernetes.io/is-default-class") != "true",
            )
        };
        if let Some(best) = (0..free.len()).min_by_key(|index| rank(free[*index])) {
            pairs.push(format!("{class}={}", name(free.remove(best))));
        }
    }
    let mut why = missing::sentences(target, &needed);
    if pairs.is_empty() {
        why += " Create it there, or map it to a class that no other PVC gets.";
    } else {
        why += &format!(
            " Create it there, or map it to one of {}. Proposed: {}.",
            words::list(&on_target),
            pairs.join(",")
        );
    }
    Ok(Some(Blocker::conflict(why).at(STORAGE_CLASSES)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(given: &[(&str, &str)]) -> Vec<(String, String)> {
        given
            .iter()
            .map(|(here, there)| ((*here).into(), (*there).into()))
            .collect()
    }

    /// The blockers for a PVC of class `standard`, which only east has.
    fn blockers(storage_classes: &[(&str, &str)]) -> Vec<String> {
        let class = |name: &str, provisioner: &str| json!({"metadata": {"name": name}, "provisioner": provisioner});
        let claim = json!({
            "metadata": {"namespace": "shop", "name": "db"},
            "spec": {"storageClassName": "standard"},
            "status": {"phase": "Bound"},
        });
        let volume = json!({"name": "data", "persistentVolumeClaim": {"claimName": "db"}});
        let pod =
            json!({"metadata": {"namespace": "shop", "name": "db"}, "spec": {"volumes": [volume]}});
        let mut lists = SiteLists::default();
        for (cluster, kind, objects) in [
            ("east", STORAGE_CLASS, vec![class("standard", "disks")]),
            ("east", PERSISTENT_VOLUME, vec![]),
            ("east", PERSISTENT_VOLUME_CLAIM, vec![claim]),
            ("east", POD, vec![pod]),
            (
                "west",
                STORAGE_CLASS,
                vec![class("files", "nfs"), class("premium", "disks")],
            ),
            ("west", PERSISTENT_VOLUME, vec![]),
            ("west", PERSISTENT_VOLUME_CLAIM, vec![]),
        ] {
            lists.add(Listing::all(cluster, kind), Ok(objects));
        }
        let mappings = Mappings {
            storage_classes: pairs(storage_classes),
            ..Mappings::default()
        };
        let mut proposal = Proposal::default();
        let direction = Direction::of("east", "west", "east").unwrap();
        mappings.add(&mut proposal, &lists, &Sites::default(), direction);
        proposal
            .blockers
            .into_iter()
            .map(|blocker| blocker.message)
            .collect()
    }

    #[test]
    fn a_missing_class_is_refused_with_a_mapping_that_is_accepted() {
        let refusal = &blockers(&[])[0];
        assert!(refusal.starts_with("Cluster west has no StorageClass standard for PVC shop/db."));
        assert!(
            refusal.ends_with("Proposed: standard=premium."),
            "{refusal}"
        );
        assert!(blockers(&[("standard", "premium")]).is_empty());
    }

    #[test]
    fn both_ends_of_a_pair_must_exist() {
        let swapped = blockers(&[("premium", "standard")]);
        assert!(swapped[0].starts_with("Cluster east has no StorageClass premium"));
        assert!(swapped[1].starts_with("Cluster west has no StorageClass standard"));
    }

    #[test]
    fn pairs_that_cannot_be_reversed_or_are_no_names_are_refused() {
        let field = |given: &[(&str, &str)]| {
            let mappings = Mappings {
                registries: pairs(given),
                ..Mappings::default()
            };
            mappings
                .check_input()
                .err()
                .and_then(|blocker| blocker.field)
        };
        assert_eq!(field(&[("a.test", "b.test"), ("b.test", "a.test")]), None);
        for given in [
            &[("a.test", "c.test"), ("b.test", "c.test/")][..],
            &[("a.test", "b.test"), ("a.test", "c.test")],
            &[("https://a.test", "b.test")],
            &[("a.test", "")],
        ] {
            assert_eq!(field(given).as_deref(), Some(REGISTRIES), "{given:?}");
        }
    }
}
