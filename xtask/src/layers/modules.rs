//! Import cycles between sibling modules, at every level of a crate.
//!
//! A module counts together with its children, and may use its parent's own items. Re-exports are followed. Code under
//! `#[cfg(test)]` is left out. Paths are read from tokens, so those in the arguments of macros count too.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow};
use proc_macro2::{Delimiter, TokenStream, TokenTree};
use syn::UseTree;

/// The segments of a path.
type Segments = Vec<String>;
/// Reads a file, if it exists.
type Read<'a> = &'a dyn Fn(&Path) -> Option<String>;

/// How many imports one name is followed through. Glob imports can be circular.
const MAX_DEPTH: usize = 6;
const ITEMS: [&str; 7] = ["const", "enum", "fn", "static", "struct", "trait", "type"];

#[derive(Default)]
struct Module {
    file: PathBuf,
    items: BTreeSet<String>,
    imports: BTreeMap<String, Segments>,
    globs: Vec<Segments>,
    /// Every path that its code mentions.
    paths: BTreeSet<Segments>,
}

/// What a path leads to: a module, or an item of a module.
enum Target {
    Module(Segments),
    ItemOf(Segments),
}

/// The modules of a crate, by their path from its root.
struct Modules<'a> {
    all: BTreeMap<Segments, Module>,
    read: Read<'a>,
}

/// Describes each cycle in the crate that has this root file.
pub fn cycles(root: &Path, read: Read<'_>) -> anyhow::Result<Vec<String>> {
    let mut modules = Modules {
        all: BTreeMap::new(),
        read,
    };
    modules.load(&[], &[root.into()], root.parent().unwrap_or(root))?;
    let edges = modules.edges();
    let reachable = |start: &Segments| {
        let (mut seen, mut pending) = (BTreeSet::new(), vec![start.clone()]);
        while let Some(next) = pending.pop() {
            let successors = edges
                .range((next.clone(), Vec::new())..)
                .take_while(|((from, _), _)| *from == next)
                .map(|((_, to), _)| to);
            pending.extend(successors.filter(|to| seen.insert(*to)).cloned());
        }
        seen
    };
    // Edges on a cycle, by the modules that they reach: those are the same for all edges of one cycle.
    let mut found = BTreeMap::<_, String>::new();
    for ((from, to), import) in &edges {
        let reached = reachable(to);
        if reached.contains(from) {
            let cycle = found
                .entry(reached)
                .or_insert_with(|| format!("Import cycle in {}:", root.display()));
            *cycle += &format!("\n  {} -> {}: {import}", from.join("::"), to.join("::"));
        }
    }
    Ok(found.into_values().collect())
}

