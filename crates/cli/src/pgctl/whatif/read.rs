//! Lists the objects of each engine on the hub. An engine that cannot be read is unknown, not absent.

use farshore_api::ProtectionZone;
use farshore_api::meta::MANAGER_LEASE;
use farshore_api::ramen::DRPlacementControl;
use farshore_api::testudo::DisasterInstance;
use farshore_common::{lease, meta};
use farshore_site_recovery_core::group::is_mirror;
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use kube::Client;

use super::loss::Places;
use super::report::Unread;
use super::{ramen, site_recovery, testudo};
use crate::cluster::Cluster;
use crate::exit::Exit;
use crate::pgctl::session::Kind;
use crate::rest;
use crate::tsrctl::identity;
use crate::wait::bounded;

pub struct HubObjects {
    pub site_recovery: site_recovery::Objects,
    pub testudo: testudo::Objects,
    pub ramen: ramen::Objects,
    pub unread: Vec<Unread>,
    /// The hub's identity, if the user may read it.
    uid: Option<String>,
}

impl HubObjects {
    pub fn places(&self) -> Places {
        let mut places = Places {
            is_partial: !self.unread.is_empty(),
            ..Places::default()
        };
        let uid = self.uid.as_deref();
        site_recovery::add_places(&self.site_recovery, uid, &mut places);
        testudo::add_places(&self.testudo, uid, &mut places);
        ramen::add_places(&self.ramen, uid, &mut places);
        places
    }
}

/// Fails only if no engine is installed. `now` decides whether a Lease has expired.
pub async fn all(hub: &Cluster, now: Timestamp) -> anyhow::Result<HubObjects> {
    let (zones, instances, drpcs, uid) = futures::join!(
        bounded(hub, of_site_recovery(&hub.client, now)),
        bounded(hub, of_testudo(&hub.client)),
        bounded(hub, of_ramen(&hub.client)),
        bounded(hub, async { Ok(identity(hub).await?) }),
    );
    if matches!((&zones, &instances, &drpcs), (Ok(None), Ok(None), Ok(None))) {
        anyhow::bail!(
            "no engine is installed on {}. Select the hub with --context. Run: kubectl config get-contexts",
            hub.server()
        );
    }
    let mut unread = Vec::new();
    Ok(HubObjects {
        site_recovery: or_unread(site_recovery::ENGINE, zones, &mut unread),
        testudo: or_unread(testudo::ENGINE, instances, &mut unread),
        ramen: or_unread(ramen::ENGINE, drpcs, &mut unread),
        unread,
        uid: uid.ok(),
    })
}

fn or_unread<T: Default>(
    engine: &'static str,
    read: anyhow::Result<Option<T>>,
    unread: &mut Vec<Unread>,
) -> T {
    match read {
        Ok(objects) => objects.unwrap_or_default(),
        Err(error) => {
            unread.push(Unread {
                engine,
                message: format!("{error:#}"),
                exit: Exit::of(&error),
            });
            T::default()
        }
    }
}

async fn list<K: Kind>(hub: &Client) -> kube::Result<Vec<K>> {
    rest::all_typed(rest::list(hub, &K::url_path(&(), None)).await?)
}

/// `None` if the kind is not installed.
async fn list_if_served<K: Kind>(hub: &Client) -> kube::Result<Option<Vec<K>>> {
    let has_code = |error: &kube::Error, code| matches!(error, kube::Error::Api(status) if status.code == code);
    match list(hub).await {
        Err(error) if has_code(&error, 404) => Ok(None),
        // RBAC also forbids a kind that does not exist. Every user may read the discovery.
        Err(error) if has_code(&error, 403) => {
            match rest::get(hub, &format!("/apis/{}", K::api_version(&()))).await {
                Err(absent) if has_code(&absent, 404) => Ok(None),
                _ => Err(error),
            }
        }
        listed => listed.map(Some),
    }
}

async fn of_site_recovery(
    hub: &Client,
    now: Timestamp,
) -> anyhow::Result<Option<site_recovery::Objects>> {
    let Some(zones) = list_if_served::<ProtectionZone>(hub).await? else {
        return Ok(None);
    };
    // The other kinds may come only with the first zone, and so may not be served yet.
    let mut objects = site_recovery::Objects {
        groups: list_if_served(hub).await?.unwrap_or_default(),
        requests: list_if_served(hub).await?.unwrap_or_default(),
        failovers: list_if_served(hub).await?.unwrap_or_default(),
        zones,
        ..Default::default()
    };
    // A site that hosts the hub has mirrors too.
    objects.groups.retain(|group| !is_mirror(group));
    for zone in &objects.zones {
        let namespace = meta::namespace(&zone.metadata);
        let found = rest::get_opt(hub, &rest::path::<Lease>(namespace, MANAGER_LEASE)).await?;
        let found: Option<Lease> = found.map(rest::typed).transpose()?;
        if found.is_some_and(|found| lease::expired(&found, now).is_some()) {
            objects.managers_down.insert(namespace.into());
        }
    }
    Ok(Some(objects))
}

async fn of_testudo(hub: &Client) -> anyhow::Result<Option<testudo::Objects>> {
    let Some(instances) = list_if_served::<DisasterInstance>(hub).await? else {
        return Ok(None);
    };
    Ok(Some(testudo::Objects {
        instances,
        configs: list(hub).await?,
        operations: list(hub).await?,
        // Without them, the report says that it cannot tell whether a site hosts the hub.
        clusters: list(hub).await.unwrap_or_default(),
    }))
}

async fn of_ramen(hub: &Client) -> anyhow::Result<Option<ramen::Objects>> {
    let Some(drpcs) = list_if_served::<DRPlacementControl>(hub).await? else {
        return Ok(None);
    };
    Ok(Some(ramen::Objects {
        drpcs,
        policies: list(hub).await?,
        clusters: list(hub).await?,
    }))
}
