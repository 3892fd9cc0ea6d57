//! Saves what is needed to understand a failure, before the bed is removed.

use std::fs;
use std::time::Duration;

use serde_json::Value;

use crate::api::{Api, CORE, is_ready, items, name, text};
use crate::layout::{self, Cluster, Engine, Node};
use crate::nodes;
use crate::shell::{progress, quote, user};

/// Saves the evidence if `result` is an error. Parts of the bed may be down, so each source is tried by itself.
pub async fn on_failure(result: anyhow::Result<()>) -> anyhow::Result<()> {
    if result.is_ok() {
        return result;
    }
    for &cluster in Engine::current().clusters() {
        let listed = tokio::time::timeout(Duration::from_secs(20), print_problems(cluster)).await;
        if let Err(error) = listed.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            println!("{}: {error}", cluster.name());
        }
    }
    progress("Failed; saving logs and objects");
    let folder = layout::evidence();
    user(&format!("rm -rf {0} && mkdir -p {0}", quote(&folder))).await?;
    let save = |name: String, output: anyhow::Result<String>| {
        fs::write(
            folder.join(name),
            output.unwrap_or_else(|error| format!("{error:#}")),
        )
    };
    save(
        "ledger".into(),
        fs::read_to_string(layout::state().join("ledger")).map_err(Into::into),
    )?;
    for cluster in Cluster::ALL {
        let logs = user(&format!("tail -n 2000 {}/*.log", quote(&cluster.folder()))).await;
        save(format!("{}.log", cluster.name()), logs)?;
    }
    for cluster in Engine::current().clusters() {
        let name = cluster.name();
        let objects = format!(
            "k() {{ kubectl --context {name} --request-timeout 20s \"$@\"; }}
            k get events -A --sort-by .metadata.creationTimestamp
            kinds=$(k api-resources -o name | grep -E 'siterecovery|farshore|externaldns|testudo|velero|topolvm|volsync|^volumesnapshot|cnpg|ramendr|replication.storage|networkfence|manifestworks|placement|^virtualmachine(instance)?s[.]' | paste -sd, || true)
            k get -A -o yaml nodes,pods,pv,pvc,leases${{kinds:+,$kinds}}"
        );
        save(format!("{name}.objects"), user(&objects).await)?;
    }
    for node in Node::all() {
        let logs = nodes::run(
            node,
            "dmesg; losetup; grep /kubelet/ /proc/mounts; tail -n 2000 /var/log/*.log /var/log/pods/*/*/*.log",
        )
        .await;
        save(format!("{}.log", node.hostname()), logs)?;
    }
    result
}

/// Prints the likely causes: conditions that are not True, pods that are not ready, and the latest warnings.
async fn print_problems(cluster: Cluster) -> anyhow::Result<()> {
    let api = Api::new(cluster, "admin").await?;
    let print = |object: &str, fact: &Value| {
        let [reason, message] = ["/reason", "/message"].map(|field| text(fact, field));
        println!("{}: {object} {reason}: {message}", cluster.name());
    };
    let mut warnings = api
        .list(&format!("{CORE}/events?fieldSelector=type%3DWarning"))
        .await?;
    warnings.sort_by_key(|event| text(event, "/metadata/resourceVersion").parse::<u64>().ok());
    for event in &warnings[warnings.len().saturating_sub(8)..] {
        print(
            &format!("event of {}", text(event, "/involvedObject/name")),
            event,
        );
    }
    for pod in api.list(&format!("{CORE}/pods")).await? {
        let mut containers = items(&pod, "/status/containerStatuses").iter();
        if !is_ready(&pod) {
            let state = containers.next().map(|first| first["state"].to_string());
            println!(
                "{}: pod {} is not ready {}",
                cluster.name(),
                name(&pod),
                state.unwrap_or_default()
            );
        }
    }
    let site_recovery = "siterecovery.trilio.io/v1alpha1";
    let ramen = "ramendr.openshift.io/v1alpha1";
    let (group, kinds): (_, &[&str]) = match (Engine::current(), cluster) {
        (Engine::SiteRecovery, Cluster::Hub) => (
            site_recovery,
            &["protectionzones", "protectionrequests", "protectiongroups"],
        ),
        (Engine::SiteRecovery, _) => (site_recovery, &["drbdresources"]),
        (Engine::Testudo, Cluster::East) => (
            "testudo.softcdata.com/v1",
            &["clusters", "disasterinstances"],
        ),
        (Engine::Testudo, _) => return Ok(()),
        (Engine::Ramen, Cluster::Hub) => {
            (ramen, &["drclusters", "drpolicies", "drplacementcontrols"])
        }
        (Engine::Ramen, Cluster::East) if layout::ramen_has_nodes() => {
            (ramen, &["drplacementcontrols", "volumereplicationgroups"])
        }
        (Engine::Ramen, _) => (ramen, &["volumereplicationgroups"]),
    };
    for kind in kinds {
        for object in api.list(&format!("/apis/{group}/{kind}")).await? {
            for condition in items(&object, "/status/conditions") {
                let [of, status] = ["/type", "/status"].map(|field| text(condition, field));
                if status != "True" {
                    print(
                        &format!("{kind}/{} {of}={status}", name(&object)),
                        condition,
                    );
                }
            }
        }
    }
    Ok(())
}
