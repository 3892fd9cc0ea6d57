//! `kubectl dr check --link` and its page. The same lab serves Site Recovery's guides that need one VM and no failover.

use farshore_needs::needs;

use crate::quickstart;
use crate::reader::Reader;
use crate::terminal::{Terminal, says};

#[needs(kubectl, script)]
#[test]
fn the_link_is_measured_and_a_protected_vm_is_changed_and_maintained() {
    let terminal = Terminal::open();
    Reader::of(&terminal, &[quickstart::PAGE]).follow("1-zone.yaml", &[]);
    terminal.does("kubectl apply --context east -f examples/site-recovery/2-vms.yaml");
    terminal.does("kubectl -n dr-metro wait --for=condition=LinkHealthy pz/metro --timeout=120s");
    // The preview has a downtime only for a VM that runs.
    terminal.does("kubectl --context east -n shop wait --for=condition=Ready vm/db01 --timeout=2m");
    let check = "kubectl dr check --site east --site west --link";
    for (command, words) in [
        ("kubectl dr check --link", "both clusters"),
        (&format!("{check} --pre"), "cannot be used with"),
        (&format!("{check}=north-1"), "available: east/east-1"),
    ] {
        says(&terminal.exits(2, command), &[words]);
    }

    let mut page = Reader::of(&terminal, &["docs/site-recovery/link.md"]);
    page.follow("--link", &["all 1001 free ports", "MTU 1500", "0 failed"]);
    page.follow("protect", &["at 100 MiB/s (the link's throughput"]);
    page.finish();

    protect_by_label(&terminal);
    maintain_the_replicas(&terminal);
    change_the_vm(&terminal);

    // Turning TLS off restarts the agents, and one that is stopped while it measures has no result.
    for site in ["east", "west"] {
        terminal.does(&format!(
            "kubectl --context {site} -n trilio-site-recovery-system rollout status daemonset --timeout=3m"
        ));
    }
    terminal.fault("link cut");
    says(
        &terminal.exits(1, &format!("{check}=east-1,west-2 -o json")),
        &["link-ports", "no port is reachable", "Allow TCP 700"],
    );
    assert!(terminal.close());
}

/// Leaves db01 in the group shop, with its standby on west-1, and web01 unprotected.
fn protect_by_label(terminal: &Terminal) {
    let mut page = Reader::of(terminal, &["docs/site-recovery/protect-many.md"]);
    page.follow("label vm", &[]);
    page.follow("--dry-run", &["1 to protect", "Longest downtime"]);
    for (code, words) in [
        (2, "--all"),
        (2, "-n shop -l tier=gold"),
        (2, "-n shop --all db01 --yes"),
        (2, "-n shop -l 'tier in gold' --yes"),
        (1, "-n shop -l tier=none --yes"),
        (2, "-n shop --all --follow --yes"),
        (2, "shop/db01 --group shop --follow --yes"),
        (2, "-n shop --all --restart now --yes"),
        (
            2,
            "-n shop --all --group shop --follow --restart window --yes",
        ),
    ] {
        terminal.exits(code, &format!("kubectl dr protect {words}"));
    }
    for flags in ["--follow --dry-run", "--yes"] {
        let long = format!("-n shop --all --group {} {flags}", "g".repeat(64));
        let refusal = terminal.exits(4, &format!("kubectl dr protect {long}"));
        says(&refusal, &["at most 63 characters"]);
    }
    let protect = page.take("--group shop --wait");
    terminal.does(&protect.replace("--wait", "--target-node west-1 --yes --wait"));
    says(&terminal.does(&protect), &["0 to protect, 1 already"]);
    let other = "kubectl dr protect -n shop -l tier=gold --group other --follow --dry-run";
    says(
        &terminal.exits(4, other),
        &["belongs to ProtectionGroup shop"],
    );
    let modes = "kubectl -n dr-metro get pr -o jsonpath='{.items[*].spec.syncMode}'";
    assert_eq!(terminal.does(modes), "Online");
    page.confirm("--timeout 96h", &["1 of 1 VMs protected"]);
    page.follow("group show", &["Rule for the VMs with tier=gold in shop"]);
    page.confirm("--restart window", &["replaces the rule", "changed"]);
    let rule = "kubectl dr protect -l tier=gold --group shop --follow --yes";
    says(
        &terminal.exits(4, &format!("{rule} -n crm")),
        &["--replace"],
    );
    terminal.does(&format!(
        "{rule} --namespaces shop,crm --start-order tier=db"
    ));
    says(
        &terminal.does("kubectl dr group show shop"),
        &["in crm, shop", "tier=db, then all others"],
    );
    terminal.does(&format!("{rule} -n shop --replace"));
    page.follow("kind: ProtectionGroup", &[]);
    page.follow("patch protectiongroup", &[]);
    let members =
        "kubectl -n dr-metro get pg shop -o jsonpath='{.spec.members[*].protectionRequestRef}'";
    assert_eq!(terminal.does(members), "db01");
    page.finish();
}

fn maintain_the_replicas(terminal: &Terminal) {
    let mut pages = Reader::of(
        terminal,
        &[
            "docs/site-recovery/verify.md",
            "docs/site-recovery/pause.md",
            "docs/site-recovery/sync-speed.md",
            "docs/site-recovery/drain.md",
            "docs/site-recovery/move.md",
        ],
    );
    pages.follow("verify=true", &[]);
    pages.follow(r#""paused":true"#, &[]);
    pages.follow(r#""paused":false"#, &[]);
    pages.follow("syncBudgetKiBps", &["patched"]);
    pages.follow("xxhash64", &["patched"]);
    pages.follow("drain west-1", &[]);
    // A real maintenance lasts long enough for the hub to notice it.
    terminal
        .does("kubectl -n dr-metro wait --for=condition=StandbyNodeDrained pr/db01 --timeout=3m");
    pages.follow("uncordon", &[]);
    pages.confirm("--within-site", &["west-2"]);
    pages.finish();
}

fn change_the_vm(terminal: &Terminal) {
    let mut pages = Reader::of(
        terminal,
        &[
            "docs/site-recovery/gitops.md#Apply the original manifest",
            "docs/site-recovery/edit.md#Make a change",
            "docs/site-recovery/dependencies.md",
            "docs/site-recovery/strict-mode.md",
            "docs/site-recovery/disks.md",
            "docs/site-recovery/tls.md",
        ],
    );
    pages.follow("--server-side", &["db01-root-drbd db01-data-drbd"]);
    pages.follow("2Gi", &[]);
    pages.follow("create service", &[]);
    pages.follow("service/db", &[]);

    pages.follow("kind: PersistentVolumeClaim", &[]);
    pages.follow("syncPercent", &[]);
    pages.follow("patch pvc", &[]);
    pages.follow(r#""remove""#, &[]);
    terminal.does("kubectl --context west -n shop wait --for=delete pvc/db01-logs --timeout=3m");

    pages.follow(r#""strict":true"#, &[]);
    pages.follow("allow-single-site", &[]);
    pages.follow("condition=Encrypted", &[]);
    pages.follow(r#""tls":false"#, &[]);
    let preview = terminal.does("kubectl dr protect shop/web01 --dry-run 2>&1");
    says(&preview, &["clear text"]);
    pages.finish();
}
