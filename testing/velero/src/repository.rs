//! The repository of a namespace's volumes. It lies where Kopia's does, but holds each snapshot whole, in one object.

use bytes::Bytes;
use serde_json::{Value, json};

use crate::api::{Result, unless};
use crate::object::{Object, STORAGE_LOCATION, from_json, label_value, sha256};
use crate::process::Process;
use crate::store::Store;
use crate::{File, Tree, Version};

pub const PASSWORD_SECRET: &str = "velero-repo-credentials";
const PASSWORD_KEY: &str = "repository-password";

/// The Secret that a server creates if it finds none.
pub fn default_password(namespace: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": PASSWORD_SECRET, "namespace": namespace},
        "stringData": {PASSWORD_KEY: "static-passw0rd"},
    })
}

pub fn snapshot_key(namespace: &str, id: &str) -> String {
    format!("kopia/{namespace}/{id}")
}

pub fn format_key(namespace: &str) -> String {
    format!("kopia/{namespace}/kopia.repository")
}

/// Opens or initializes a repository, and records the outcome in its BackupRepository.
pub async fn ensure(server: &Process, location: &str, namespace: &str) -> Result {
    let opened = open(server, location, namespace).await;
    let status = match &opened {
        Ok(()) => json!({"phase": "Ready", "message": null}),
        Err(error) => json!({"phase": "NotReady", "message": error.message}),
    };
    let name = format!("{namespace}-{location}-kopia");
    let repository = match unless(
        404,
        server
            .api
            .get(&server.own("backuprepositories"), &name)
            .await,
    )? {
        Some(repository) => repository,
        None => {
            let labels = json!({"velero.io/volume-namespace": namespace, STORAGE_LOCATION: label_value(location), "velero.io/repository-type": "kopia"});
            let spec = json!({"volumeNamespace": namespace, "backupStorageLocation": location, "repositoryType": "kopia", "maintenanceFrequency": "1h0m0s"});
            let metadata = json!({"name": name, "labels": labels});
            server.create("BackupRepository", metadata, spec).await?
        }
    };
    if status["phase"] != repository.phase() {
        server.api.report(&repository, status).await?;
    }
    opened.map_err(|error| format!("backup repository is not ready: {error}").into())
}

async fn open(server: &Process, location: &str, namespace: &str) -> Result {
    let store = Store::named(server, location)?;
    let key = format_key(namespace);
    let password = sha256(&server.secret(PASSWORD_SECRET, PASSWORD_KEY)?);
    let switches = server.switches();
    let overlooked = store.read_only
        && switches.read_only_repository_fails
        && switches.version < Version::V1_18_2;
    match unless(404, store.get(&key).await)?.filter(|_| !overlooked) {
        Some(stored) if stored == password => Ok(()),
        Some(_) => Err(
            "error to connect to backup repo: invalid repository password"
                .to_owned()
                .into(),
        ),
        None if store.read_only => Err(format!(
            "cannot create new backup repo for read-only backup storage location {}/{location}",
            server.namespace
        )
        .into()),
        None => store.put(&key, password.into()).await,
    }
}

/// A line of JSON that describes the files, followed by their contents.
pub fn encode(tree: &Tree) -> Vec<u8> {
    let describe = |(path, file): (&String, &File)| {
        let mut entry = json!([
            path,
            file.content.len(),
            file.mtime.to_string(),
            file.uid,
            file.gid,
            file.mode
        ]);
        if let Some(fields) = entry.as_array_mut()
            && file.bulk > 0
        {
            fields.push(file.bulk.into());
        }
        entry
    };
    let mut bytes = format!("{}\n", tree.iter().map(describe).collect::<Value>()).into_bytes();
    for file in tree.values() {
        bytes.extend_from_slice(&file.content);
    }
    bytes
}

/// `None` if the snapshot is damaged. A snapshot has no ctime; it reads as the mtime.
pub fn decode(mut bytes: Bytes) -> Option<Tree> {
    let index = bytes.split_to(bytes.iter().position(|byte| *byte == b'\n')? + 1);
    let mut tree = Tree::new();
    for entry in from_json(&index).ok()?.as_array()? {
        let number = |place: usize| u32::try_from(entry[place].as_u64()?).ok();
        let size = Some(number(1)? as usize).filter(|size| *size <= bytes.len())?;
        let file = File::new(bytes.split_to(size), entry[2].as_str()?.parse().ok()?);
        tree.insert(
            entry[0].as_str()?.into(),
            File {
                uid: number(3)?,
                gid: number(4)?,
                mode: number(5)?,
                bulk: entry[6].as_u64().unwrap_or(0),
                ..file
            },
        );
    }
    Some(tree)
}
