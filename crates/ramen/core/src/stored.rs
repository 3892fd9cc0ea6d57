//! What an object store holds of a VRG, under `<namespace>/<name>/`.

use farshore_common::Seen;
use farshore_common::meta::annotation;
use farshore_common::object::{name, namespace, text};
use farshore_ramen_api::VolumeReplicationGroup;
use farshore_ramen_api::meta::annotations;
use serde_json::{Map, Value, json};

use super::epoch;
use super::kinds::Kind;

/// Key of the VRG itself. It is written last and deleted last, so it vouches for the others.
pub const VRG_KEY: &str = "v1alpha1.VolumeReplicationGroup/a";

/// Annotations that tell of one cluster's dealings with an object.
const LOCAL: [&str; 4] = [
    "pv.kubernetes.io/bind-completed",
    "pv.kubernetes.io/bound-by-controller",
    "volume.kubernetes.io/selected-node",
    annotations::RESTORED,
];

/// The contents of one prefix.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Stored {
    /// The VRG; absent if an upload was cut short.
    pub vrg: Option<VolumeReplicationGroup>,
    /// PVs, PVCs and group replications.
    pub objects: Vec<Value>,
    /// Whether these were read.
    pub whole: bool,
}

/// What each S3 profile holds.
pub type Stores = Vec<(String, Seen<Stored>)>;

impl Stored {
    /// The epoch in which it was written.
    pub fn epoch(&self) -> i64 {
        self.vrg.as_ref().map_or(0, |vrg| epoch(&vrg.metadata))
    }

    pub(super) fn digest(&self) -> &str {
        self.vrg
            .as_ref()
            .map_or("", |vrg| annotation(&vrg.metadata, annotations::DIGEST))
    }

    /// Its objects of one kind.
    pub fn of(&self, kind: Kind) -> impl Iterator<Item = &Value> {
        self.objects
            .iter()
            .filter(move |object| object["kind"] == kind.kind)
    }
}

/// The copy that was written last: a store that was away has an older one.
pub fn newest(stores: &Stores) -> Option<&Stored> {
    let written = |stored: &Stored| {
        stored
            .vrg
            .as_ref()?
            .status
            .as_ref()?
            .last_update_time
            .as_ref()
            .map(|at| at.0)
    };
    stores
        .iter()
        .filter_map(|(_, seen)| seen.present())
        .max_by_key(|stored| (stored.epoch(), written(stored)))
}

/// `S3 profile a (why)` for each store that could not be read.
pub(super) fn unreadable(stores: &Stores) -> Vec<String> {
    let why = |(profile, seen): &(String, Seen<Stored>)| {
        Some(format!("S3 profile {profile} ({})", seen.unknown()?))
    };
    stores.iter().filter_map(why).collect()
}

/// An object's key below the prefix, such as `v1.PersistentVolumeClaim/shop/data`.
pub fn key(object: &Value) -> String {
    let version = text(&object["apiVersion"])
        .rsplit('/')
        .next()
        .unwrap_or_default();
    let kind = text(&object["kind"]);
    match namespace(object) {
        "" => format!("{version}.{kind}/{}", name(object)),
        within => format!("{version}.{kind}/{within}/{}", name(object)),
    }
}

/// An object without what holds for this cluster only.
pub fn portable(kind: Kind, object: &Value) -> Value {
    let mut metadata = Map::new();
    for key in ["name", "namespace", "labels", "annotations"] {
        metadata.extend(
            object["metadata"]
                .get(key)
                .map(|value| (key.into(), value.clone())),
        );
    }
    if let Some(Value::Object(annotations)) = metadata.get_mut("annotations") {
        annotations.retain(|key, _| !LOCAL.contains(&key.as_str()));
    }
    json!({"apiVersion": kind.api_version, "kind": kind.kind, "metadata": metadata, "spec": object["spec"]})
}

/// A VolumeGroupReplicationContent without the reference to its group, which has another UID on the other cluster.
/// csi-addons refuses a reference without a UID, and fills in one that is absent.
pub(super) fn unbound(mut content: Value) -> Value {
    if let Some(Value::Object(spec)) = content.get_mut("spec") {
        spec.remove("volumeGroupReplicationRef");
    }
    content
}
