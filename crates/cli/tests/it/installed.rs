//! The lab as it is installed: in an empty folder, with no checkout beside it.

use farshore_needs::needs;

use crate::terminal::{Terminal, says};

#[needs(kubectl)]
#[test]
fn the_hints_and_the_written_examples_lead_to_a_failover() {
    let (mut t, printed) = Terminal::in_empty_folder(&["--all", "--dir", "lab"]);
    let mut script = Vec::new();
    for line in printed.map(Result::unwrap) {
        if line.starts_with("examples: lab/examples ") {
            break;
        }
        script.extend(line.strip_prefix("  ").map(String::from));
    }
    says(&script.join("\n"), &["-f lab/examples/ramen/1-policy.yaml"]);
    for name in ["1-zone", "2-vms", "3-protection", "4-group", "5-failover"] {
        let file = format!("lab/examples/site-recovery/{name}.yaml");
        let text = std::fs::read_to_string(t.folder().join(file)).unwrap();
        let commands = text.lines().filter_map(|line| line.strip_prefix("#   "));
        script.extend(commands.map(String::from));
    }
    says(&t.does(&script.join("\n")), &["shop-to-west condition met"]);

    assert!(t.stop_lab());
    assert!(!t.folder().join("lab").exists());
}
