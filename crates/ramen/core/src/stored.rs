//! What an object store holds of a VRG, under `<namespace>/<name>/`. The keys and the encoding are RamenDR's, so that
//! either operator restores what the other has uploaded.

use farshore_common::Seen;
use farshore_common::meta::annotation;
use farshore_common::migrate::{FIELD, FORMAT, NewerFormat, check};
use farshore_common::object::{WithJson, items, name, namespace, text};
use farshore_common::projection::Claim;
use farshore_common::storage::{Volume, mark};
use farshore_ramen_api::VolumeReplicationGroup;
use farshore_ramen_api::meta::annotations;
use farshore_ramen_api::vrg::VolumeReplicationGroupStatus;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Map, Value, json};

use super::kinds::{Kind, PERSISTENT_VOLUME, PERSISTENT_VOLUME_CLAIM, VGR, VGR_CONTENT, VRG};
use super::{epoch, migrate};

/// Key of the VRG itself. It is written last and deleted last, so it vouches for the others.
pub const VRG_KEY: &str = "v1alpha1.VolumeReplicationGroup/a";

/// The kinds that are stored with a VRG. Every other key under its prefix belongs to somebody else.
const KINDS: [Kind; 4] = [PERSISTENT_VOLUME, PERSISTENT_VOLUME_CLAIM, VGR, VGR_CONTENT];

/// Annotations that tell of one cluster's dealings with an object.
const LOCAL: [&str; 7] = [
    annotations::STATEFUL_SET,
    "pv.kubernetes.io/bind-completed",
    "pv.kubernetes.io/bound-by-controller",
    "volume.kubernetes.io/selected-node",
    annotations::RESTORED,
    annotations::DESTINATION_GROUP_HANDLE,
    // RamenDR's operator does not upload an object that has it.
    "volumereplicationgroups.ramendr.openshift.io/vr-archived",
];

/// A PVC. It is stored and restored with all its fields.
pub type Pvc = WithJson<Claim>;
/// A PV, likewise.
pub type Pv = WithJson<Volume>;

/// The contents of one prefix.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Stored {
    /// The VRG; absent if an upload was cut short.
    pub vrg: Option<VolumeReplicationGroup>,
    /// PVs, PVCs and group replications.
    pub objects: Vec<Value>,
    /// Whether these were read.
    pub whole: bool,
    /// The keys of objects that an upload neither writes nor deletes.
    pub withheld: Vec<String>,
}

/// What each S3 profile holds.
pub type Stores = Vec<(String, Seen<Stored>)>;

impl Stored {
    /// The epoch in which it was written.
    pub fn epoch(&self) -> i64 {
        self.vrg.as_ref().map_or(0, |vrg| epoch(&vrg.metadata))
    }

    /// The status of its VRG.
    pub fn status(&self) -> &VolumeReplicationGroupStatus {
        VolumeReplicationGroupStatus::or_empty(self.vrg.as_ref())
    }

    pub(super) fn digest(&self) -> &str {
        self.vrg
            .as_ref()
            .map_or("", |vrg| annotation(&vrg.metadata, annotations::DIGEST))
    }

    /// One of its objects as it is written. RamenDR's operator crashes on a content that does not name its group.
    pub fn encoded(&self, object: &Value) -> Value {
        let mut object = object.clone();
        let group = self.of(VGR).find(|vgr| {
            object["kind"] == VGR_CONTENT.kind
                && vgr["spec"]["volumeGroupReplicationContentName"] == name(&object)
        });
        if let Some(vgr) = group {
            object["spec"]["volumeGroupReplicationRef"] =
                json!({"namespace": namespace(vgr), "name": name(vgr)});
        }
        object
    }

    /// Adds an object that was read from this key below the prefix.
    pub fn add(&mut self, at: &str, kind: Kind, found: &Value) {
        let mut object = portable(kind, found);
        if kind == VGR_CONTENT {
            object = unbound(object);
            to_destination(found, &mut object);
        }
        // RamenDR may have stored a PVC without its namespace in the key, and never updates that copy.
        match self
            .objects
            .iter_mut()
            .find(|other| key(other) == key(&object))
        {
            Some(other) if at == key(&object) => *other = object,
            Some(_) => {}
            None => self.objects.push(object),
        }
    }

