//! The flags that set fields of the zone and of its policy.

use farshore_common::object::items;
use farshore_site_recovery_api::zone_settings::gates::HUB_ON_SITE;
use serde_json::{Value, json};

use crate::exit::Exit;
use crate::install::schema;

const LOADER: &str = "moduleLoader/additionalProperties";

#[derive(clap::Args)]
pub struct ZoneFlags {
    /// Build and load the DRBD module on the nodes that have none, on both sites or on these
    #[arg(long, value_name = "SITE", num_args = 0.., require_equals = true, value_delimiter = ',', requires = "zone")]
    module_loader: Option<Vec<String>>,
    /// The loader image for the nodes' distribution [default: one for RHEL 9]; can be repeated
    #[arg(long, value_name = "[SITE=]IMAGE", requires = "module_loader")]
    module_loader_image: Vec<String>,
    /// OpenShift: the images with the nodes' kernel headers, separated by commas [default: the cluster's own]; can be repeated
    #[arg(long, value_name = "[SITE=]IMAGES", requires = "module_loader")]
    driver_toolkit_image: Vec<String>,
    /// Let one of the zone's sites be the hub, with the feature gate HubOnSite
    #[arg(long, requires = "zone")]
    hub_on_site: bool,
    /// Replicate without TLS, so that anyone on the link can read the disks. Sets `spec.tls: false` in the zone's policy
    #[arg(long, requires = "zone")]
    pub clear_text: bool,
}

impl ZoneFlags {
    /// The fields of the zone's spec that the flags set. A flag that is left out changes nothing.
    pub fn spec(&self, sites: &[&str]) -> anyhow::Result<Value> {
        let mut spec = json!({});
        if self.hub_on_site {
            spec["featureGates"][HUB_ON_SITE] = true.into();
        }
        let loading = match self.module_loader.as_deref() {
            None => return Ok(spec),
            Some([]) => sites.to_vec(),
            Some(named) => named.iter().map(String::as_str).collect(),
        };
        let loaders = &mut spec["moduleLoader"];
        for site in &loading {
            require_one_of(sites, site, "--module-loader")?;
            loaders[site]["enabled"] = true.into();
        }
        for (flag, field, images) in [
            ("--module-loader-image", "image", &self.module_loader_image),
            (
                "--driver-toolkit-image",
                "driverToolkitImage",
                &self.driver_toolkit_image,
            ),
        ] {
            for text in images {
                let (own, image) = match text.split_once('=') {
                    Some((site, image)) => (vec![site], image),
                    None => (loading.clone(), text.as_str()),
                };
                if !fits_zone(LOADER, &json!({ field: image })) {
                    return Err(Exit::Usage.because(format!(
                        "{flag}: {image:?} is not the name of an image, such as registry.example/name:tag"
                    )));
                }
                for site in own {
                    require_one_of(&loading, site, flag)?;
                    if !loaders[site][field].is_null() {
                        return Err(Exit::Usage.because(format!(
                            "{flag} is given twice for {site}. Give it once, or once for each site as SITE=IMAGE"
                        )));
                    }
                    loaders[site][field] = image.into();
                }
            }
        }
        Ok(spec)
    }
}

pub fn require_one_of(sites: &[&str], site: &str, flag: &str) -> anyhow::Result<()> {
    if sites.contains(&site) {
        return Ok(());
    }
    Err(Exit::Usage.because(format!(
        "{flag} names the site {site:?}, but can only name {}",
        sites.join(" or ")
    )))
}

/// Whether the CRD's own rules at this path below `spec` allow a value. The hub cannot be asked before it has the CRD.
pub fn fits_zone(path: &str, value: &Value) -> bool {
    let pointer =
        format!("/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/{path}");
    let crds = json!(farshore_site_recovery_api::crds::all());
    let rules = items(&crds).find_map(|crd| crd.pointer(&pointer));
    rules.is_some_and(|rules| schema::violation(rules, value, "").is_none())
}

#[cfg(test)]
mod tests {
    use clap::{Arg, Args, Command, FromArgMatches};

    use super::*;

    fn spec(flags: &str) -> anyhow::Result<Value> {
        let command = ZoneFlags::augment_args(Command::new("install").arg(Arg::new("zone")));
        let words = ["install", "metro"]
            .into_iter()
            .chain(flags.split_whitespace());
        ZoneFlags::from_arg_matches(&command.try_get_matches_from(words)?)?.spec(&["east", "west"])
    }

    #[test]
    fn flags_set_only_their_own_fields() {
        assert_eq!(spec("").unwrap(), json!({}));
        assert_eq!(
            spec("--hub-on-site --module-loader=west").unwrap(),
            json!({"featureGates": {"HubOnSite": true}, "moduleLoader": {"west": {"enabled": true}}})
        );
        assert_eq!(
            spec("--module-loader --module-loader-image a:1 --driver-toolkit-image west=b,c")
                .unwrap(),
            json!({"moduleLoader": {
                "east": {"enabled": true, "image": "a:1"},
                "west": {"enabled": true, "image": "a:1", "driverToolkitImage": "b,c"},
            }})
        );
    }

    #[test]
    fn a_flag_that_would_have_no_effect_is_refused() {
        for (flags, says) in [
            ("--module-loader=est", "only name east or west"),
            (
                "--module-loader=east --module-loader-image west=a",
                "only name east",
            ),
            ("--module-loader --module-loader-image a,b", "not the name"),
            (
                "--module-loader --driver-toolkit-image east=",
                "not the name",
            ),
            (
                "--module-loader --driver-toolkit-image a --driver-toolkit-image b",
                "twice",
            ),
            ("--module-loader-image a", "required"),
        ] {
            let error = spec(flags).unwrap_err().to_string();
            assert!(error.contains(says), "{flags}: {error}");
        }
    }
}
