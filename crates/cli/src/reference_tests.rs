//! Generates the manual's list of commands and flags from the help texts.

use clap::{Arg, Command};

const PAGE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../docs/reference/commands.md"
);
const HEAD: &str = "<!-- Generated from the help texts. Run: UPDATE_DOCS=1 cargo test -p farshore-cli --lib reference -->

# Commands and flags

A command also takes the flags that are listed for its parents. [CLI](cli.md) has examples, permissions and exit codes.
";

fn row(arg: &Arg) -> String {
    let short = arg.get_short().map(|short| format!("`-{short}`, "));
    let mut help = arg.get_help().map(ToString::to_string).unwrap_or_default();
    let choices = arg.get_possible_values();
    let choices = Vec::from_iter(
        choices
            .iter()
            .filter(|it| !it.is_hide_set())
            .map(|it| it.get_name()),
    );
    if arg.get_action().takes_values() {
        if !choices.is_empty() {
            help += &format!(" [one of: {}]", choices.join(", "));
        }
        if let [default] = arg.get_default_values() {
            help += &format!(" [default: {}]", default.display());
        }
    }
    let help = help.replace('|', "\\|");
    format!("| {}`{arg}` | {help} |\n", short.unwrap_or_default())
}

fn section(page: &mut String, words: &str, command: &Command, parent: Option<&Command>) {
    let level = if parent.is_some() { "###" } else { "##" };
    let about = command
        .get_about()
        .map(ToString::to_string)
        .unwrap_or_default();
    *page += &format!("\n{level} {words}\n\n{about}.\n");
    let is_own = |arg: &&Arg| {
        let mut inherited = parent.into_iter().flat_map(Command::get_arguments);
        !arg.is_hide_set()
            && !["help", "version"].contains(&arg.get_id().as_str())
            && !inherited.any(|it| it.is_global_set() && it.get_id() == arg.get_id())
    };
    let rows = String::from_iter(command.get_arguments().filter(is_own).map(row));
    if !rows.is_empty() {
        *page += &format!("\n| argument | meaning |\n| --- | --- |\n{rows}");
    }
    for sub in command.get_subcommands() {
        if !sub.is_hide_set() && sub.get_name() != "help" {
            section(
                page,
                &format!("{words} {}", sub.get_name()),
                sub,
                Some(command),
            );
        }
    }
}

#[test]
fn the_page_is_current() -> std::io::Result<()> {
    let mut page = HEAD.to_owned();
    for (name, mut tool) in [
        ("kubectl dr", crate::dr::command()),
        ("pgctl", crate::pgctl::command()),
        ("tsrctl", crate::tsrctl::command()),
    ] {
        tool.build();
        section(&mut page, name, &tool, None);
    }
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(PAGE, &page)?;
    }
    assert!(
        std::fs::read_to_string(PAGE)? == page,
        "{PAGE} is out of date:\n{HEAD}"
    );
    Ok(())
}
