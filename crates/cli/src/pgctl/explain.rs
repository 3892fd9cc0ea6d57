//! `pgctl explain`.

use farshore_site_recovery_core::explain::{Explanation, explain};
use serde_json::json;

use super::object::Object;
use super::session::Session;
use crate::cluster::host;
use crate::zone_state;

pub async fn run(session: &Session<'_>, object: &Object) -> anyhow::Result<()> {
    let Session { hub, namespace, .. } = session;
    let objects = zone_state::read(
        &hub.cluster.client,
        host::connector(),
        namespace,
        host::clock().now(),
    )
    .await?;
    let mut found = explain(&objects, object.kind, &object.name);
    let causes = match &mut found {
        Explanation::NotFound => anyhow::bail!(object.missing(namespace)),
        Explanation::Healthy => Vec::new(),
        Explanation::Unhealthy(chains) => {
            for link in chains.iter_mut().flatten() {
                link.look = hub.in_context(&link.look);
            }
            chains.clone()
        }
    };
    let unseen = Vec::from_iter(objects.unseen());
    let text = [vec![found.to_string()], unseen.clone()]
        .concat()
        .join("\n\n");
    hub.print(&json!({ "causes": causes, "unseen": unseen }), &text)
}
