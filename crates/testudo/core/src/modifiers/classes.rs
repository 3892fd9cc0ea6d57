//! Storage and ingress class mappings.

use farshore_testudo_api::restore_policy::{
    ClassMapping, ClassPair, ResourceModifierRule, RestorePolicy, UnmatchedPolicy,
};

use super::system::{patch, rule_if};
use super::{Direction, Refusal, refuse};

const INVALID: &str = "ClassMappingInvalid";

/// What a mapping is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClassKind {
    /// StorageClasses.
    Storage,
    /// IngressClasses.
    Ingress,
}

impl ClassKind {
    /// The mapping, and the path of its field.
    pub fn of(self, policy: &RestorePolicy) -> Option<(&ClassMapping, &'static str)> {
        Some(match self {
            Self::Storage => (
                policy.storage_class_mapping.as_ref()?,
                "restorePolicy.storageClassMapping",
            ),
            Self::Ingress => (
                policy.ingress_class_mapping.as_ref()?,
                "restorePolicy.ingressClassMapping",
            ),
        })
    }
}

/// The class in the backup, and the one that it becomes.
fn ends<'a>(pair: &'a ClassPair, direction: Direction) -> (&'a str, &'a str) {
    if direction.forward {
        (&pair.source_class, &pair.target_class)
    } else {
        (&pair.target_class, &pair.source_class)
    }
}

fn holds_in(pair: &ClassPair, namespace: &String) -> bool {
    pair.namespaces.is_empty() || pair.namespaces.contains(namespace)
}

pub(super) fn rules(
    policy: &RestorePolicy,
    kind: ClassKind,
    direction: Direction,
) -> Result<Vec<ResourceModifierRule>, Refusal> {
    let Some((mapping, field)) = kind.of(policy) else {
        return Ok(Vec::new());
    };
    let (resource, path) = match kind {
        ClassKind::Storage => ("persistentvolumeclaims", "/spec/storageClassName"),
        ClassKind::Ingress => ("ingresses.networking.k8s.io", "/spec/ingressClassName"),
    };
    let mut rules = Vec::new();
    for (index, pair) in mapping.mappings.iter().enumerate() {
        let (from, to) = ends(pair, direction);
        let rival = mapping.mappings[..index].iter().find(|other| {
            let (other_from, other_to) = ends(other, direction);
            let overlap =
                pair.namespaces.is_empty() || pair.namespaces.iter().any(|n| holds_in(other, n));
            other_from == from && other_to != to && overlap
        });
        if let Some(rival) = rival {
            return refuse(
                INVALID,
                format!(
                    "{field}.mappings[{index}]: class {from} maps to both {to} and {}; remove one pair, or give them different namespaces",
                    ends(rival, direction).1
                ),
            );
        }
        let mut rule = rule_if(resource, from, patch("add", path, to));
        rule.conditions.namespaces = pair.namespaces.clone();
        rules.push(rule);
    }
    Ok(rules)
}

/// Enforces `unmatchedPolicy: Fail` for the `used` classes (namespace, class), and `strictTargetValidation` against the
/// classes that the cluster of the restore has.
pub fn check_classes(
    policy: &RestorePolicy,
    kind: ClassKind,
    direction: Direction,
    used: &[(String, String)],
    on_target: &[String],
) -> Result<(), Refusal> {
    let Some((mapping, field)) = kind.of(policy) else {
        return Ok(());
    };
    if mapping.unmatched_policy == Some(UnmatchedPolicy::Fail) {
        for (namespace, class) in used {
            if !mapping
                .mappings
                .iter()
                .any(|p| ends(p, direction).0 == class && holds_in(p, namespace))
            {
                return refuse(
                    INVALID,
                    format!(
                        "{field}.mappings has no pair for class {class} in namespace {namespace}; add one, or set unmatchedPolicy to Keep"
                    ),
                );
            }
        }
    }
    let mut wanted = mapping.mappings.iter().map(|pair| ends(pair, direction).1);
    if mapping.strict_target_validation == Some(true)
        && let Some(missing) = wanted.find(|class| !on_target.iter().any(|c| c == class))
    {
        let reason = match kind {
            ClassKind::Storage => "StorageClassTargetNotFound",
            ClassKind::Ingress => "IngressClassTargetNotFound",
        };
        return refuse(
            reason,
            format!(
                "{field}: the target cluster has no class {missing}; create it, or change the mapping"
            ),
        );
    }
    Ok(())
}
