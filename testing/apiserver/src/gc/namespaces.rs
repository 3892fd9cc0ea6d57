//! The end of a namespace: first all that is in it, then itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value;

use super::{Collector, Who};
use crate::handlers::delete::Propagation;
use crate::meta;
use crate::request::Endpoint;
use crate::store::{Key, NAMESPACES, Stored};

const DISCOVERY_FAILURE: &str = "NamespaceDeletionDiscoveryFailure";
const PARSING_FAILURE: &str = "NamespaceDeletionGroupVersionParsingFailure";
/// Condition of a namespace whose content is held back.
const CONTENT_FAILURE: &str = "NamespaceDeletionContentFailure";

impl Collector {
    pub(super) async fn clean_namespace(&mut self, namespace: &str) {
        self.stuck.insert(namespace.to_owned(), BTreeSet::new());
        for (table, object) in self.server.store.in_namespace(namespace) {
            if !meta::is_deleting(&object.value) {
                let place = (table, Key::of(&object.value));
                let (uid, policy) = (meta::uid(&object.value), Some(Propagation::Background));
                self.delete(Who::Namespaces, &place, uid, policy).await;
            }
        }
        self.finish_namespace(namespace).await;
    }

    /// Lets a namespace go when it is empty; else its conditions say what holds it.
    pub(super) async fn finish_namespace(&mut self, namespace: &str) {
        let place = (Arc::from(NAMESPACES), Key::new("", namespace));
        let left = self.server.store.in_namespace(namespace);
        if !left.is_empty() {
            let now = meta::rfc3339(self.server.now());
            let stuck = self.stuck.get(namespace).cloned().unwrap_or_default();
            let conditions = namespace_conditions(&left, &stuck);
            let tell = |object: &mut Value| {
                for (kind, holds, message) in &conditions {
                    let reason = match (*kind, *holds) {
                        (DISCOVERY_FAILURE, _) => "ResourcesDiscovered",
                        (PARSING_FAILURE, _) => "ParsedGroupVersions",
                        (CONTENT_FAILURE, false) => "ContentDeleted",
                        (CONTENT_FAILURE, true) => "ContentDeletionFailed",
                        (_, false) => "ContentRemoved",
                        ("NamespaceFinalizersRemaining", true) => "SomeFinalizersRemain",
                        (_, true) => "SomeResourcesRemain",
                    };
                    meta::set_condition(object, kind, *holds, reason, message, &now);
                }
            };
            self.update(Who::Namespaces, &place, Endpoint::Status, &tell)
                .await;
            return;
        }
        self.stuck.remove(namespace);
        // Who else holds the namespace lets it go in its own time.
        let release = |object: &mut Value| {
            let held = meta::field(object, "spec.finalizers").and_then(Value::as_array);
            let others = held.into_iter().flatten().filter(|f| **f != "kubernetes");
            let others: Value = others.cloned().collect();
            meta::set_field(object, "spec.finalizers", others);
        };
        self.update(Who::Namespaces, &place, Endpoint::Finalize, &release)
            .await;
    }
}

/// What is left in a namespace, and which finalizers hold it, in the words of Kubernetes.
fn namespace_conditions(
    left: &[(Arc<str>, Arc<Stored>)],
    stuck: &BTreeSet<String>,
) -> [(&'static str, bool, String); 5] {
    let failure = if stuck.is_empty() {
        "All content successfully deleted, may be waiting on finalization".to_owned()
    } else {
        let why: Vec<&str> = stuck.iter().map(String::as_str).collect();
        format!(
            "Failed to delete all resource types, {} remaining: {}",
            stuck.len(),
            why.join(", ")
        )
    };
    let mut tables: BTreeMap<&str, usize> = BTreeMap::new();
    let mut finalizers: BTreeMap<String, usize> = BTreeMap::new();
    for (table, object) in left {
        *tables.entry(table).or_default() += 1;
        for finalizer in meta::finalizers(&object.value) {
            *finalizers.entry(finalizer).or_default() += 1;
        }
    }
    let tables: Vec<String> = tables
        .iter()
        .map(|(t, n)| {
            // Named with its group, which is empty for the core kinds.
            let dot = if t.contains('.') { "" } else { "." };
            format!("{t}{dot} has {n} resource instances")
        })
        .collect();
    let held: Vec<String> = finalizers
        .iter()
        .map(|(f, n)| format!("{f} in {n} resource instances"))
        .collect();
    let finalizers = if held.is_empty() {
        "All content-preserving finalizers finished".to_owned()
    } else {
        format!(
            "Some content in the namespace has finalizers remaining: {}",
            held.join(", ")
        )
    };
    // This server knows all its resources; clients know these conditions.
    [
        (
            DISCOVERY_FAILURE,
            false,
            "All resources successfully discovered".into(),
        ),
        (
            PARSING_FAILURE,
            false,
            "All legacy kube types successfully parsed".into(),
        ),
        (CONTENT_FAILURE, !stuck.is_empty(), failure),
        (
            "NamespaceContentRemaining",
            true,
            format!("Some resources are remaining: {}", tables.join(", ")),
        ),
        ("NamespaceFinalizersRemaining", !held.is_empty(), finalizers),
    ]
}
