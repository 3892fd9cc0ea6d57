//! ResourceQuotas.

use k8s_openapi::api::core::v1::{ScopeSelector, ScopedResourceSelectorRequirement};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize;

use crate::object::{Metadata, Object};
use crate::projection::{Quantities, millis};

/// A ResourceQuota.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Quota {
    pub metadata: ObjectMeta,
    pub spec: QuotaSpec,
    pub status: QuotaStatus,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct QuotaSpec {
    hard: Quantities,
    scopes: Vec<String>,
    scope_selector: ScopeSelector,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct QuotaStatus {
    used: Quantities,
}

/// What a quota allows of one resource. Amounts are in thousandths.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit<'a> {
    /// Such as `requests.storage`.
    pub resource: &'a str,
    /// The limit as its author wrote it.
    pub quantity: &'a str,
    pub hard: i128,
    /// What the quota controller has last counted.
    pub used: i128,
}

impl Limit<'_> {
    /// What is not used yet.
    pub fn left(&self) -> i128 {
        (self.hard - self.used).max(0)
    }
}

impl Quota {
    /// Its limits, by the name of their resource.
    pub fn limits(&self) -> impl Iterator<Item = Limit<'_>> {
        self.spec.hard.iter().filter_map(|(resource, quantity)| {
            Some(Limit {
                resource,
                quantity: &quantity.0,
                hard: millis(&self.spec.hard, resource)?,
                used: millis(&self.status.used, resource).unwrap_or(0),
            })
        })
    }

    /// What an object must match to be counted. `scopes` is a short form of `scopeSelector`.
    pub fn scopes(&self) -> impl Iterator<Item = ScopedResourceSelectorRequirement> {
        let plain = self
            .spec
            .scopes
            .iter()
            .map(|scope| ScopedResourceSelectorRequirement {
                scope_name: scope.clone(),
                operator: "Exists".into(),
                values: None,
            });
        plain.chain(
            self.spec
                .scope_selector
                .match_expressions
                .iter()
                .flatten()
                .cloned(),
        )
    }
}

impl Object for Quota {
    fn metadata(&self) -> Metadata<'_> {
        Metadata::Typed(&self.metadata)
    }

    fn phase(&self) -> &str {
        ""
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_quota_that_is_overdrawn_has_nothing_left() {
        let quota = json!({"spec": {"hard": {"cpu": "1500m", "pods": "2"}}, "status": {"used": {"pods": "3"}}});
        let quota = Quota::deserialize(quota).unwrap();
        let left = Vec::from_iter(quota.limits().map(|limit| (limit.resource, limit.left())));
        assert_eq!(left, [("cpu", 1500), ("pods", 0)]);
    }
}
