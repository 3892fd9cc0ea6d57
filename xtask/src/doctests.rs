//! Checks that `doctest = false` hides no example. The crates set it because rustdoc would parse each of them on every
//! `cargo test`, only to find none.

use std::fs;
use std::path::Path;

use anyhow::Result;

use crate::repo::{items, metadata, text};

/// Every example that `cargo test` does not run, one line each.
pub fn skipped() -> Result<Vec<String>> {
    let mut found = Vec::new();
    for package in items(&metadata()?["packages"]) {
        for target in items(&package["targets"]) {
            let is_library = matches!(text(&target["kind"][0]), "lib" | "proc-macro");
            if is_library && target["doctest"] == false {
                let folder = Path::new(text(&target["src_path"])).with_file_name("");
                search(&folder, &mut found)?;
            }
        }
    }
    Ok(found)
}

fn search(folder: &Path, found: &mut Vec<String>) -> Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            search(&path, found)?;
        } else if path.extension() == Some("rs".as_ref()) {
            for line in examples(&fs::read_to_string(&path)?) {
                found.push(format!(
                    "{}:{line}: this example is not tested. Remove `doctest = false` from the crate, or mark the block as `text`",
                    path.display()
                ));
            }
        }
    }
    Ok(())
}

/// The numbers of the lines at which documentation begins a block of Rust, or includes a file that may have one.
fn examples(source: &str) -> Vec<usize> {
    let (mut found, mut in_block) = (Vec::new(), false);
    for (number, line) in (1..).zip(source.lines().map(str::trim_start)) {
        let comment = line.strip_prefix("///").or(line.strip_prefix("//!"));
        if let Some(language) = comment.and_then(|it| it.trim_start().strip_prefix("```")) {
            in_block = !in_block;
            if in_block && !matches!(language, "text" | "sh" | "yaml" | "json") {
                found.push(number);
            }
        } else if line.starts_with('#') && line.contains("doc = include_str!") {
            found.push(number);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_is_an_example_unless_it_names_another_language() {
        let source = "//! ```text\n//! ```\n  /// ```\n  /// ```\n/// ```no_run\n/// ```\n// ```";
        assert_eq!(examples(source), [3, 5]);
        assert_eq!(examples("#![doc = include_str!(\"a.md\")]"), [1]);
    }
}
