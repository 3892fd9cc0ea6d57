//! A policy's `networkMappings`. Admission refuses invalid ones, and their readers check again.

use std::collections::BTreeMap;
use std::fmt;

use farshore_common::text::is_name;
use farshore_site_recovery_api::replication_policy::NetworkMapping;

use super::Network;

/// The mapping of a network on this cluster, for a VM in the namespace `home`.
pub(crate) fn find<'a>(
    mappings: &'a [NetworkMapping],
    cluster: &str,
    network: &Network,
    home: &str,
) -> Option<&'a NetworkMapping> {
    mappings.iter().find(|mapping| {
        let written = mapping.networks.get(cluster);
        written.is_some_and(|it| Network::parse(it, home) == *network)
    })
}

/// Whether an object can have this namespace and name.
pub(crate) fn is_valid(network: &Network) -> bool {
    is_name(&network.namespace) && is_name(&network.name)
}

/// What is wrong with a field of the policy.
#[derive(Debug, PartialEq)]
pub struct Invalid {
    /// Its path.
    pub field: String,
    problem: Fault,
}

#[derive(Debug, PartialEq)]
enum Fault {
    /// With the zone's clusters.
    Clusters(Vec<String>),
    UnknownCluster,
    Name(String),
    NoNamespace(String),
    /// With the path of the other field.
    Ambiguous(String),
    Production(String),
}

impl fmt::Display for Invalid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ", self.field)?;
        match &self.problem {
            Fault::Clusters(all) => write!(f, "needs a network for exactly {}", all.join(" and ")),
            Fault::UnknownCluster => write!(f, "is not a cluster of the zone"),
            Fault::Name(written) => write!(
                f,
                "must be the name or namespace/name of a NetworkAttachmentDefinition, not {written:?}"
            ),
            Fault::NoNamespace(written) => write!(
                f,
                "must be namespace/name, not {written:?}: test VMs run in a namespace of their own"
            ),
            Fault::Ambiguous(other) => write!(
                f,
                "can be the same network as {other}. Map each network once, so that a failback can reverse it"
            ),
            Fault::Production(other) => write!(
                f,
                "can be the production network {other}. Use a network that is only for tests"
            ),
        }
    }
}

/// One name in the mappings.
struct Entry<'a> {
    field: String,
    cluster: &'a str,
    written: &'a str,
}

impl Entry<'_> {
    fn invalid(&self, problem: Fault) -> Invalid {
        let field = self.field.clone();
        Invalid { field, problem }
    }

    fn check_name(&self) -> Result<(), Invalid> {
        match is_valid(&Network::parse(self.written, "default")) {
            true => Ok(()),
            false => Err(self.invalid(Fault::Name(self.written.into()))),
        }
    }

    /// Whether both are the same network for a VM of some namespace.
    fn overlaps(&self, other: &Self) -> bool {
        let [a, b] = [self.written, other.written].map(|it| Network::parse(it, ""));
        let is_relative = a.namespace.is_empty() || b.namespace.is_empty();
        a.name == b.name && (is_relative || a.namespace == b.namespace)
    }
}

fn entries<'a>(
    mappings: &'a [NetworkMapping],
    key: &str,
    part: fn(&NetworkMapping) -> &BTreeMap<String, String>,
) -> Vec<Entry<'a>> {
    let mut all = Vec::new();
    for (index, mapping) in mappings.iter().enumerate() {
        all.extend(part(mapping).iter().map(|(cluster, written)| Entry {
            field: format!("spec.networkMappings[{index}].{key}.{cluster}"),
            cluster,
            written,
        }));
    }
    all
}

/// Whether each network has exactly one counterpart, in both directions.
pub(crate) fn check_production(
    mappings: &[NetworkMapping],
    clusters: &[&str],
) -> Result<(), Invalid> {
    for (index, NetworkMapping { networks, .. }) in mappings.iter().enumerate() {
        let has_all = clusters.iter().all(|it| networks.contains_key(*it));
        if !has_all || networks.len() != clusters.len() {
            return Err(Invalid {
                field: format!("spec.networkMappings[{index}].networks"),
                problem: Fault::Clusters(clusters.iter().map(|it| (*it).into()).collect()),
            });
        }
    }
    let all = entries(mappings, "networks", |it| &it.networks);
    for (index, entry) in all.iter().enumerate() {
        entry.check_name()?;
        let mut earlier = all[..index].iter().filter(|it| it.cluster == entry.cluster);
        if let Some(other) = earlier.find(|it| it.overlaps(entry)) {
            return Err(entry.invalid(Fault::Ambiguous(other.field.clone())));
        }
    }
    Ok(())
}

