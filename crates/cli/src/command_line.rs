//! The start and the end of a tool: its arguments, its help and its exit code.

use std::process::ExitCode;

use console::Term;

use crate::exit::Exit;
use crate::output;

/// Parses it by `command`, or prints help or the mistake and exits. Help is wrapped to the terminal.
pub fn parse<T: clap::FromArgMatches>(command: clap::Command) -> T {
    parse_from(command, std::env::args_os())
}

/// As [`parse`], with these arguments. The first is the program's name.
pub fn parse_from<T: clap::FromArgMatches>(
    command: clap::Command,
    arguments: impl Iterator<Item = std::ffi::OsString>,
) -> T {
    let term = Term::stdout();
    let is_narrow = term.size_checked().is_some_and(|(_, width)| width < 80);
    let typed = command
        .next_line_help(is_narrow)
        .try_get_matches_from(arguments);
    typed
        .and_then(|typed| T::from_arg_matches(&typed))
        .unwrap_or_else(|error| {
            if !is_narrow || error.use_stderr() {
                error.exit()
            }
            let _ = output::print(&output::fitted(&error.to_string(), &term));
            std::process::exit(0)
        })
}

/// Prints the error, if there is one, and returns the exit code.
pub fn finish(result: anyhow::Result<()>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            output::note(&format!("error: {error:#}"));
            ExitCode::from(Exit::of(&error) as u8)
        }
    }
}

/// Adds to the help of a command, and of each subcommand, the lines of `examples` that begin with its words.
pub fn with_examples(command: clap::Command, parent: &str, examples: &str) -> clap::Command {
    let words = format!("{parent}{}", command.get_name());
    let own = examples.lines().filter(|line| {
        let rest = line.strip_prefix(words.as_str());
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
    });
    // Every start pays for this, so a subcommand searches only its parent's lines.
    let (own, parent) = (Vec::from_iter(own), format!("{words} "));
    let examples = own.join("\n");
    let command = command.mut_subcommands(|sub| with_examples(sub, &parent, &examples));
    if command.get_after_help().is_some() {
        return command;
    }
    let help = own
        .into_iter()
        .fold("Examples:".to_owned(), |all, line| all + "\n  " + line);
    command.after_help(help)
}

/// Asserts that the command and each subcommand has an example, and that each example is valid.
#[cfg(test)]
pub fn check_examples(tool: &clap::Command, command: &clap::Command) {
    let help = command.get_after_help().unwrap().to_string();
    let examples = help.lines().skip(1).take_while(|line| !line.is_empty());
    let examples = Vec::from_iter(examples);
    assert!(!examples.is_empty(), "{command} has no example");
    for example in examples {
        tool.clone()
            .try_get_matches_from(example.split_whitespace())
            .unwrap();
    }
    command
        .get_subcommands()
        .for_each(|sub| check_examples(tool, sub));
}
