//! What a zone states about its sites, whose classes and registries differ.

use anyhow::Result;
use farshore_lab::objects::{name_of, or_null};
use farshore_lab::topology::{CLASS, WEST_CLASS, mirrored};
use farshore_site_recovery_api::names::default_policy;
use serde_json::{Value, json};

use super::User;

/// The spec of a zone of both sites, with the lab's own classes.
pub(super) fn zone_spec() -> Value {
    let cluster = |name: &str| {
        json!({
            "name": name, "kubeconfigSecretRef": { "name": format!("{name}-kubeconfig") },
            "imageRegistry": mirrored(name, "farshore"),
        })
    };
    let policy = policy_for(&[CLASS, "lab-copy", "lab-local"]);
    json!({ "clusters": [cluster("east"), cluster("west")], "defaultPolicy": policy })
}

/// With any mapping, each of east's classes needs one.
fn policy_for(classes: &[&str]) -> Value {
    let mappings = classes.iter().map(|&source| {
        let target = if source == CLASS { WEST_CLASS } else { source };
        json!({ "source": source, "target": target })
    });
    json!({ "storageClassMappings": Vec::from_iter(mappings) })
}

impl User<'_> {
    /// Maps every class that east has now, if the zone exists.
    pub async fn map_classes(&self) -> Result<()> {
        let classes = self.lab.objects("east", "StorageClass", "");
        let classes = classes.list("").await?;
        let names = Vec::from_iter(classes.iter().map(name_of));
        let (policies, patch) = (
            self.hub("DRBDReplicationPolicy"),
            json!({ "spec": policy_for(&names) }),
        );
        or_null(policies.patch(&default_policy(&self.zone), patch).await)?;
        Ok(())
    }
}
