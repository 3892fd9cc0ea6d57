//! The pages "A site is lost" and "A lost site returns", with all engines under one plan, and without the hub.

use farshore_needs::needs;

use crate::reader::Reader;
use crate::terminal::{Running, Terminal, says};

pub const PAGES: [&str; 2] = ["docs/a-site-is-lost.md", "docs/a-site-returns.md"];
/// Its output is that of a working hub, so the test of plans follows it.
pub const SEE_WHAT_IS_DOWN: &str = "docs/a-site-is-lost.md#1. See what is down";
/// A plan's failback makes this step needless, so the test of Testudo alone follows it.
pub const PROTECT_AGAIN: &str = "docs/a-site-returns.md#5. Protect Testudo's applications again";
pub const NO_SCHEDULED_SYNCS: &str = r#"kubectl -n disaster-system patch disasterpolicy shop-data shop-resources --type merge -p '{"spec":{"schedule":"@every 8760h"}}'"#;
const COLUMNS: usize = 80;

/// Repeats a check for at most five minutes.
pub fn until(t: &Terminal, check: &str) {
    t.does(&format!(
        "n=0; until {check}; do test $((n += 1)) -lt 150; sleep 2; done"
    ));
}

/// What a command leaves on the screen of a user who answers yes. A dumb terminal gets progress as lines with the time, which
/// any other draws in place and erases.
fn typed(t: &Terminal, command: &str) -> String {
    let command = format!("stty cols {COLUMNS} rows 50; {command}");
    let out = t.does(&format!(
        "echo y | NO_COLOR=1 TERM=dumb SHELL=/bin/sh script -qec '{command}' /dev/null"
    ));
    println!("{command}{out}");
    // The answer was typed ahead, so its echo comes first, and no line break follows the question.
    let (out, mut is_progress) = (out.replace("[y/N] ", "[y/N]\n"), false);
    let stays = |line: &&str| {
        let first = line.split(' ').next().unwrap();
        is_progress =
            first.parse::<jiff::Timestamp>().is_ok() || (is_progress && line.starts_with(' '));
        !is_progress && *line != "y"
    };
    Vec::from_iter(out.lines().filter(stays)).join("\n")
}

/// The pages switch to the context `west`. This test passes it as a flag, which each proposed command must then repeat.
fn with_context(block: &str) -> String {
    block
        .replace("kubectl config use-context west\n", "")
        .replace("kubectl dr ", "kubectl dr --context west ")
}

fn last_line_of_status(t: &Terminal) -> String {
    let out = t.does("kubectl dr --context west status");
    out.lines().last().unwrap().into()
}

/// Runs a command that waits for a plan, and approves in a second terminal.
fn approved(t: &Terminal, command: &str, approve: &str) -> [String; 2] {
    std::thread::scope(|scope| {
        let run = scope.spawn(|| typed(t, command));
        let watch =
            "kubectl --context west -n dr-plans get recoveryruns --watch --request-timeout=10m >&2";
        Running::start(t, watch).says("WaitingForApproval");
        says(
            &t.does("kubectl dr --context west run list"),
            &["Waiting for approval"],
        );
        says(&last_line_of_status(t), &["run approve"]);
        let approval = typed(t, approve);
        [run.join().unwrap(), approval]
    })
}

fn the_old_hub_returns_and_is_removed(t: &Terminal) {
    t.fault("hub up");
    let mut page = Reader::of(t, &["docs/operations/losing-the-hub.md#Remove the old hub"]);
    let status = page.take("status");
    until(
        t,
        &format!("test $({} | grep -c 'Taken over') = 3", status.trim()),
    );
    page.printed(&status, &t.does(&status));
    says(
        &t.exits(4, "pgctl recover --from east west --yes"),
        &["Site Recovery objects of an earlier hub"],
    );
    page.follow("delete namespace", &[]);
    page.finish();
}

