//! coverage.md, checked against the tests that it names.

use farshore_lab::scenario::repository;

/// A file in this folder.
fn read(path: &str) -> String {
    let root = repository().join("testing/ramen/lab/tests/it/ramen");
    std::fs::read_to_string(root.join(path)).unwrap_or_else(|why| panic!("{path}: {why}"))
}

#[test]
fn each_statement_of_the_source_names_tests_that_exist() {
    let (page, mut numbers) = (read("coverage.md"), Vec::new());
    for row in page
        .lines()
        .filter(|line| line.starts_with('|') && line.contains("::"))
    {
        let cells = Vec::from_iter(row.trim_matches('|').split('|').map(str::trim));
        for test in cells.last().unwrap().split(", ") {
            let (file, name) = test.trim_matches('`').split_once("::").unwrap();
            let code = read(&format!("{file}.rs"));
            assert!(
                code.contains(&format!("fn {name}(")),
                "there is no test {test}"
            );
        }
        let ends = Vec::from_iter(
            cells[0]
                .split('–')
                .filter_map(|end| end.strip_prefix('S')?.parse::<u8>().ok()),
        );
        if let (Some(first), Some(last)) = (ends.first(), ends.last()) {
            numbers.extend(*first..=*last);
        }
    }
    assert_eq!(numbers, Vec::from_iter(1..=43));
}