/// The same, and whether no network for tests is one of production. That of the other cluster counts too: its name may be
/// stretched over both sites.
pub(crate) fn check(mappings: &[NetworkMapping], clusters: &[&str]) -> Result<(), Invalid> {
    check_production(mappings, clusters)?;
    let production = entries(mappings, "networks", |it| &it.networks);
    for entry in entries(mappings, "testNetworks", |it| &it.test_networks) {
        if !clusters.contains(&entry.cluster) {
            return Err(entry.invalid(Fault::UnknownCluster));
        }
        entry.check_name()?;
        if let Some(other) = production.iter().find(|it| it.overlaps(&entry)) {
            return Err(entry.invalid(Fault::Production(other.field.clone())));
        }
        if !entry.written.contains('/') {
            return Err(entry.invalid(Fault::NoNamespace(entry.written.into())));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// The check of a mapping that follows `vlan10` to `nets/vlan20`.
    fn after_first(second: Value) -> Result<(), Invalid> {
        let first = json!({"networks": {"east": "vlan10", "west": "nets/vlan20"}, "testNetworks": {"west": "nets/test"}});
        let all: Vec<NetworkMapping> = serde_json::from_value(json!([first, second])).unwrap();
        check(&all, &["east", "west"])
    }

    #[test]
    fn ambiguous_and_malformed_networks_are_refused_with_their_path() {
        for (networks, expected) in [
            (
                json!({"east": "a"}),
                " needs a network for exactly east and west",
            ),
            (json!({"east": "a", "wets": "b"}), " needs a network"),
            (
                json!({"east": "a", "west": "b", "north": "c"}),
                " needs a network",
            ),
            (json!({"east": "", "west": "b"}), ".east must be the name"),
            (
                json!({"east": "a/b/c", "west": "b"}),
                ".east must be the name",
            ),
            (
                json!({"east": "a,b", "west": "b"}),
                ".east must be the name",
            ),
            (
                json!({"east": "vlan10", "west": "b"}),
                ".east can be the same network as spec.networkMappings[0].networks.east",
            ),
            (
                json!({"east": "shop/vlan10", "west": "b"}),
                ".east can be the same",
            ),
            (
                json!({"east": "a", "west": "nets/vlan20"}),
                ".west can be the same",
            ),
            (
                json!({"east": "a", "west": "vlan20"}),
                ".west can be the same",
            ),
        ] {
            let said = after_first(json!({"networks": networks}))
                .unwrap_err()
                .to_string();
            let expected = format!("spec.networkMappings[1].networks{expected}");
            assert!(said.starts_with(&expected), "{said}");
        }
    }

    #[test]
    fn a_test_network_is_none_of_production() {
        for (test, expected) in [
            (
                json!({"west": "nets/vlan20"}),
                "west can be the production network spec.networkMappings[0].networks.west",
            ),
            (
                json!({"west": "shop/b"}),
                "west can be the production network",
            ),
            (
                json!({"west": "shop/vlan10"}),
                "west can be the production network",
            ),
            (json!({"west": "test"}), "west must be namespace/name"),
            (json!({"west": "/test"}), "west must be the name"),
            (json!({"north": "nets/test"}), "north is not a cluster"),
        ] {
            let second = json!({"networks": {"east": "a", "west": "b"}, "testNetworks": test});
            let said = after_first(second).unwrap_err().to_string();
            let expected = format!("spec.networkMappings[1].testNetworks.{expected}");
            assert!(said.starts_with(&expected), "{said}");
        }
    }

    #[test]
    fn names_may_repeat_across_clusters_and_namespaces_and_tests_may_share_a_network() {
        for second in [
            json!({"networks": {"east": "nets/vlan20", "west": "vlan10"}}),
            json!({"networks": {"east": "a", "west": "other/vlan20"}}),
            json!({"networks": {"east": "a", "west": "a"}, "testNetworks": {"west": "nets/test"}}),
        ] {
            assert_eq!(after_first(second), Ok(()));
        }
    }
}
