//! The commands of Testudo's pages, and the troubleshooting commands of Softcdata's Testudo, in one lab.

use farshore_needs::needs;

use crate::night::NO_SCHEDULED_SYNCS;
use crate::reader::Reader;
use crate::terminal::{Terminal, says};

#[needs(kubectl)]
#[test]
fn the_commands_of_the_testudo_pages_and_for_troubleshooting_work_as_they_stand() {
    let terminal = Terminal::open_with(&["--testudo"]);
    quickstart(&terminal);
    let mut pages = Reader::of(
        &terminal,
        &[
            "docs/testudo/unprotect.md",
            "docs/testudo/static-volumes.md",
            "docs/testudo/protect.md",
            "docs/testudo/troubleshooting.md",
            "docs/testudo/snapshots.md",
            "docs/testudo/operations.md",
            "docs/testudo/test.md",
            "docs/testudo/groups.md",
            "docs/testudo/failover.md",
            "docs/testudo/unplanned-failover.md",
            "docs/testudo/backups.md",
        ],
    );

    // The guides begin with an unprotected application on east, and nothing on west.
    terminal.fault("west up");
    terminal.does(
        "kubectl --context west delete namespace shop --timeout=2m
        kubectl wait dc/east-west --for=jsonpath='{.status.status}'=Ready --timeout=2m
        kubectl delete disasteroperations --all --timeout=2m
        kubectl config set-context hub --namespace default",
    );
    pages.confirm("unprotect di/shop", &[]);
    // They outlive the instance for a moment, and the next one uses their names.
    terminal.does(
        "kubectl -n disaster-system delete datasync,resourcesync,appbackup --all --timeout=3m",
    );

    pages.follow("kind: PersistentVolume", &[]);
    pages.follow("kind: DisasterConfig", &["east-west unchanged"]);
    // The guides show no sync that a step interrupts, and the time of day would decide which step that is.
    terminal.does(&NO_SCHEDULED_SYNCS.replace(
        "shop-data shop-resources",
        "data-every-minute resources-every-minute",
    ));
    terminal.does(
        r#"kubectl patch dc/east-west --type merge -p '{"spec":{"dataSyncPolicy":"data-every-minute","resourceSyncPolicy":"resources-every-minute"}}'"#,
    );
    pages.confirm("protect namespace/shop", &[]);
    let spec = || terminal.does("kubectl -n disaster-system get di shop -o jsonpath='{.spec}'");
    let created = spec();
    pages.follow("kind: DisasterInstance", &[]);
    assert_eq!(spec(), created);
    pages.follow("condition=Recoverable", &["0/0"]);
    pages.follow("get pvc uploads", &["shop-uploads"]);

    troubleshoot(&terminal);
    pages.follow("\"Recoverable\"", &["west"]);
    // Softcdata's page has `-A` before `get`, where kubectl refuses it.
    pages.follow("get pod -A -l trafficless=true", &["dr-ds-shop"]);

    let turn_on = pages.take("syncFromSnapshots");
    terminal.does(&turn_on);
    pages.follow("operationType: synconce", &[]);
    pages.follow("wait do/shop-sync", &[]);
    pages.follow(".status.volumes", &["uploads Verified"]);
    // West becomes the source below, and its NFS volume has no snapshots.
    terminal.does(&turn_on.replace("true", "null"));

    pages.confirm("test di/shop --wait", &[]);
    pages.follow("-n shop-drill get", &["2/2"]);
    pages.confirm("--cleanup", &[]);

    pages.follow("kind: DisasterGroup", &[]);
    pages.follow("failover dg/store", &[]);
    terminal.does("kubectl -n disaster-system delete disastergroup store");

    pages.confirm("di/shop --to west", &["Cluster west is the primary"]);
    pages.confirm("protect di/shop", &[]);
    // The operation can end before the instance reports the recovery point that the next preview shows.
    terminal.does("kubectl dr wait di/shop");
    terminal.fault("west down");
    pages.confirm("--type unplanned", &["Cluster east is the primary"]);

    pages.follow("kind: AppBackup", &[]);
    pages.follow("wait appbackup/nightly", &[]);
    pages.finish();
    assert!(terminal.close());
}

/// Ends with the application on east, and west down.
fn quickstart(terminal: &Terminal) {
    let mut page = Reader::of(terminal, &["docs/quickstart/testudo.md"]);
    page.follow("1-config.yaml", &[]);
    page.follow("3-instance.yaml", &["Protected", "0/0", "Bound"]);
    page.follow("4-failover.yaml", &["db-1", "Running"]);
    page.follow("5-reprotect.yaml", &[]);
    page.follow("6-drill.yaml", &["db-1", "Running"]);
    page.follow("7-source-lost.yaml", &["shop-source-lost"]);
    page.finish();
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
