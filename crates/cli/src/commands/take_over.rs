//! `zone take-over`: confirms the hand-over of a zone's claims to this hub.

use farshore_common::conditions;
use farshore_common::object::text;
use farshore_site_recovery_api::conditions::zone::{CLUSTERS_VALIDATED, READY};
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use farshore_site_recovery_api::zone_settings::annotations::TAKE_OVER;
use farshore_site_recovery_api::{ProtectionZone, names};
use farshore_site_recovery_core::zone::hand_over::{Confirmation as HandOver, Record};
use farshore_site_recovery_core::zone::{self, Claim};

use super::options::WaitOptions;
use super::session::{Hub, Session, title, unmet, unreadable};
use crate::cluster::name;
use crate::exit::{Exit, advise};
use crate::output::Confirmation;
use crate::rest;
use crate::wait::line;
use crate::zone_state::bounded;

#[derive(clap::Args)]
pub struct TakeOver {
    /// Name of the zone, as it was restored on this hub
    #[arg(value_parser = name)]
    name: String,
    /// A cluster that is lost; it is taken over when it returns
    #[arg(long, value_name = "CLUSTER", value_parser = name)]
    without: Option<String>,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    waiting: WaitOptions,
}

impl TakeOver {
    pub async fn run(self, hub: &Hub) -> anyhow::Result<()> {
        let name = &self.name;
        let session = hub.session_in(&names::zone_namespace(name)).await?;
        if let Some(lost) = &self.without {
            session.peer_of(lost)?;
        }
        let claims = claims(&session, self.without.as_ref()).await?;
        if !claims
            .iter()
            .any(|(claim, _)| matches!(claim, Claim::Foreign { .. }))
        {
            return hub.done(
                &session.zone,
                "unchanged: no other hub has claimed its clusters",
            );
        }
        let needed = HandOver::needed(name, claims.iter().map(|(claim, record)| (claim, record)));
        let mut needed = needed.ok_or_else(|| {
            Exit::Refused.because(format!(
                "the clusters are claimed by another zone than {name}, or by two different hubs. Run: {}",
                hub.command("zone list -o wide")
            ))
        })?;
        needed.without = self.without;
        let question = format!(
            "Take the clusters of zone {name} over from the hub whose namespace has the UID {}? That hub can no longer manage them. No VM is stopped.",
            needed.holder
        );
        session.ask(&self.confirmation, &question)?;
        let confirmed = needed.to_string();
        let zone = hub.annotate(&session.zone, TAKE_OVER, &confirmed).await?;
        let poll = |zone: &ProtectionZone| {
            let all = zone.status.as_ref().map_or(&[][..], |s| &s.conditions);
            let done = conditions::is_true(all, CLUSTERS_VALIDATED);
            let state = if done { "Taken over" } else { "Taking over" };
            (vec![line(&title(zone), state, unmet(all, READY))], done)
        };
        let zone = session
            .follow(zone, self.waiting, "zone list -o wide", poll)
            .await?;
        let what = self.waiting.outcome("taken over", "is being taken over");
        hub.done(&zone, what)
    }
}

async fn claims(session: &Session, lost: Option<&String>) -> anyhow::Result<Vec<(Claim, Record)>> {
    let path = |namespace: &str| format!("{}/{namespace}", rest::NAMESPACES);
    let own = rest::get(&session.cluster.client, &path(&session.namespace)).await?;
    let mut claims = Vec::new();
    for cluster in session
        .zone
        .spec
        .clusters
        .iter()
        .filter(|c| Some(&c.name) != lost)
    {
        let read = async {
            let site = session.site(&cluster.name).await?;
            bounded(rest::get_opt(&site, &path(WORKLOAD_NAMESPACE))).await
        };
        let found = read.await.map_err(|cause| {
            advise(
                &unreadable(&cluster.name, &cause),
                &format!(
                    "Nothing was changed. If that site is lost, add --without {}.",
                    cluster.name
                ),
            )
        })?;
        let all = found.unwrap_or_default()["metadata"]["annotations"].take();
        let all = serde_json::from_value(all).unwrap_or_default();
        claims.push((
            zone::claim(&all, false, text(&own["metadata"]["uid"])),
            Record::of(&all),
        ));
    }
    Ok(claims)
}
