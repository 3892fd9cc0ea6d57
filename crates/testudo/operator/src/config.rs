//! The reconciler of DisasterConfigs: gives both clusters the location of the source's backups. That of the other
//! direction is made by the first sync that needs it.

use std::time::Duration;

use farshore_testudo_api::meta::finalizers;
use farshore_testudo_api::{Cluster, DisasterConfig, StorageRepository};
use farshore_testudo_core::config::{Unready, check, decide, without_location};

use crate::{Context, Requeue, Result, in_use, probe};

/// Time between looks: so soon a rotated key reaches the clusters.
const INTERVAL: Duration = Duration::from_secs(30);

pub(crate) async fn reconcile(cx: &Context, mut config: DisasterConfig) -> Result<Requeue> {
    let Some(users) = in_use::hold(cx, &mut config, finalizers::CONFIG).await? else {
        cx.remove_finalizer(&mut config, finalizers::CONFIG).await?;
        return Ok(Requeue::Change);
    };
    let source = cx.hub::<Cluster>().get(&config.spec.source_cluster).await?;
    let target = cx.hub::<Cluster>().get(&config.spec.target_cluster).await?;
    let repository = cx
        .hub::<StorageRepository>()
        .get(config.spec.repository())
        .await?;
    let clusters = [source.as_ref(), target.as_ref()];
    let unready = match check(&config, clusters, repository.as_ref()) {
        Ok(()) => probe::confirmed(config.is_ready(), || locations(cx, &config))
            .await
            .err(),
        Err(unready) => Some(unready),
    };
    let (status, notes) = decide(&config, clusters, unready, &users, cx.now());
    cx.write_status(&mut config, &status).await?;
    cx.publish(&config, &notes).await;
    Ok(Requeue::After(INTERVAL))
}

async fn locations(cx: &Context, config: &DisasterConfig) -> Result<(), Unready> {
    let spec = &config.spec;
    let mut both = Ok(());
    for name in [&spec.source_cluster, &spec.target_cluster] {
        let remote = cx.cluster(name).await;
        let usable = cx
            .ensure_location(&remote, spec.repository(), &spec.source_cluster)
            .await;
        both = both.and(usable.map_err(|why| without_location(name, &remote.namespace, why)));
    }
    both
}