#[needs(kubectl, script)]
#[test]
fn from_the_loss_of_hub_and_site_to_the_failback_in_8_commands_and_900_words() {
    let t = &Terminal::open_with(&["--all"]);
    let mut setup = Reader::of(t, &[crate::quickstart::PLAN]);
    setup.follow("workloads-hub.yaml", &[]);
    // A sync that the loss interrupts has a warning of its own, so the count would depend on the time of day.
    t.does(NO_SCHEDULED_SYNCS);
    setup.follow("plans/shop.yaml", &[]);
    t.does("kubectl -n dr-plans wait recoveryplan/shop --for=condition=Copied --timeout=2m");
    until(t, crate::lost_hub::BOTH_SYNCS_ARE_COPIED);
    until(
        t,
        "pgctl --context west recover --from west --dry-run -o json | grep -q '\"billing-0\"'",
    );
    t.fault("east down");
    t.fault("hub down");
    says(&t.exits(3, "pgctl recover --from west"), &["--context"]);
    t.exits(3, "pgctl --context west recover --from east");
    says(
        &t.exits(2, "pgctl --context west recover --from west"),
        &["--yes"],
    );
    t.does("pgctl --context west recover --from west --dry-run");
    says(
        &t.does("kubectl --context west get pz -A"),
        &["No resources"],
    );

    let mut lost = Reader::of(t, &PAGES[..1]).without(&[SEE_WHAT_IS_DOWN]);
    let mut returns = Reader::of(t, &PAGES[1..]).without(&[PROTECT_AGAIN]);
    let lost_blocks = ["recover", "failover", "approve"].map(|words| lost.take(words));
    let return_blocks = ["recover", "status", "failback"].map(|words| returns.take(words));
    let [recover, fail_over, approve] = lost_blocks.each_ref().map(|it| with_context(it));
    let [rejoin, status, fail_back] = return_blocks.each_ref().map(|it| with_context(it));

    let mut screens = vec![typed(t, &status), typed(t, &recover)];
    says(&screens[0], &[recover.trim()]);
    says(&screens[1], &[fail_over.trim(), rejoin.trim()]);
    says(&screens[1], &["Revoke the old hub's DNS key"]);
    says(&t.does(&status), &[fail_over.trim()]);
    says(
        &t.does("kubectl --context west get vmi -A"),
        &["No resources"],
    );
    for command in ["check", "explain database"] {
        let (_, out) = t.types(&format!("kubectl dr {command} --context west"));
        assert!(
            out.contains("kubectl --context west -n") && !out.contains("kubectl -n"),
            "{out}"
        );
    }
    let without_plan = t.does(&fail_over.replace("--wait", "--ignore-recovery-plans --dry-run"));
    assert!(!without_plan.contains("Secret"), "{without_plan}");
    screens.extend(approved(t, &fail_over, &approve));
    says(&last_line_of_status(t), &[rejoin.trim()]);

    t.fault("east up");
    screens.push(typed(t, &rejoin));
    t.does("kubectl dr --context west wait database billing");
    until(t, &fail_back.trim().replace("--wait", "--dry-run"));
    until(
        t,
        "kubectl --context west get di -A -o json | grep -q ExpectedRoleMatched",
    );
    screens.push(typed(t, &status));
    screens.extend(approved(t, &fail_back, &approve));
    t.does("kubectl dr --context west wait --for cluster=east");
    the_old_hub_returns_and_is_removed(t);
    assert!(
        !t.types("pgctl --context west whatif --lose link")
            .1
            .contains("pg/trilio")
    );
    t.does("kubectl --context east -n database wait --for=condition=Ready vm/db01 --timeout=2m");

    for (mut page, blocks, screens) in [
        (lost, lost_blocks, &screens[1..4]),
        (returns, return_blocks, &screens[4..7]),
    ] {
        for (block, screen) in blocks.iter().zip(screens) {
            let screen = screen.replace("dr --context west ", "dr ");
            page.printed(block, &screen.replace("[y/N]\n", "[y/N] "));
        }
        page.finish();
    }

    let all = screens.join("\n");
    let words = all.split_whitespace().count();
    println!("{} commands, {words} words", screens.len());
    assert!(screens.len() <= 8 && words <= 900);
    assert!(!all.contains("pgctl") && !all.contains("Secret"), "{all}");
    for line in all.lines().filter(|line| !line.contains("kubectl ")) {
        assert!(line.chars().count() <= COLUMNS, "{line}");
    }
}
