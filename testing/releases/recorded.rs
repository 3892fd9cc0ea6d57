//! Reads and writes the folders beside this file, one for each release. See docs/development/releases.md.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// The stories and lists that a release lacks, because it had no such part. Anything else that is missing is an error.
const LACKING: [(&str, &[&str]); 6] = [
    ("0.1.0", &["plans", "metrics-plans", "outputs-dr"]),
    ("0.1.0", POINTS),
    ("0.1.0-0d3af974", POINTS),
    ("0.1.0", SINCE_0_3),
    ("0.1.0-0d3af974", SINCE_0_3),
    ("0.2.0", SINCE_0_3),
];
const POINTS: &[&str] = &["site-recovery-points", "testudo-points"];
const SINCE_0_3: &[&str] = &[
    "site-recovery-witness",
    "site-recovery-deleted-vm",
    "testudo-thinned",
    "ramen-volsync",
    "reasons",
];

fn root() -> PathBuf {
    let above = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    let mut folders = above.map(|folder| folder.join("testing/releases"));
    folders.find(|folder| folder.is_dir()).unwrap()
}

/// The folder of the release that this run records, if it records one.
pub fn new_release() -> Option<PathBuf> {
    std::env::var_os("FARSHORE_RECORD").map(|version| root().join(version))
}

/// The folders to check against: all, or only the one that is being recorded.
pub fn releases() -> Vec<PathBuf> {
    if let Some(new) = new_release() {
        return vec![new];
    }
    let mut all = entries(&root());
    all.retain(|path| path.is_dir());
    assert!(!all.is_empty(), "no release is recorded");
    all
}

/// Those of [`releases`] that must have this story or list.
pub fn releases_with(part: &str) -> Vec<PathBuf> {
    let lacks = |release: &Path| {
        let mut all = LACKING.iter();
        all.any(|(name, parts)| release.ends_with(name) && parts.contains(&part))
    };
    let mut all = releases();
    all.retain(|release| !lacks(release));
    assert!(!all.is_empty(), "no release has recorded {part}");
    all
}

/// The entries of a folder, sorted.
pub fn entries(folder: &Path) -> Vec<PathBuf> {
    let all = fs::read_dir(folder).unwrap_or_else(|e| panic!("{}: {e}", folder.display()));
    let all = BTreeSet::from_iter(all.map(|entry| entry.unwrap().path()));
    all.into_iter().collect()
}

/// The text of a file.
pub fn read(file: &Path) -> String {
    fs::read_to_string(file).unwrap_or_else(|e| panic!("{}: {e}", file.display()))
}

/// Writes a file of a new release. What is recorded is never overwritten.
pub fn write(file: &Path, text: &str) {
    assert!(!file.exists(), "{} is recorded already", file.display());
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    fs::write(file, text).unwrap();
}

/// The lines of a list in a release's folder `interfaces`.
pub fn list(release: &Path, name: &str) -> BTreeSet<String> {
    let text = read(&release.join(format!("interfaces/{name}.txt")));
    assert!(!text.is_empty(), "the list {name} is empty");
    text.lines().map(Into::into).collect()
}

/// Asserts that today's list has every line that any release had, but for those in `removed.txt`.
#[track_caller]
pub fn assert_kept(name: &str, today: &BTreeSet<String>) {
    if let Some(new) = new_release() {
        let text = String::from_iter(today.iter().map(|line| format!("{line}\n")));
        write(&new.join(format!("interfaces/{name}.txt")), &text);
    }
    let removed = read(&root().join("removed.txt"));
    for release in releases_with(name) {
        let mut gone = Vec::from_iter(list(&release, name).difference(today).cloned());
        gone.retain(|line| !removed.lines().any(|it| it == format!("{name} {line}")));
        assert!(
            gone.is_empty(),
            "{name} of release {} that are gone or changed, and not in testing/releases/removed.txt:\n{}",
            release.file_name().unwrap().display(),
            gone.join("\n")
        );
    }
}
