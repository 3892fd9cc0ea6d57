//! The commands of Testudo's pages, and the troubleshooting commands of Softcdata's Testudo, in one lab.

use farshore_needs::needs;

use crate::reader::Reader;
use crate::terminal::{Terminal, says};

#[needs(kubectl)]
#[test]
fn the_commands_of_the_testudo_pages_and_for_troubleshooting_work_as_they_stand() {
    let terminal = Terminal::open_with(&["--testudo"]);
    let mut pages = Reader::of(
        &terminal,
        &[
            "docs/quickstart/testudo.md",
            "docs/testudo/protect.md",
            "docs/testudo/failover.md",
            "docs/testudo/test.md",
            "docs/testudo/troubleshooting.md",
        ],
    );
    let function = pages.take("operate()");
    // Waits for the operations that the commands create, then for the state that follows, and returns the primary cluster.
    let operate = |commands: &str, state: &str| {
        for created in terminal.does(&format!("{function}{commands}")).lines() {
            let name = created.trim_end_matches(" created");
            terminal.does(&format!(
                "kubectl wait {name} --for=jsonpath='{{.status.state}}'=Completed --timeout=3m || ! kubectl get {name} -o yaml"
            ));
        }
        terminal.does(&format!(
            "kubectl wait di/shop --for=jsonpath='{{.status.fsmState}}'={state} --timeout=2m"
        ));
        terminal.does("kubectl get di shop -o jsonpath='{.status.primaryCluster}'")
    };

    pages.follow("1-config.yaml", &[]);
    pages.follow("3-instance.yaml", &["Protected", "0/0", "Bound"]);
    pages.follow("kind: DisasterConfig", &["east-west unchanged"]);
    pages.follow("kind: DisasterInstance", &["shop unchanged"]);
    pages.follow("disaster-system wait di/shop", &[]);
    troubleshoot(&terminal);
    terminal.does("kubectl wait di/shop --for=condition=Recoverable --timeout=2m");
    pages.follow("\"Recoverable\"", &["west"]);
    pages.follow("ExpectedDowntime", &["lossless"]);
    // Softcdata's page has `-A` before `get`, where kubectl refuses it.
    pages.follow("get pod -A -l trafficless=true", &["dr-ds-shop"]);
    pages.follow("4-failover.yaml", &["db-1", "Running"]);
    pages.follow("5-reprotect.yaml", &[]);
    pages.follow("6-drill.yaml", &["db-1", "Running"]);
    pages.follow("7-source-lost.yaml", &["shop-source-lost"]);

    terminal.fault("west up");
    terminal.does("kubectl wait dc/east-west --for=jsonpath='{.status.status}'=Ready --timeout=2m");
    assert_eq!(
        operate(&pages.take("operate reprotect"), "Protected"),
        "east"
    );
    assert_eq!(operate(&pages.take("FailingOver"), "Active"), "west");
    assert_eq!(operate(&pages.take("FailingBack"), "Protected"), "west");
    pages.follow("kind: DisasterDrill", &[]);
    pages.follow("wait drill/friday", &[]);
    pages.follow("kind: DisasterGroup", &[]);
    terminal.fault("west down");
    pages.follow("-o wide", &["RPO"]);
    assert_eq!(operate(&pages.take("force: true"), "Active"), "east");
    pages.follow("get disasteroperations", &["Completed"]);

    // The pages name the repository that the installation page creates. `tools::install` follows that page.
    terminal.does(
        "kubectl get storagerepository lab -o yaml | sed 's/^  name: lab$/  name: default/; s/^  bucket: .*/  bucket: second/; /^  resourceVersion:/d; /^  uid:/d' | kubectl create -f -",
    );
    pages.follow("kind: AppBackup", &[]);
    terminal.does(
        "kubectl wait appbackup/nightly --for=jsonpath='{.status.status}'=Ready --timeout=2m",
    );

    pages.finish();
    assert!(terminal.close());
}

/// The troubleshooting commands that Softcdata documents.
fn troubleshoot(terminal: &Terminal) {
    let owned = "-l testudo.softcdata.com/app-resource-owner-kind=datasync,testudo.softcdata.com/app-resource-owner-name=dr-ds-shop";
    let (hub, source, target) = (
        "-n disaster-system",
        "--context east -n velero",
        "--context west -n velero",
    );
    #[rustfmt::skip]
    let commands = [
        (hub, "datasync", "dr-ds-shop"),
        (hub, "datasync dr-ds-shop -o yaml", "lastBackupName: bak-"),
        (hub, &format!("appbackup {owned}"), "ds-dr-ds-shop"),
        (hub, &format!("apprestore {owned}"), "rec-ds-dr-ds-shop-"),
        (source, "backup -l testudo.softcdata.com/app-backup-name=ds-dr-ds-shop", "bak-ds-dr-ds-shop-"),
        (source, "podvolumebackup", "Completed"),
        (source, "dataupload", "No resources found"),
        (target, "restore", "res-rec-ds-dr-ds-shop-"),
        (target, "podvolumerestore", "Completed"),
        (target, "datadownload", "No resources found"),
    ];
    for (place, what, printed) in commands {
        let out = terminal.does(&format!("kubectl {place} get {what}"));
        says(&out, &[printed]);
        assert!(!(what.contains(" -l ") && out.contains("dr-rs-")), "{out}");
    }
}
