//! `cargo xtask verify` and `soak`: the checks that are too slow for `.ci/run`. Each part runs alone, and none is cut short.

mod install;
mod part;
mod platforms;
mod shell;
mod soak;
mod verify;

use std::time::Instant;

use anyhow::{bail, ensure};

use part::Part;
use shell::Shell;

/// A list of parts.
#[derive(Clone, Copy)]
pub enum Suite {
    /// Meant for one run.
    Verify,
    /// Hours, in parts of up to one.
    Soak,
}

impl Suite {
    fn parts(self) -> &'static [Part] {
        match self {
            Self::Verify => verify::PARTS,
            Self::Soak => soak::PARTS,
        }
    }

    /// The part of this name, or those whose names are `name/…`.
    fn named(self, name: &str) -> Vec<&'static Part> {
        let has_name = |part: &&Part| part.name == name || part.group() == name;
        self.parts().iter().filter(has_name).collect()
    }
}

/// Runs the named parts, or all. A failure does not keep the other parts from running.
pub fn run(suite: Suite, arguments: &[String]) -> anyhow::Result<()> {
    if arguments == ["--list"] {
        for part in suite.parts() {
            println!("{:26} {}", part.name, part.about);
        }
        return Ok(());
    }
    let (mut passed, mut failed, mut skipped) = (0, 0, 0);
    let mut summary = Vec::new();
    for part in select(suite, arguments)? {
        #[expect(clippy::disallowed_methods, reason = "a suite runs in real time")]
        let start = Instant::now();
        println!("\n=== {}", part.name);
        let (count, result) = match part.peer.and_then(missing) {
            Some(why) if arguments.is_empty() => (&mut skipped, format!("skipped: {why}")),
            Some(why) => (&mut failed, format!("FAILED: {why}")),
            None => match Shell::with(part.tools).and_then(|mut shell| (part.run)(&mut shell)) {
                Ok(()) => (&mut passed, "ok".into()),
                Err(error) => (&mut failed, format!("FAILED: {error:#}")),
            },
        };
        *count += 1;
        let seconds = start.elapsed().as_secs();
        summary.push(format!("{seconds:5} s  {:26} {result}", part.name));
    }
    println!("\n=== summary\n{}", summary.join("\n"));
    println!("{passed} passed, {failed} failed, {skipped} skipped");
    ensure!(failed == 0, "verification failed");
    Ok(())
}

/// Why a peer is not there.
fn missing(peer: &str) -> Option<String> {
    let (variable, file) = peer.split_once('/').unwrap_or((peer, ""));
    let Some(folder) = std::env::var_os(variable).filter(|value| !value.is_empty()) else {
        return Some(format!("{variable} is not set"));
    };
    let lacks = !file.is_empty() && !std::path::Path::new(&folder).join(file).is_file();
    lacks.then(|| format!("{variable} has no {file}"))
}

/// A name that the suite lacks is taken from the other. A misspelt one is refused before anything runs.
fn select(suite: Suite, names: &[String]) -> anyhow::Result<Vec<&'static Part>> {
    if names.is_empty() {
        return Ok(suite.parts().iter().collect());
    }
    let mut all = Vec::new();
    for name in names {
        let mut found = [suite, Suite::Verify, Suite::Soak].map(|it| it.named(name));
        match found.iter_mut().find(|parts| !parts.is_empty()) {
            Some(parts) => all.append(parts),
            None => bail!(
                "unknown part {name:?}. Run: cargo xtask verify --list; cargo xtask soak --list"
            ),
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(suite: Suite, name: &str) -> Vec<&'static str> {
        let parts = select(suite, &[name.into()]).unwrap();
        parts.iter().map(|part| part.name).collect()
    }

    #[test]
    fn no_name_selects_every_part_and_an_unknown_one_none() {
        assert_eq!(select(Suite::Soak, &[]).unwrap().len(), soak::PARTS.len());
        assert!(select(Suite::Verify, &["seeds".into(), "sedes".into()]).is_err());
    }

    #[test]
    fn a_name_selects_from_its_own_suite_first() {
        assert_eq!(selected(Suite::Verify, "seeds"), ["seeds"]);
        let seeds = ["seeds/site-recovery", "seeds/others"];
        assert_eq!(selected(Suite::Soak, "seeds"), seeds);
        assert_eq!(selected(Suite::Verify, "bed/slow"), ["bed/slow"]);
        assert_eq!(selected(Suite::Verify, "bed").len(), 12);
        assert_eq!(selected(Suite::Verify, "bed-testudo").len(), 3);
    }

    #[test]
    fn every_part_of_the_last_release_is_still_known_to_verify() {
        let released = "differential scenarios upstream-crds velero crash-points seeds mutations browser demos e2e-drbd \
            volumes monitoring upgrade install licenses dist bed bed-testudo bed-ramen";
        for name in released.split(' ') {
            assert!(select(Suite::Verify, &[name.into()]).is_ok(), "{name}");
        }
    }

    #[test]
    fn a_peer_is_missing_without_its_variable_or_its_file() {
        assert_eq!(missing("CARGO_MANIFEST_DIR/Cargo.toml"), None);
        assert_eq!(
            missing("CARGO_MANIFEST_DIR/velero").unwrap(),
            "CARGO_MANIFEST_DIR has no velero"
        );
        assert_eq!(
            missing("NO_SUCH_PEERS/velero").unwrap(),
            "NO_SUCH_PEERS is not set"
        );
    }

    #[test]
    fn the_docs_describe_every_part() {
        let page = crate::repo::root().join("docs/development/testing.md");
        let page = std::fs::read_to_string(page).unwrap();
        for name in verify::PARTS.iter().chain(soak::PARTS).map(Part::group) {
            assert!(page.contains(&format!("\n| `{name}` |")), "{name}");
        }
    }
}
