//! Open Cluster Management's controller on the hub, which says whether a ManagedCluster still reports.

use futures::future::BoxFuture;
use serde_json::json;

use super::{Again, Change, Key, Queue, Seen, Simulator, Site, report};

const KIND: &str = "ManagedCluster";

pub(super) fn start(hub: &Site) {
    hub.run(Registration(hub.clone()), vec![hub.objects(KIND, "")]);
}

struct Registration(Site);

impl Simulator for Registration {
    fn changed(&mut self, change: &Change<'_>, queue: &mut Queue) {
        queue.now(change.key.clone());
    }

    fn reconcile<'a>(&'a mut self, key: &'a Key, _: &'a Seen) -> BoxFuture<'a, Again> {
        Box::pin(async move {
            let (hub, clusters) = (&self.0, self.0.objects(KIND, ""));
            let cluster = clusters.get(&key.2).await?;
            if cluster.is_null() {
                return Ok(None);
            }
            let patience = hub.setting.knob(|k| k.unknown_after);
            let [status, reason, message] = match hub.setting.down_for(&key.2) {
                None => [
                    "True",
                    "ManagedClusterAvailable",
                    "Managed cluster is available",
                ],
                Some(down) if down < patience => return Ok(Some(patience - down)),
                Some(_) => [
                    "Unknown",
                    "ManagedClusterLeaseUpdateStopped",
                    "Registration agent stopped updating its lease.",
                ],
            };
            let joined = [
                "ManagedClusterJoined",
                "True",
                "ManagedClusterJoined",
                "Managed cluster joined",
            ];
            let available = ["ManagedClusterConditionAvailable", status, reason, message];
            let mut status = cluster["status"].clone();
            status["conditions"] =
                json!([joined, available].map(|words| hub.condition(&cluster, words)));
            report(&clusters, &cluster, status).await.map(|()| None)
        })
    }
}
