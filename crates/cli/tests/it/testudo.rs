//! Testudo's pages and the troubleshooting commands of (S3), typed beside one lab.

use farshore_needs::needs;

use crate::reader::Reader;
use crate::terminal::{Running, Terminal, blocks, page, says};

/// Asks the target's Velero to look into the store whenever a restore waits for that, which saves up to 15 s each time.
const HURRY: &str = r#"
kubectl -n disaster-system get apprestores -w --output-watch-events \
  -o jsonpath='{.type} {.object.spec.cluster} {.object.spec.sourceCluster}{"\n"}' | while read -r event target source; do
  [ "$event" != ADDED ] ||
    kubectl --context "$target" -n velero patch bsl "lab-$source" --type merge -p '{"status": {"lastSyncedTime": null}}' || true
done
"#;

#[needs(kubectl)]
#[test]
fn the_commands_of_the_testudo_pages_and_for_troubleshooting_work_as_they_stand() {
    let terminal = Terminal::open_with(&["--testudo"]);
    std::fs::write(terminal.folder().join("hurry"), HURRY).unwrap();
    let _hurry = Running::start(&terminal, "sh hurry 2>/dev/null");
    let [mut readme, mut runbook, mut velero] = ["README", "runbook", "velero"]
        .map(|name| Reader::of(&terminal, &format!("docs/testudo/{name}.md")));
    let function = runbook.take("operate()");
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

    readme.follow("1-config.yaml", &[]);
    // From here on the operator reaches east with the kubeconfig that the page makes.
    terminal.does("kubectl delete secret east-kubeconfig");
    velero.follow("testudo-access.yaml", &[]);
    velero.follow("kind: Cluster", &[]);
    readme.follow("3-instance.yaml", &["Protected", "0/0", "Bound"]);
    troubleshoot(&terminal);
    readme.follow("4-failover.yaml", &["db-1", "Running"]);
    readme.follow("5-reprotect.yaml", &[]);
    readme.follow("6-drill.yaml", &["db-1", "Running"]);
    readme.follow("7-source-lost.yaml", &["shop-source-lost"]);

    terminal.fault("west up");
    terminal.does("kubectl wait dc/east-west --for=jsonpath='{.status.status}'=Ready --timeout=2m");
    assert_eq!(operate("operate reprotect", "Protected"), "east");
    assert_eq!(
        operate(&runbook.take("operate reprotect"), "Protected"),
        "west"
    );
    runbook.follow("kind: DisasterDrill", &[]);
    terminal
        .does("kubectl wait drill/friday --for=jsonpath='{.status.state}'=Completed --timeout=3m");
    runbook.follow("kind: DisasterGroup", &[]);
    terminal.fault("west down");
    runbook.follow("-o wide", &["RPO"]);
    assert_eq!(operate(&runbook.take("force: true"), "Active"), "east");

    let address = terminal.does("kubectl get storagerepository lab -o jsonpath='{.spec.endpoint}'");
    terminal.does(
        &velero
            .take("kind: StorageRepository")
            .replace("https://s3.example.com", &address)
            .replace("s3-keys", "lab-s3"),
    );
    velero.follow("kind: AppBackup", &[]);
    terminal.does(
        "kubectl wait appbackup/nightly --for=jsonpath='{.status.status}'=Ready --timeout=2m",
    );
    // The hub is the one cluster without Velero. The program `velero` is not here to be run.
    let install = velero
        .take("create namespace velero")
        .replace("--context east", "--context hub");
    terminal.does(&format!(
        "echo secret > password.txt\nvelero() {{ :; }}\n{install}"
    ));

    assert_eq!(
        [readme.left, runbook.left, velero.left].concat(),
        [""; 0],
        "these blocks were not followed"
    );
    assert!(terminal.close());
}

/// The commands of (S3), and those of the page on syncs.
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
    // [S3] has `-A` before `get`, where kubectl refuses it.
    let sync = page("docs/testudo/sync.md");
    says(blocks(&sync)[0], &["get pod -A -l trafficless=true"]);
    terminal.does(blocks(&sync)[0]);
}
