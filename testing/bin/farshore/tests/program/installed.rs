//! The program as it is installed: in an empty folder, with no checkout beside it.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use crate::engine::Up;

const FARSHORE: &str = env!("CARGO_BIN_EXE_farshore");

#[farshore_needs::needs(kubectl)]
#[test]
fn the_hints_and_the_written_examples_lead_to_a_failover() {
    let place = tempfile::tempdir().unwrap();
    let mut up = Command::new(FARSHORE);
    up.args(["up", "--all", "--dir", "lab"]).current_dir(&place);
    let mut up = Up(up.stdout(Stdio::piped()).spawn().unwrap());
    let said = BufReader::new(up.0.stdout.take().unwrap()).lines();
    let mut script = Vec::new();
    for line in said.map(Result::unwrap) {
        if line.starts_with("examples: lab/examples ") {
            break;
        }
        script.extend(line.strip_prefix("  ").map(String::from));
    }
    let hints = script.join("\n");
    assert!(
        hints.contains("-f lab/examples/ramen/1-policy.yaml"),
        "{hints}"
    );
    for name in ["1-zone", "2-vms", "3-protection", "4-group", "5-failover"] {
        let file = format!("lab/examples/site-recovery/{name}.yaml");
        let text = std::fs::read_to_string(place.path().join(file)).unwrap();
        let commands = text.lines().filter_map(|line| line.strip_prefix("#   "));
        script.extend(commands.map(String::from));
    }
    let kubectl = std::env::var("KUBECTL").unwrap_or("kubectl".into());
    let script = script
        .join("\n")
        .replace("kubectl ", &format!("{kubectl} "));
    let mut shell = Command::new("sh");
    shell.args(["-ec", &script]).current_dir(&place);
    let ran = shell.env("HOME", place.path()).output().unwrap();
    let out = String::from_utf8_lossy(&[ran.stdout, ran.stderr].concat()).into_owned();
    assert!(ran.status.success(), "{script}\n{out}");
    assert!(out.contains("shop-to-west condition met"), "{out}");

    up.signal("-TERM");
    assert!(up.0.wait().unwrap().success());
    assert!(!place.path().join("lab").exists());
}

#[test]
fn the_completion_script_knows_the_commands() {
    let mut command = Command::new(FARSHORE);
    let ran = command.args(["completion", "bash"]).output().unwrap();
    assert!(ran.status.success());
    assert!(String::from_utf8(ran.stdout).unwrap().contains("--story"));
}
