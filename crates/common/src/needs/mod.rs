//! What an application needs in order to start on another cluster, for Testudo and Ramen alike.

pub mod problems;
mod references;
mod workload;

pub use references::{References, role_of};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
pub use workload::Workload;

use crate::object::text;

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

    /// The name of its CRD.
    pub fn resource(&self) -> String {
        format!("{}.{}", self.plural, self.group)
    }
}
