//! Reads what a site has of Ramen.

use farshore_common::hub::Stored;
use farshore_common::hub::rebuild::{Facts, Place, Rebuild, Site};
use farshore_common::meta;
use farshore_common::object::name;
use farshore_ramen_api::hub_copy::{self, HubCopy, SLOT};
use farshore_ramen_api::meta::NAMESPACE;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize;
use serde_json::Value;

use crate::kinds;
use crate::migrate::STEPS;

/// The ServiceAccount of a site's operator.
const OPERATOR: &str = "ramen-dr-cluster";

/// A VRG, read for its role.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Vrg {
    pub metadata: ObjectMeta,
    pub spec: VrgSpec,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct VrgSpec {
    replication_state: String,
    pub prepare_for_final_sync: bool,
}

impl Vrg {
    pub fn is_primary(&self) -> bool {
        self.spec.replication_state == "primary"
    }
}

/// What one site has.
pub(super) struct Found {
    pub place: Place,
    /// The name of its DRClusterConfig, which is that of its DRCluster.
    pub name: String,
    /// The epoch of its claim.
    pub claimed: i64,
    /// Its operator's namespace. A namespace's user can create anything else that has the operator's name.
    pub home: Option<String>,
    pub stored: Option<Stored>,
    pub copy: Option<HubCopy>,
    vrgs: Vec<Vrg>,
}

impl Found {
    /// A VRG that is not being deleted.
    pub fn vrg(&self, namespace: &str, name: &str) -> Option<&Vrg> {
        self.vrgs.iter().find(|it| {
            meta::namespace_and_name(&it.metadata) == (namespace, name)
                && it.metadata.deletion_timestamp.is_none()
        })
    }
}

pub(super) fn read(facts: &Facts, place: Place, site: &Site, plan: &mut Rebuild) -> Option<Found> {
    let configs = facts.list::<Value>(&place.all(kinds::DR_CLUSTER_CONFIG, ""), "");
    let vrgs = facts.list::<Vrg>(&place.all(kinds::VRG, ""), "");
    let (Ok(configs), Ok(vrgs)) = (configs, vrgs) else {
        // Such as a zone's own credential, which is enough for Site Recovery.
        plan.warnings.push(format!(
            "{} may not list DRClusterConfigs and VRGs, so Ramen is not looked for there.",
            site.name
        ));
        return None;
    };
    let open = |config| SLOT.read(config).map(|stored| stored.open(STEPS));
    let copies = configs.iter().map(|config| (open(config), config));
    let newest = copies.max_by_key(|(stored, _)| stored.as_ref().map(Stored::revision));
    let stored = newest.as_ref().and_then(|(stored, _)| stored.as_ref());
    if stored.is_some_and(|stored| plan.refuse_newer(site, stored)) {
        return None;
    }
    let copy = stored.and_then(Stored::decode);
    if copy.is_none() && !vrgs.is_empty() {
        plan.warn_of_missing_copy(site, "Ramen's hub");
    }
    let (stored, config) = newest?;
    let homes = facts.homes(place, OPERATOR).unwrap_or_default();
    Some(Found {
        place,
        name: name(config).into(),
        claimed: hub_copy::epoch(config),
        home: homes.into_iter().max_by_key(|home| home == NAMESPACE),
        stored,
        copy,
        vrgs,
    })
}
