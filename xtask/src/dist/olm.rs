//! The bundle for the Operator Lifecycle Manager. It is released as files and not as an image, because it names the
//! registry of the other images, which is the user's.

use std::fs;
use std::path::Path;

use anyhow::Result;

use super::VERSION;
use super::tools::{archive, copy, names};

pub fn write(tree: &Path, work: &Path, files: &Path) -> Result<()> {
    let name = format!("farshore-{VERSION}-olm-bundle");
    let bundle = work.join(&name);
    for (from, to) in [
        ("deploy/olm/manifests", "manifests"),
        ("deploy/olm/metadata", "metadata"),
        (
            "charts/site-recovery-protectionzone-controller/crds",
            "manifests",
        ),
    ] {
        for file in names(&tree.join(from))? {
            copy(&tree.join(from).join(&file), &bundle.join(to).join(&file))?;
        }
    }
    let annotations = fs::read_to_string(bundle.join("metadata/annotations.yaml"))?;
    fs::write(bundle.join("Containerfile"), containerfile(&annotations))?;
    archive(work, &[&name], &files.join(format!("{name}.tar.gz")))
}

/// OLM wants each annotation as a label too.
fn containerfile(annotations: &str) -> String {
    let pairs = annotations.lines();
    let pairs = pairs.filter_map(|line| line.strip_prefix("  ")?.split_once(": "));
    let labels = String::from_iter(pairs.map(|(key, value)| format!("LABEL {key}={value}\n")));
    format!("FROM scratch\nCOPY manifests /manifests/\nCOPY metadata /metadata/\n{labels}")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_bundle_has_the_labels_of_the_repositorys_containerfile() {
        let read = |file| fs::read_to_string(crate::repo::root().join(file)).unwrap();
        let labels = |text: &str| {
            let lines = text.lines().filter(|l| l.starts_with("LABEL operators."));
            BTreeSet::from_iter(lines.map(String::from))
        };
        let written = labels(&containerfile(&read(
            "deploy/olm/metadata/annotations.yaml",
        )));
        assert!(!written.is_empty());
        assert_eq!(written, labels(&read("Containerfile")));
    }
}
