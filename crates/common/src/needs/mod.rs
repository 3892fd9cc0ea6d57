//! What an application needs in order to start on another cluster, for Testudo and Ramen alike.

mod fields;
pub mod problems;
mod references;
#[cfg(test)]
mod tests;
mod workload;

pub use fields::UsedFields;
pub use references::{References, role_of};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
pub use workload::Workload;

use crate::object::text;

/// The API groups with a dot that every cluster serves.
const ALWAYS_SERVED: [&str; 5] = [
    "coordination.k8s.io",
    "discovery.k8s.io",
    "events.k8s.io",
    "networking.k8s.io",
    "rbac.authorization.k8s.io",
];

/// A version of a custom resource.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub struct Api {
    /// Its API group.
    pub group: String,
    /// The version.
    pub version: String,
    /// The resource.
    pub plural: String,
}

impl Api {
    /// Of an object of this resource. None in the core group.
    pub fn of(plural: &str, object: &Value) -> Option<Self> {
        let (group, version) = text(&object["apiVersion"]).split_once('/')?;
        Some(Self {
            group: group.into(),
            version: version.into(),
            plural: plural.into(),
        })
    }

    /// Whether Kubernetes serves it without a CRD. The group of a CRD has a dot.
    pub fn is_built_in(&self) -> bool {
        !self.group.contains('.') || ALWAYS_SERVED.contains(&self.group.as_str())
    }

    /// The name of its CRD.
    pub fn resource(&self) -> String {
        format!("{}.{}", self.plural, self.group)
    }
}
