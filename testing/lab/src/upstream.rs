//! The peers' real CRDs in place of the lab's lenient ones, from the folder that `FARSHORE_UPSTREAM_CRDS` names.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde_json::Value;

use crate::objects::name_of;

const VARIABLE: &str = "FARSHORE_UPSTREAM_CRDS";

/// The CRD to install for a peer's kind: the real one if a folder is named, else the lab's own.
pub fn or_own(own: Value) -> Result<Value> {
    match std::env::var_os(VARIABLE).filter(|folder| !folder.is_empty()) {
        // csi-addons' kinds for fencing are optional in the folder.
        Some(folder)
            if own["spec"]["group"] == "csiaddons.openshift.io"
                && find(Path::new(&folder), name_of(&own))?.is_none() =>
        {
            Ok(own)
        }
        // Farshore never writes an ApplicationSet, so its schema cannot refuse anything of ours.
        Some(folder) if own["spec"]["group"] != "argoproj.io" => {
            read(Path::new(&folder), name_of(&own))
                .with_context(|| format!("{VARIABLE}={}", folder.display()))
        }
        _ => Ok(own),
    }
}

/// `<name>.yaml` in the folder or in one of its subfolders.
fn find(folder: &Path, name: &str) -> Result<Option<PathBuf>> {
    let mut places: Vec<PathBuf> = std::fs::read_dir(folder)?
        .map(|entry| Ok(entry?.path()))
        .collect::<Result<_>>()?;
    places.sort();
    Ok(std::iter::once(folder.to_owned())
        .chain(places)
        .map(|place| place.join(format!("{name}.yaml")))
        .find(|file| file.is_file()))
}

fn read(folder: &Path, name: &str) -> Result<Value> {
    let file = find(folder, name)?
        .with_context(|| format!("neither the folder nor a subfolder has {name}.yaml"))?;
    let reading = || format!("reading {}", file.display());
    let text = std::fs::read_to_string(&file).with_context(reading)?;
    let documents: Vec<Value> = serde_saphyr::from_multiple(&text).with_context(reading)?;
    let found = documents.into_iter().find(|crd| name_of(crd) == name);
    found.with_context(|| format!("{} does not define {name}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crd_is_read_from_a_subfolder_and_a_missing_one_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        let peer = folder.path().join("velero");
        std::fs::create_dir(&peer).unwrap();
        let text = "\u{feff}---\r\nmetadata:\r\n  name: backups.velero.io\r\n---\r\n";
        for name in ["backups", "schedules"] {
            std::fs::write(peer.join(format!("{name}.velero.io.yaml")), text).unwrap();
        }
        let crd = read(folder.path(), "backups.velero.io").unwrap();
        assert_eq!(name_of(&crd), "backups.velero.io");
        for (name, words) in [
            ("restores.velero.io", "has restores.velero.io.yaml"),
            ("schedules.velero.io", "does not define schedules.velero.io"),
        ] {
            let error = read(folder.path(), name).unwrap_err().to_string();
            assert!(error.contains(words), "{error}");
        }
    }
}
