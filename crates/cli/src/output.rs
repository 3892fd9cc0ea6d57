//! Results go to stdout; questions, progress and errors to stderr. Control characters are escaped here, since any text may
//! come from a user's object.

use std::io::{IsTerminal, Write};

use console::{Color, Term, measure_text_width};
use farshore_common::text::lines;
use serde::Serialize;

use crate::cluster::host;
use crate::exit::Exit;

/// Prints a result. A reader that has gone is no error: the exit code still tells the outcome.
pub fn print(text: &str) -> anyhow::Result<()> {
    write_out(&lines(text))
}

/// As [`print()`], with a colour for some lines if stdout is a terminal and `NO_COLOR` is not set.
pub fn print_colored(text: &str, color: impl Fn(&str) -> Option<Color>) -> anyhow::Result<()> {
    let paint = |line: &str| match color(line) {
        Some(color) => console::style(line).fg(color).to_string(),
        None => line.to_owned(),
    };
    write_out(&Vec::from_iter(lines(text).lines().map(paint)).join("\n"))
}

fn write_out(escaped: &str) -> anyhow::Result<()> {
    if host::print(escaped) {
        return Ok(());
    }
    match writeln!(std::io::stdout(), "{escaped}") {
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => {
            anyhow::bail!("cannot write the output: {error}")
        }
        _ => Ok(()),
    }
}

/// Prints a warning, a question or progress.
pub fn note(text: &str) {
    if host::print(&lines(text)) {
        return;
    }
    // There is nowhere left to report that this failed.
    let _ = writeln!(std::io::stderr(), "{}", fitted(text, &Term::stderr()));
}

/// Text with control characters escaped, and its lines broken between words if this is a terminal.
pub fn fitted(text: &str, term: &Term) -> String {
    let text = lines(text);
    let Some((_, width)) = term.size_checked() else {
        return text;
    };
    Vec::from_iter(text.lines().map(|line| wrapped(line, width.into()))).join("\n")
}

/// From a command on, nothing is broken: half of one, when pasted, does something else.
pub fn wrapped(line: &str, width: usize) -> String {
    let commands = ["kubectl ", "virtctl ", "pgctl ", "tsrctl "];
    let at = commands
        .iter()
        .filter_map(|command| line.find(command))
        .min();
    let (prose, command) = line.split_at(at.unwrap_or(line.len()));
    let (mut done, mut row) = (String::new(), String::new());
    for word in prose.split_inclusive(' ').chain([command]) {
        let needs = measure_text_width(word.trim_end());
        if needs > 0 && !row.trim().is_empty() && measure_text_width(&row) + needs > width {
            done += row.trim_end();
            done.push('\n');
            row = "  ".into();
        }
        row += word;
    }
    done + &row
}

/// A value as YAML, with control characters escaped.
pub fn yaml(value: &serde_json::Value) -> anyhow::Result<String> {
    Ok(match serde_saphyr::to_string(value)? {
        yaml if lines(&yaml) == yaml => yaml,
        // An escape would change an unquoted scalar. JSON is YAML too, and quotes all of them.
        _ => lines(&format!("{value:#}\n")),
    })
}

/// The form of a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    Table,
    Wide,
    Json,
    Yaml,
}

impl Format {
    /// Whether it is for a person.
    pub fn is_text(self) -> bool {
        matches!(self, Self::Table | Self::Wide)
    }

    /// The value for a script, or the text for a person.
    pub fn render(self, value: &impl Serialize, text: &str) -> anyhow::Result<String> {
        let value = serde_json::to_value(value)?;
        Ok(match self {
            Self::Table | Self::Wide => fitted(text, &Term::stdout()),
            Self::Json => format!("{value:#}"),
            Self::Yaml => yaml(&value)?.trim_end().into(),
        })
    }

    /// Prints what [`Self::render`] makes.
    pub fn print(self, value: &impl Serialize, text: &str) -> anyhow::Result<()> {
        print(&self.render(value, text)?)
    }
}

/// Prints the script that completes a tool's commands and flags.
pub fn completion(shell: clap_complete::Shell, mut tool: clap::Command) -> anyhow::Result<()> {
    // Not straight to stdout: the generator panics at a broken pipe.
    let mut script = Vec::new();
    let name = tool.get_name().to_owned();
    clap_complete::generate(shell, &mut tool, name, &mut script);
    print(&String::from_utf8_lossy(&script))
}

/// Prints the version of a tool.
pub fn version(tool: &str, format: Format) -> anyhow::Result<()> {
    let version = env!("CARGO_PKG_VERSION");
    format.print(
        &serde_json::json!({ "version": version }),
        &format!("{tool} {version}"),
    )
}

// For a command that never asks: an abort must not be delayed by a flag that its neighbours need.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Unasked {
    #[arg(short = 'y', long = "yes", hide = true)]
    _yes: bool,
}

// The flag of a command that asks before it acts.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Confirmation {
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

impl Confirmation {
    /// As [`Self::ask`], for a command that scripts run without `--yes`.
    pub fn ask_on_terminal(self, question: &str) -> anyhow::Result<()> {
        if is_attended() {
            self.ask(question)?;
        }
        Ok(())
    }

    /// Whether the user wants something other than what was typed. `--yes` confirms only what was typed, so it declines.
    pub fn offer(self, question: &str) -> anyhow::Result<bool> {
        Ok(!self.yes && is_attended() && is_answered_yes(question)?)
    }

    /// Fails with [`Exit::Refused`] unless the answer is yes, and with [`Exit::Usage`] where nobody can be asked.
    pub fn ask(self, question: &str) -> anyhow::Result<()> {
        if self.yes {
            return Ok(());
        }
        if !std::io::stdin().is_terminal() {
            return Err(Exit::Usage.because(format!("cannot ask \"{question}\" without a terminal. Nothing was changed. To confirm, add --yes")));
        }
        if !is_answered_yes(question)? {
            return Err(Exit::Refused.because("not confirmed; nothing was changed"));
        }
        Ok(())
    }
}

fn is_attended() -> bool {
    std::io::stdin().is_terminal() && std::io::stderr().is_terminal() && !host::is_present()
}

fn is_answered_yes(question: &str) -> std::io::Result<bool> {
    write!(
        std::io::stderr(),
        "{} ",
        fitted(&format!("{question} [y/N]"), &Term::stderr())
    )?;
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    Ok(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}

/// Objects as kubectl prints several.
pub fn list(items: &[impl Serialize]) -> serde_json::Value {
    serde_json::json!({ "apiVersion": "v1", "kind": "List", "items": items })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_format_prints_a_control_character_and_scripts_get_the_value() {
        for text in [
            "a\x1b]0;title\x07\r",
            "a\u{202e}b",
            "a\u{9b}2J\x7f",
            "a\nb\u{2066}",
        ] {
            let value = serde_json::json!({ "reason": text });
            let printed = |format: Format| lines(&format.render(&value, text).unwrap());
            for format in [Format::Json, Format::Yaml] {
                let read: serde_json::Value = serde_saphyr::from_str(&printed(format)).unwrap();
                assert_eq!(read, value, "{format:?}");
            }
            let shown = fitted(text, &Term::stderr());
            assert!(
                shown.chars().all(|c| c == '\n' || c.is_ascii_graphic()),
                "{shown:?}"
            );
        }
    }

    #[test]
    fn lines_break_between_words_and_never_in_a_command() {
        assert_eq!(
            super::wrapped("It has stopped. Try: pgctl failover shop --to west", 14),
            "It has\n  stopped.\n  Try:\n  pgctl failover shop --to west"
        );
    }
}
