//! `status.cephPools`. A volume's handle has the IDs of the Ceph cluster and pool that created it, and ceph-csi on the other
//! site finds the image only through its mapping. Nothing else shows that this is missing before the first promotion fails.

use std::collections::BTreeSet;
use std::time::Duration;

use farshore_common::object::{items, name, text};
use serde_json::Value;

use super::ceph::{RBD_DRIVER, is_rbd};
use super::{Observed, Pass};

/// The ConfigMaps in which ceph-csi and Rook keep the mapping, each with its key.
const MAPPINGS: [(&str, &str); 2] = [
    ("ceph-csi-config", "cluster-mapping.json"),
    ("rook-ceph-csi-mapping-config", "csi-mapping-config-json"),
];
/// Time between two looks at a cluster without a mapping. No watch reports a ConfigMap.
const RECHECK: Duration = Duration::from_mins(1);

impl Observed {
    /// Whether the StorageClasses must be read for [`Self::ceph_configs_to_read`].
    pub fn reads_ceph_configs(&self) -> bool {
        !self.is_primary() && !self.is_deleted() && self.vrg.spec.async_.is_some()
    }

    /// Namespace and name of each ConfigMap that may have the mapping. The namespace is that of a class's Secret, or the one
    /// that Rook puts in front of the driver's name.
    pub fn ceph_configs_to_read(&self) -> BTreeSet<(String, &'static str)> {
        let peers = self.vrg.spec.async_.iter().flat_map(|it| &it.peer_classes);
        let mirrored = peers.filter(|peer| !peer.replication_id.is_empty());
        let mirrored = Vec::from_iter(mirrored.map(|peer| peer.storage_class_name.as_str()));
        let mut all = BTreeSet::new();
        for class in (self.classes.storage.iter()).filter(|it| mirrored.contains(&name(*it))) {
            let Some(prefix) = text(&class["provisioner"]).strip_suffix(RBD_DRIVER) else {
                continue;
            };
            let secret = &class["parameters"]["csi.storage.k8s.io/provisioner-secret-namespace"];
            for namespace in [text(secret), prefix.trim_end_matches('.')] {
                if !namespace.is_empty() && !namespace.contains('$') {
                    all.extend(MAPPINGS.map(|(map, _)| (namespace.to_owned(), map)));
                }
            }
        }
        all
    }
}

/// Updates the status.
pub(super) fn record(pass: &mut Pass) {
    let o = pass.o;
    let pools = if o.vrg.spec.async_.is_none() {
        BTreeSet::new()
    } else if o.is_primary() {
        let volumes = o.mirrored().filter_map(|claim| o.volume(claim));
        (volumes.filter(|volume| is_rbd(volume)))
            .filter_map(|volume| pool_of(&volume.spec.csi.volume_handle))
            .collect()
    } else {
        o.ceph_configs.iter().flat_map(mapped).collect()
    };
    if pools.is_empty() && o.reads_ceph_configs() && !o.ceph_configs_to_read().is_empty() {
        pass.requeue = pass.requeue.min(RECHECK);
    }
    pass.status.ceph_pools = pools.into_iter().collect();
}

/// A handle is `0001-<length of the cluster ID>-<cluster ID>-<pool ID>-<UUID>`, with hexadecimal numbers.
fn pool_of(handle: &str) -> Option<String> {
    let (length, rest) = handle.strip_prefix("0001-")?.split_once('-')?;
    let (cluster, rest) = rest.split_at_checked(usize::from_str_radix(length, 16).ok()?)?;
    let (pool, _) = rest.strip_prefix('-')?.split_once('-')?;
    Some(format!("{cluster}/{}", u64::from_str_radix(pool, 16).ok()?))
}

/// The pools that a ConfigMap maps. ceph-csi reads each pair in both directions.
fn mapped(map: &Value) -> Vec<String> {
    let json = |key: &str| serde_json::from_str::<Value>(text(&map["data"][key])).ok();
    // ceph-csi looks a handle's cluster up before it reads the mapping.
    let clusters = json("config.json");
    let is_listed = |id: &&str| {
        (clusters.as_ref()).is_none_or(|all| items(all).any(|it| it["clusterID"] == *id))
    };
    let mut all = Vec::new();
    for mapping in MAPPINGS.into_iter().filter_map(|(_, key)| json(key)) {
        for entry in items(&mapping) {
            let pools = Vec::from_iter(items(field(entry, "RBDPoolIDMapping")).flat_map(ids));
            for cluster in ids(field(entry, "clusterIDMapping"))
                .into_iter()
                .filter(is_listed)
            {
                all.extend(pools.iter().map(|pool| format!("{cluster}/{pool}")));
            }
        }
    }
    all
}

/// Go ignores the case of a key, and Rook writes another than ceph-csi's manual.
fn field<'a>(object: &'a Value, key: &str) -> &'a Value {
    let mut all = object.as_object().into_iter().flatten();
    let found = all.find(|(name, _)| name.eq_ignore_ascii_case(key));
    found.map_or(&Value::Null, |(_, value)| value)
}

fn ids(pairs: &Value) -> Vec<&str> {
    let all = pairs.as_object().into_iter().flatten();
    all.flat_map(|(one, other)| [one.as_str(), text(other)])
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_handle_names_its_cluster_and_pool() {
        let handle = "0001-0009-rook-ceph-000000000000001a-b0285c97-a0ce-11eb-8c66-0242ac110002";
        assert_eq!(pool_of(handle).as_deref(), Some("rook-ceph/26"));
        assert_eq!(
            ["static-image", "0001-00ff-east-1-2"].map(pool_of),
            [None, None]
        );
    }

    #[test]
    fn a_pool_is_mapped_if_ceph_csi_would_find_it() {
        let mapping =
            r#"[{"clusterIDMapping": {"east": "west"}, "RBDPoolIDMapping": [{"1": "2"}]}]"#;
        let rooks = r#"[{"ClusterIDMapping": {"east": "east"}, "RBDPoolIDMapping": [{"2": "1"}]}]"#;
        let both = r#"[{"clusterID": "east"}, {"clusterID": "west"}]"#;
        let own = r#"[{"clusterID": "west"}]"#;
        for (data, is_mapped) in [
            (
                json!({"config.json": both, "cluster-mapping.json": mapping}),
                true,
            ),
            (json!({"csi-mapping-config-json": rooks}), true),
            (
                json!({"config.json": own, "cluster-mapping.json": mapping}),
                false,
            ),
            (
                json!({"config.json": both, "cluster-mapping.json": mapping.replace('1', "3")}),
                false,
            ),
            (
                json!({"config.json": both, "cluster-mapping.json": "[{"}),
                false,
            ),
            (json!({"config.json": both}), false),
        ] {
            let pools = mapped(&json!({"data": data}));
            assert_eq!(pools.contains(&"east/1".into()), is_mapped, "{data}");
        }
    }
}
