//! The distribution of Kubernetes that a lab imitates.

use serde::{Deserialize, Serialize};

/// What all three clusters of a lab are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Platform {
    /// A pod runs as the user that it asks for
    #[default]
    Kubernetes,
    /// Each namespace gets a range of users, and SecurityContextConstraints admit its pods
    #[value(name = "openshift")]
    OpenShift,
}

impl Platform {
    /// Whether it is the default, which stored schedules omit.
    pub fn is_kubernetes(&self) -> bool {
        *self == Self::Kubernetes
    }
}
