//! The life of a credential, as the manual tells it, and what goes wrong on the way.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use farshore_needs::needs;
use serde_json::Value;

use crate::reader::Reader;
use crate::terminal::{Running, Terminal, says};

/// C36.
#[test]
fn tsrctl_offers_four_verbs_for_credentials_and_nothing_that_drives_recovery() {
    let offered = |under: &[&str]| -> Vec<String> {
        let help = std::process::Command::new(env!("CARGO_BIN_EXE_tsrctl"))
            .args(under)
            .arg("-h")
            .output()
            .unwrap();
        let help = String::from_utf8(help.stdout).unwrap();
        let lines = help.lines().skip_while(|line| *line != "Commands:").skip(1);
        lines
            .map_while(|line| line.split_whitespace().next().map(Into::into))
            .collect()
    };
    assert_eq!(
        offered(&[]),
        ["zone-credential", "completion", "version", "help"]
    );
    assert_eq!(
        offered(&["zone-credential"]),
        ["create", "rotate", "inspect", "delete", "help"]
    );
}

fn tsrctl(words: &str) -> String {
    format!("tsrctl zone-credential {words} --zone metro")
}

fn stored(t: &Terminal, cluster: &str) -> String {
    t.does(&format!("kubectl -n dr-metro get secret {cluster}-kubeconfig -o jsonpath='{{.data.kubeconfig}}' | base64 -d"))
}

