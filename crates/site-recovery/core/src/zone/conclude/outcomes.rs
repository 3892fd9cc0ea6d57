//! The outcomes of the steps of one reconcile.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::super::certificate::Certificate;
use super::super::{Claim, Site};

/// What applying the CustomResourceDefinitions to a site gave.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Crds {
    /// Applied; these differed from what they shall be and were put back.
    Applied(Vec<String>),
    /// Not applied, or not all.
    Failed(String),
}

/// How far the stack of a site has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Stack {
    /// Installed and running.
    Running,
    /// Installed; what its roll-out waits for.
    Pending(Vec<String>),
    /// Not installed, or not wholly.
    Failed(String),
}

/// State of the default policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Policy {
    /// There, and the default.
    Ready,
    /// There, but `isDefault` is false.
    NotDefault,
    /// Not created.
    Failed(String),
}

/// What the steps gave; what was not tried is not in it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Outcomes {
    /// Claims as they were found when they were to be written, by cluster; an error is in words.
    pub claims: BTreeMap<String, Result<Claim, String>>,
    /// CustomResourceDefinitions by site.
    #[serde(with = "pairs")]
    pub crds: BTreeMap<Site, Crds>,
    /// Certificates of the stacks' webhooks by site.
    #[serde(with = "pairs")]
    pub certificates: BTreeMap<Site, Certificate>,
    /// Until when the certificates for replication are valid, or why they were not written.
    pub replication_certificates: Option<Result<jiff::Timestamp, String>>,
    /// Stacks by site.
    #[serde(with = "pairs")]
    pub stacks: BTreeMap<Site, Stack>,
    /// Default policy.
    pub policy: Option<Policy>,
}

/// A map by site as a list of pairs: a site is no string.
mod pairs {
    use std::collections::BTreeMap;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::Site;

    pub fn serialize<T: Serialize, S: Serializer>(
        map: &BTreeMap<Site, T>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        map.iter().collect::<Vec<_>>().serialize(serializer)
    }

    pub fn deserialize<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<BTreeMap<Site, T>, D::Error> {
        Ok(Vec::deserialize(deserializer)?.into_iter().collect())
    }
}
