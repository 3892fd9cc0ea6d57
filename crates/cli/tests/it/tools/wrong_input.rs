//! What goes wrong around pgctl: each ends with a sentence that says what to do, and an exit code.

use farshore_needs::needs;
use serde_json::Value;

use crate::terminal::{Running, Terminal, on_tty, says};

#[needs(kubectl, script)]
#[test]
fn wrong_input_gets_a_sentence_and_an_exit_code() {
    let t = Terminal::open();
    let zone = "pgctl deployment create metro --primary east --dr west --wait";
    says(&t.exits(1, "pgctl status"), &["no zone", "zone create"]);
    says(&t.exits(4, zone), &["tsrctl zone-credential create"]);
    t.does(&format!(
        "kubectl --context east apply -f examples/site-recovery/2-vms.yaml
        tsrctl zone-credential create --zone metro --cluster east
        tsrctl zone-credential create --zone metro --cluster west
        {zone}
        pgctl protect db01 -n shop --zone metro --online --wait
        pgctl group create shop --vm db01
        pgctl status --wait"
    ));
    mistakes(&t);
    a_read_only_user(&t);
    a_narrow_terminal_and_a_broken_pipe(&t);
    a_revoked_token_of_the_zone(&t);
    assert_eq!(
        t.does("kubectl -n dr-metro get fr -o name"),
        "",
        "what was refused has made a request"
    );
    waits_that_end_badly(&t);
    assert!(t.close());
}

fn mistakes(t: &Terminal) {
    says(
        &t.exits(4, "kubectl dr protect shop/web01 --target-node west1"),
        &["Cluster west has no node west1", "Nothing was changed"],
    );
    says(
        &t.exits(4, "kubectl dr test shop --vms db1 --dry-run"),
        &["did you mean db01?"],
    );
    for (code, command, words) in [
        (1, "status --context east", "with --context"),
        (2, "status --context north", "get-contexts"),
        (2, "status --kubeconfig nowhere", "no usable kubeconfig"),
        (2, "status --hub nowhere", "config list"),
        (
            2,
            "config set-hub a --config .farshore/kubeconfig",
            "not a pgctl configuration",
        ),
        (2, "status ../secrets", "a name consists of"),
        (1, "status --zone metor", "zone list"),
        (1, "status --zone metor", "did you mean metro?"),
        (2, "status --context hbu", "did you mean hub?"),
        (1, "preview shoe --to west", "did you mean shop?"),
        (1, "explain vm/db1", "did you mean shop/db01?"),
        (4, "protect shpo/web01 --dry-run", "did you mean shop?"),
        (4, "protect shop/web1 --dry-run", "did you mean web01?"),
        (
            4,
            "protect shop/web01 --target-node west1 --dry-run",
            "did you mean west-1?",
        ),
        (
            4,
            "protect shop/web01 --policy none --dry-run",
            "no DRBDReplicationPolicy none",
        ),
        (2, "test start shop --ttl 1M", "ambiguous"),
        (1, "events shoe", "available: shop"),
        (1, "failover shoe --to west", "available: shop"),
        (2, "failover shop --to north", "available: east"),
        (4, "failover shop --to east --yes", "already"),
        (2, "failover shop --to west", "--yes"),
        (
            4,
            "failover shop --to west --budget 5s --yes",
            "--budget must be between 1m and 24h",
        ),
        (
            4,
            "test start shop --ttl 30d",
            "--ttl must be between 1m and 7d",
        ),
        (4, "failback shop --yes", "Choose the target yourself"),
        (2, "protect web01", "NAMESPACE/web01"),
        (0, "protect shop/db01", "unchanged"),
        (1, "protect elsewhere/db01 --wait", "cannot be protected"),
        (2, "protect shop/web01 --reuse-standby --yes", "--source"),
        (
            2,
            "protect shop/web01 --reuse-standby --source west",
            "--yes",
        ),
        (
            4,
            "protect elsewhere/db01 --reuse-standby --source east --yes",
            "created without --reuse-standby",
        ),
        (2, "unprotect elsewhere/db01", "Zone metro on hub"),
        (2, "config set-hub a -n dr-metro", "with --zone"),
        (2, "unprotect db01 --yes", "is ambiguous"),
        (0, "unprotect elsewhere/db01 --yes --wait", "deleted"),
        (
            4,
            "unprotect db01 --yes --context hub",
            "kubectl dr --context hub group delete shop",
        ),
        (2, "group stop shop", "--yes"),
        (1, "status --context east --zone metro", "with --context"),
        (4, "group remove shop --vm db01", "group delete"),
        (4, "group start shop --cluster west", "only a failover"),
        (4, "zone delete metro --yes", "still protects shop/db01"),
        (
            4,
            "split-brain resolve db01 --keep west --yes",
            "not in split brain",
        ),
        (2, "vm replace-node db01", "add --yes"),
        (
            2,
            "vm replace-node db01 --side north --yes",
            "has no cluster north",
        ),
        // The hub that is in use is really the one that is asked, unless a flag names another.
        (0, "config set-cluster quorum --context east", "the default"),
        (1, "status", "with --context"),
        (0, "status --context hub", "Compliant"),
        (0, "config delete-hub quorum", "deleted"),
    ] {
        says(&t.exits(code, &format!("pgctl {command}")), &[words]);
    }
    says(
        &t.exits(4, &on_tty(80, "n", "pgctl failover shop --to west")),
        &["nothing was changed"],
    );
}

