//! The condition types and reasons that the API crates define as constants.

use std::collections::BTreeSet;
use std::path::Path;

use farshore_lab::scenario::repository;
use farshore_lab::upgrade::recorded;

const CRATES: [&str; 5] = [
    "common",
    "plan/api",
    "ramen/api",
    "site-recovery/api",
    "testudo/api",
];

/// Only the values count, so a constant can be renamed or moved.
#[test]
fn every_condition_type_and_reason_is_kept() {
    let mut values = BTreeSet::new();
    for name in CRATES {
        collect(
            &repository().join(format!("crates/{name}/src")),
            &mut values,
        );
    }
    recorded::assert_kept("reasons", &values);
}

fn collect(folder: &Path, values: &mut BTreeSet<String>) {
    for path in recorded::entries(folder) {
        if path.is_dir() {
            collect(&path, values);
        } else {
            let source = recorded::read(&path);
            let found = source.split("pub const ").skip(1).filter_map(reason);
            values.extend(found.map(String::from));
        }
    }
}

/// The value of the constant with which this code begins, if it is one word in upper camel case.
fn reason(code: &str) -> Option<&str> {
    let (_, value) = code.split_once(';')?.0.split_once(": &str =")?;
    let word = value.trim().strip_prefix('"')?.strip_suffix('"')?;
    let is_camel_case = word.starts_with(|first: char| first.is_ascii_uppercase())
        && word.chars().all(|letter| letter.is_ascii_alphanumeric());
    is_camel_case.then_some(word)
}
