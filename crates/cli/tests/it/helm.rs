//! What the zone controller installs, in the hands of the real Helm.

use farshore_needs::needs;
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;

use crate::quickstart;
use crate::reader::Reader;
use crate::terminal::Terminal;

#[needs(kubectl, helm)]
#[test]
fn helm_lists_shows_and_removes_what_the_zone_controller_installed() {
    let terminal = Terminal::open();
    for chart in farshore_chart::Chart::names() {
        let lint = terminal.does(&format!("helm lint charts/{chart}"));
        assert!(lint.contains("0 chart(s) failed"), "{lint}");
    }
    Reader::of(&terminal, &[quickstart::PAGE]).follow("1-zone.yaml", &[]);
    for (context, namespace, release) in [
        ("hub", "dr-metro", "site-recovery-manager"),
        ("east", WORKLOAD_NAMESPACE, "site-recovery"),
    ] {
        let helm = format!("helm --kube-context {context} -n {namespace}");
        let listed = terminal.does(&format!("{helm} list"));
        assert!(
            listed.contains(release) && listed.contains("deployed"),
            "{listed}"
        );
        // Nothing differs between what Helm believes and what is there.
        let compared =
            format!("{helm} get manifest {release} | kubectl --context {context} diff -f -");
        assert_eq!(terminal.does(&compared), "");
    }
    // The zone controller would install the release again.
    let of_hub = "kubectl --context hub -n site-recovery-system";
    terminal.does(&format!("{of_hub} scale deployment --all --replicas=0"));
    terminal.does(&format!(
        "{of_hub} wait --for=delete pod --all --timeout=120s"
    ));
    let of_east = format!("--context east -n {WORKLOAD_NAMESPACE}");
    let removed =
        format!("helm --kube-context east -n {WORKLOAD_NAMESPACE} uninstall site-recovery --wait");
    terminal.does(&removed);
    let left = terminal.does(&format!("kubectl {of_east} get deployments,daemonsets"));
    assert!(left.contains("No resources found"), "{left}");
    assert!(terminal.close());
}
