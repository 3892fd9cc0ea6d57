//! Keeps the [Roles of each site's processes](farshore_site_recovery_core::site_access).
//!
//! A request grants them before it creates a DRBDResource, and revokes them with the last. A task restores what is missing,
//! on each site by itself, so that a lost site delays nothing on the other.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use farshore_common::converge::{Decided, Outcome, Reads};
use farshore_common::kind::NAMESPACE;
use farshore_common::{CauseKind, meta};
use farshore_runtime::converge;
use farshore_runtime::frame::{ClusterClient, Frame};
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::{DRBDReplicationPolicy, ProtectionRequest, names};
use farshore_site_recovery_core::kinds::DRBD_RESOURCE;
use farshore_site_recovery_core::points::record;
use farshore_site_recovery_core::site_access::{self, Access};
use futures::future::join_all;
use tokio::time::{sleep, timeout};

use crate::hub::Hub;
use crate::resources::{self, Listed};

/// The shortest and the longest time between two rounds.
const REST: Duration = Duration::from_secs(2);
const LONGEST_REST: Duration = Duration::from_secs(30);
/// How long the task believes that a Role exists. A zone's credential may not watch them.
const ROLE_VALID: Duration = Duration::from_mins(5);

async fn run(
    site: &ClusterClient,
    max_age: Duration,
    decide: impl Fn(&Reads) -> Decided<()>,
) -> Result<(), ReconcileError> {
    let objects = |kind, namespace: &str| site.json(kind, namespace).max_age(max_age);
    match converge::run(&objects, decide).await? {
        Outcome::Done(()) => Ok(()),
        Outcome::Waiting(why) | Outcome::Failed(why) => Err(ReconcileError::new(why)),
    }
}

/// The names of a site's DRBDResources in a namespace.
async fn resources_in(
    site: &ClusterClient,
    namespace: &str,
) -> Result<Vec<String>, ReconcileError> {
    let name = |it: Listed| Some(meta::name(&it.resource.metadata).to_owned());
    let all = site.view(DRBD_RESOURCE, namespace);
    all.filter_map("", name).await
}

/// Grants what a namespace needs, also for a DRBDResource that is about to be created.
async fn grant(
    hub: &Hub,
    site: &ClusterClient,
    namespace: &str,
    new: Option<&str>,
    max_age: Duration,
) -> Result<(), ReconcileError> {
    let (hub, site) = (hub.with(|it| it.cached().unwatched()), site.cached());
    let site = site.unwatched();
    let _held = hub.site_access.hold(&site).await;
    let mut resources = resources_in(&site, namespace).await?;
    resources.extend(new.map(String::from));
    // The workload manager reads the clones of a point through a pod in the points' namespace.
    if resources.is_empty() && namespace != record::NAMESPACE {
        return Ok(());
    }
    let policies = hub.objects::<DRBDReplicationPolicy>().list("").await?;
    let vm = |it: Arc<ProtectionRequest>| (it.spec.vm_namespace == namespace).then(|| it.vm());
    let requests = hub.objects::<ProtectionRequest>().shared();
    let vms = requests.filter_map("", vm).await?;
    let identity = hub.namespace_uid().await?;
    let expected = || Vec::from_iter(vms.iter().map(|vm| names::drbd_resource(identity, vm)));
    let access = Access::new(&hub.zone, namespace, &resources, &policies);
    run(&site, max_age, |reads| access.grant(reads, expected)).await
}

/// Comes before the creation of a DRBDResource. Only VMs that are protected together share their reads.
pub(crate) async fn prepare(
    hub: &Hub,
    site: &ClusterClient,
    namespace: &str,
    resource: &str,
) -> Result<(), ReconcileError> {
    Box::pin(grant(hub, site, namespace, Some(resource), REST)).await
}

/// Revokes the Roles of a namespace, unless it has another DRBDResource than the one that was `deleted`.
pub(crate) async fn release(
    hub: &Hub,
    site: &ClusterClient,
    namespace: &str,
    deleted: &str,
) -> Result<(), ReconcileError> {
    let site = site.cached().unwatched();
    let _held = hub.site_access.hold(&site).await;
    let left = resources_in(&site, namespace).await?;
    if left.iter().any(|it| it != deleted) {
        return Ok(());
    }
    let revoke = |reads: &Reads| site_access::revoke(reads, namespace);
    Box::pin(run(&site, REST, revoke)).await
}

/// Never ends.
pub(crate) async fn follow(hub: &Hub) {
    loop {
        let (frame, changed) = hub.following("site access");
        if let Err(error) = round(&hub.with(|_| Frame::cached(&frame))).await {
            tracing::debug!(%error, "cannot check the sites' Roles");
        }
        sleep(REST).await;
        timeout(LONGEST_REST, changed).await.unwrap_or_default();
    }
}

async fn round(hub: &Hub) -> Result<(), ReconcileError> {
    let policies = hub.objects::<DRBDReplicationPolicy>();
    policies.wake_on(&["/spec/net"]).subscribe();
    let sites = hub.clusters(hub.read_zone().await?.as_ref()).await;
    let restored = Vec::from_iter(sites.values().map(|site| restore(hub, site)));
    join_all(restored).await.into_iter().collect()
}

async fn restore(hub: &Hub, site: &ClusterClient) -> Result<(), ReconcileError> {
    const CREATED: &[&str] = &["/metadata/uid"];
    let home = |it: Listed| Some(meta::namespace(&it.resource.metadata).to_owned());
    let all = resources::listed(site).wake_on(CREATED);
    let mut namespaces = BTreeSet::from_iter(all.filter_map("", home).await?);
    let points = site.json(NAMESPACE, "").wake_on(CREATED);
    if points.get(record::NAMESPACE).await?.is_some() {
        namespaces.insert(record::NAMESPACE.into());
    }
    for namespace in namespaces {
        match grant(hub, site, &namespace, None, ROLE_VALID).await {
            Ok(()) => {}
            Err(error) if error.0.kind == CauseKind::Unreachable => return Err(error),
            Err(error) => {
                tracing::warn!(cluster = site.name, namespace, %error, "cannot grant the site's processes their permissions; retrying");
            }
        }
    }
    Ok(())
}
