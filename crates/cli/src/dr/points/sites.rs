//! Reads what the sites of a zone have for recovery points.

use farshore_common::Seen;
use farshore_site_recovery_core::points::record::NAMESPACE;
use farshore_workloads::points::sites::SiteSetup;
use futures::future::join_all;

use crate::commands::session::{Hub, Session};
use crate::rest;
use crate::zone_state::bounded;

const SNAPSHOT_CLASSES: &str = "/apis/snapshot.storage.k8s.io/v1/volumesnapshotclasses";

/// For the zone in this namespace. It is only advice, because the points begin by themselves once a site is complete.
pub async fn warnings(hub: &Hub, namespace: &str) -> Vec<String> {
    let session = match hub.session_in(namespace).await {
        Ok(session) => session,
        Err(error) => {
            return vec![format!(
                "Cannot confirm that the sites can take points: {error:#}"
            )];
        }
    };
    let clusters = session.zone.spec.clusters.iter();
    let sites = join_all(clusters.map(|cluster| read(&session, &cluster.name))).await;
    sites.iter().flat_map(SiteSetup::warnings).collect()
}

async fn read(session: &Session, cluster: &str) -> SiteSetup {
    let both = async {
        let site = session.site(cluster).await?;
        bounded(async {
            let path = format!("{}/{NAMESPACE}", rest::NAMESPACES);
            let access = rest::seen(rest::get(&site, &path).await).map_into(|_| ());
            let classes = rest::seen(rest::list(&site, SNAPSHOT_CLASSES).await);
            Ok((access, classes.map_into(|all| all.len())))
        })
        .await
    };
    let (access, snapshot_classes) = match both.await {
        Ok(both) => both,
        Err(cause) => (Seen::Unknown(cause.clone()), Seen::Unknown(cause)),
    };
    SiteSetup {
        cluster: cluster.into(),
        access,
        snapshot_classes,
    }
}
