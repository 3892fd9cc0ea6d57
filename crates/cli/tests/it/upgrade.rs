//! The commands, flags, exit codes, JSON output and configuration of each release. See docs/development/releases.md.

#[path = "../../../../testing/releases/recorded.rs"]
mod recorded;

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use farshore_cli::exit::Exit;
use serde_json::Value;

use crate::dr;
use crate::terminal::{Terminal, says};

type Lines = BTreeSet<String>;

/// Aliases that `--help` does not show.
const HIDDEN: [&str; 2] = ["pgctl test start --vm db01", "kubectl-dr test --vm db01"];

/// Takes the place of the terminal's folder in a recorded configuration.
const HOME: &str = "/home/user";

fn help(words: &str) -> Option<String> {
    let mut words = words.split(' ');
    let program = Path::new(env!("CARGO_BIN_EXE_pgctl")).with_file_name(words.next()?);
    let ran = Command::new(&program).args(words).arg("-h").output();
    let ran =
        ran.unwrap_or_else(|e| panic!("{}: {e}; run `cargo test --workspace`", program.display()));
    ran.status
        .success()
        .then(|| String::from_utf8(ran.stdout).unwrap())
}

/// The items of each `[<label>: a, b]` in a line of help.
fn noted<'a>(line: &'a str, label: &str) -> Vec<&'a str> {
    let (_, rest) = line.split_once(&format!("[{label}: ")).unwrap_or_default();
    let (list, _) = rest.split_once(']').unwrap_or_default();
    let items = list.split(", ").filter_map(|item| item.split('=').next());
    items.filter(|item| !item.is_empty()).collect()
}

/// A line for a command, for each of its flags, their variables and values, and the same for its subcommands.
fn describe_command(command: &str, lines: &mut Lines) {
    lines.insert(command.into());
    let (text, mut section, mut entry) = (help(command).unwrap(), "", "");
    for line in text.lines().take_while(|line| *line != "Examples:") {
        let indent = line.len() - line.trim_start().len();
        if indent == 0 {
            section = line;
            continue;
        }
        // A deeper line is the description of the entry above it.
        if indent <= 6 {
            let names = line.trim_start().split("  ").next().unwrap();
            let mut flags = names
                .split([',', ' ', '['])
                .filter(|word| word.starts_with('-'));
            lines.extend(flags.clone().map(|flag| format!("{command} {flag}")));
            entry = flags.next_back().unwrap_or(names);
            if section == "Commands:" && entry != "help" {
                describe_command(&format!("{command} {entry}"), lines);
            }
        }
        // A name that has become an alias is kept.
        for alias in [noted(line, "alias"), noted(line, "aliases")].concat() {
            match section {
                "Commands:" => describe_command(&format!("{command} {alias}"), lines),
                _ => drop(lines.insert(format!("{command} {alias}"))),
            }
        }
        for label in ["alias", "aliases", "env", "possible values"] {
            let items = noted(line, label).into_iter();
            lines.extend(items.map(|item| format!("{command} {entry} ({item})")));
        }
        // An optional list accepts all that a single required argument did.
        if let Some(name) = entry
            .strip_prefix('[')
            .and_then(|rest| rest.strip_suffix("]..."))
        {
            let values = noted(line, "possible values").into_iter();
            lines.extend(values.map(|value| format!("{command} <{name}> ({value})")));
        }
    }
}

#[test]
fn every_command_flag_and_exit_code_is_kept() {
    let mut lines = Lines::new();
    for program in ["pgctl", "tsrctl", "gather", "farshore", "kubectl-dr"] {
        describe_command(program, &mut lines);
    }
    let hidden = HIDDEN.map(String::from).into_iter();
    lines.extend(hidden.filter(|command| help(command).is_some()));
    use Exit::{Error, Interrupted, Refused, Timeout, Unreachable, Usage, Warning};
    let exits = [
        Error,
        Usage,
        Unreachable,
        Refused,
        Timeout,
        Warning,
        Interrupted,
    ];
    lines.extend(exits.map(|exit| format!("exit code {} is {exit:?}", exit as u8)));
    recorded::assert_kept("commands", &lines);
}

