//! What a lab has for Ramen: a storage array that replicates between east and west, an object store on each site, GitOps,
//! Open Cluster Management, the operators, and an oracle. It knows Ramen's objects as JSON only, so it shares no mistake
//! with their types.

mod app;
mod array;
pub mod bench;
pub mod classes;
mod crds;
pub mod demo;
mod install;
mod knobs;
mod oracle;
mod records;
mod sim;
mod user;

use std::collections::BTreeMap;
use std::sync::Arc;

use farshore_velero_sim::S3;

pub use app::{App, Removal};
pub use array::{Array, Role, Start};
use knobs::Setting;
pub use knobs::{Knobs, Vendor};
pub use oracle::Oracle;
pub use records::Records;
pub use user::User;

/// The workload clusters.
pub const SITES: [&str; 2] = ["east", "west"];
/// The namespace of the operators, and of global VGRs.
pub const NAMESPACE: &str = "ramen-system";
/// The bucket in both object stores.
pub const BUCKET: &str = "ramen";
/// The global group of the class `sc-global`, and the name of its VGRs.
pub const GROUP: &str = "global-replication-group-01";
/// The label that names the global group of a VRG or DRPC.
pub const GLOBAL_VGR: &str = "ramendr.openshift.io/global-vgr";

/// Short for the kind.
pub const DRPC: &str = "DRPlacementControl";
/// Short for the kind.
pub const VRG: &str = "VolumeReplicationGroup";
/// Short for the kind.
pub const VGR: &str = "VolumeGroupReplication";
/// Short for the kind.
pub const VR: &str = "VolumeReplication";
/// Short for the kind.
pub const PVC: &str = "PersistentVolumeClaim";
/// Short for the kind.
pub const PV: &str = "PersistentVolume";

/// How the hub reaches east and west.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Transport {
    /// Through Open Cluster Management's ManifestWorks and ManagedClusterViews.
    #[default]
    Ocm,
    /// With a kubeconfig of each.
    Direct,
}

/// What a Ramen lab is made of.
#[derive(Clone, Debug)]
pub struct Options {
    /// How the hub reaches east and west.
    pub transport: Transport,
    /// Whether the charts are installed. Ramen's kinds are served either way.
    pub operators: bool,
    /// Whether the sites have the metro class in place of the regional ones: a DRPolicy cannot have peers of both sorts.
    pub metro: bool,
    /// `volumeUnprotectionEnabled` of the operators' configuration.
    pub volume_unprotection: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            transport: Transport::default(),
            operators: true,
            metro: false,
            volume_unprotection: true,
        }
    }
}

/// Ramen's part of a running lab.
pub struct Ramen {
    /// What it was started with.
    pub options: Options,
    /// The volumes of both sites.
    pub array: Array,
    /// The judge.
    pub oracle: Arc<Oracle>,
    stores: BTreeMap<&'static str, S3>,
    setting: Arc<Setting>,
}

impl Ramen {
    /// The object store on a site, which is the profile `s3-<site>`.
    pub fn store(&self, site: &str) -> &S3 {
        &self.stores[site]
    }

    /// Turns knobs of the simulators, which look at everything again.
    pub fn set(&self, turn: impl FnOnce(&mut Knobs)) {
        self.setting.change(|state| turn(&mut state.knobs));
    }

    /// Turns knobs of the storage vendor's controller on one site.
    pub fn set_vendor(&self, site: &str, turn: impl FnOnce(&mut Vendor)) {
        self.set(|knobs| turn(knobs.vendors.entry(site.into()).or_default()));
    }

    /// The object store of a site fails, or is mended. It answers only while its site has power too.
    pub fn set_store(&self, site: &str, up: bool) {
        self.setting
            .change(|state| state.store_failed.insert(site.into(), !up));
        self.store(site)
            .set_down(!up || self.setting.down_for(site).is_some());
    }

    /// A site loses its power, or gets it back.
    pub(crate) fn set_site(&self, cluster: &str, up: bool) {
        self.array.set_site(cluster, up);
        let failed = self.setting.change(|state| {
            state.set_power(cluster, up);
            state.store_failed.get(cluster) == Some(&true)
        });
        if let Some(store) = self.stores.get(cluster) {
            store.set_down(!up || failed);
        }
    }
}

/// The other workload cluster.
pub fn peer_of(site: &str) -> &'static str {
    if site == SITES[0] { SITES[1] } else { SITES[0] }
}
