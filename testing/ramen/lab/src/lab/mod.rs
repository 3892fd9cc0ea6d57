//! Ramen's part of a running lab.

mod hub;
mod install;
mod velero;
mod volsync;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use farshore_lab::lab::Plugin;
use farshore_lab::processes::Program;
use farshore_lab::recording::Recording;
use farshore_lab::simulators::exec::Kubelets;
use farshore_ramen_api::meta::{CLUSTER_IMAGE, HUB_IMAGE};
use farshore_velero_sim::{S3, Velero};
use tokio::sync::watch;

use crate::knobs::Setting;
use crate::simulators::volsync::Network;
use crate::{Array, Knobs, Oracle, SITES, Transport, Vendor};

/// Ramen's programs.
pub fn programs() -> [Program; 2] {
    programs_with(Kubelets::default())
}

fn programs_with(kubelets: Kubelets) -> [Program; 2] {
    [
        Program::new(HUB_IMAGE, |process, _| farshore_ramen::hub(process)),
        Program::new(CLUSTER_IMAGE, move |mut process, cluster| {
            process.client = kubelets.behind(process.client, cluster);
            farshore_ramen::dr_cluster(process)
        }),
    ]
}

/// What a Ramen lab is made of.
#[derive(Clone, Debug)]
pub struct Options {
    /// How the hub reaches east and west.
    pub transport: Transport,
    /// Whether the charts are installed. Ramen's kinds are served either way.
    pub operators: bool,
    /// Whether the sites have the metro class in place of the regional ones.
    pub metro: bool,
    /// `volumeUnprotectionEnabled` of the operators' configuration.
    pub volume_unprotection: bool,
    /// Whether both sites have Velero from the start.
    pub velero: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            transport: Transport::default(),
            operators: true,
            metro: false,
            volume_unprotection: false,
            velero: false,
        }
    }
}

/// Ramen's part of a running lab.
pub struct Ramen {
    /// What it was started with.
    pub options: Options,
    /// The value `config` of both charts.
    pub config: serde_json::Value,
    /// The volumes of both sites.
    pub array: Array,
    /// Checks the invariants.
    pub oracle: Arc<Oracle>,
    /// The cluster that has the hub.
    pub(crate) hub: watch::Sender<&'static str>,
    stores: BTreeMap<&'static str, S3>,
    setting: Arc<Setting>,
    /// The URL of each store.
    endpoints: BTreeMap<String, S3>,
    veleros: Mutex<BTreeMap<String, Velero>>,
    kubelets: Kubelets,
    network: Network,
}

impl Ramen {
    /// The object store on a site, which is the profile `s3-<site>`.
    pub fn store(&self, site: &str) -> &S3 {
        &self.stores[site]
    }

    /// The commands that hooks have run on a site, in order.
    pub fn commands(&self, site: &str) -> Vec<String> {
        self.kubelets.commands(site)
    }

    /// Turns knobs of the simulators, which look at everything again.
    pub fn set(&self, turn: impl FnOnce(&mut Knobs)) {
        self.setting.change(|state| turn(&mut state.knobs));
    }

    /// Turns knobs of the storage vendor's controller on one site.
    pub fn set_vendor(&self, site: &str, turn: impl FnOnce(&mut Vendor)) {
        self.set(|knobs| turn(knobs.vendors.entry(site.into()).or_default()));
    }

    /// The object store of a site fails, or returns. It answers only while its site has power too.
    pub fn set_store(&self, site: &str, up: bool) {
        self.setting
            .change(|state| state.store_failed.insert(site.into(), !up));
        self.store(site)
            .set_down(!up || self.setting.down_for(site).is_some());
    }
}

impl Plugin for Ramen {
    fn record(&self, recording: &mut Recording) {
        recording.insert("system", "Ramen".into());
        recording.add("array", self.array.dump());
    }

    fn set_link(&self, up: bool) {
        self.array.set_link(up);
    }

    fn set_stores(&self, up: bool) -> anyhow::Result<()> {
        SITES.iter().for_each(|site| self.set_store(site, up));
        Ok(())
    }

    fn set_site(&self, cluster: &str, up: bool) {
        self.array.set_site(cluster, up);
        match self.velero(cluster) {
            Some(velero) if up => velero.start(),
            Some(velero) => velero.stop(),
            None => {}
        }
        let failed = self.setting.change(|state| {
            state.set_power(cluster, up);
            state.store_failed.get(cluster) == Some(&true)
        });
        if let Some(store) = self.stores.get(cluster) {
            store.set_down(!up || failed);
        }
    }
}
