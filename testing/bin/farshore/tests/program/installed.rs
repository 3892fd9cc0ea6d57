//! What an installation of the program needs.

use std::process::Command;

const FARSHORE: &str = env!("CARGO_BIN_EXE_farshore");

#[test]
fn the_completion_script_knows_the_commands() {
    let mut command = Command::new(FARSHORE);
    let ran = command.args(["completion", "bash"]).output().unwrap();
    assert!(ran.status.success());
    assert!(String::from_utf8(ran.stdout).unwrap().contains("--story"));
}
