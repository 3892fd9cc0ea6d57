//! The command line of this process.

use console::Term;

use crate::output;

/// Parses it by `command`, or prints help or the mistake and exits. Help is wrapped to the terminal.
pub fn parse<T: clap::FromArgMatches>(command: clap::Command) -> T {
    let term = Term::stdout();
    let is_narrow = term.size_checked().is_some_and(|(_, width)| width < 80);
    let typed = command.next_line_help(is_narrow).try_get_matches();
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