fn a_read_only_user(t: &Terminal) {
    t.does(
        "kubectl -n dr-metro create serviceaccount viewer
        kubectl -n dr-metro create role viewer --verb=get,list --resource=pz,pg,pr,fr,rgs,secrets
        kubectl -n dr-metro create rolebinding viewer --role=viewer --serviceaccount=dr-metro:viewer
        kubectl config set-credentials viewer --token=$(kubectl -n dr-metro create token viewer)
        kubectl config set-context viewer --cluster=hub --user=viewer",
    );
    let viewer =
        |code, command: &str| t.exits(code, &format!("{command} --context viewer --zone metro"));
    says(&t.exits(4, "pgctl status --context viewer"), &["--zone"]);
    says(&viewer(0, "pgctl status"), &["Compliant"]);
    for command in [
        "pgctl failover shop --to west --yes",
        "pgctl group stop shop --yes",
        "tsrctl zone-credential rotate --cluster east",
    ] {
        says(&viewer(4, command), &["Ask an administrator of the hub"]);
    }
    t.does("kubectl -n dr-metro create role viewer --verb=get,list --resource=pz,pg,pr,fr,rgs,testfailovers,leases --dry-run=client -o yaml | kubectl replace -f -");
    let out = viewer(0, "pgctl explain pg/shop");
    assert!(
        out.contains("(403 Forbidden)") && !out.contains("Status {"),
        "{out}"
    );
    t.does("kubectl config set-credentials viewer --token=revoked");
    says(&viewer(4, "pgctl status"), &["expired", "Log in again"]);
}

fn a_revoked_token_of_the_zone(t: &Terminal) {
    t.does(
        "kubectl --context west -n site-recovery-access delete secrets --all
        kubectl -n dr-metro wait --for=condition=Reachable=False rgs --all --timeout=120s",
    );
    says(&t.does("pgctl status"), &["401", "explain pg/shop"]);
    says(
        &t.does("pgctl explain pg/shop"),
        &["renew site-recovery --site west"],
    );
    let repair =
        "tsrctl zone-credential rotate --zone metro --cluster west --source-context west --grace 0";
    says(&t.does(repair), &["10s more"]);
    t.does("pgctl status --wait");
}

fn a_narrow_terminal_and_a_broken_pipe(t: &Terminal) {
    let out = t.does(&on_tty(
        40,
        "n",
        "pgctl preview shop --to west; pgctl status shop; pgctl vm list; pgctl group list; pgctl events --help",
    ));
    says(&out, &["shop/db01", "Compliant"]);
    assert!(out.lines().all(|line| line.len() <= 40), "{out}");

    for (code, command) in [
        (0, "pgctl status"),
        (0, "pgctl status --watch"),
        (0, "tsrctl completion zsh"),
        (1, "pgctl status shoe"),
    ] {
        let (_, pipe) = std::io::pipe().unwrap();
        let ended = t
            .shell(command)
            .stderr(pipe.try_clone().unwrap())
            .stdout(pipe)
            .status();
        assert_eq!(ended.unwrap().code(), Some(code), "{command}");
    }
}

fn waits_that_end_badly(t: &Terminal) {
    t.fault("link cut");
    t.does(
        "kubectl -n dr-metro wait --for=jsonpath='{.status.phase}'=Degraded pr/db01 --timeout=120s",
    );
    says(
        &t.exits(4, "pgctl preview shop --to west"),
        &["The failover would wait in"],
    );
    let out = t.exits(
        5,
        "pgctl failover shop --to west --yes --wait --timeout 1s --skip-preview --queue --budget 9m",
    );
    says(&out, &["Run: pgctl failover status shop-to-west-"]);
    assert!(!out.contains('\x1b'), "{out}");
    says(
        &t.exits(
            2,
            "pgctl failover shop --to west --type unplanned --skip-preview",
        ),
        &["abort -n dr-metro shop-to-west-"],
    );
    t.does("pgctl abort shop");
    let failed = t.exits(1, "pgctl failover status shop --wait -o json 2>/dev/null");
    let failed: Value = serde_json::from_str(&failed).unwrap();
    assert_eq!(failed["status"]["state"], "Failed");
    assert_eq!(failed["spec"]["queue"], true);
    assert_eq!(failed["spec"]["timeoutSeconds"], 540);
    says(
        &t.exits(4, "pgctl abort shop"),
        &["has already ended (Aborted)"],
    );

    // The hub goes down in the middle of two waits: one outlasts that, the other does not.
    let mut patient = Running::start(t, "pgctl status shop --wait");
    patient.says("VM shop/db01");
    let mut hasty = Running::start(
        t,
        "pgctl failover shop --to west --yes --wait --timeout 10s",
    );
    hasty.says("created");
    t.fault("hub down");
    patient.says("is unreachable");
    hasty.says("The outcome is unknown");
    hasty.exits(3);
    says(
        &t.exits(3, "pgctl status"),
        &["is unreachable", "try again"],
    );
    let mut late = Running::start(t, "pgctl status shop --wait");
    late.says("is unreachable");
    says(
        &t.exits(3, "pgctl failover status shop --wait --timeout 1s"),
        &["The outcome is unknown"],
    );
    t.fault("link heal");
    t.fault("hub up");
    patient.exits(0);
    late.exits(0);
}
