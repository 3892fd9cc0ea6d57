//! The repository keeps its own rules.

mod markdown;

#[test]
fn the_crates_follow_the_layer_rules() {
    let violations = xtask::layers::crate_violations().unwrap();
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[test]
fn no_modules_import_each_other_in_a_cycle() {
    let cycles = xtask::layers::module_cycles().unwrap();
    assert!(cycles.is_empty(), "{}", cycles.join("\n"));
}

#[test]
fn every_package_has_the_files_that_its_crate_includes() {
    let violations = xtask::packages::violations().unwrap();
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[test]
fn every_deliberate_fault_still_applies() {
    xtask::mutants::apply_all(tempfile::tempdir().unwrap().path()).unwrap();
}

#[test]
fn no_example_in_the_documentation_is_skipped() {
    let skipped = xtask::doctests::skipped().unwrap();
    assert!(skipped.is_empty(), "{}", skipped.join("\n"));
}
