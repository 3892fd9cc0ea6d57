//! The reads and writes of protecting VMs and of their groups, for a session.

use farshore_client::protect::{self, Sites};
use farshore_site_recovery_api::ProtectionGroup;
use farshore_workloads::propose::protect::survey::{Survey, Surveyor};
use farshore_workloads::propose::protect::vms::{ProtectVms, ZoneObjects};
use farshore_workloads::propose::{Blocker, Proposal};

use super::proposals::sender;
use super::session::{Hub, Session, unreadable};
use crate::cluster::host;
use crate::exit::Exit;
use crate::rest;

pub async fn zone_objects(session: &Session) -> anyhow::Result<ZoneObjects> {
    Ok(protect::zone_objects(&session.cluster.client, session.zone.clone()).await?)
}

pub async fn sites(session: &Session) -> Sites {
    let mut sites = Sites::default();
    for cluster in session.zone.cluster_names() {
        let client = session.site(cluster).await;
        sites.clients.insert(cluster.into(), client);
    }
    sites
}

pub async fn survey(
    session: &Session,
    sites: &Sites,
    zone: &ZoneObjects,
    asked: &ProtectVms,
) -> anyhow::Result<Survey> {
    session.peer_of(&asked.source)?;
    let target = asked
        .target(&zone.zone)
        .map_err(|wrong| refusal(session, &wrong))?;
    let surveyor = Surveyor {
        asked,
        zone,
        target,
    };
    let survey = protect::survey(
        &session.cluster.client,
        sites,
        surveyor,
        host::clock().now(),
    )
    .await;
    survey.map_err(|cause| unreadable(&asked.source, &cause))
}

/// The error of a blocker, with the flag that it is about.
pub fn refusal(hub: &Hub, blocker: &Blocker) -> anyhow::Error {
    Exit::from(blocker).because(hub.in_context(&with_flag(blocker)))
}

/// The message of a blocker that only a flag can remove.
pub fn with_flag(blocker: &Blocker) -> String {
    let flag = match blocker.field.as_deref() {
        Some("replaceRule") => "--namespaces, --group or --replace",
        Some("config") => "--disaster-config",
        Some("policy") => "--policy",
        Some("storageClasses") => "--storage-class",
        Some("ingressClasses") => "--ingress-class",
        Some("registries") => "--registry",
        Some("sourceCluster") => "--source",
        Some("startOrder") => "--start-order",
        _ => return blocker.message.clone(),
    };
    format!("{} Use {flag}.", blocker.message)
}

pub fn check(hub: &Hub, proposal: &Proposal) -> anyhow::Result<()> {
    let first = proposal.blockers.first();
    first.map_or(Ok(()), |blocker| Err(refusal(hub, blocker)))
}

/// Sends the write of a group, and returns that group. The caller has checked the proposal.
pub async fn write_group(hub: &Hub, proposal: &Proposal) -> kube::Result<ProtectionGroup> {
    let sent = sender(hub, None).send(&proposal.writes).await;
    let first = sent.map_err(|unsent| unsent.error)?.into_iter().next();
    rest::typed(first.map(|sent| sent.object).unwrap_or_default())
}
