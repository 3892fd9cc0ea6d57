//! What the processes tell Prometheus, as the API servers pass it on.

use std::collections::BTreeSet;

use farshore_lab::wait::eventually;
use farshore_site_recovery_api::FailoverRequest;
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use farshore_site_recovery_lab::SiteRecoveryLab;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, ListParams};
use kube::{Api, ResourceExt};

use super::{lab_with_group, user};

const DOCUMENTED: &str = include_str!("../../../../../../docs/reference/metrics.md");
const ALERTS: &str = include_str!("../../../../../../docs/site-recovery/alerts.yaml");

/// What a process on a cluster tells; nothing while it does not answer.
async fn told(lab: &SiteRecoveryLab, cluster: &str, process: &str) -> Option<String> {
    let client = lab.cluster(cluster).admin.clone();
    let pods: Api<Pod> = Api::all(client.clone());
    let of = ListParams::default().labels(&format!("app.kubernetes.io/name={process}"));
    let pod = pods.list(&of).await.unwrap().items.pop()?;
    let (namespace, name) = (pod.namespace().unwrap(), pod.name_any());
    let path = format!("/api/v1/namespaces/{namespace}/pods/{name}:8080/proxy/metrics");
    let request = http::Request::get(path).body(vec![]).unwrap();
    client.request_text(request).await.ok()
}

pub(super) const MANAGER: &str = "site-recovery-manager-control-plane";
const WORKLOAD: &str = "site-recovery-workload-control-plane";
const ZONES: &str = "site-recovery-protectionzone-controller";

/// Waits until a process tells this sample.
pub(super) async fn sample(lab: &SiteRecoveryLab, cluster: &str, process: &str, sample: &str) {
    eventually(sample, async || {
        let text = told(lab, cluster, process).await.unwrap_or_default();
        Ok(text.lines().any(|line| line == sample).then_some(()))
    })
    .await
    .unwrap();
}

/// Names in a text.
fn named(text: &str) -> BTreeSet<&str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words
        .filter(|w| w.starts_with("siterecovery_") && !w.starts_with("siterecovery_console_"))
        .collect()
}

#[tokio::test(start_paused = true)]
async fn the_metrics_follow_a_group_through_its_night() {
    let (lab, _vms) = lab_with_group().await;
    let protected = r#"siterecovery_protected_vms{zone="metro",phase="Protected"} 2"#;
    sample(&lab, "hub", MANAGER, protected).await;
    let in_step = r#"siterecovery_rpo_seconds{zone="metro",group="shop"} 0"#;
    sample(&lab, "hub", MANAGER, in_step).await;
    // Before the first event, so that Prometheus sees the rise.
    let moved = r#"siterecovery_failover_total{zone="metro",group="shop",type="planned",result="Completed"}"#;
    sample(&lab, "hub", MANAGER, &format!("{moved} 0")).await;
    user(&lab)
        .fail_over("to-west", "shop", "west")
        .await
        .unwrap();
    sample(&lab, "hub", MANAGER, &format!("{moved} 1")).await;
    // What is deleted was counted.
    let failovers: Api<FailoverRequest> = user(&lab).api();
    let params = DeleteParams::default();
    failovers.delete("to-west", &params).await.unwrap();
    eventually("the request gone", || async {
        Ok(failovers.get_opt("to-west").await?.is_none().then_some(()))
    })
    .await
    .unwrap();
    sample(&lab, "hub", MANAGER, &format!("{moved} 1")).await;
    let role = r#"siterecovery_drbd_role{namespace="shop",vm="db01",role="Primary"} 1"#;
    sample(&lab, "west", WORKLOAD, role).await;
    let ready = r#"siterecovery_zone_ready{zone="metro"} 1"#;
    sample(&lab, "hub", ZONES, ready).await;

    let mut all = BTreeSet::new();
    for (cluster, process) in [("hub", MANAGER), ("west", WORKLOAD), ("hub", ZONES)] {
        let text = told(&lab, cluster, process).await.unwrap();
        let types = text.lines().filter_map(|line| line.strip_prefix("# TYPE "));
        all.extend(types.map(|line| match line.split_once(' ').unwrap() {
            (name, "counter") => format!("{name}_total"),
            (name, _) => name.to_owned(),
        }));
    }
    let (shared, all): (BTreeSet<&str>, BTreeSet<&str>) = all
        .iter()
        .map(String::as_str)
        .partition(|name| name.starts_with("farshore_"));
    assert!(!shared.is_empty() && shared.iter().all(|name| DOCUMENTED.contains(name)));
    assert_eq!(all, named(DOCUMENTED));
    let unknown: Vec<_> = named(ALERTS).difference(&all).copied().collect();
    assert!(unknown.is_empty(), "{unknown:?}");
}

#[tokio::test(start_paused = true)]
async fn a_lost_node_and_its_agent_are_told() {
    let (lab, _vms) = lab_with_group().await;
    // Who tells the figures runs on the other node.
    let pods: Api<Pod> = Api::all(lab.cluster("east").admin.clone());
    let of = ListParams::default().labels(&format!("app.kubernetes.io/name={WORKLOAD}"));
    let plane = pods.list(&of).await.unwrap().items.pop().unwrap();
    let lost = match plane.spec.unwrap().node_name.as_deref() {
        Some("east-1") => "east-2",
        _ => "east-1",
    };
    let agent = |ready: u8| format!(r#"siterecovery_agent_ready{{node="{lost}"}} {ready}"#);
    sample(&lab, "east", WORKLOAD, &agent(1)).await;
    lab.set_node("east", lost, false).await.unwrap();
    sample(&lab, "east", WORKLOAD, &agent(0)).await;
    lab.set_node("east", lost, true).await.unwrap();
    sample(&lab, "east", WORKLOAD, &agent(1)).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_with_replicas_and_no_pod_of_the_agent_is_told() {
    let (lab, _vms) = lab_with_group().await;
    let connected = "siterecovery_drbd_connected{";
    assert!(
        told(&lab, "west", WORKLOAD)
            .await
            .unwrap()
            .contains(connected)
    );
    let replicas = lab.objects("west", "DRBDResource", "shop").list("").await;
    let node = replicas.unwrap()[0]["spec"]["nodeName"].to_string();
    let quota = serde_json::json!({
        "apiVersion": "v1", "kind": "ResourceQuota",
        "metadata": { "name": "none", "namespace": WORKLOAD_NAMESPACE }, "spec": { "hard": { "pods": "0" } },
    });
    lab.apply("west", &quota).await.unwrap();
    let pods: Api<Pod> = Api::namespaced(lab.cluster("west").admin.clone(), WORKLOAD_NAMESPACE);
    let agents = ListParams::default().labels("app.kubernetes.io/component=drbd-node-agent");
    pods.delete_collection(&Default::default(), &agents)
        .await
        .unwrap();
    eventually("the agents to be gone", || async {
        Ok(pods.list(&agents).await?.items.is_empty().then_some(()))
    })
    .await
    .unwrap();
    let down = format!("siterecovery_agent_ready{{node={node}}} 0");
    sample(&lab, "west", WORKLOAD, &down).await;
    let page = told(&lab, "west", WORKLOAD).await.unwrap();
    assert!(!page.contains(connected), "{page}");
}
