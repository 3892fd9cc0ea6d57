//! Runs other programs. An error names the command.

use std::ffi::OsStr;
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};

/// Shows a command and runs it.
pub fn run(command: &mut Command) -> anyhow::Result<()> {
    let shown = show(command);
    println!("$ {shown}");
    let status = command.status();
    let status = status.with_context(|| format!("starting `{shown}`"))?;
    ensure!(status.success(), "`{shown}` ended with {status}");
    Ok(())
}

/// Runs all, also after one has failed.
pub fn run_each(commands: impl IntoIterator<Item = Command>) -> anyhow::Result<()> {
    let errors = commands.into_iter().filter_map(|mut c| run(&mut c).err());
    let errors = Vec::from_iter(errors.map(|error| format!("{error:#}")));
    ensure!(errors.is_empty(), "{}", errors.join("; "));
    Ok(())
}

/// What a command prints, without the last line break.
pub fn output(command: &mut Command) -> anyhow::Result<String> {
    let shown = show(command);
    let ran = command.stderr(Stdio::inherit()).output();
    let ran = ran.with_context(|| format!("starting `{shown}`"))?;
    ensure!(ran.status.success(), "`{shown}` ended with {}", ran.status);
    Ok(String::from_utf8(ran.stdout)?.trim_end().into())
}

fn show(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    Vec::from_iter(words.map(OsStr::to_string_lossy)).join(" ")
}