/// The path of every field. Of a Kubernetes object only the kind, because its fields are those of its CRD.
fn describe_json(path: &str, value: &Value, lines: &mut Lines) {
    match value {
        Value::Object(object) if object.contains_key("metadata") => {
            lines.insert(format!("{path} is a {}", value["kind"]));
        }
        Value::Object(fields) => {
            for (name, field) in fields {
                lines.insert(format!("{path}.{name}"));
                describe_json(&format!("{path}.{name}"), field, lines);
            }
        }
        Value::Array(items) => {
            for item in items {
                describe_json(&format!("{path}[]"), item, lines);
            }
        }
        _ => {}
    }
}

/// Runs commands with `-o json`, and notes their exit codes and the fields that they print.
fn run(t: &Terminal, script: &str, lines: &mut Lines) {
    for command in script.lines().map(str::trim) {
        let ran = t.shell(&format!("{command} -o json")).output().unwrap();
        println!("{command}\n{}", String::from_utf8_lossy(&ran.stderr));
        let code = ran.status.code().filter(|code| *code < 128);
        let code = code.unwrap_or_else(|| panic!("{command} was ended by a signal"));
        lines.insert(format!("{command}: exits {code}"));
        for value in serde_json::Deserializer::from_slice(&ran.stdout).into_iter() {
            describe_json(&format!("{command}: $"), &value.unwrap(), lines);
        }
    }
}

const PROTECTING: &str = "pgctl version
    tsrctl version
    tsrctl zone-credential create --zone metro --cluster east --dry-run
    tsrctl zone-credential create --zone metro --cluster east
    tsrctl zone-credential create --zone metro --cluster west
    pgctl zone create metro --primary east --dr west --wait
    pgctl zone list
    tsrctl zone-credential inspect --zone metro
    tsrctl zone-credential delete --zone metro --cluster east --yes
    pgctl protect shop/db01 shop/web01 --yes --wait
    pgctl group create shop --vm db01,web01 --wait
    pgctl status shop --wait
    pgctl group list
    pgctl group show shop
    pgctl vm list
    pgctl preview shop --to west
    pgctl failover shop --to west
    pgctl failover shop --to west --yes --wait
    pgctl failover list
    pgctl failover status shop
    pgctl test list
    pgctl explain pg/nothing
    pgctl status --no-such-flag
    pgctl config set-hub lab --kubeconfig .farshore/kubeconfig --context hub --zone metro
    pgctl config use-hub lab
    pgctl config list";

const DEGRADED: &str = "pgctl explain pr/db01
    pgctl failover shop --to east --yes --wait --timeout 1s
    tsrctl zone-credential rotate --zone metro --cluster west --grace 1s
    tsrctl zone-credential delete --zone metro --cluster east --force --yes";

#[test]
#[ignore = "an upgrade: cargo xtask verify upgrade"]
fn json_fields_and_exit_codes_are_kept_and_the_configuration_opens() {
    let (t, mut lines) = (Terminal::open(), Lines::new());
    t.does("kubectl --context east apply -f examples/site-recovery/2-vms.yaml");
    run(&t, PROTECTING, &mut lines);

    let folder = t.folder().canonicalize().unwrap().display().to_string();
    let config = t.folder().join(".pgctl/config.yaml");
    if let Some(release) = recorded::new_release() {
        let text = recorded::read(&config).replace(&folder, HOME);
        recorded::write(&release.join("pgctl-config.yaml"), &text);
    }
    for release in recorded::releases() {
        let text = recorded::read(&release.join("pgctl-config.yaml"));
        std::fs::write(&config, text.replace(HOME, &folder)).unwrap();
        // Only the configuration leads to the hub.
        let groups = t.does("KUBECONFIG=/dev/null pgctl group list");
        says(&groups, &["shop"]);
    }

    t.fault("link cut");
    t.does(
        "kubectl -n dr-metro wait --timeout=180s --for=jsonpath='{.status.phase}'=Degraded pr/db01",
    );
    run(&t, DEGRADED, &mut lines);
    t.fault("hub down");
    run(&t, "pgctl status", &mut lines);
    recorded::assert_kept("outputs", &lines);
}

