//! Follows the sites' signs of life all the time, so that a failover need not wait for one.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::hub::Hub;

/// Shortest and longest time between two looks at the cached Leases.
const REST: Duration = Duration::from_secs(1);
const LONGEST_REST: Duration = Duration::from_secs(10);

/// Never ends. While Leases cannot be watched it finds nothing, and a failover waits for the next renewals.
pub async fn follow(hub: &Hub) {
    loop {
        let (frame, changed) = hub.following("signs of life");
        let hub = hub.with(|_| frame.cached());
        if let Ok(Some(zone)) = hub.read_zone().await {
            let looks = zone.spec.clusters.iter().map(|cluster| async {
                let cluster = hub.cluster_to_read(&zone, cluster).await;
                hub.heartbeats.look(&cluster).await;
            });
            futures::future::join_all(Vec::from_iter(looks)).await;
        }
        let _ = timeout(LONGEST_REST, changed).await;
        sleep(REST).await;
    }
}