    /// Its PVCs, each with the name of its PV. One that is corrupt otherwise still counts as stored.
    pub fn claims(&self) -> impl Iterator<Item = (&Value, &str)> {
        (self.of(PERSISTENT_VOLUME_CLAIM)).map(|claim| (claim, text(&claim["spec"]["volumeName"])))
    }

    /// Its objects of one kind.
    pub fn of(&self, kind: Kind) -> impl Iterator<Item = &Value> {
        self.objects
            .iter()
            .filter(move |object| object["kind"] == kind.kind)
    }
}

/// A VRG as it is written. RamenDR passes over the field with its format.
pub fn encode_vrg(vrg: &VolumeReplicationGroup) -> Value {
    let mut stored = json!(vrg);
    stored[FIELD] = FORMAT.into();
    stored
}

/// A stored VRG in the current format.
pub fn open_vrg(mut stored: Map<String, Value>) -> Result<Value, NewerFormat> {
    check(stored.remove(FIELD).and_then(|it| it.as_i64()).unwrap_or(0))?;
    let mut vrg = stored.into();
    migrate::open(VRG, &mut vrg);
    Ok(vrg)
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

fn folder(api_version: &str, kind: &str) -> String {
    let version = api_version.rsplit('/').next().unwrap_or_default();
    format!("{version}.{kind}/")
}

/// An object's key below the prefix, such as `v1.PersistentVolumeClaim/shop/data`.
pub fn key(object: &Value) -> String {
    let folder = folder(text(&object["apiVersion"]), text(&object["kind"]));
    match namespace(object) {
        "" => format!("{folder}{}", name(object)),
        within => format!("{folder}{within}/{}", name(object)),
    }
}

/// The kind of the object at a key below the prefix; RamenDR's objects do not always have one. None for a key that
/// is not ours to read or delete, and for the VRG's.
pub fn kind_at(key: &str) -> Option<Kind> {
    KINDS
        .into_iter()
        .find(|kind| key.starts_with(&folder(kind.api_version, kind.kind)))
}

/// RamenDR stores a content with the source's handles, and those of the other cluster beside them.
fn to_destination(found: &Value, content: &mut Value) {
    let group = text(&found["metadata"]["annotations"][annotations::DESTINATION_GROUP_HANDLE]);
    if !group.is_empty() && content["spec"].is_object() {
        let source = std::mem::replace(
            &mut content["spec"]["volumeGroupReplicationHandle"],
            json!(group),
        );
        content["metadata"]["annotations"][annotations::SOURCE_GROUP_HANDLE] = source;
    }
    map_handles(found, content);
}

/// Gives the volumes of a content their handles on the other cluster, where the status of `found` has others.
pub(super) fn map_handles(found: &Value, content: &mut Value) {
    let Some(Value::Array(handles)) = content.pointer_mut("/spec/source/volumeHandles") else {
        return;
    };
    for handle in handles {
        let mapping = items(&found["status"]["persistentVolumeMappingList"])
            .find(|mapping| mapping["volumeHandle"] == *handle);
        let there = mapping.map_or("", |mapping| text(&mapping["destinationVolumeHandle"]));
        if !there.is_empty() {
            *handle = json!(there);
        }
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
        let is_local = |key: &str| LOCAL.contains(&key) || mark::ANNOTATIONS.contains(&key);
        annotations.retain(|key, _| !is_local(key));
    }
    json!({"apiVersion": kind.api_version, "kind": kind.kind, "metadata": metadata, "spec": object["spec"]})
}

/// The same for a VRG.
pub(super) fn portable_vrg(vrg: &VolumeReplicationGroup) -> VolumeReplicationGroup {
    let of = &vrg.metadata;
    VolumeReplicationGroup {
        metadata: ObjectMeta {
            name: of.name.clone(),
            namespace: of.namespace.clone(),
            labels: of.labels.clone(),
            annotations: of.annotations.clone(),
            ..ObjectMeta::default()
        },
        spec: vrg.spec.clone(),
        status: None,
    }
}

/// A VolumeGroupReplicationContent without the reference to its group, which has another UID on the other cluster.
/// csi-addons refuses a reference without a UID, and fills in one that is absent.
pub(super) fn unbound(mut content: Value) -> Value {
    if let Some(Value::Object(spec)) = content.get_mut("spec") {
        spec.remove("volumeGroupReplicationRef");
    }
    content
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_folders_of_our_kinds_are_ours() {
        assert_eq!(kind_at("v1.PersistentVolume/pv"), Some(PERSISTENT_VOLUME));
        assert_eq!(
            kind_at("v1.PersistentVolumeClaim/shop/data"),
            Some(PERSISTENT_VOLUME_CLAIM)
        );
        assert_eq!(
            kind_at("v1alpha1.VolumeGroupReplication/shop/vgr"),
            Some(VGR)
        );
        assert_eq!(
            kind_at("v1alpha1.VolumeGroupReplicationContent/c"),
            Some(VGR_CONTENT)
        );
        for key in [
            "kube-objects/0/v1.PersistentVolume/pv",
            "notes.txt",
            "old.PersistentVolume/pv",
            "v1.PersistentVolume.bak/pv",
            VRG_KEY,
        ] {
            assert_eq!(kind_at(key), None, "{key}");
        }
    }

    #[test]
    fn a_vrg_is_read_with_or_without_its_format_but_not_with_a_newer_one() {
        let vrg = VolumeReplicationGroup::new("shop", Default::default());
        let open = |stored: &Value| open_vrg(stored.as_object().unwrap().clone());
        let mut stored = encode_vrg(&vrg);
        assert_eq!(
            [open(&stored), open(&json!(vrg))],
            [Ok(json!(vrg)), Ok(json!(vrg))]
        );
        stored[FIELD] = (FORMAT + 1).into();
        assert_eq!(open(&stored), Err(NewerFormat(FORMAT + 1)));
    }

    #[test]
    fn a_content_is_read_and_written_as_ramendr_does() {
        let reference = json!({"namespace": "shop", "name": "vgr"});
        let theirs = json!({
            "metadata": {"name": "c", "uid": "1", "annotations": {annotations::DESTINATION_GROUP_HANDLE: "west-g"}},
            "spec": {"volumeGroupReplicationRef": reference, "volumeGroupReplicationHandle": "east-g", "source": {"volumeHandles": ["east-1", "same"]}},
            "status": {"persistentVolumeMappingList": [{"volumeHandle": "east-1", "destinationVolumeHandle": "west-1"}]},
        });
        let mut stored = Stored::default();
        stored.add("", VGR_CONTENT, &theirs);
        stored.add(
            "",
            VGR,
            &json!({"metadata": reference, "spec": {"volumeGroupReplicationContentName": "c"}}),
        );
        let content = stored.objects[0].clone();
        assert_eq!(
            content["spec"],
            json!({"volumeGroupReplicationHandle": "west-g", "source": {"volumeHandles": ["west-1", "same"]}})
        );
        assert_eq!(
            content["metadata"],
            json!({"name": "c", "annotations": {annotations::SOURCE_GROUP_HANDLE: "east-g"}})
        );

        let written = stored.encoded(&content);
        assert_eq!(written["spec"]["volumeGroupReplicationRef"], reference);
        let mut again = Stored::default();
        again.add(&key(&content), VGR_CONTENT, &written);
        assert_eq!(again.objects, [content]);
    }

    #[test]
    fn a_pvc_under_an_old_key_yields_to_the_current_one() {
        let copies = [
            ("v1.PersistentVolumeClaim/data", "old"),
            ("v1.PersistentVolumeClaim/shop/data", "new"),
        ];
        for order in [[0, 1], [1, 0]] {
            let mut stored = Stored::default();
            for (at, volume) in order.map(|i| copies[i]) {
                let claim = json!({"metadata": {"namespace": "shop", "name": "data"}, "spec": {"volumeName": volume}});
                stored.add(at, PERSISTENT_VOLUME_CLAIM, &claim);
            }
            let volumes: Vec<&Value> = stored
                .objects
                .iter()
                .map(|claim| &claim["spec"]["volumeName"])
                .collect();
            assert_eq!(volumes, ["new"]);
        }
    }
}
