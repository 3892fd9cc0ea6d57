//! The pairs of clusters that another hub manages. This hub no longer reads them, which must not look like their loss.

use farshore_common::hub::SUPERSEDED;
use farshore_ramen_api::DRCluster;
use farshore_site_recovery_api::ProtectionZone;
use farshore_site_recovery_api::conditions::zone::CLUSTER_ALREADY_CLAIMED;
use farshore_site_recovery_api::zone::{ProtectionZoneStatus, ZonePhase};
use farshore_testudo_api::DisasterConfig;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::objects::id_of;
use super::rows::{Engine, Exposure, Pair};
use super::{Board, Health, HubObjects};

const MESSAGE: &str = "Another hub manages the clusters, so the statuses here are stale. Use that hub, or take them over if it is lost.";

pub(super) fn show(objects: &HubObjects, board: &mut Board) {
    for pair in &mut board.pairs {
        let mut zones = objects.all::<ProtectionZone>();
        let zone = zones.find(|it| id_of(*it) == pair.id);
        let zone = zone.and_then(|it| it.status.as_ref());
        let Some(claim) = claim(objects, pair, zone) else {
            continue;
        };
        let own = match zone.is_some_and(awaits_hand_over) {
            true => Health::Unknown.is("Awaiting hand-over").by(claim),
            false => Health::Unknown.is("Taken over").because(MESSAGE.to_owned()),
        };
        let sites = pair.sites.iter_mut().map(|site| &mut site.verdict);
        for verdict in sites.chain([&mut pair.link]) {
            *verdict = Health::Warning.is(&own.state).by(claim);
        }
        board.superseded.insert(pair.id.clone(), own);
    }
    let pairs = board.superseded.clone();
    board
        .credentials
        .retain(|it| !pairs.contains_key(&it.owner));
    for subject in board.subjects_mut() {
        if let Some(verdict) = pairs.get(&subject.pair) {
            (subject.verdict, subject.exposure) = (verdict.clone(), Exposure::Unknown);
        }
    }
}

/// Whether the other hub is the earlier one. A zone that has once been deployed is Degraded and not Failed, and it yields
/// every cluster that it reaches to a newer hub.
fn awaits_hand_over(zone: &ProtectionZoneStatus) -> bool {
    let probed = || {
        zone.clusters
            .iter()
            .filter(|it| it.reachable && it.message.is_none())
    };
    let holds_one = probed().any(|it| it.lease_held) && probed().any(|it| !it.lease_held);
    zone.phase == Some(ZonePhase::Failed) || holds_one
}

fn claim<'a>(
    objects: &'a HubObjects,
    pair: &Pair,
    zone: Option<&'a ProtectionZoneStatus>,
) -> Option<&'a Condition> {
    let of = |all: &'a [Condition]| {
        let is_claim =
            |it: &&Condition| [CLUSTER_ALREADY_CLAIMED, SUPERSEDED].contains(&&*it.reason);
        // A hub that only may not replace a site's copy still manages the site.
        all.iter()
            .filter(is_claim)
            .find(|it| it.type_ != farshore_common::hub::COPIED)
    };
    match pair.engine {
        Engine::SiteRecovery => of(&zone?.conditions),
        Engine::Testudo => {
            let config = objects.find::<DisasterConfig>("", &pair.name)?;
            of(&config.status.as_ref()?.conditions)
        }
        _ => pair.sites.iter().find_map(|site| {
            let cluster = objects.find::<DRCluster>("", &site.name)?;
            of(&cluster.status.as_ref()?.conditions)
        }),
    }
}