impl Modules<'_> {
    /// Reads a module from the first of `files` that exists. Its children are in `folder`.
    fn load(&mut self, at: &[String], files: &[PathBuf], folder: &Path) -> anyhow::Result<()> {
        let found = files
            .iter()
            .find_map(|file| Some((file, (self.read)(file)?)));
        let (file, source) = found.with_context(|| format!("cannot read {files:?}"))?;
        let tokens = source
            .parse()
            .map_err(|error| anyhow!("{}: {error}", file.display()))?;
        self.scan(at, file, folder, tokens, true)
    }

    fn scan(
        &mut self,
        at: &[String],
        file: &Path,
        folder: &Path,
        tokens: TokenStream,
        top: bool,
    ) -> anyhow::Result<()> {
        let tokens = Vec::from_iter(tokens);
        let words = Vec::from_iter(tokens.iter().map(|token| match token {
            TokenTree::Group(group) if group.delimiter() == Delimiter::Brace => "{}".into(),
            TokenTree::Group(group) if group.delimiter() == Delimiter::Parenthesis => "()".into(),
            other => other.to_string().replace(' ', ""),
        }));
        let words = Vec::from_iter(words.iter().map(String::as_str));
        let next = |from: usize, ends: &[&str]| {
            (from..words.len())
                .find(|i| ends.contains(&words[*i]))
                .unwrap_or(words.len())
        };
        self.all.entry(at.into()).or_default().file = file.into();
        let (mut i, mut elsewhere) = (0, None);
        while i < tokens.len() {
            let module = self.all.entry(at.into()).or_default();
            match (&words[i..], &tokens[i]) {
                (["#", "[cfg(test)]", ..], _) if top => i = next(i, &[";", "{}"]),
                (["#", "[cfg(test)]", ..], _) => i = next(i, &[";", "{}", ","]),
                (["#", attribute, ..], _) if attribute.starts_with("[path=") => {
                    elsewhere = attribute
                        .split('"')
                        .nth(1)
                        .map(|path| file.with_file_name(path));
                }
                (["pub", "()", ..], _) => i += 1,
                (["mod", name, ";" | "{}", ..], _) => {
                    i += 2;
                    let (child, below) = ([at, &[name.to_string()]].concat(), folder.join(name));
                    let usual = || vec![below.with_extension("rs"), below.join("mod.rs")];
                    let files = elsewhere.take().map_or_else(usual, |file| vec![file]);
                    match &tokens[i] {
                        TokenTree::Group(body) => {
                            self.scan(&child, file, &below, body.stream(), true)?
                        }
                        _ => self.load(&child, &files, &below)?,
                    }
                }
                (["use", ..], _) => {
                    let end = next(i, &[";"]);
                    // What is no import, such as `use<'a>`, is scanned as other code.
                    if let Ok(tree) = syn::parse2(tokens[i + 1..end].iter().cloned().collect()) {
                        module.import(&tree, Vec::new());
                        i = end;
                    }
                }
                ([keyword, name, ..], _) if top && ITEMS.contains(keyword) => {
                    module.items.insert(name.to_string());
                }
                ([first, ":", ":", ..], TokenTree::Ident(_)) => {
                    let mut path = vec![first.to_string()];
                    while let [":", ":", segment, ..] = words[i + 1..]
                        && matches!(tokens[i + 3], TokenTree::Ident(_))
                    {
                        path.push(segment.into());
                        i += 3;
                    }
                    module.paths.insert(path);
                }
                (_, TokenTree::Group(group)) => {
                    self.scan(at, file, folder, group.stream(), false)?
                }
                _ => {}
            }
            i += 1;
        }
        Ok(())
    }

    /// `None` outside the crate.
    fn resolve(&self, from: &[String], path: &[String], depth: usize) -> Option<Target> {
        let mut at = from.to_vec();
        for (i, segment) in path.iter().enumerate() {
            match segment.as_str() {
                "crate" => at.clear(),
                "super" => drop(at.pop()),
                "self" => {}
                name => match self.lookup(&at, name, depth) {
                    Some(Target::Module(module)) => at = module,
                    None if i > 0 => return Some(Target::ItemOf(at)),
                    other => return other,
                },
            }
        }
        Some(Target::Module(at))
    }

    fn lookup(&self, at: &[String], name: &str, depth: usize) -> Option<Target> {
        let (module, child) = (self.all.get(at)?, [at, &[name.into()]].concat());
        let depth = depth.checked_sub(1)?;
        if self.all.contains_key(&child) {
            Some(Target::Module(child))
        } else if let Some(path) = module.imports.get(name) {
            self.resolve(at, path, depth)
        } else if module.items.contains(name) {
            Some(Target::ItemOf(at.into()))
        } else {
            module
                .globs
                .iter()
                .find_map(|glob| match self.resolve(at, glob, depth)? {
                    Target::Module(other) => self.lookup(&other, name, depth),
                    Target::ItemOf(_) => None,
                })
        }
    }

    /// The dependencies between siblings, each with one of its imports.
    fn edges(&self) -> BTreeMap<(Segments, Segments), String> {
        let mut edges = BTreeMap::new();
        for (from, module) in &self.all {
            // Each prefix: a path also depends on the modules whose re-exports it goes through.
            for path in module
                .paths
                .iter()
                .flat_map(|path| (1..=path.len()).map(|end| &path[..end]))
            {
                if let Some(Target::Module(to) | Target::ItemOf(to)) =
                    self.resolve(from, path, MAX_DEPTH)
                    && let Some(level) = from.iter().zip(&to).position(|(a, b)| a != b)
                {
                    let import = format!("{} uses {}", module.file.display(), path.join("::"));
                    edges.insert((from[..=level].to_vec(), to[..=level].to_vec()), import);
                }
            }
        }
        edges
    }
}

