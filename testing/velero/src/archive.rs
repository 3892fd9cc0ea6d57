//! The tarball of a backup, and gzip.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};

use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use serde_json::{Value, json};

use crate::discovery::{CLAIMS, PODS, VOLUMES};
use crate::object::{Object, from_json, push};

pub const FORMAT_VERSION: &str = "1.1.0";

/// Names an object. The namespace of a cluster-scoped one is empty.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Id {
    pub resource: String,
    pub namespace: String,
    pub name: String,
}

impl Id {
    pub fn new(resource: &str, namespace: &str, name: &str) -> Self {
        Self {
            resource: resource.into(),
            namespace: namespace.into(),
            name: name.into(),
        }
    }

    /// Its path in the archive, below the folder of its resource.
    pub fn file(&self) -> String {
        match self.namespace.as_str() {
            "" => format!("cluster/{}.json", self.name),
            namespace => format!("namespaces/{namespace}/{}.json", self.name),
        }
    }

    /// The items that come along with this one, whatever their labels.
    pub fn additional(&self, object: &Value) -> Vec<Id> {
        let mut ids = Vec::new();
        match self.resource.as_str() {
            PODS => {
                ids.push(Id::new(
                    "priorityclasses.scheduling.k8s.io",
                    "",
                    object.text("spec.priorityClassName"),
                ));
                for volume in object.list("spec.volumes") {
                    ids.push(Id::new(
                        CLAIMS,
                        &self.namespace,
                        volume.text("persistentVolumeClaim.claimName"),
                    ));
                }
            }
            CLAIMS if object.phase() == "Bound" => {
                ids.push(Id::new(VOLUMES, "", object.text("spec.volumeName")))
            }
            _ => {}
        }
        ids.retain(|id| !id.name.is_empty());
        ids
    }
}

impl std::fmt::Display for Id {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.namespace.as_str() {
            "" => write!(f, "{}/{}", self.resource, self.name),
            namespace => write!(f, "{}/{namespace}/{}", self.resource, self.name),
        }
    }
}

pub type Items = BTreeMap<Id, Value>;

pub fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder
        .write_all(bytes)
        .and_then(|()| encoder.finish())
        .expect("writing to memory")
}

pub fn gunzip(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut plain = Vec::new();
    GzDecoder::new(bytes).read_to_end(&mut plain)?;
    Ok(plain)
}

/// The tarball, not yet compressed.
pub fn pack<'a>(items: impl Iterator<Item = (&'a Id, &'a Value)>) -> io::Result<Vec<u8>> {
    let mut tar = tar::Builder::new(Vec::new());
    let mut append = |path: &str, text: &str| {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o755);
        tar.append_data(&mut header, path, text.as_bytes())
    };
    append("metadata/version", &format!("{FORMAT_VERSION}\n"))?;
    for (id, object) in items {
        let (resource, file) = (&id.resource, id.file());
        let version = object
            .text("apiVersion")
            .rsplit('/')
            .next()
            .unwrap_or_default();
        let text = object.to_string();
        append(&format!("resources/{resource}/{file}"), &text)?;
        append(
            &format!("resources/{resource}/{version}-preferredversion/{file}"),
            &text,
        )?;
    }
    tar.into_inner()
}

pub fn unpack(tarball: &[u8]) -> io::Result<Items> {
    let mut items = Items::new();
    for entry in tar::Archive::new(tarball).entries()? {
        let mut entry = entry?;
        let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        let parts: Vec<_> = path
            .strip_suffix(".json")
            .unwrap_or_default()
            .split('/')
            .collect();
        let id = match parts[..] {
            ["resources", resource, "namespaces", namespace, name] => {
                Id::new(resource, namespace, name)
            }
            ["resources", resource, "cluster", name] => Id::new(resource, "", name),
            _ => continue,
        };
        let mut bytes = Vec::new();
        entry.read_to_end(&mut bytes)?;
        items.insert(id, from_json(&bytes).map_err(io::Error::other)?);
    }
    Ok(items)
}

/// The file `resource-list.json`, from each object with its namespace and what follows its name.
pub fn resource_list<'a>(entries: impl Iterator<Item = (&'a Value, &'a str, &'a str)>) -> String {
    let mut list = json!({});
    for (object, namespace, suffix) in entries {
        let entry = format!("{namespace}/{}{suffix}", object.name());
        push(
            &mut list[format!("{}/{}", object.text("apiVersion"), object.text("kind"))],
            entry.trim_start_matches('/').into(),
        );
    }
    list.to_string()
}
