//! The Secrets of a rebuilt hub. No copy has one: tokens are issued again, and each site's Velero has the buckets' keys.

use farshore_common::hub::rebuild::{Facts, Place, Rebuild};
use farshore_common::kind::SECRET;
use farshore_common::meta;
use farshore_testudo_api::{Cluster, StorageRepository, names};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::copied::{Copied, typed};
use super::site::{self, Found};
use crate::kinds::own::{CLUSTER, REPOSITORY};
use crate::kinds::{self, Kind};

#[derive(Default, Deserialize)]
#[serde(default)]
struct Location {
    spec: LocationSpec,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct LocationSpec {
    credential: LocationKey,
    object_storage: ObjectStorage,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct LocationKey {
    key: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ObjectStorage {
    ca_cert: Option<String>,
}

/// The objects as the hub will have them: one that it has already keeps its spec.
fn effective<K: DeserializeOwned + Clone>(facts: &Facts, copied: &Copied, kind: Kind) -> Vec<K> {
    let all = copied.objects.iter().filter(|it| it.kind == kind);
    all.filter_map(|it| (facts.get(&it.address()).present().cloned()).or_else(|| typed(it)))
        .collect()
}

pub(super) fn restore(facts: &Facts, copied: &Copied, sites: &[Found], plan: &mut Rebuild) {
    let home = copied.namespace.as_str();
    for cluster in effective::<Cluster>(facts, copied, CLUSTER) {
        let name = meta::name(&cluster.metadata);
        let site = sites.iter().find(|site| site.cluster() == name);
        if let Some((site, secret)) = site.zip(cluster.spec.kube_config_secret_ref) {
            let account =
                site.place
                    .object(kinds::SERVICE_ACCOUNT, site::ACCOUNT.0, site::ACCOUNT.1);
            let manifest = json!({ "metadata": { "name": secret.name, "namespace": home } });
            let key = secret.key.as_deref().unwrap_or("kubeconfig");
            plan.token(facts, account, manifest, key);
        }
        let install = cluster.spec.velero_install;
        if let Some(secret) = install.and_then(|it| it.registry_credential_secret_ref) {
            plan.secret(facts, (home, &secret.name), None, "to install Velero");
        }
    }
    for repository in effective::<StorageRepository>(facts, copied, REPOSITORY) {
        let name = meta::name(&repository.metadata);
        let purpose = format!("by StorageRepository {name}");
        if let Some(secret) = &repository.spec.credential_secret_ref {
            let keys = sites
                .iter()
                .find_map(|site| keys(facts, site.place, &site.velero, name));
            plan.secret(facts, (home, &secret.name), keys, &purpose);
        }
        if let Some(secret) = &repository.spec.ca_secret_ref {
            let ca = sites.iter().find_map(|site| ca(facts, site, name));
            plan.secret(facts, (home, &secret.name), ca, &purpose);
        }
    }
}

/// The fields of a StorageRepository's Secret, from Velero's credentials file.
fn keys(facts: &Facts, site: Place, velero: &str, repository: &str) -> Option<Value> {
    let files = facts.get::<Secret>(&site.object(SECRET, velero, names::CREDENTIALS_SECRET));
    let file = str::from_utf8(&files.present()?.data.as_ref()?.get(repository)?.0).ok()?;
    let [access, secret] = ["aws_access_key_id = ", "aws_secret_access_key = "].map(|key| {
        let value = file.lines().find_map(|line| line.strip_prefix(key));
        value.map(|value| ByteString(value.into()))
    });
    Some(json!({ "data": { "accessKey": access?, "secretKey": secret? } }))
}

fn ca(facts: &Facts, site: &Found, repository: &str) -> Option<Value> {
    let all = site.place.all(kinds::BACKUP_STORAGE_LOCATION, &site.velero);
    let locations = facts.list::<Location>(&all, "").ok()?.into_iter();
    let mut own = locations.filter(|it| it.spec.credential.key == repository);
    let ca = own.find_map(|it| it.spec.object_storage.ca_cert)?;
    Some(json!({ "data": { "ca.crt": ca } }))
}