fn store(t: &Terminal, cluster: &str, kubeconfig: &str) {
    let data = base64::prelude::BASE64_STANDARD.encode(kubeconfig);
    t.does(&format!(r#"kubectl -n dr-metro patch secret {cluster}-kubeconfig -p '{{"data":{{"kubeconfig":"{data}"}}}}'"#));
}

fn token(t: &Terminal, cluster: &str) -> String {
    let file: Value = serde_json::from_str(&stored(t, cluster)).unwrap();
    file["users"][0]["user"]["token"].as_str().unwrap().into()
}

fn valid_tokens(t: &Terminal, cluster: &str) -> usize {
    t.does(&format!(
        "kubectl --context {cluster} -n site-recovery-access get secrets -o name"
    ))
    .lines()
    .count()
}

/// A real API server remembers a token for ten seconds, and tells nobody when it has forgotten it.
fn is_revoked(t: &Terminal, cluster: &str, token: &str) {
    let asks = format!(
        "for _ in $(seq 60); do kubectl --context {cluster} --token {token} get --raw /api; sleep 1; done"
    );
    says(&t.exits(1, &asks), &["logged in"]);
}

#[needs(kubectl)]
#[test]
fn a_credential_is_created_rotated_repaired_and_deleted_as_documented() {
    let terminal = Terminal::open();
    let t = &terminal;
    let mut page = Reader::of(
        t,
        &[
            "docs/operations/zone-credentials.md",
            "docs/operations/renew-a-credential.md",
        ],
    )
    .without(&[crate::setup::RENEWAL]);
    // The lab has granted the rights already.
    t.does("kubectl --context east delete --ignore-not-found -f charts/zone-access.yaml");
    says(
        &t.exits(4, &tsrctl("create --cluster east --source-context hub")),
        &["is the hub", "--source-context"],
    );
    says(
        &t.exits(1, &tsrctl("create --cluster east --context west")),
        &["not installed", "--context"],
    );
    says(
        &t.exits(2, &tsrctl("create --cluster north")),
        &[r#"no context "north""#],
    );
    t.does(&tsrctl("create --cluster east --dry-run"));
    t.exits(1, "kubectl get namespace dr-metro || kubectl --context east get namespace site-recovery-access");
    says(
        &t.exits(
            3,
            &tsrctl("create --cluster east --server https://127.0.0.1:1"),
        ),
        &["was not stored"],
    );
    assert_eq!(valid_tokens(t, "east"), 0);

    let mut printed = page.follow(
        "create",
        &["secret/east-kubeconfig created in dr-metro (cluster east, expires 2"],
    );
    let first = token(t, "east");
    says(
        &t.exits(
            1,
            &format!("kubectl --context east --token {first} get secrets -A"),
        ),
        &["forbidden"],
    );
    says(&t.exits(4, &tsrctl("create --cluster east")), &["rotate"]);
    says(
        &t.exits(1, &tsrctl("create --cluster east --context west")),
        &["--context"],
    );
    says(
        &t.exits(4, &tsrctl("delete --cluster east --yes")),
        &["zone metro uses"],
    );
    says(
        &t.exits(4, &tsrctl("rotate --cluster east --source-context west")),
        &["is cluster west, not cluster east"],
    );
    printed += &page.follow("inspect", &[]);
    printed += &t.does(&tsrctl("inspect --cluster east"));
    printed += &t.does(&tsrctl("inspect -o json"));
    says(
        &printed,
        &["present  patch nodes", "site-recovery-access:site-recovery"],
    );

    // A zone that does not take the new token keeps the old one.
    let pause = |is: bool| {
        t.does(&format!(
            r#"kubectl -n dr-metro patch pz metro --type=merge -p '{{"spec":{{"paused":{is}}}}}'"#
        ))
    };
    pause(true);
    says(
        &t.exits(1, &tsrctl("rotate --cluster east --timeout 1s --grace 0")),
        &["old one is restored"],
    );
    assert_eq!(
        (token(t, "east"), valid_tokens(t, "east")),
        (first.clone(), 1)
    );
    pause(false);
    t.does("kubectl -n dr-metro wait --for=condition=Ready pz/metro --timeout=120s");

    let ready = || {
        t.does(r#"kubectl -n dr-metro get pz metro -o jsonpath='{.status.conditions[?(@.type=="ClustersValidated")].lastTransitionTime}'"#)
    };
    let since = ready();
    let mut rotation = Running::start(t, &tsrctl("rotate --cluster east --grace 1h"));
    rotation.says("Both tokens");
    rotation.interrupt();
    rotation.exits(130);
    let second = token(t, "east");
    assert_eq!(valid_tokens(t, "east"), 2);
    says(
        &t.does(&tsrctl("inspect --cluster east")),
        &["a rotation is unfinished"],
    );
    printed += &page.follow("rotate", &[]);
    for old in [&first, &second] {
        is_revoked(t, "east", old);
    }
    assert_eq!(ready(), since, "the zone has lost the cluster on the way");
    let third = token(t, "east");
    assert!(
        [&first, &second, &third]
            .iter()
            .all(|token| !printed.contains(*token))
    );
    assert!(
        !t.does("kubectl -n dr-metro describe secret east-kubeconfig")
            .contains("previous")
    );

    each_fault_of_a_credential_is_named(t);
    page.follow("--source-context west", &[]);
    t.does(&tsrctl("inspect"));

    page.follow("delete", &[]);
    page.follow("/dev/stdin", &[]);
    t.does(&tsrctl("inspect --cluster east"));
    says(
        &t.exits(4, &tsrctl("rotate --cluster east")),
        &["--source-context"],
    );
    says(
        &t.does(&tsrctl("rotate --cluster east --source-context east")),
        &["cannot be revoked"],
    );
    page.finish();

    t.exits(2, &tsrctl("delete --cluster west"));
    t.does(&tsrctl("delete --cluster west --revoke --yes"));
    let own_names =
        tsrctl("create --cluster west --token-ttl never --secret-name w --service-account other");
    says(&t.does(&own_names), &["secret/w created", "expires never"]);
    says(
        &t.does(&tsrctl("rotate --cluster west -o yaml")),
        &["expires: never"],
    );
    assert_eq!(valid_tokens(t, "west"), 1);
    t.fault("west down");
    says(
        &t.exits(3, &tsrctl("inspect")),
        &["cluster west", "is unreachable", "unknown"],
    );
    assert!(terminal.close());
}

/// Leaves west with a revoked token and without its rights.
fn each_fault_of_a_credential_is_named(t: &Terminal) {
    let (good, token) = (stored(t, "west"), token(t, "west"));
    let inspect = tsrctl("inspect --cluster west");
    store(t, "west", &stored(t, "east"));
    says(
        &t.exits(4, &inspect),
        &["is cluster east, not cluster west"],
    );
    // No API server issues a token for less than ten minutes.
    let expired = format!(
        "e30.{}.c2ln",
        BASE64_URL_SAFE_NO_PAD.encode(r#"{"exp":1000000000}"#)
    );
    store(t, "west", &good.replace(&token, &expired));
    says(
        &t.exits(4, &inspect),
        &["expired at 2001-09-09", "--source-context"],
    );
    t.does("kubectl --context west delete clusterrolebinding site-recovery-zone");
    store(t, "west", &good);
    says(&t.exits(4, &inspect), &["MISSING  patch nodes"]);
    t.does("kubectl --context west -n site-recovery-access delete secrets --all");
    is_revoked(t, "west", &token);
    says(
        &t.exits(4, &tsrctl("rotate --cluster west")),
        &["revoked", "--source-context"],
    );
}
