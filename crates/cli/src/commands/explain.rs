//! `pgctl explain`.

use farshore_site_recovery_core::explain::{Chain, Explanation, ObjectKind, ZoneObjects, explain};
use kube::ResourceExt;
use serde_json::json;

use super::object::Object;
use super::session::{Hub, Session};
use crate::cluster::host;
use crate::zone_state;

pub async fn run(session: &Session, object: &Object) -> anyhow::Result<()> {
    let (hub, namespace) = (&session.cluster.client, &session.namespace);
    let objects = zone_state::read(hub, host::connector(), namespace, host::clock().now()).await?;
    let causes = match explain(&objects, object.kind, &object.name) {
        Explanation::NotFound => {
            anyhow::bail!(object.missing(namespace, &names(&objects, object.kind)))
        }
        Explanation::Healthy => Vec::new(),
        Explanation::Unhealthy(chains) => chains,
    };
    print(session, causes, Vec::from_iter(objects.unseen()))
}

fn names(objects: &ZoneObjects, kind: ObjectKind) -> Vec<String> {
    fn all(objects: &[impl ResourceExt]) -> Vec<String> {
        objects.iter().map(ResourceExt::name_any).collect()
    }
    let sites = objects.sites.values().filter_map(|site| site.present());
    match kind {
        ObjectKind::ProtectionZone => all(&objects.zones),
        ObjectKind::ProtectionGroup => all(&objects.groups),
        ObjectKind::ProtectionRequest => all(&objects.requests),
        ObjectKind::FailoverRequest => all(&objects.failovers),
        ObjectKind::TestFailover => all(&objects.tests),
        ObjectKind::ReplicationGroupStatus => all(&objects.replication),
        ObjectKind::VirtualMachine => {
            Vec::from_iter(objects.requests.iter().map(|it| it.vm().to_string()))
        }
        ObjectKind::DRBDResource => sites.flat_map(|site| all(&site.resources)).collect(),
        ObjectKind::Node => sites
            .flat_map(|site| &site.resources)
            .filter_map(|it| it.spec.node_name.clone())
            .collect(),
        ObjectKind::DRBDVolume => Vec::new(),
    }
}

/// Prints the chains to the root causes, and what could not be read.
pub fn print(hub: &Hub, mut causes: Vec<Chain>, mut unseen: Vec<String>) -> anyhow::Result<()> {
    for link in causes.iter_mut().flatten() {
        link.look = hub.in_context(&link.look);
    }
    let value = json!({ "causes": causes, "unseen": unseen });
    let found = match causes.is_empty() {
        true => Explanation::Healthy,
        false => Explanation::Unhealthy(causes),
    };
    unseen.insert(0, found.to_string());
    hub.print(&value, &unseen.join("\n\n"))
}
