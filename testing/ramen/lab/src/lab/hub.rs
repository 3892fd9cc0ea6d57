//! Follows a hub that is rebuilt on a site, as a user would by moving GitOps there.

use std::collections::BTreeMap;
use std::sync::Arc;

use farshore_lab::lab::Lab;
use farshore_lab::objects::Objects;
use farshore_lab::topology::CLUSTERS;
use futures::StreamExt;
use tokio::sync::watch;

use super::Ramen;
use crate::SITES;
use crate::simulators::Site;

impl Ramen {
    pub(crate) fn move_hub(&self, cluster: &'static str) {
        self.oracle.move_hub(cluster);
        self.hub
            .send_if_modified(|hub| std::mem::replace(hub, cluster) != cluster);
    }
}

/// Runs a site's GitOps, and restarts it for each new hub.
pub(super) fn start_gitops(lab: &Lab, site: Site, mut hub: watch::Receiver<&'static str>) {
    let clients = BTreeMap::from(CLUSTERS.map(|name| (name, lab.cluster(name).sim.client.clone())));
    let running = async move {
        loop {
            let shutdown = site.shutdown.child_token();
            let _stop = shutdown.clone().drop_guard();
            let following = Site {
                hub: clients[*hub.borrow_and_update()].clone(),
                shutdown,
                ..site.clone()
            };
            following.start_gitops();
            if hub.changed().await.is_err() {
                return;
            }
        }
    };
    tokio::spawn(lab.shutdown.clone().run_until_cancelled_owned(running));
}

/// Moves the hub to the first site that gets a placement: `farshore up` has no user who could.
pub(super) fn follow_placements(lab: &Lab, ramen: &Arc<Ramen>) {
    let on = |site: &'static str| {
        ["Placement", "PlacementRule"].map(|kind| {
            let placements = Objects::new(&lab.cluster(site).sim.client, kind, "");
            placements.changes().map(move |_| site)
        })
    };
    let mut changes = futures::stream::select_all(SITES.into_iter().flat_map(on));
    let ramen = Arc::downgrade(ramen);
    let following = async move {
        if let Some((site, ramen)) = changes.next().await.zip(ramen.upgrade()) {
            ramen.move_hub(site);
        }
    };
    tokio::spawn(lab.shutdown.clone().run_until_cancelled_owned(following));
}
