//! The examples, which `farshore up` writes into its folder so that an installed program needs no checkout.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

#[derive(rust_embed::RustEmbed)]
#[folder = "examples"]
struct Embedded;

/// Tells a lab's examples from a folder of the user, such as the checkout's own with `--dir .`.
const MARKER: &str = ".written-by-farshore-up";

/// Where the lab in `dir` has its examples.
pub fn folder(dir: &Path) -> PathBuf {
    dir.join("examples")
}

/// Writes the examples that are missing. Returns false, and writes nothing, if the folder is the user's.
pub fn write(dir: &Path) -> io::Result<bool> {
    let folder = folder(dir);
    if folder.symlink_metadata().is_ok() && !folder.join(MARKER).exists() {
        return Ok(false);
    }
    fs::create_dir_all(&folder)?;
    fs::write(folder.join(MARKER), "")?;
    for (file, text) in files(dir).filter(|(file, _)| !file.exists()) {
        fs::create_dir_all(file.parent().unwrap_or(&folder))?;
        fs::write(file, text)?;
    }
    Ok(true)
}

/// Removes what [`write()`] wrote, except the files that the user has edited.
pub fn remove(dir: &Path) {
    let folder = folder(dir);
    if !folder.join(MARKER).exists() {
        return;
    }
    let mut engines = BTreeSet::new();
    for (file, text) in files(dir) {
        if fs::read_to_string(&file).is_ok_and(|found| found == text) {
            let _ = fs::remove_file(&file);
        }
        engines.extend(file.parent().map(Path::to_owned));
    }
    for engine in engines {
        let _ = fs::remove_dir(engine);
    }
    if fs::read_dir(&folder).is_ok_and(|entries| entries.count() == 1) {
        let _ = fs::remove_dir_all(&folder);
    }
}

/// Each example's path and text. The commands in its comments name the files of this lab.
fn files(dir: &Path) -> impl Iterator<Item = (PathBuf, String)> {
    let folder = folder(dir);
    let (lab, examples) = (
        format!("={}/", dir.display()),
        format!(" {}/", folder.display()),
    );
    Embedded::iter().filter_map(move |name| {
        let data = Embedded::get(&name)?.data;
        let text = String::from_utf8_lossy(&data);
        let lines = text.split_inclusive('\n').map(|line| {
            if line.starts_with('#') {
                line.replace("=.farshore/", &lab)
                    .replace(" examples/", &examples)
            } else {
                line.into()
            }
        });
        Some((folder.join(&*name), lines.collect()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_of_the_user_is_neither_written_nor_removed() {
        let dir = tempfile::tempdir().unwrap();
        let (file, text) = files(dir.path()).next().unwrap();
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(&file, text).unwrap();
        assert!(!write(dir.path()).unwrap());
        remove(dir.path());
        let left = files(dir.path()).filter(|(file, _)| file.exists());
        assert_eq!(Vec::from_iter(left.map(|(file, _)| file)), [file]);
    }

    #[test]
    fn an_edited_example_outlives_this_lab_and_the_next() {
        let dir = tempfile::tempdir().unwrap();
        assert!(write(dir.path()).unwrap());
        let edited = folder(dir.path()).join("ramen/1-policy.yaml");
        fs::write(&edited, "mine").unwrap();
        remove(dir.path());
        assert!(!folder(dir.path()).join("testudo").exists());
        assert!(write(dir.path()).unwrap());
        assert!(files(dir.path()).all(|(file, _)| file.exists()));
        remove(dir.path());
        assert_eq!(fs::read_to_string(edited).unwrap(), "mine");
    }
}
