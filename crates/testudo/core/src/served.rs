//! The shared table of kinds, and what Testudo's credential may do with them on one cluster.

use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;

use farshore_common::inventory::{Discovery, Resource, Rules};
use farshore_common::text::shell;

/// The table of kinds. Its default is the built-in one: an empty one would hold nothing and leave nothing out.
#[derive(Clone, Debug)]
pub struct Table(pub Arc<Rules>);

impl Default for Table {
    fn default() -> Self {
        Self(Rules::built_in())
    }
}

impl Deref for Table {
    type Target = Rules;

    fn deref(&self) -> &Rules {
        &self.0
    }
}

/// The kinds of one cluster.
#[derive(Clone, Debug, Default)]
pub struct Served {
    pub discovery: Discovery,
    /// The kinds with `hold` that the credential may list and patch.
    pub holdable: Vec<Resource>,
    /// The other kinds with `hold`, as `plural.group`.
    pub unholdable: BTreeSet<String>,
}

impl Served {
    /// The kind that an owner reference names, if the credential may list it.
    pub fn readable(&self, api_version: &str, kind: &str) -> Option<&Resource> {
        let group = api_version.split_once('/').unwrap_or_default().0;
        (self.discovery.readable.iter()).find(|it| it.group() == group && it.kind == kind)
    }
}

/// The command that grants these verbs on a resource in all namespaces.
pub(crate) fn grant_resource(cluster: &str, role: &str, verbs: &str, resource: &str) -> String {
    let kubectl = format!("kubectl --context {}", shell(cluster));
    format!(
        "{kubectl} create clusterrole {role} --verb={verbs} --resource={resource} && {kubectl} create clusterrolebinding {role} --clusterrole={role} --serviceaccount=testudo-access:testudo"
    )
}
