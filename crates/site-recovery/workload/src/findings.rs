//! What placement's background tasks have found, for its reconciles to read.

use std::collections::{BTreeMap, BTreeSet};

use farshore_site_recovery_core::placement::{AgentState, UserKind};

use crate::demotions::Demotions;

/// Namespace and name of a DRBDResource.
pub type Key = (String, String);

/// It starts empty, which means that nothing is known.
#[derive(Default)]
pub struct Findings {
    /// By node, for the nodes that hold resources.
    pub agents: BTreeMap<String, AgentState>,
    /// The pods and instances that were seen to use the PVCs of each resource.
    pub users: BTreeMap<Key, BTreeSet<(UserKind, String)>>,
    /// The former primaries whose marks wait.
    pub demotions: Demotions,
}
