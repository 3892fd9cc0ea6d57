//! A second PVC and PV for a volume, of which a snapshot is taken. Kubernetes takes none of a PVC that is being deleted, and
//! GitOps deletes those of a former primary at once. No pod mounts the pair, and its deletion leaves the volume alone.

use farshore_common::converge::Write;
use farshore_common::meta;
use farshore_common::object::{find, is_deleted, label, name, namespace, path, phase};
use farshore_common::snapshot::SNAPSHOT;
use farshore_ramen_api::meta::labels;
use serde_json::{Value, json};

use super::{Observed, Pass, pvc};
use crate::kinds::{PERSISTENT_VOLUME, PERSISTENT_VOLUME_CLAIM};
use crate::stored::{Pv, Pvc};

/// Any request up to the volume's size binds, and a quota counts the request.
const REQUEST: &str = "1Mi";

impl Observed {
    /// The PVCs of these pairs.
    pub(super) fn snapshot_sources(&self) -> impl Iterator<Item = &Pvc> {
        self.claims.iter().filter(|claim| {
            self.owns(*claim) && !label(*claim, labels::UNREPLICATED_DATA).is_empty()
        })
    }
}

/// Creates the pair of this name for a PVC's volume. Returns whether it is bound.
pub(super) fn ensure(pass: &mut Pass, claim: &Pvc, volume: &Pv, own: &str) -> bool {
    let (o, within) = (pass.o, namespace(claim));
    pass.snapshot_sources.push(format!("{within}/{own}"));
    let mut marks = pvc::owner_labels(o);
    marks[labels::CREATED_BY_RAMEN] = json!("true");
    marks[labels::UNREPLICATED_DATA] = json!(meta::name(&o.vrg.metadata));
    // The PVC comes first and goes last, because it is what finds the PV again.
    let source = find(&o.claims, within, own);
    if source.is_none() {
        let mut spec = fields(volume, &["accessModes", "storageClassName", "volumeMode"]);
        spec["volumeName"] = json!(own);
        spec["resources"] = json!({"requests": {"storage": REQUEST}});
        let metadata = json!({"namespace": within, "name": own, "labels": marks});
        let manifest = json!({"metadata": metadata, "spec": spec});
        pass.write([Write::create(PERSISTENT_VOLUME_CLAIM, manifest)]);
    }
    let Some((source, second)) = source.and_then(|it| Some((it, o.volume(it)?))) else {
        let copied = [
            "accessModes",
            "capacity",
            "nodeAffinity",
            "storageClassName",
            "volumeMode",
        ];
        let (mut spec, csi) = (fields(volume, &copied), &volume.spec.csi);
        // With the volume's attributes, ceph-csi would record a second owner of the image.
        spec["csi"] = json!({"driver": csi.driver, "volumeHandle": csi.volume_handle});
        spec["claimRef"] = json!({"namespace": within, "name": own});
        spec["persistentVolumeReclaimPolicy"] = json!("Retain");
        let manifest = json!({"metadata": {"name": own, "labels": marks}, "spec": spec});
        pass.write([Write::create(PERSISTENT_VOLUME, manifest)]);
        return false;
    };
    let is_for_volume = second.spec.csi.volume_handle == volume.spec.csi.volume_handle;
    if o.owns(second) && !second.is_held_by(source) {
        pass.write(pvc::reserve(second));
    }
    is_for_volume && second.is_bound_to(source) && phase(source) == "Bound"
}

fn fields(volume: &Pv, keys: &[&str]) -> Value {
    let mut spec = volume.json()["spec"].take();
    if let Value::Object(all) = &mut spec {
        all.retain(|key, _| keys.contains(&key.as_str()));
    }
    spec
}

/// Deletes the pairs that this decision has not asked for. Returns whether none of those is left.
pub(super) fn prune(pass: &mut Pass) -> bool {
    let (o, mut is_done) = (pass.o, true);
    for source in o.snapshot_sources() {
        if is_deleted(source) || pass.snapshot_sources.contains(&path(source)) {
            continue;
        }
        is_done = false;
        // Without a content it has no data, and can get none from now on.
        let snapshot = find(&o.unreplicated, namespace(source), name(source));
        let empty = snapshot.filter(|it| it.content_name().is_empty() && !is_deleted(*it));
        pass.write(empty.map(|it| Write::delete(SNAPSHOT, it)));
        let volume = o
            .volume(source)
            .filter(|it| o.owns(*it) && !is_deleted(*it));
        pass.write(volume.and_then(pvc::retain_for_good));
        pass.write(volume.map(|it| Write::delete(PERSISTENT_VOLUME, it)));
        pass.write([Write::delete(PERSISTENT_VOLUME_CLAIM, source)]);
    }
    is_done
}
