//! The files that Kopia leaves out of a snapshot.

use std::collections::BTreeSet;

use crate::Tree;
use crate::filter::glob;

/// What a `CACHEDIR.TAG` must begin with.
pub const CACHE_SIGNATURE: &[u8] = b"Signature: 8a477f597d28d172789f06886806bc55";

/// Whether a file is below a cache directory, or a `.kopiaignore` names it or a directory above it.
pub fn is_ignored(tree: &Tree, path: &str) -> bool {
    // Each directory above the file, with its trailing slash; the volume's root is empty.
    let mut directories = vec![""];
    directories.extend(path.match_indices('/').map(|(at, _)| &path[..=at]));
    let content = |directory: &str, name| {
        tree.get(&format!("{directory}{name}"))
            .map(|file| &file.content[..])
    };
    let is_cache = |directory: &&str| {
        content(directory, "CACHEDIR.TAG").is_some_and(|tag| tag.starts_with(CACHE_SIGNATURE))
    };
    let is_named = |entry: &&str| {
        let mut ignored = false;
        for directory in directories
            .iter()
            .take_while(|above| above.len() < entry.len())
        {
            let rules =
                String::from_utf8_lossy(content(directory, ".kopiaignore").unwrap_or_default());
            for rule in rules
                .lines()
                .map(str::trim)
                .filter(|rule| !rule.starts_with('#'))
            {
                if matches(rule.trim_start_matches('!'), &entry[directory.len()..]) {
                    ignored = !rule.starts_with('!');
                }
            }
        }
        ignored
    };
    directories.iter().any(is_cache) || directories.iter().chain([&path]).any(is_named)
}

/// The topmost directories that are left out. The volume's root is `.`.
pub(crate) fn excluded_directories<'a>(tree: &'a Tree, kept: &Tree) -> BTreeSet<&'a str> {
    let left_out = tree.keys().filter(|path| !kept.contains_key(*path));
    let topmost = left_out.filter_map(|path| {
        let above = path.match_indices('/').map(|(at, _)| &path[..=at]);
        let found = std::iter::once("")
            .chain(above)
            .find(|it| is_ignored(tree, it))?;
        Some(found.strip_suffix('/').unwrap_or("."))
    });
    topmost.collect()
}

/// A pattern as in `.gitignore`. The entry is relative to the file of rules, and ends in a slash if it is a directory.
fn matches(pattern: &str, entry: &str) -> bool {
    if pattern.ends_with('/') && !entry.ends_with('/') {
        return false;
    }
    let pattern = pattern.trim_end_matches('/');
    let mut parts: Vec<_> = pattern.trim_start_matches('/').split('/').collect();
    if !pattern.contains('/') {
        parts.insert(0, "**");
    }
    parts_match(&parts, &Vec::from_iter(entry.split_terminator('/')))
}

fn parts_match(pattern: &[&str], names: &[&str]) -> bool {
    match (pattern, names) {
        (["**"], _) => !names.is_empty(),
        (["**", rest @ ..], _) => {
            (0..names.len()).any(|skipped| parts_match(rest, &names[skipped..]))
        }
        ([part, rest @ ..], [name, below @ ..]) => {
            glob(part, name, false) == Ok(true) && parts_match(rest, below)
        }
        _ => pattern.is_empty() && names.is_empty(),
    }
}
