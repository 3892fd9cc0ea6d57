//! Resource modifiers: how a restore changes objects for the standby cluster.
//!
//! [`compile`] turns a restore policy and the [`system`] rules into the rules that an AppRestore shows.
//! [`for_velero`] turns those into Velero's ConfigMap. Velero restores an object *without* a rule whose patch fails, so a
//! failed patch could start the application on the standby: the ConfigMap says the same in patches that cannot fail.
//!
//! Velero applies rules in order and the last one wins. So class mappings come first, then the user's rules by rising
//! priority, and the system's rules last, where nothing overrides them.

mod classes;
mod config_map;
pub mod images;
pub mod system;
mod template;
#[cfg(test)]
mod tests;
mod trafficless;
mod translate;
mod user;

pub use classes::{ClassKind, check_classes};
pub use config_map::for_velero;
use farshore_testudo_api::config::DisasterConfigSpec;
use farshore_testudo_api::restore_policy::{
    ApplyTo, DirectionPolicy, ResourceModifierRule, RestorePolicy,
};
pub use template::{apply_execution, apply_selection};
pub use trafficless::BackedUpPod;
pub(crate) use trafficless::{is_trafficless, lacks_user, without_data};
pub(crate) use translate::typed as value_at;

/// Why a restore cannot be built.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}: {message}")]
pub struct Refusal {
    /// For a condition.
    pub reason: &'static str,
    /// Names the field, and what to change.
    pub message: String,
}

fn refuse<T>(reason: &'static str, message: String) -> Result<T, Refusal> {
    Err(Refusal { reason, message })
}

const REJECTED: &str = "ModifierRuleRejected";

fn reject<T>(message: String) -> Result<T, Refusal> {
    refuse(REJECTED, message)
}

/// Which way a restore goes between the clusters of a DisasterConfig.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Direction<'a> {
    /// `spec.sourceCluster` of the DisasterConfig.
    pub source: &'a str,
    /// Its `spec.targetCluster`.
    pub target: &'a str,
    /// Whether the backup was taken on `source`.
    pub forward: bool,
}

impl<'a> Direction<'a> {
    /// The direction of a backup taken on cluster `from`; refused if that is neither cluster of the DisasterConfig.
    pub fn of(source: &'a str, target: &'a str, from: &str) -> Result<Self, Refusal> {
        if from != source && from != target {
            return refuse(
                "DirectionResolveFailed",
                format!(
                    "cluster {from} is neither the source ({source}) nor the target ({target}) of the DisasterConfig; restore the original cluster names there"
                ),
            );
        }
        Ok(Self {
            source,
            target,
            forward: from == source,
        })
    }

    /// As [`Self::of`], with the clusters of this config.
    pub fn in_config(config: &'a DisasterConfigSpec, from: &str) -> Result<Self, Refusal> {
        Self::of(&config.source_cluster, &config.target_cluster, from)
    }

    /// The cluster of the backup, and that of the restore.
    pub fn clusters(self) -> (&'a str, &'a str) {
        if self.forward {
            (self.source, self.target)
        } else {
            (self.target, self.source)
        }
    }

    /// The way back.
    #[must_use]
    pub fn reversed(self) -> Self {
        Self {
            forward: !self.forward,
            ..self
        }
    }

    fn suits(self, policy: Option<DirectionPolicy>) -> bool {
        match policy {
            Some(DirectionPolicy::ForwardOnly) => self.forward,
            Some(DirectionPolicy::ReverseOnly) => !self.forward,
            Some(DirectionPolicy::Auto) | None => true,
        }
    }
}

/// The rules of one restore of `namespaces`, named as in the backup. No rule of the policy overrides one of `system`.
pub fn compile(
    policy: Option<&RestorePolicy>,
    restore: ApplyTo,
    direction: Direction,
    namespaces: &[String],
    system: Vec<ResourceModifierRule>,
) -> Result<Vec<ResourceModifierRule>, Refusal> {
    let mut rules = Vec::new();
    if let Some(policy) = policy {
        template::check(policy, namespaces)?;
        images::rewrites(policy, restore, direction)?;
        rules.extend(classes::rules(policy, ClassKind::Storage, direction)?);
        rules.extend(classes::rules(policy, ClassKind::Ingress, direction)?);
        rules.extend(user::rules(policy, restore, direction, namespaces)?);
    }
    rules.extend(system);
    Ok(rules)
}

/// Refuses a policy with which no sync could run in this direction.
pub fn check_policy(
    policy: Option<&RestorePolicy>,
    direction: Direction,
    namespaces: &[String],
) -> Result<(), Refusal> {
    for restore in [ApplyTo::ResourceSync, ApplyTo::DataSync] {
        compile(policy, restore, direction, namespaces, Vec::new())?;
    }
    Ok(())
}
