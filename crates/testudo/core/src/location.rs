//! The BackupStorageLocation through which one cluster's Velero sees the backups of one cluster.

use farshore_common::meta;
use farshore_testudo_api::meta::labels;
use farshore_testudo_api::storage::AddressingStyle;
use farshore_testudo_api::{Cluster, StorageRepository, names, velero};
use serde_json::{Value, json};

/// The first Velero that restores files through a read-only location on a cluster that has never seen the repository.
const READ_ONLY_SINCE: [u32; 3] = [1, 18, 1];

/// Major, minor and patch of a version such as `v1.18.2-rc.1`.
pub fn version(text: &str) -> Option<[u32; 3]> {
    let mut parts = text.trim_start_matches('v').split(['.', '-', '+', '_']);
    let mut number = || parts.next()?.parse().ok();
    Some([number()?, number()?, number()?])
}

/// The location on cluster `on` for the backups of `source`. `ca` is the store's certificate authority in base64.
pub fn manifest(
    repository: &StorageRepository,
    ca: Option<&str>,
    on: &Cluster,
    source: &str,
) -> Value {
    let (name, spec) = (meta::name(&repository.metadata), &repository.spec);
    let own_endpoint = on
        .spec
        .velero_install
        .as_ref()
        .and_then(|i| i.bsl_endpoint.as_ref());
    let installed = on
        .status
        .as_ref()
        .and_then(|s| version(s.velero_version.as_ref()?));
    // A Velero that may write also expires and maintains the other cluster's backups.
    let read_only =
        on.metadata.name.as_deref() != Some(source) && installed >= Some(READ_ONLY_SINCE);
    let path_style = spec.addressing_style != Some(AddressingStyle::VirtualHostedStyle);
    json!({
        "apiVersion": velero::API_VERSION,
        "kind": "BackupStorageLocation",
        "metadata": {
            "name": names::location(name, source),
            "namespace": velero::NAMESPACE,
            "labels": {labels::STORAGE_REPOSITORY: names::label(name)},
        },
        "spec": {
            "provider": "aws",
            "config": {
                "region": spec.region,
                "checksumAlgorithm": spec.checksum_algorithm,
                "s3Url": own_endpoint.filter(|e| !e.is_empty()).unwrap_or(&spec.endpoint),
                "s3ForcePathStyle": path_style.to_string(),
            },
            "objectStorage": {"bucket": spec.bucket, "prefix": source, "caCert": ca},
            "credential": {"name": names::CREDENTIALS_SECRET, "key": name},
            "accessMode": if read_only { "ReadOnly" } else { "ReadWrite" },
            // Every restore waits for the next pass, so Velero's default would add a minute to the RPO.
            "backupSyncPeriod": "15s",
            "validationFrequency": "15s",
        },
    })
}

/// Why a location that exists must not be changed into the wanted one: the name is somebody else's. Repository `a` with
/// cluster `b-c` has the same as `a-b` with `c`.
pub fn taken(live: &Value, wanted: &Value) -> Option<String> {
    let repository = |of: &Value| of["metadata"]["labels"][labels::STORAGE_REPOSITORY].clone();
    (repository(live) != repository(wanted)).then(|| {
        "it belongs to another StorageRepository or tool. Rename this StorageRepository".into()
    })
}

/// Why Velero does not use a location, if it does not.
pub fn unavailable(live: &Value) -> Option<String> {
    match live["status"]["phase"].as_str().unwrap_or_default() {
        "Available" => None,
        "" => Some("Velero has not validated it yet".into()),
        // Velero's message holds a request ID that is new each time; quoting it would rewrite every status as often.
        phase => Some(format!("Velero reports it {phase}")),
    }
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
