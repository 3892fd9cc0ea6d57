//! The public items of the two library crates, read from their source. Constants count with their values, so this
//! also keeps every condition type, reason, label and annotation.
//!
//! A type that callers can build or match in full has a line with all its members, so one more member is a change too.
//!
//! Types are compared as they are written. Generated items and the bodies of functions are not seen.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use farshore_common::Problem;
use farshore_common::hub::Slot;
use farshore_common::needs::Api;
use farshore_common::points::{Point, PointReason};
use farshore_lab::scenario::repository;
use farshore_lab::upgrade::recorded;
use quote::ToTokens;
use syn::punctuated::Punctuated;
use syn::{Attribute, Fields, FnArg, ImplItem, Item, Signature, Token, UseTree, Visibility};

#[test]
fn every_public_item_of_the_api_is_kept() {
    assert_compatible("farshore-api", &of_crate("crates/api"));
}

#[test]
fn every_public_item_of_the_api_server_is_kept() {
    assert_compatible("farshore-apiserver", &of_crate("testing/apiserver"));
}

/// The API's items reach these types of `farshore-common` without exporting them, so no list has them. With one more
/// member, this no longer compiles, and neither does a caller.
const _: fn(Point, Api, Slot, Problem) = |point, api, slot, problem| {
    use PointReason::{BeforeDiscard, BeforeRestore, BeforeResync, Scheduled};
    let Point {
        name: _,
        time: _,
        completed_at: _,
        reason: Scheduled | BeforeResync | BeforeDiscard | BeforeRestore,
        site: _,
        one_moment: _,
        partial: _,
        verified_at: _,
    } = point;
    let Api {
        group: _,
        version: _,
        plural: _,
    } = api;
    let Slot {
        body: _,
        saved_at: _,
        epoch: _,
    } = slot;
    let Problem {
        fact: _,
        cause: _,
        advice: _,
        command: _,
    } = problem;
};

/// The crate of plans is no public library, but its condition types and reasons are promised.
#[test]
fn every_condition_and_reason_of_plans_is_kept() {
    let mut lines = of_crate("crates/plan/api");
    lines.retain(|line| line.contains("::condition::") || line.contains("::reason::"));
    recorded::assert_kept("reasons-plans", &lines);
}

#[test]
fn a_released_type_grows_only_if_no_caller_can_list_its_members() {
    let is_kept = |released: &str, today: &str| of_source(released).is_subset(&of_source(today));
    for (released, today) in [
        (
            "pub struct S { pub a: u8 }",
            "pub struct S { pub a: u8, pub b: u8 }",
        ),
        (
            "pub struct S { pub a: u8 }",
            "pub struct S { pub a: u8, b: u8 }",
        ),
        ("pub struct S(pub u8);", "pub struct S(pub u8, pub u8);"),
        ("pub struct S;", "pub struct S { pub a: u8 }"),
        ("pub enum E { A }", "pub enum E { A, B }"),
    ] {
        assert!(!is_kept(released, today), "{today}");
        let marked = [released, today].map(|source| format!("#[non_exhaustive] {source}"));
        assert!(is_kept(&marked[0], &marked[1]), "{}", marked[1]);
        assert!(!is_kept(released, &marked[0]), "{}", marked[0]);
    }
    for (released, today, expected) in [
        ("A(u8)", "A(u8, u8)", false),
        ("A { a: u8 }", "A { a: u8, b: u8 }", false),
        ("A { a: u8 }", "A { b: u8 }", false),
        ("A", "#[non_exhaustive] A", false),
        (
            "#[non_exhaustive] A { a: u8 }",
            "#[non_exhaustive] A { a: u8, b: u8 }",
            true,
        ),
        (
            "#[non_exhaustive] A { a: u8 }",
            "#[non_exhaustive] A { b: u8 }",
            false,
        ),
    ] {
        let [released, today] =
            [released, today].map(|it| format!("#[non_exhaustive] pub enum E {{ {it} }}"));
        assert_eq!(is_kept(&released, &today), expected, "{today}");
    }
    assert!(is_kept(
        "pub struct S { a: u8 }",
        "pub struct S { a: u8, b: u8 }"
    ));
    assert!(!is_kept(
        r#"string_enum! { pub enum E { A = "a" } }"#,
        r#"farshore_common::string_enum! { pub enum E { A = "a", B = "b" } }"#
    ));
}

#[test]
fn a_new_type_must_be_non_exhaustive() {
    let today = of_source(
        r#"pub struct Released; pub struct New; struct Private; #[non_exhaustive] pub struct Marked;
        pub mod inner { farshore_common::string_enum! { pub enum Marked { A = "a" } } }"#,
    );
    let released = of_source("pub struct Released;");
    assert_eq!(
        new_exhaustive_types(&released, &today),
        ["New", "inner::Marked"]
    );
}

#[track_caller]
fn assert_compatible(name: &str, today: &BTreeSet<String>) {
    recorded::assert_kept(name, today);
    let releases = recorded::releases().into_iter();
    let released = BTreeSet::from_iter(releases.flat_map(|release| recorded::list(&release, name)));
    let types = new_exhaustive_types(&released, today);
    assert!(
        types.is_empty(),
        "new public types of {name} need #[non_exhaustive]: {types:?}"
    );
}

