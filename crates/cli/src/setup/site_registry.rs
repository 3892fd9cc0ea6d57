//! `--site-registry`: the registries of sites that do not pull from the hub's.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::zone_flags::{fits_zone, require_one_of};
use crate::exit::Exit;

const FLAG: &str = "--site-registry";

/// The registry of each site that has one.
pub type Registries = BTreeMap<String, String>;

/// Reads the flag's values.
pub fn read(values: &[String], sites: &[&str]) -> anyhow::Result<Registries> {
    let mut all = Registries::new();
    for value in values {
        let (site, registry) = value.split_once('=').unwrap_or_default();
        let registry = registry.trim_end_matches('/');
        if !fits_zone("clusters/items/properties/imageRegistry", &json!(registry)) {
            return Err(Exit::Usage.because(format!(
                "{FLAG} needs SITE=HOST/PATH, such as west=registry.west.example/dr"
            )));
        }
        require_one_of(sites, site, FLAG)?;
        if all.insert(site.into(), registry.into()).is_some() {
            return Err(Exit::Usage.because(format!("{FLAG} is given twice for {site}")));
        }
    }
    Ok(all)
}

/// A zone's `spec.clusters` with these registries. A merge patch can only replace the whole list.
pub fn in_clusters(clusters: &Value, registries: &Registries) -> Value {
    let mut clusters = clusters.clone();
    for cluster in clusters.as_array_mut().into_iter().flatten() {
        if let Some(registry) = registries.get(cluster["name"].as_str().unwrap_or_default()) {
            cluster["imageRegistry"] = json!(registry);
        }
    }
    clusters
}

#[cfg(test)]
mod tests {
    use super::*;

    fn registries(values: &str) -> anyhow::Result<Registries> {
        let values = Vec::from_iter(values.split(' ').map(String::from));
        read(&values, &["east", "west"])
    }

    #[test]
    fn a_registry_is_set_on_its_site_and_all_else_stays() {
        let east = json!({"name": "east", "imageRegistry": "east.example"});
        let stored = json!([east, {"name": "west", "distributionName": "rhel9"}]);
        assert_eq!(
            in_clusters(&stored, &registries("west=west.example:5000/dr/").unwrap()),
            json!([east, {"name": "west", "distributionName": "rhel9", "imageRegistry": "west.example:5000/dr"}])
        );
    }

    #[test]
    fn a_value_that_names_no_site_or_no_registry_is_refused() {
        for (values, says) in [
            ("west.example", "needs SITE=HOST/PATH"),
            ("west=https://west.example", "needs SITE=HOST/PATH"),
            ("north=north.example", "only name east or west"),
            ("west=a.example west=b.example", "twice"),
        ] {
            let error = registries(values).unwrap_err().to_string();
            assert!(error.contains(says), "{values}: {error}");
        }
    }
}
