//! Objects that are deployed from Git. Their tool would undo a change by the console or the CLI.

use farshore_site_recovery_core::ownership::is_mark;
use kube::api::ObjectMeta;

/// The tools that are named, by a part of their marks' keys. Flux comes first, because it also installs Helm charts.
const TOOLS: [(&str, &str); 3] = [
    ("fluxcd.io/", "Flux"),
    ("argocd.", "Argo CD"),
    ("helm.sh/", "Helm"),
];

/// The tool that manages an object, with the mark that shows it: `Flux (kustomize.toolkit.fluxcd.io/name: apps)`.
pub fn manager(metadata: &ObjectMeta) -> Option<String> {
    let all = metadata
        .labels
        .iter()
        .chain(&metadata.annotations)
        .flatten();
    let marks = Vec::from_iter(all.filter(|(key, _)| is_mark(key)));
    for (part, tool) in TOOLS {
        if let Some((key, value)) = marks.iter().find(|(key, _)| key.contains(part)) {
            return Some(format!("{tool} ({key}: {value})"));
        }
    }
    let (key, value) = marks.first()?;
    Some(format!("A deployment tool ({key}: {value})"))
}
