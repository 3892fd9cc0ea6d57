//! Which crate may depend on which. A crate's folder decides, so a new crate needs no entry here.

use std::collections::BTreeSet;

/// A member of the workspace. Members are named by their folders.
#[derive(Default)]
pub struct Crate {
    pub folder: String,
    pub uses: Vec<String>,
    pub tests_use: Vec<String>,
    /// The names of all crates that it links, through others too. Only read for a pure crate.
    pub links: BTreeSet<String>,
}

/// They know nothing of Farshore, so the tests of any crate may use them.
const STAND_INS: [&str; 3] = ["testing/apiserver", "testing/needs", "testing/velero"];

/// An async runtime, a client or a server.
const IMPURE: [&str; 6] = [
    "tokio",
    "hyper",
    "kube-client",
    "kube-runtime",
    "tower",
    "async-trait",
];

/// The crates of `crates/<engine>/` and `testing/<engine>/` belong to that engine.
fn engine(folder: &str) -> Option<&str> {
    match Vec::from_iter(folder.split('/'))[..] {
        ["crates" | "testing", engine, _] if engine != "bin" => Some(engine),
        _ => None,
    }
}

fn knows_all_engines(folder: &str) -> bool {
    matches!(
        folder,
        "crates/cli" | "crates/client" | "crates/console" | "crates/operator" | "crates/workloads"
    ) || folder.starts_with("testing/bin/")
        || folder.starts_with("testing/plan/")
        || folder.starts_with("xtask")
}

fn ships(folder: &str) -> bool {
    folder.starts_with("crates/")
}

/// Types and decisions.
pub fn is_pure(folder: &str) -> bool {
    matches!(folder, "crates/velero" | "crates/workloads")
        || matches!(
            folder.rsplit('/').next(),
            Some("api" | "core" | "common" | "witness")
        )
}

/// `testing/detshim`, and the crates that may link it.
fn is_simulation(folder: &str) -> bool {
    !ships(folder)
        && matches!(
            folder.rsplit('/').next(),
            Some("detshim" | "sim" | "farshore-sim")
        )
}

/// Every broken rule, one line each.
pub fn violations(all: &[Crate]) -> Vec<String> {
    let operator = all.iter().filter(|one| one.folder == "crates/operator");
    let processes = operator
        .flat_map(|operator| &operator.uses)
        .map(String::as_str);
    let processes =
        Vec::from_iter(processes.filter(|used| engine(used).is_some() && !is_pure(used)));
    let mut found = Vec::new();
    for Crate {
        folder,
        uses,
        tests_use,
        links,
    } in all
    {
        // An engine's scenarios also type the CLIs' commands.
        let is_engine_test = !ships(folder) && engine(folder).is_some();
        let exempt =
            |used: &str| STAND_INS.contains(&used) || (is_engine_test && used == "crates/cli");
        for used in uses
            .iter()
            .chain(tests_use.iter().filter(|used| !exempt(used)))
        {
            let rule = broken_rule(folder, used, &processes);
            found.extend(rule.map(|rule| format!("{folder} depends on {used}: {rule}")));
        }
        for impure in IMPURE
            .iter()
            .filter(|name| is_pure(folder) && links.contains(**name))
        {
            found.push(format!(
                "{folder} links {impure}: types and decisions have no async runtime and no client"
            ));
        }
    }
    found
}

/// The rules hold for each direct dependency, and thereby for the indirect ones.
fn broken_rule(user: &str, used: &str, processes: &[&str]) -> Option<&'static str> {
    let is_neutral = engine(used).is_none() && !knows_all_engines(used);
    let same_engine = engine(user).is_some() && engine(user) == engine(used);
    let plans_over_api =
        engine(user) == Some("plan") && engine(used).is_some() && used.ends_with("/api");
    if STAND_INS.contains(&user) || matches!(user, "testing/bed" | "testing/detshim") {
        Some("the stand-ins and the bed use nothing of Farshore")
    } else if ships(user) && !ships(used) {
        Some("the product does not depend on what tests it")
    } else if is_simulation(used) && !is_simulation(user) {
        Some("only the simulation links detshim")
    } else if !(knows_all_engines(user) || is_neutral || same_engine || plans_over_api) {
        Some(match engine(user) {
            Some(_) => "an engine does not depend on another",
            None => "a shared crate does not depend on an engine",
        })
    } else if matches!(used, "crates/cli" | "crates/console")
        && ships(user)
        && user != "crates/operator"
    {
        Some("what the front ends share belongs in crates/workloads or crates/client")
    } else if processes.contains(&used) && ships(user) && user != "crates/operator" {
        Some("only crates/operator links an engine's processes")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The violations of one dependency: `user -> used`, `user tests used` or `user links name`.
    fn check(dependency: &str) -> String {
        let [folder, kind, used] = Vec::from_iter(dependency.split(' '))[..] else {
            panic!("{dependency}");
        };
        let used_if = |wanted: &str| (kind == wanted).then(|| used.to_owned()).into_iter();
        let user = Crate {
            folder: folder.into(),
            uses: used_if("->").collect(),
            tests_use: used_if("tests").collect(),
            links: used_if("links").collect(),
        };
        let operator = Crate {
            folder: "crates/operator".into(),
            uses: vec!["crates/a/manager".into(), "crates/a/api".into()],
            ..Crate::default()
        };
        violations(&[user, operator]).join("\n")
    }

    #[test]
    fn each_rule_rejects_its_dependencies() {
        for (dependency, rule) in [
            ("crates/runtime -> testing/apiserver", "what tests it"),
            ("crates/cli tests testing/lab", "what tests it"),
            ("crates/a/core -> crates/b/api", "depend on another"),
            ("crates/a/core -> crates/workloads", "depend on another"),
            ("crates/a/core tests crates/cli", "depend on another"),
            ("testing/a/lab -> crates/cli", "depend on another"),
            ("testing/a/lab tests testing/b/lab", "depend on another"),
            ("crates/runtime -> crates/a/api", "a shared crate"),
            ("crates/new -> crates/console", "a shared crate"),
            ("testing/lab tests crates/a/core", "a shared crate"),
            ("testing/sim -> testing/a/lab", "a shared crate"),
            ("crates/cli -> crates/console", "front ends"),
            ("crates/console tests crates/cli", "front ends"),
            ("crates/workloads links tokio", "no async runtime"),
            ("crates/a/agent -> crates/a/manager", "processes"),
            ("crates/cli -> crates/a/manager", "processes"),
            ("testing/velero -> testing/apiserver", "nothing of Farshore"),
            ("testing/bed tests crates/common", "nothing of Farshore"),
            ("testing/lab -> testing/detshim", "detshim"),
            ("testing/bin/farshore -> testing/a/sim", "detshim"),
            ("crates/common links tokio", "no async runtime"),
            ("crates/a/api links kube-client", "no async runtime"),
            ("crates/a/core links hyper", "no async runtime"),
        ] {
            assert!(check(dependency).contains(rule), "{dependency}");
        }
    }

    #[test]
    fn dependencies_that_point_down_pass() {
        for dependency in [
            "crates/a/manager -> crates/a/api",
            "crates/a/manager -> crates/runtime",
            "crates/a/manager tests testing/apiserver",
            "crates/a/manager links tokio",
            "crates/console -> crates/b/core",
            "testing/a/lab -> crates/a/manager",
            "testing/a/lab tests crates/cli",
            "testing/velero tests testing/apiserver",
            "testing/sim -> testing/detshim",
            "testing/bin/farshore-sim -> testing/a/sim",
        ] {
            assert_eq!(check(dependency), "");
        }
    }
}
