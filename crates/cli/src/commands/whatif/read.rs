//! Reads the hub. An engine that cannot be read is unknown, not absent.

use std::sync::Arc;

use farshore_common::meta;
use farshore_site_recovery_api::ProtectionZone;
use farshore_site_recovery_api::meta::MANAGER_LEASE;
use farshore_workloads::board::rows::Engine;
use k8s_openapi::api::coordination::v1::Lease;

use super::report::Unread;
use crate::cluster::Cluster;
use crate::exit::Exit;
use crate::resources::Resources;
use crate::wait::bounded;
use crate::{output, rest};

/// The kinds without which an engine's workloads cannot be judged.
const NEEDED: [(Engine, &[&str]); 3] = [
    (
        Engine::SiteRecovery,
        &[
            "protectionzones",
            "protectiongroups",
            "protectionrequests",
            "failoverrequests",
        ],
    ),
    (
        Engine::Testudo,
        &["disasterinstances", "disasterconfigs", "disasteroperations"],
    ),
    (
        Engine::Ramen,
        &["drplacementcontrols", "drpolicies", "drclusters"],
    ),
];

/// Fails if no engine is installed.
pub async fn all(hub: &Cluster) -> anyhow::Result<(Resources, Vec<Unread>)> {
    let failed = |engine: Engine, error: &anyhow::Error| Unread {
        engine: engine.title(),
        message: format!("{error:#}"),
        exit: Exit::of(error),
    };
    let mut resources = match bounded(hub, Resources::read(hub, None, None)).await {
        Err(error) if Exit::of(&error) != Exit::Error => {
            return Ok((
                Resources::default(),
                NEEDED.map(|it| failed(it.0, &error)).into(),
            ));
        }
        read => read?,
    };
    let lacks = |kinds: &[&str]| {
        resources
            .unread
            .iter()
            .find(|it| kinds.contains(&&*it.kind))
    };
    let unread = NEEDED
        .iter()
        .filter_map(|(engine, kinds)| Some(failed(*engine, &lacks(kinds)?.error())));
    let mut unread = Vec::from_iter(unread);
    // Plans are optional, and so is the permission to read them.
    if let Some(plans) = lacks(&["recoveryplans"]) {
        output::note(&format!("warning: {}", plans.error()));
    }
    if lacks(&["leases"]).is_some()
        && let Err(error) = bounded(hub, get_leases(hub, &mut resources)).await
    {
        unread.push(failed(Engine::SiteRecovery, &error));
    }
    Ok((resources, unread))
}

/// For a user who may get the Leases of the zones' managers, but not list them.
async fn get_leases(hub: &Cluster, resources: &mut Resources) -> anyhow::Result<()> {
    let path =
        |zone: &ProtectionZone| rest::path::<Lease>(meta::namespace(&zone.metadata), MANAGER_LEASE);
    for path in Vec::from_iter(resources.all().map(path)) {
        if let Some(lease) = rest::find::<Lease>(&hub.client, &path).await? {
            resources.objects.add(Arc::new(lease));
        }
    }
    Ok(())
}

/// The hub's identity, if the hub has responded and the user may read it.
pub async fn hub_uid(hub: &Cluster, resources: &Resources) -> Option<String> {
    resources.engines.first()?;
    bounded(hub, hub.uid()).await.ok()
}
