//! The links of all Markdown files resolve, guides are short, and no page cites a document that its reader lacks.

#![allow(clippy::unwrap_used, reason = "a test fails where it unwraps")]

use std::fs;
use std::path::{Path, PathBuf};

use xtask::repo::root;

/// Every Markdown file below a folder, without build output and hidden folders.
fn pages(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let name = entry.file_name().into_string().unwrap();
        let generated = ["target", "node_modules", "dist", "test-results"].contains(&&*name);
        if entry.file_type().unwrap().is_dir() && !generated && !name.starts_with('.') {
            found.extend(pages(&entry.path()));
        } else if name.ends_with(".md") {
            found.push(entry.path());
        }
    }
    found
}

/// A page without its code blocks.
fn prose(page: &Path) -> String {
    let text = fs::read_to_string(page).unwrap();
    text.split("```").step_by(2).collect()
}

/// The anchors that GitHub gives a page's headings.
fn anchors(page: &Path) -> Vec<String> {
    let kept = |c: &char| c.is_alphanumeric() || "-_".contains(*c);
    prose(page)
        .lines()
        .filter_map(|line| line.strip_prefix('#')?.split_once(' '))
        .map(|(_, title)| title.to_lowercase().replace(' ', "-"))
        .map(|title| title.chars().filter(kept).collect())
        .collect()
}

fn resolves(page: &Path, link: &str) -> bool {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = match file {
        "" => page.into(),
        _ => page.with_file_name(file),
    };
    target.exists() && (anchor.is_empty() || anchors(&target).iter().any(|a| a == anchor))
}

#[test]
fn a_missing_file_or_heading_does_not_resolve() {
    let readme = root().join("README.md");
    assert!(resolves(&readme, "#farshore"));
    assert!(resolves(&readme, "docs/concepts.md#how-a-failover-works"));
    assert!(!resolves(&readme, "docs/concepts.md#no-such-heading"));
    assert!(!resolves(&readme, "docs/no-such-page.md"));
    assert!(pages(root()).contains(&root().join("docs/concepts.md")));
}

#[test]
fn every_relative_link_and_anchor_resolves() {
    let mut broken = Vec::new();
    for page in pages(root()) {
        for rest in prose(&page).split("](").skip(1) {
            let link = rest.split(')').next().unwrap();
            if !link.contains("://") && !resolves(&page, link) {
                broken.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

#[test]
fn no_guide_has_more_than_1200_words() {
    const EXEMPT: [&str; 2] = ["reference", "development"];
    let docs = root().join("docs");
    let too_long = Vec::from_iter(pages(&docs).into_iter().filter(|page| {
        let words = fs::read_to_string(page).unwrap().split_whitespace().count();
        words > 1200 && !EXEMPT.iter().any(|it| page.starts_with(docs.join(it)))
    }));
    assert!(too_long.is_empty(), "split these by task: {too_long:#?}");
}

#[test]
fn no_page_cites_a_source_document_by_its_number() {
    for page in pages(root()) {
        let text = fs::read_to_string(&page).unwrap();
        for n in 1..=4 {
            for citation in [
                format!("[S{n}]"),
                format!("[S{n} "),
                format!("(S{n})"),
                format!("(S{n} "),
            ] {
                assert!(!text.contains(&citation), "{}: {citation}", page.display());
            }
        }
    }
}
