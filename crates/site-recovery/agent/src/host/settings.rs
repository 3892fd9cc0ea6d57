//! Reads the node's configuration files.

use std::io::ErrorKind;
use std::path::Path;

use regex::Regex;

/// Where the pod has the node's `/etc`.
pub(super) const ETC: &str = "host/etc";

/// A file below the node's `/etc`; none if it is known not to exist.
pub(super) fn read(root: &Path, file: &str) -> Result<Option<String>, String> {
    let etc = root.join(ETC);
    let path = etc.join(file);
    match std::fs::read(&path) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into())),
        Err(e) if e.kind() == ErrorKind::NotFound && etc.is_dir() && !path.is_symlink() => Ok(None),
        Err(e) => Err(format!("the agent cannot read /etc/{file}: {e}")),
    }
}

/// The words, unquoted strings and punctuation of a line, up to its comment.
pub(super) fn tokens(line: &str) -> Vec<&str> {
    const PUNCTUATION: &str = "{}[]=,";
    let (mut rest, mut found) = (line.trim_start(), Vec::new());
    while let Some(first) = rest.chars().next().filter(|c| !"#!".contains(*c)) {
        let (token, after) = match first {
            '"' | '\'' => rest[1..].split_once(first).unwrap_or((&rest[1..], "")),
            _ if PUNCTUATION.contains(first) => rest.split_at(1),
            _ => {
                let end =
                    rest.find(|c: char| c.is_whitespace() || c == '#' || PUNCTUATION.contains(c));
                rest.split_at(end.unwrap_or(rest.len()))
            }
        };
        found.push(token);
        rest = after.trim_start();
    }
    found
}

pub(super) fn pattern(text: &str) -> Result<Regex, String> {
    Regex::new(text).map_err(|_| format!("the agent cannot evaluate the pattern {text:?}"))
}
