//! Checks, without compiling, that the crates from `cargo package` would build.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context, Result, anyhow};
use proc_macro2::{TokenStream, TokenTree};
use serde_json::Value;

use crate::repo::{cargo_output, items, metadata, text};

/// Every file that a package needs and lacks, and every dependency that cargo could not package, one line each.
pub fn violations() -> Result<Vec<String>> {
    let metadata = metadata()?;
    let packages = items(&metadata["packages"]);
    let mut found = Vec::new();
    for package in packages {
        let name = text(&package["name"]);
        let folder = Path::new(text(&package["manifest_path"])).with_file_name("");
        let listed = cargo_output(&format!("package --list --allow-dirty --offline -p {name}"))?;
        let listed = BTreeSet::from_iter(listed.lines().map(PathBuf::from));
        let problems = [
            missing_files(&folder, &listed)?,
            bad_dependencies(package, packages),
        ];
        found.extend(problems.concat().iter().map(|why| format!("{name}: {why}")));
    }
    Ok(found)
}

fn bad_dependencies(package: &Value, all: &[Value]) -> Vec<String> {
    let ours = items(&package["dependencies"]).iter();
    let ours = ours.filter(|used| used["path"].is_string());
    ours.filter_map(|used| {
        let name = text(&used["name"]);
        let private = |one: &Value| one["name"] == name && one["publish"].is_array();
        if used["req"] == "*" {
            Some(format!("its dependency {name} has no version"))
        } else {
            let why = format!("its dependency {name} has publish = false");
            all.iter().any(private).then_some(why)
        }
    })
    .collect()
}

/// `listed` has the package's files, relative to its folder.
fn missing_files(folder: &Path, listed: &BTreeSet<PathBuf>) -> Result<Vec<String>> {
    let mut found = Vec::new();
    for file in listed
        .iter()
        .filter(|f| f.extension() == Some("rs".as_ref()))
    {
        let source = fs::read_to_string(folder.join(file));
        let source = source.with_context(|| format!("reading {}", file.display()))?;
        // Parsing every file would take seconds.
        if !["include", "#[path", "#[folder"]
            .iter()
            .any(|word| source.contains(word))
        {
            continue;
        }
        let tokens = source.parse();
        let tokens = tokens.map_err(|error| anyhow!("{}: {error}", file.display()))?;
        for (how, argument) in inclusions(tokens) {
            // rust-embed starts from the crate's folder, and the others from the file's.
            let start = file.parent().filter(|_| how != "folder");
            let literal = syn::parse2::<syn::LitStr>(argument.clone()).ok();
            let path = literal.and_then(|l| inside(&start.unwrap_or("".as_ref()).join(l.value())));
            if !path.is_some_and(|path| is_packaged(folder, &path, listed)) {
                found.push(format!(
                    "{} includes {argument}, which is not a file of the package. Link it into the crate's folder",
                    file.display()
                ));
            }
        }
    }
    Ok(found)
}

/// A path that does not exist passes: it is a folder that rust-embed may miss, or else the compiler reports it.
fn is_packaged(folder: &Path, path: &Path, listed: &BTreeSet<PathBuf>) -> bool {
    match fs::read_dir(folder.join(path)) {
        Ok(entries) => entries
            .flatten()
            .all(|entry| is_packaged(folder, &path.join(entry.file_name()), listed)),
        Err(_) => listed.contains(path) || !folder.join(path).exists(),
    }
}

/// The path without `..`, unless it leaves the folder that it starts from.
fn inside(path: &Path) -> Option<PathBuf> {
    let mut plain = PathBuf::new();
    for part in path.components() {
        match part {
            Component::Normal(name) => plain.push(name),
            Component::CurDir => {}
            Component::ParentDir if plain.pop() => {}
            _ => return None,
        }
    }
    Some(plain)
}

/// The name and the argument of each macro and attribute that reads a file at compile time.
fn inclusions(tokens: TokenStream) -> Vec<(String, TokenStream)> {
    use TokenTree::{Group, Ident, Punct};
    let tokens = Vec::from_iter(tokens);
    let mut found = Vec::new();
    for at in 0..tokens.len() {
        match &tokens[at..] {
            [Ident(name), Punct(bang), Group(arguments), ..]
                if bang.as_char() == '!'
                    && ["include", "include_str", "include_bytes"]
                        .iter()
                        .any(|one| name == one) =>
            {
                let is_comma = |token: &TokenTree| matches!(token, Punct(p) if p.as_char() == ',');
                let first = arguments.stream().into_iter().take_while(|t| !is_comma(t));
                found.push((name.to_string(), first.collect()));
            }
            [Punct(hash), Group(attribute), ..] if hash.as_char() == '#' => {
                if let [Ident(name), Punct(_), value] = &Vec::from_iter(attribute.stream())[..]
                    && (name == "path" || name == "folder")
                {
                    found.push((name.to_string(), value.clone().into()));
                }
            }
            [Group(group), ..] => found.extend(inclusions(group.stream())),
            _ => {}
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_file_outside_the_crate_or_left_out_of_its_package_is_reported() {
        let folder = tempfile::tempdir().unwrap();
        for file in ["src/a.txt", "data/b.txt", "more/c.txt", "more/ignored.txt"] {
            let file = folder.path().join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "").unwrap();
        }
        let listed = ["src/lib.rs", "src/a.txt", "data/b.txt", "more/c.txt"];
        let listed = BTreeSet::from(listed.map(PathBuf::from));
        for (source, reported) in [
            (r#"fn f() { g(include_str!("a.txt",)); }"#, 0),
            (r#"include_bytes!("../data/b.txt");"#, 0),
            (r#"#[folder = "data"] struct S;"#, 0),
            (r#"#[folder = "not-built"] struct S;"#, 0),
            (r#"// include_str!("../../a.txt")"#, 0),
            (r#"fn f() { g(include_str!("../../a.txt")); }"#, 1),
            (r#"#![doc = include_str!("../more/ignored.txt")]"#, 1),
            (r#"include_str!(concat!(env!("HOME"), "/a.txt"));"#, 1),
            (r#"#[path = "../../shared.rs"] mod shared;"#, 1),
            (r#"#[folder = "../charts"] struct S;"#, 1),
            (r#"#[folder = "more"] struct S;"#, 1),
        ] {
            fs::write(folder.path().join("src/lib.rs"), source).unwrap();
            let found = missing_files(folder.path(), &listed).unwrap();
            assert_eq!(found.len(), reported, "{source}: {found:?}");
        }
    }

    #[test]
    fn a_dependency_on_our_own_crate_needs_a_version_and_a_package() {
        let all = [json!({"name": "private", "publish": []})];
        let package = json!({"dependencies": [
            {"name": "good", "path": "/good", "req": "=1.0.0"},
            {"name": "bare", "path": "/bare", "req": "*"},
            {"name": "private", "path": "/private", "req": "=1.0.0"},
        ]});
        assert_eq!(
            bad_dependencies(&package, &all),
            [
                "its dependency bare has no version",
                "its dependency private has publish = false"
            ]
        );
    }
}
