//! Helm's records of a release. `helm upgrade` needs them, and they have none of the labels of the release's objects.

use std::collections::BTreeSet;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement};
use serde_json::Value;

use crate::object::{annotation, label, namespace, owners, text};

/// The labels in which charts put the name of their release.
const RELEASE_LABELS: [&str; 2] = ["app.kubernetes.io/instance", "release"];

/// The selector of the records of the releases that a selector names.
pub fn records_for(selector: &LabelSelector) -> Option<LabelSelector> {
    let mut releases = BTreeSet::new();
    for (key, value) in selector.match_labels.iter().flatten() {
        if RELEASE_LABELS.contains(&key.as_str()) {
            releases.insert(value.clone());
        }
    }
    for term in selector.match_expressions.iter().flatten() {
        if term.operator == "In" && RELEASE_LABELS.contains(&term.key.as_str()) {
            releases.extend(term.values.iter().flatten().cloned());
        }
    }
    (!releases.is_empty()).then(|| LabelSelector {
        match_labels: Some([("owner".into(), "helm".into())].into()),
        match_expressions: Some(vec![LabelSelectorRequirement {
            key: "name".into(),
            operator: "In".into(),
            values: Some(Vec::from_iter(releases)),
        }]),
    })
}

/// The releases in a backup, as `namespace/name`.
#[derive(Clone, Debug, Default)]
pub struct Releases {
    installed: BTreeSet<String>,
    recorded: BTreeSet<String>,
}

impl Releases {
    /// Takes one object of the backup.
    pub fn add(&mut self, object: &Value) {
        let home = namespace(object);
        if matches!(text(&object["kind"]), "Secret" | "ConfigMap") {
            if label(object, "owner") == "helm" && label(object, "status") != "superseded" {
                self.recorded
                    .insert(format!("{home}/{}", label(object, "name")));
            }
            return;
        }
        let release = annotation(object, "meta.helm.sh/release-name");
        // Flux keeps the records where it likes, and installs a release that has none.
        if !release.is_empty()
            && annotation(object, "meta.helm.sh/release-namespace") == home
            && owners(object).is_empty()
            && label(object, "helm.toolkit.fluxcd.io/name").is_empty()
        {
            self.installed.insert(format!("{home}/{release}"));
        }
    }

    /// Those that have objects in the backup, but no current record.
    pub fn unrecorded(&self) -> BTreeSet<String> {
        &self.installed - &self.recorded
    }
}
