//! The README's second terminal: every command that it prints is run, with the real kubectl against
//! the real binary.

use crate::terminal::{Terminal, blocks, commands_of_the_readme, page};

#[test]
fn the_commands_of_the_readme_work_as_they_stand() {
    let Some(terminal) = Terminal::open() else {
        return;
    };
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

    // The credential that the documentation makes does what a zone needs, and nothing else.
    let page = page("docs/site-recovery/credentials.md");
    let blocks = blocks(&page);
    terminal.does(blocks[0]);
    terminal.does("kubectl --kubeconfig zone-east.kubeconfig get nodes");
    let (done, out) =
        terminal.types("kubectl --kubeconfig zone-east.kubeconfig -n shop get configmaps");
    assert!(!done && out.contains("forbidden"), "{out}");
    terminal.does(blocks[1]);
    assert!(
        !terminal.folder().join("zone-east.kubeconfig").exists(),
        "the token is left in a file"
    );
    terminal.does("kubectl -n dr-metro wait --for=condition=Ready protectionzone/metro");
    assert!(terminal.close());
}