impl Module {
    fn import(&mut self, tree: &UseTree, mut path: Segments) {
        let (name, alias) = match tree {
            UseTree::Path(next) => {
                path.push(next.ident.to_string());
                return self.import(&next.tree, path);
            }
            UseTree::Group(group) => {
                return group
                    .items
                    .iter()
                    .for_each(|tree| self.import(tree, path.clone()));
            }
            UseTree::Glob(_) => {
                self.paths.insert(path.clone());
                return self.globs.push(path);
            }
            UseTree::Name(name) => (&name.ident, None),
            UseTree::Rename(rename) => (&rename.ident, Some(rename.rename.to_string())),
        };
        if name != "self" {
            path.push(name.to_string());
        }
        self.imports.extend(
            alias
                .or(path.last().cloned())
                .map(|alias| (alias, path.clone())),
        );
        self.paths.insert(path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(source: &str) -> usize {
        cycles(Path::new("lib.rs"), &|_| Some(source.into()))
            .unwrap()
            .len()
    }

    #[test]
    fn every_way_to_name_a_sibling_closes_a_cycle() {
        for b in [
            "use crate::a::A;",
            "use super::{a::{self as other}};",
            "use crate::a::*;",
            "use crate::Reexported;",
            "use crate::Globbed;",
            "use super::*; fn f() { a::A::new() }",
            "fn f() { println!(\"{}\", crate::a::A) }",
            "mod child { use super::super::a::A; }",
            "use crate::c::C;",
        ] {
            let source = format!(
                "pub use a::{{A as Reexported, *}};
                 mod a {{ use crate::b::B; struct A; struct Globbed; }} mod b {{ {b} }} mod c {{ use crate::a::A; }}"
            );
            assert_eq!(count(&source), 1, "{b}");
        }
    }

    #[test]
    fn tests_comments_strings_and_a_parents_items_close_none() {
        for b in [
            "#[cfg(test)] mod tests { use crate::a::A; }",
            "impl B { #[cfg(test)] fn f() -> crate::a::A {} }",
            "/** [`crate::a`] */ const S: &str = \"crate::a::A\";",
            "use super::Own;",
            "use other::a::A;",
            "pub(in crate::a) struct B;",
        ] {
            let source =
                format!("struct Own(a::A, b::B); mod a {{ use crate::b::B; }} mod b {{ {b} }}");
            assert_eq!(count(&source), 0, "{b}");
        }
    }

    #[test]
    fn a_cycle_below_the_root_is_reported_with_its_files() {
        let files = BTreeMap::from([
            ("src/lib.rs", "mod m;"),
            ("src/m/mod.rs", "mod a; #[path = \"other.rs\"] mod b;"),
            ("src/m/a.rs", "use super::b::B;"),
            ("src/m/other.rs", "use crate::m::a::A;"),
        ]);
        let read = |path: &Path| files.get(path.to_str()?).map(|source| source.to_string());
        assert_eq!(
            cycles(Path::new("src/lib.rs"), &read).unwrap(),
            [
                "Import cycle in src/lib.rs:\n  m::a -> m::b: src/m/a.rs uses super::b::B\n  m::b -> m::a: src/m/other.rs uses crate::m::a::A"
            ]
        );
    }
}
