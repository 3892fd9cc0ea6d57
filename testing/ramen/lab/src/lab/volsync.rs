//! The simulated VolSync of a site, and the classes for it. A lab has neither until it is asked for.

use anyhow::Result;
use farshore_lab::lab::Lab;

use super::Ramen;
use super::install::site_of;
use crate::classes::{self, SNAPSHOTS, SNAPSHOTS_LOCAL};
use crate::volsync_crds;

impl Ramen {
    /// Creates the classes `sc-snapshots` and `sc-snapshots-local` on a site.
    pub async fn install_snapshots(&self, lab: &Lab, site: &'static str) -> Result<()> {
        for class in [SNAPSHOTS, SNAPSHOTS_LOCAL] {
            lab.apply_each(site, &classes::manifests(site, class))
                .await?;
        }
        Ok(())
    }

    /// Starts VolSync on a site that has [snapshots](Self::install_snapshots). Call it once.
    pub async fn install_volsync(&self, lab: &Lab, site: &'static str) -> Result<()> {
        lab.apply_each(site, &volsync_crds::volsync()).await?;
        lab.until_all(site, "CustomResourceDefinition", "Established")
            .await?;
        site_of(lab, site, &self.array, &self.setting).start_volsync(self.network.clone());
        Ok(())
    }
}