fn new_exhaustive_types(released: &BTreeSet<String>, today: &BTreeSet<String>) -> Vec<String> {
    let new = today.difference(released);
    new.filter_map(|line| Some(line.split_once(" is a public ")?.0.to_owned()))
        .filter(|name| !today.contains(&format!("{name} is non-exhaustive")))
        .collect()
}

fn of_source(source: &str) -> BTreeSet<String> {
    let module = Module {
        items: syn::parse_file(source).unwrap().items,
        folder: PathBuf::new(),
    };
    let mut lines = BTreeSet::new();
    module.describe("", &mut lines);
    lines
}

fn of_crate(folder: &str) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    Module::root(folder).describe("", &mut lines);
    lines
}

/// The folder of a crate that `farshore-api` re-exports from.
fn folder_of(name: &syn::Ident) -> Option<&'static str> {
    Some(match name.to_string().as_str() {
        "farshore_common" => "crates/common",
        "farshore_ramen_api" => "crates/ramen/api",
        "farshore_site_recovery_api" => "crates/site-recovery/api",
        "farshore_testudo_api" => "crates/testudo/api",
        "farshore_velero" => "crates/velero",
        _ => return None,
    })
}

struct Module {
    items: Vec<Item>,
    /// Where its submodules' files are.
    folder: PathBuf,
}

impl Module {
    fn root(folder: &str) -> Self {
        Self::read(&repository().join(folder).join("src"), "lib")
    }

    fn read(parent: &Path, name: &str) -> Self {
        let mut file = parent.join(format!("{name}.rs"));
        if !file.exists() {
            file = parent.join(name).join("mod.rs");
        }
        Self {
            items: syn::parse_file(&recorded::read(&file)).unwrap().items,
            folder: parent.join(if name == "lib" { "" } else { name }),
        }
    }

    fn submodule(&self, name: &str) -> Option<(bool, Self)> {
        self.items.iter().find_map(|item| match item {
            Item::Mod(module) if module.ident == name => {
                let inner = match &module.content {
                    Some((_, items)) => Self {
                        items: items.clone(),
                        folder: self.folder.join(name),
                    },
                    None => Self::read(&self.folder, name),
                };
                Some((is_public(&module.vis), inner))
            }
            _ => None,
        })
    }

    fn describe(&self, path: &str, lines: &mut BTreeSet<String>) {
        for item in &self.items {
            match item {
                Item::Mod(module) if is_public(&module.vis) => {
                    let (_, inner) = self.submodule(&module.ident.to_string()).unwrap();
                    inner.describe(&format!("{path}{}::", module.ident), lines);
                }
                Item::Use(export) if is_public(&export.vis) => {
                    self.export(&export.tree, true, path, lines);
                }
                item => lines.extend(
                    described(item)
                        .into_iter()
                        .map(|line| format!("{path}{line}")),
                ),
            }
        }
    }

    /// Follows a `pub use`. What it takes from a private module or another crate is described under its public path.
    fn export(&self, tree: &UseTree, public: bool, path: &str, lines: &mut BTreeSet<String>) {
        match tree {
            UseTree::Path(step) if step.ident == "super" => {
                let root = Self::read(self.folder.parent().unwrap(), "lib");
                root.export(&step.tree, public, path, lines);
            }
            UseTree::Path(step) => {
                let other_crate = || Some((false, Self::root(folder_of(&step.ident)?)));
                let (open, inner) = (self.submodule(&step.ident.to_string()).or_else(other_crate))
                    .unwrap_or_else(|| {
                        panic!("teach this test to follow `pub use {}`", step.ident)
                    });
                inner.export(&step.tree, public && open, path, lines);
            }
            UseTree::Group(group) => {
                for tree in &group.items {
                    self.export(tree, public, path, lines);
                }
            }
            UseTree::Name(name) => {
                lines.insert(format!("{path}{} is exported", name.ident));
                let all = self.items.iter().filter(|_| !public).flat_map(described);
                let own = all
                    .filter(|line| name.ident == line.split([' ', ':', '.', '(']).next().unwrap());
                lines.extend(own.map(|line| format!("{path}{line}")));
            }
            UseTree::Glob(_) => self.describe(path, lines),
            UseTree::Rename(renamed) if let Some(folder) = folder_of(&renamed.ident) => {
                Self::root(folder).describe(&format!("{path}{}::", renamed.rename), lines);
            }
            other => panic!("teach this test to follow `pub use {}`", code(other)),
        }
    }
}