const ALL_ENGINES: &str = "kubectl dr version
    kubectl dr protect database/db01 --group database --yes --wait
    kubectl dr protect namespace/shop --yes --wait
    kubectl dr protect placement/billing -n billing-ns --policy policy-5m --source east --yes --wait
    kubectl dr wait --for protected";

const AT_REST: &str = "kubectl dr status
    kubectl dr status pg/database
    kubectl dr status di/shop
    kubectl dr status drpc/billing
    kubectl dr status plan/shop
    kubectl dr status shop
    kubectl dr tree
    kubectl dr explain di/shop
    kubectl dr events pg/database
    kubectl dr check --workload pg/database --fail-on-warning
    kubectl dr check --site east --site west
    kubectl dr failover pg/database --dry-run
    kubectl dr failover di/shop --dry-run
    kubectl dr failover drpc/billing --dry-run
    kubectl dr failover plan/shop --dry-run
    kubectl dr failback di/shop --yes
    kubectl dr test drpc/billing
    kubectl dr wait di/shop --for cluster=west --timeout 1s
    pgctl readiness
    pgctl whatif --lose site east
    pgctl whatif --lose hub
    pgctl run status shop
    pgctl run start shop --mode unplanned --dry-run
    pgctl run start shop --mode planned
    pgctl run start shop --mode planned --yes
    pgctl run pause shop
    pgctl run resume shop";

const WAITING: &str = "pgctl run status shop --wait --timeout 1s
    pgctl run approve shop --wait
    pgctl run status shop
    pgctl run list
    kubectl dr wait --for protected";

/// Only a check that does not pass has the field `fix`, and at rest all pass.
const HUB_LOST: &str = "kubectl dr status
    kubectl dr check --site east --site west
    pgctl --context west recover --from east west --dry-run
    pgctl --context west recover --from east west
    pgctl --context west recover --from east west --yes";

#[test]
#[ignore = "an upgrade: cargo xtask verify upgrade"]
fn json_fields_and_exit_codes_are_kept_with_all_engines_and_a_plan() {
    let (t, mut lines) = (dr::lab(&["--all", "--transport", "direct"]), Lines::new());
    // A sync that happens to run would change the verdicts.
    t.does(
        r#"for policy in data resources; do
            kubectl -n disaster-system patch disasterpolicy $policy-every-minute --type merge -p '{"spec":{"schedule":"0 3 29 2 *"}}'
        done
        kubectl -n disaster-system patch disasterconfig east-west --type merge \
            -p '{"spec":{"dataSyncPolicy":"data-every-minute","resourceSyncPolicy":"resources-every-minute"}}'"#,
    );
    run(&t, ALL_ENGINES, &mut lines);
    t.does(
        "kubectl -n disaster-system wait di/shop --for=condition=Recoverable --timeout=5m
        kubectl -n dr-metro wait pg/database --for=condition=Recoverable --timeout=5m
        kubectl apply -f examples/plans/shop.yaml
        kubectl -n dr-plans wait recoveryplan/shop --for=condition=Ready --timeout=5m
        kubectl -n dr-plans wait recoveryplan/shop --for=condition=Copied --timeout=5m
        kubectl dr check --workload --wait",
    );
    run(&t, AT_REST, &mut lines);
    t.does("kubectl -n dr-plans wait recoveryrun --all --for=jsonpath='{.status.phase}'=WaitingForApproval --timeout=8m");
    run(&t, WAITING, &mut lines);
    t.fault("hub down");
    run(&t, HUB_LOST, &mut lines);
    recorded::assert_kept("outputs-dr", &lines);
}
