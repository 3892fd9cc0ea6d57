//! coverage.md, checked against the tests that it names.

use std::path::Path;

use farshore_lab::scenario::repository;

/// All Rust source below a folder.
fn sources(path: &Path) -> String {
    match std::fs::read_dir(path) {
        Ok(entries) => entries
            .map(|entry| sources(&entry.unwrap().path()))
            .collect(),
        Err(_) if path.extension().is_some_and(|e| e == "rs") => {
            std::fs::read_to_string(path).unwrap()
        }
        Err(_) => String::new(),
    }
}

#[test]
fn each_vector_pitfall_and_behavior_of_velero_names_tests_that_exist() {
    let folders = [
        "crates/testudo",
        "crates/cli/tests",
        "testing/testudo/lab/tests",
        "testing/velero/tests",
    ];
    let code = folders
        .map(|folder| sources(&repository().join(folder)))
        .concat();
    let lines = Vec::from_iter(code.lines().map(str::trim));
    let marked = lines
        .windows(2)
        .filter(|pair| pair[0] == "#[test]" || pair[0].starts_with("#[tokio::test"));
    let tests =
        Vec::from_iter(marked.filter_map(|pair| pair[1].split_once("fn ")?.1.split('(').next()));

    let page = include_str!("coverage.md");
    let mut counts = Vec::new();
    for section in page.split("\n## ").skip(1) {
        let mut numbers = Vec::new();
        for row in section.lines().filter(|line| line.starts_with('|')).skip(2) {
            let cells = Vec::from_iter(row.trim_matches('|').split('|').map(str::trim));
            for test in cells.last().unwrap().split(", ") {
                assert!(
                    tests.contains(&test.trim_matches('`')),
                    "there is no test {test}: {row}"
                );
            }
            numbers.extend(cells[0].split(", ").filter_map(|n| n.parse::<usize>().ok()));
        }
        numbers.sort_unstable();
        assert_eq!(numbers, Vec::from_iter(1..=numbers.len()));
        counts.push(numbers.len());
    }
    assert_eq!(counts, [0, 18, 30, 25]);
}
