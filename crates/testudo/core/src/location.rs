//! The BackupStorageLocation through which one cluster's Velero sees the backups of one cluster.

use farshore_common::meta;
use farshore_testudo_api::meta::labels;
use farshore_testudo_api::storage::AddressingStyle;
use farshore_testudo_api::{Cluster, StorageRepository, names};
use farshore_velero::location::Location;
use serde_json::{Value, json};

use crate::kinds;

/// The first Velero that restores files through a read-only location on a cluster that has never seen the repository.
pub(crate) const READ_ONLY_SINCE: [u32; 3] = [1, 18, 1];

/// The first Velero that runs a post hook only when the pod's volumes are copied.
pub(crate) const HOOKS_WAIT_SINCE: [u32; 3] = [1, 15, 1];

/// Major, minor and patch of a version such as `v1.18.2-rc.1`.
pub fn version(text: &str) -> Option<[u32; 3]> {
    let mut parts = text.trim_start_matches('v').split(['.', '-', '+', '_']);
    let mut number = || parts.next()?.parse().ok();
    Some([number()?, number()?, number()?])
}

/// The URL at which a cluster's Velero reaches the store.
pub(crate) fn endpoint<'a>(repository: &'a StorageRepository, on: &'a Cluster) -> &'a str {
    own_endpoint(on).unwrap_or(&repository.spec.endpoint)
}

fn own_endpoint(cluster: &Cluster) -> Option<&str> {
    let endpoint = cluster
        .spec
        .velero_install
        .as_ref()?
        .bsl_endpoint
        .as_ref()?;
    Some(endpoint.trim()).filter(|endpoint| !endpoint.is_empty())
}

/// Why Velero's AWS plugin would refuse a location. Velero itself only reports it Unavailable.
pub fn invalid(repository: &StorageRepository, on: &Cluster) -> Option<String> {
    let is_url = |url: &str| {
        let scheme = url
            .split_once("://")
            .map(|(scheme, _)| scheme.to_lowercase());
        matches!(scheme.as_deref(), Some("http" | "https"))
    };
    if own_endpoint(on).is_some_and(|url| !is_url(url)) {
        let name = meta::name(&on.metadata);
        return Some(format!(
            "spec.veleroInstall.bslEndpoint of Cluster {name} must begin with http:// or https://"
        ));
    }
    let algorithm = repository.spec.checksum_algorithm.as_ref()?.to_uppercase();
    (!algorithm.is_empty() && !algorithm.starts_with("CRC") && !algorithm.starts_with("SHA")).then(|| {
        let name = meta::name(&repository.metadata);
        format!(r#"spec.checksumAlgorithm of StorageRepository {name} must be CRC32, CRC32C, SHA1, SHA256, or "" for none"#)
    })
}

/// The location on cluster `on` for the backups of `source`. `ca` is the store's certificate authority in base64.
pub fn manifest(
    repository: &StorageRepository,
    ca: Option<&str>,
    on: &Cluster,
    source: &str,
) -> Value {
    let (name, spec) = (meta::name(&repository.metadata), &repository.spec);
    let installed = on
        .status
        .as_ref()
        .and_then(|s| version(s.velero_version.as_ref()?));
    // A Velero that may write also expires and maintains the other cluster's backups.
    let read_only =
        on.metadata.name.as_deref() != Some(source) && installed >= Some(READ_ONLY_SINCE);
    let path_style = spec.addressing_style != Some(AddressingStyle::VirtualHostedStyle);
    let location = Location {
        endpoint: endpoint(repository, on),
        region: &spec.region,
        bucket: &spec.bucket,
        prefix: source,
        path_style,
        checksum_algorithm: spec.checksum_algorithm.as_deref(),
        ca,
        credential: [names::CREDENTIALS_SECRET, name],
    };
    let mut spec = location.spec();
    spec["accessMode"] = json!(if read_only { "ReadOnly" } else { "ReadWrite" });
    // Velero reads the bucket once a minute at most, whatever this is. Its default of a minute can skip every second
    // pass; anything shorter skips none. No restore waits for a pass.
    spec["backupSyncPeriod"] = json!("15s");
    spec["validationFrequency"] = json!("15s");
    kinds::BACKUP_STORAGE_LOCATION.manifest(json!({
        "metadata": {
            "name": names::location(name, source),
            "labels": {labels::STORAGE_REPOSITORY: names::label(name)},
        },
        "spec": spec,
    }))
}

/// Why a location that exists must not be changed into the wanted one: the name is somebody else's. Repository `a` with
/// cluster `b-c` has the same as `a-b` with `c`.
pub fn taken(live: &Value, wanted: &Value) -> Option<String> {
    let repository = |of: &Value| of["metadata"]["labels"][labels::STORAGE_REPOSITORY].clone();
    (repository(live) != repository(wanted)).then(|| {
        "it belongs to another StorageRepository or tool. Rename this StorageRepository".into()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_standby_only_reads_where_its_velero_can_restore_so() {
        let repository = StorageRepository::new("s3", Default::default());
        let mode = |version: &str, source| {
            let mut west = Cluster::new("west", Default::default());
            west.status.get_or_insert_default().velero_version = Some(version.into());
            manifest(&repository, None, &west, source)["spec"]["accessMode"].clone()
        };
        assert_eq!(mode("v1.18.1", "east"), "ReadOnly");
        assert_eq!(mode("v1.18.1", "west"), "ReadWrite");
        assert_eq!(mode("v1.18.0", "east"), "ReadWrite");
        assert_eq!(mode("main", "east"), "ReadWrite");
    }

    #[test]
    fn the_plugin_gets_only_keys_and_values_that_it_knows() {
        let mut west = Cluster::new("west", Default::default());
        let with = |algorithm: Option<&str>| {
            let mut repository = StorageRepository::new("s3", Default::default());
            repository.spec.endpoint = "http://minio:9000".into();
            repository.spec.region = "r".into();
            repository.spec.checksum_algorithm = algorithm.map(Into::into);
            repository
        };
        for (set, sent) in [
            (None, None),
            (Some(""), Some("")),
            (Some("sha256"), Some("SHA256")),
        ] {
            assert_eq!(invalid(&with(set), &west), None);
            assert_eq!(
                manifest(&with(set), None, &west, "east")["spec"]["config"],
                json!({"region": "r", "s3Url": "http://minio:9000", "s3ForcePathStyle": "true", "checksumAlgorithm": sent})
            );
        }
        assert!(
            invalid(&with(Some("none")), &west)
                .unwrap()
                .contains("checksumAlgorithm")
        );
        west.spec
            .velero_install
            .get_or_insert_default()
            .bsl_endpoint = Some("minio:9000".into());
        assert!(invalid(&with(None), &west).unwrap().contains("bslEndpoint"));
    }

    #[test]
    fn two_repositories_do_not_share_a_location_whose_name_fits_both() {
        let on = Cluster::new("c", Default::default());
        let of = |name, source| {
            manifest(
                &StorageRepository::new(name, Default::default()),
                None,
                &on,
                source,
            )
        };
        let (one, other) = (of("a", "b-c"), of("a-b", "c"));
        assert_eq!(one["metadata"]["name"], other["metadata"]["name"]);
        assert!(taken(&one, &other).is_some() && taken(&one, &one).is_none());
    }
}
