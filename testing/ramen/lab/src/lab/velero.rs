//! The simulated Velero of a site. A lab has none until it is asked for.

use std::sync::Arc;

use anyhow::{Context, Result};
use farshore_lab::lab::Lab;
use farshore_velero_sim::{self as velero, Options, Switches, Velero};

use super::Ramen;

impl Ramen {
    /// Installs and starts Velero on a site.
    pub async fn install_velero(&self, lab: &Lab, site: &str) -> Result<Velero> {
        let (sim, switches) = (&lab.cluster(site).sim, Switches::default());
        // Velero's installation leaves these as they are.
        for own in velero::crds() {
            sim.install_crd(own).await?;
        }
        velero::install(&sim.client, switches.version).await?;
        let (clock, endpoints) = (lab.clock.clone(), self.endpoints.clone());
        let velero = Velero::new(Options {
            client: sim.client.clone(),
            now: Arc::new(move || clock.now()),
            nodes: sim.apps.clone().context("the site runs no applications")?,
            object_store: Arc::new(move |url| {
                Some(endpoints.get(url.trim_end_matches('/'))?.client())
            }),
            switches,
            shutdown: lab.shutdown.clone(),
        });
        velero.start();
        self.use_velero(site, velero.clone());
        Ok(velero)
    }

    /// Uses the Velero that already runs on a site. It must reach Ramen's object stores.
    pub fn use_velero(&self, site: &str, velero: Velero) {
        let mut all = self.veleros.lock().expect("no panic while held");
        all.insert(site.into(), velero);
    }

    /// The Velero of a site, if it has one.
    pub fn velero(&self, site: &str) -> Option<Velero> {
        self.veleros
            .lock()
            .expect("no panic while held")
            .get(site)
            .cloned()
    }
}
