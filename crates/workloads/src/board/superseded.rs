//! The pairs of clusters that another hub manages. This hub no longer reads them, which must not look like their loss.

use farshore_api::ProtectionZone;
use farshore_api::conditions::zone::CLUSTER_ALREADY_CLAIMED;
use farshore_api::ramen::DRCluster;
use farshore_api::testudo::DisasterConfig;
use farshore_common::hub::SUPERSEDED;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::objects::id_of;
use super::rows::{Engine, Pair};
use super::{Board, Health, HubObjects};

pub(super) const MESSAGE: &str = "Another hub manages the clusters, so the statuses here are stale. Use that hub, or take them over if it is lost.";
const STATE: &str = "Taken over";

pub(super) fn show(objects: &HubObjects, board: &mut Board) {
    for pair in &mut board.pairs {
        if let Some(claim) = claim(objects, pair) {
            let sites = pair.sites.iter_mut().map(|site| &mut site.verdict);
            for verdict in sites.chain([&mut pair.link]) {
                *verdict = Health::Warning.is(STATE).by(claim);
            }
            board.superseded.insert(pair.id.clone());
        }
    }
    let pairs = board.superseded.clone();
    for subject in board.subjects_mut().filter(|it| pairs.contains(&it.pair)) {
        subject.verdict = Health::Unknown.is(STATE).because(MESSAGE.to_owned());
        subject.exposure = super::rows::Exposure::Unknown;
    }
}

fn claim<'a>(objects: &'a HubObjects, pair: &Pair) -> Option<&'a Condition> {
    let of = |all: &'a [Condition]| {
        let is_claim =
            |it: &&Condition| [CLUSTER_ALREADY_CLAIMED, SUPERSEDED].contains(&&*it.reason);
        // A hub that only may not replace a site's copy still manages the site.
        all.iter()
            .filter(is_claim)
            .find(|it| it.type_ != farshore_common::hub::COPIED)
    };
    match pair.engine {
        Engine::SiteRecovery => {
            let zone = objects
                .all::<ProtectionZone>()
                .find(|it| id_of(*it) == pair.id)?;
            of(&zone.status.as_ref()?.conditions)
        }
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