/// Lines that begin with the item's name; none for a private item.
fn described(item: &Item) -> Vec<String> {
    match item {
        Item::Const(c) if is_public(&c.vis) => {
            vec![format!("{}: {} = {}", c.ident, code(&c.ty), code(&c.expr))]
        }
        Item::Fn(function) if is_public(&function.vis) => vec![signature(&function.sig)],
        Item::Type(alias) if is_public(&alias.vis) => {
            vec![format!("{} = {}", alias.ident, code(&alias.ty))]
        }
        Item::Struct(s) if is_public(&s.vis) => {
            let fields = s.fields.iter().filter(|field| is_public(&field.vis));
            let fields = fields.map(|f| format!("{}.{}: {}", s.ident, code(&f.ident), code(&f.ty)));
            let mut lines = declared("struct", &s.ident, &s.attrs);
            lines.extend(fields);
            if is_exhaustive(&s.attrs) && s.fields.iter().all(|field| is_public(&field.vis)) {
                lines.push(format!("{} has exactly {}", s.ident, all_fields(&s.fields)));
            }
            lines
        }
        Item::Enum(e) if is_public(&e.vis) => {
            let mut lines = declared("enum", &e.ident, &e.attrs);
            for variant in &e.variants {
                lines.extend(described_variant(&e.ident, variant));
            }
            if is_exhaustive(&e.attrs) {
                let names = sorted(e.variants.iter().map(|variant| code(&variant.ident)));
                lines.push(format!("{} has exactly the variants {names}", e.ident));
            }
            lines
        }
        Item::Macro(call) if code(&call.mac.path).ends_with("string_enum") => {
            described(&call.mac.parse_body().unwrap())
        }
        Item::Impl(block) => {
            let owner = code(&block.self_ty);
            let members = block.items.iter().filter_map(|member| match member {
                ImplItem::Fn(f) if is_public(&f.vis) => {
                    Some(format!("{owner}::{}", signature(&f.sig)))
                }
                ImplItem::Const(c) if is_public(&c.vis) => {
                    Some(format!("{owner}::{}: {}", c.ident, code(&c.ty)))
                }
                _ => None,
            });
            let traits = block
                .trait_
                .iter()
                .filter_map(|(_, path, _)| path.segments.last());
            let traits = traits.map(|name| format!("{owner} implements {}", name.ident));
            members.chain(traits).collect()
        }
        _ => Vec::new(),
    }
}

fn described_variant(owner: &syn::Ident, variant: &syn::Variant) -> Vec<String> {
    let (name, fields) = (format!("{owner}::{}", variant.ident), &variant.fields);
    if is_exhaustive(&variant.attrs) {
        let types = Vec::from_iter(fields.iter().map(|field| code(&field.ty)));
        return vec![
            format!("{name}({})", types.join(", ")),
            format!("{name} has exactly {}", all_fields(fields)),
        ];
    }
    let mut lines = vec![format!("{name} is non-exhaustive")];
    for (member, field) in fields.members().zip(fields.iter()) {
        lines.push(format!("{name}.{}: {}", code(&member), code(&field.ty)));
    }
    lines
}

/// What a literal, or a pattern without `..`, must list.
fn all_fields(fields: &Fields) -> String {
    match fields {
        Fields::Named(_) => {
            let names = sorted(fields.iter().map(|field| code(&field.ident)));
            format!("the fields {{{names}}}")
        }
        Fields::Unnamed(_) => {
            let types = Vec::from_iter(fields.iter().map(|field| code(&field.ty)));
            format!("the fields ({})", types.join(", "))
        }
        Fields::Unit => "no fields".into(),
    }
}

fn sorted(names: impl Iterator<Item = String>) -> String {
    Vec::from_iter(BTreeSet::from_iter(names)).join(", ")
}

fn is_exhaustive(attributes: &[Attribute]) -> bool {
    !attributes
        .iter()
        .any(|a| a.path().is_ident("non_exhaustive"))
}

/// The type itself, and the traits that it derives.
fn declared(keyword: &str, name: &syn::Ident, attributes: &[Attribute]) -> Vec<String> {
    let mut lines = vec![format!("{name} is a public {keyword}")];
    if !is_exhaustive(attributes) {
        lines.push(format!("{name} is non-exhaustive"));
    }
    for derive in attributes.iter().filter(|a| a.path().is_ident("derive")) {
        let paths = derive.parse_args_with(Punctuated::<syn::Path, Token![,]>::parse_terminated);
        for path in paths.unwrap() {
            lines.push(format!(
                "{name} implements {}",
                path.segments.last().unwrap().ident
            ));
        }
    }
    lines
}

/// Without the names of parameters, which no caller depends on.
fn signature(function: &Signature) -> String {
    let inputs = function.inputs.iter().map(|input| match input {
        FnArg::Receiver(receiver) => code(&receiver.ty),
        FnArg::Typed(parameter) => code(&parameter.ty),
    });
    let (inputs, output) = (Vec::from_iter(inputs).join(", "), code(&function.output));
    let line = format!("{}({inputs}) {output}", function.ident);
    line.trim_end().into()
}

fn is_public(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

fn code(syntax: &impl ToTokens) -> String {
    let spaced = syntax.to_token_stream().to_string();
    let tight = [
        (" :: ", "::"),
        (" < ", "<"),
        (" >", ">"),
        (" ,", ","),
        ("& ", "&"),
        // `farshore-api` re-exports what its types use of this crate.
        ("farshore_common::", "crate::"),
    ];
    tight
        .iter()
        .fold(spaced, |text, (from, to)| text.replace(from, to))
}
