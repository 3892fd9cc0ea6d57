//! The table is complete, and its policies do what it says.

mod admission;
mod schemas;

use crate::repo::root;

#[test]
fn the_charts_have_the_policies_of_the_table() {
    for (path, text) in super::render().unwrap() {
        let there = std::fs::read_to_string(root().join(&path)).unwrap_or_default();
        assert!(there == text, "{path}: run `cargo xtask manifests`");
    }
}
