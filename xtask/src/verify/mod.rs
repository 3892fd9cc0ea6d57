//! `cargo xtask verify`: the checks that are too slow for `.ci/run`. Each part runs alone, and none is cut short.

mod install;
mod parts;
mod shell;

use anyhow::bail;

use parts::PARTS;
use shell::Shell;

/// A group of checks.
struct Part {
    name: &'static str,
    about: &'static str,
    /// Arguments of `hack/tools`.
    tools: &'static [&'static str],
    /// A variable that must name the files of a peer which no package provides. `VARIABLE/file` asks for that file too.
    peer: Option<&'static str>,
    run: fn(&mut Shell) -> anyhow::Result<()>,
}

/// Runs the named parts, or all. A failure does not keep the other parts from running.
pub fn run(arguments: &[String]) -> anyhow::Result<()> {
    if arguments == ["--list"] {
        for part in PARTS {
            println!("{:14} {}", part.name, part.about);
        }
        return Ok(());
    }
    let (mut passed, mut failed, mut skipped) = (0, 0, 0);
    let mut summary = Vec::new();
    for part in select(arguments)? {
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
        summary.push(format!("{:14} {result}", part.name));
    }
    println!("\n=== summary\n{}", summary.join("\n"));
    println!("{passed} passed, {failed} failed, {skipped} skipped");
    if failed > 0 {
        bail!("verification failed");
    }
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

/// A misspelt name is refused before anything runs.
fn select(names: &[String]) -> anyhow::Result<Vec<&'static Part>> {
    if names.is_empty() {
        return Ok(PARTS.iter().collect());
    }
    let find = |name: &String| match PARTS.iter().find(|part| part.name == name) {
        Some(part) => Ok(part),
        None => bail!("unknown part {name:?}. Run: cargo xtask verify --list"),
    };
    names.iter().map(find).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_selects_every_part_and_an_unknown_one_none() {
        assert_eq!(select(&[]).unwrap().len(), PARTS.len());
        assert_eq!(select(&["seeds".into()]).unwrap()[0].name, "seeds");
        assert!(select(&["seeds".into(), "sedes".into()]).is_err());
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
        for Part { name, .. } in PARTS {
            assert!(page.contains(&format!("\n| `{name}` |")), "{name}");
        }
    }
}
