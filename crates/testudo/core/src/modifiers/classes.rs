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

    /// The rule that replaces one class with another.
    pub(crate) fn rule(self, from: &str, to: &str) -> ResourceModifierRule {
        let (resource, path) = match self {
            Self::Storage => ("persistentvolumeclaims", "/spec/storageClassName"),
            Self::Ingress => ("ingresses.networking.k8s.io", "/spec/ingressClassName"),
        };
        rule_if(resource, from, patch("add", path, to))
    }

    /// What the policy makes of a class in this namespace, if it has a pair for it.
    pub(crate) fn mapped<'a>(
        self,
        policy: &'a RestorePolicy,
        direction: Direction,
        namespace: &str,
        class: &str,
    ) -> Option<&'a str> {
        let mut pairs = self.of(policy)?.0.mappings.iter();
        let pair =
            pairs.find(|pair| ends(pair, direction).0 == class && holds_in(pair, namespace))?;
        Some(ends(pair, direction).1)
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

fn holds_in(pair: &ClassPair, namespace: &str) -> bool {
    pair.namespaces.is_empty() || pair.namespaces.iter().any(|own| own == namespace)
}

pub(super) fn rules(
    policy: &RestorePolicy,
    kind: ClassKind,
    direction: Direction,
) -> Result<Vec<ResourceModifierRule>, Refusal> {
    let Some((mapping, field)) = kind.of(policy) else {
        return Ok(Vec::new());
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
        let mut rule = kind.rule(from, to);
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
            if kind.mapped(policy, direction, namespace, class).is_none() {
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
