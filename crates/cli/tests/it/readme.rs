//! The README's second terminal: every command that it prints is run, with the real kubectl against
//! the real binary.

use farshore_needs::needs;

use crate::terminal::{Terminal, commands_of_the_readme, on_tty, page};

#[needs(kubectl, script)]
#[test]
fn the_commands_of_the_readme_work_as_they_stand() {
    let terminal = Terminal::open();
    let commands = commands_of_the_readme();
    assert!(commands.len() >= 12, "{commands:?}");
    for command in &commands {
        let out = terminal.does(command);
        if command.contains("get pz,pr,pg,fr,rgs") {
            for word in ["Ready", "Protected", "running", "Compliant"] {
                assert!(out.contains(word), "{word} is missing:\n{out}");
            }
        }
    }

    let readme = page("README.md");
    let ours = readme
        .lines()
        .filter_map(|line| line.strip_prefix("target/release/pgctl "));
    terminal.does("pgctl status --wait");
    let told: String = ours
        .map(|words| terminal.does(&on_tty(100, "y", &format!("pgctl {words}"))))
        .collect();
    assert!(told.contains("Completed"), "{told}");

    terminal.does("pgctl status --wait");
    terminal.does("pgctl failback shop --yes --wait");
    terminal.does("pgctl status --wait");
    terminal.fault("east down");
    let mut quoted = readme.split('`');
    terminal.does(
        quoted
            .find(|command| command.contains("7-site-lost"))
            .unwrap(),
    );
    terminal.does(
        "kubectl --context west -n shop wait --for=condition=Ready vm/db01 vm/web01 --timeout=300s",
    );
    assert!(terminal.close());
}
