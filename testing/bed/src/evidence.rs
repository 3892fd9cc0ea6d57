//! Saves what is needed to understand a failure, before the bed is removed.

use std::fs;

use crate::layout::{self, Cluster, Node};
use crate::nodes;
use crate::shell::{progress, quote, user};

/// Saves the evidence if `result` is an error. Parts of the bed may be down, so each source is tried by itself.
pub async fn on_failure(result: anyhow::Result<()>) -> anyhow::Result<()> {
    if result.is_ok() {
        return result;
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
        let name = cluster.name();
        save(
            format!("{name}.log"),
            user(&format!("tail -n 2000 {}/*.log", quote(&cluster.folder()))).await,
        )?;
        let objects = format!(
            "k() {{ kubectl --context {name} --request-timeout 20s \"$@\"; }}
            k get events -A --sort-by .metadata.creationTimestamp
            kinds=$(k api-resources -o name | grep -E 'siterecovery|^virtualmachine(instance)?s[.]' | paste -sd, || true)
            k get -A -o yaml nodes,pods,pv,pvc${{kinds:+,$kinds}}"
        );
        save(format!("{name}.objects"), user(&objects).await)?;
    }
    for node in Node::all() {
        let logs = nodes::run(
            node,
            "dmesg; tail -n 2000 /var/log/*.log /var/log/pods/*/*/*.log",
        )
        .await;
        save(format!("{}.log", node.hostname()), logs)?;
    }
    result
}
