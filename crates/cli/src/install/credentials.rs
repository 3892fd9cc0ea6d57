//! The credentials with which the engines reach their sites, as the hub's objects name them.

use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_common::object::{items, name, namespace, text};
use farshore_common::text::is_name;
use farshore_runtime::frame::kubeconfig;
use farshore_site_recovery_api::meta::KUBECONFIG_KEY;
use serde_json::{Value, json};

use super::component::Component;
use crate::rest;
use crate::zone_state::secret_value;

/// The engines that have an object for each site, with its kind.
pub const CLUSTER_KINDS: [(Component, &str); 2] = [
    (Component::Testudo, "Cluster"),
    (Component::Ramen, "DRCluster"),
];

/// Where the kubeconfig of a site is. It has no `Debug`: it may hold one.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    Secret {
        namespace: String,
        name: String,
        key: String,
    },
    /// In a Testudo Cluster's own spec.
    Inline(Vec<u8>),
}

impl Source {
    /// The Secret that a reference with a `name`, and perhaps a `key`, leads to.
    pub fn secret(namespace: &str, reference: &Value) -> Self {
        Self::Secret {
            namespace: namespace.into(),
            name: text(&reference["name"]).into(),
            key: reference["key"].as_str().unwrap_or(KUBECONFIG_KEY).into(),
        }
    }

    /// The path of its Secret. A reference that is no name has none.
    pub fn path(&self) -> Option<String> {
        match self {
            Self::Secret {
                namespace, name, ..
            } if is_name(namespace) && is_name(name) => {
                Some(format!("{}/{namespace}/secrets/{name}", rest::NAMESPACES))
            }
            _ => None,
        }
    }

    /// The kubeconfig, given the Secret at [`Self::path`]; null if there is none.
    pub fn kubeconfig(&self, secret: &Value) -> Result<Vec<u8>, String> {
        match self {
            Self::Secret { key, .. } => {
                secret_value(secret, key).ok_or_else(|| format!("{self} has no key {key}"))
            }
            Self::Inline(file) => Ok(file.clone()),
        }
    }
}

impl std::fmt::Display for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Secret {
                namespace, name, ..
            } => write!(f, "Secret {namespace}/{name}"),
            Self::Inline(_) => f.write_str("the Cluster's spec"),
        }
    }
}

/// Those of a ProtectionZone or a RecoveryPlan, by site.
pub fn of_sites(object: &Value) -> Vec<(&str, Source)> {
    let spec = &object["spec"];
    let sites = items(&spec["clusters"]).chain([&spec["primary"], &spec["recovery"]]);
    let sites = sites.filter(|site| site["kubeconfigSecretRef"].is_object());
    let source = |site: &Value| Source::secret(namespace(object), &site["kubeconfigSecretRef"]);
    sites
        .map(|site| (text(&site["name"]), source(site)))
        .collect()
}

/// That of a Testudo Cluster. `home` is the operator's namespace.
fn of_testudo(cluster: &Value, home: &str) -> Source {
    let reference = &cluster["spec"]["kubeConfigSecretRef"];
    if reference.is_object() {
        Source::secret(home, reference)
    } else {
        Source::Inline(inline(cluster))
    }
}

/// The kubeconfig in a Testudo Cluster's own spec.
pub fn inline(cluster: &Value) -> Vec<u8> {
    let spec = &cluster["spec"];
    match text(&spec["kubeConfig"]).trim() {
        "" => kubeconfig(
            &json!({ "server": spec["endpoint"] }),
            &json!({ "token": spec["token"] }),
        ),
        encoded => BASE64_STANDARD
            .decode(encoded.replace('\n', ""))
            .unwrap_or_default(),
    }
}

/// That of a Testudo Cluster, or of a DRCluster if Ramen's transport is `direct`. `operator` is the engine's Deployment.
pub fn of_cluster(engine: Component, cluster: &Value, operator: Option<&Value>) -> Option<Source> {
    let home = operator.map_or(engine.package().namespace, namespace);
    if engine == Component::Testudo {
        return Some(of_testudo(cluster, home));
    }
    let mut variables = items(&operator?["spec"]["template"]["spec"]["containers"][0]["env"]);
    let is_direct = variables.any(|it| it["name"] == "RAMEN_TRANSPORT" && it["value"] == "direct");
    is_direct.then(|| Source::secret(home, &json!({ "name": name(cluster) })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_cannot_lead_to_another_path() {
        let path = |secret: &str| {
            of_testudo(
                &json!({"spec": {"kubeConfigSecretRef": {"name": secret}}}),
                "home",
            )
            .path()
        };
        assert_eq!(
            path("east").unwrap(),
            "/api/v1/namespaces/home/secrets/east"
        );
        assert_eq!(path("../../kube-system/secrets/x"), None);
    }
}
