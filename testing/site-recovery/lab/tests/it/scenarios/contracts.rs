//! The list of the contracts, held against the scenarios that name them.

use std::collections::BTreeSet;

use farshore_lab::scenario::repository;

#[test]
fn each_contract_is_named_by_a_scenario() {
    let folders = [
        "testing/site-recovery/lab/tests/it/scenarios",
        "crates/cli/tests/it/tools",
    ];
    let mut kept = BTreeSet::new();
    for file in folders
        .iter()
        .flat_map(|f| std::fs::read_dir(repository().join(f)).unwrap())
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.is_file())
    {
        let text = std::fs::read_to_string(file).unwrap();
        let comments = text.lines().filter_map(|l| l.trim().strip_prefix("//"));
        let comments = comments.filter(|l| !l.starts_with('!'));
        let words = comments.flat_map(|l| l.split(|c: char| !c.is_alphanumeric()));
        kept.extend(words.filter_map(|w| w.strip_prefix('C')?.parse::<u32>().ok()));
    }
    let missing: Vec<u32> = (1..=40).filter(|n| !kept.contains(n)).collect();
    assert_eq!(missing, Vec::<u32>::new());
}
