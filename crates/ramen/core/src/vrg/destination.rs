//! The handle of a volume on the other cluster. Some storage systems give it another one there, and a PV that is stored
//! without it names a volume that does not exist.

use farshore_common::object::{find, items, name, path, text};
use farshore_common::words::list;
use farshore_ramen_api::conditions::DESTINATION_INFO_AVAILABLE;
use serde_json::Value;

use super::replication::ReplicationRef;
use super::verdict::condition;
use super::{Observed, Pass};
use crate::kinds::{VGR_CONTENT, VR};
use crate::stored::Pvc;

/// The content of a VolumeGroupReplication.
pub(super) fn content_of<'a>(o: &'a Observed, group: &Value) -> Option<&'a Value> {
    let name = text(&group["spec"]["volumeGroupReplicationContentName"]);
    find(&o.contents, "", name)
}

/// The handle of a held PVC's volume there; none if it is the same. An error says why it is not known.
pub(super) fn handle<'a>(o: &'a Observed, claim: &Pvc) -> Result<Option<&'a str>, String> {
    let unit = ReplicationRef::of_held(o, claim);
    let (Some(found), Some(volume)) = (unit.find(o), o.volume(claim)) else {
        return Ok(None);
    };
    let said = condition(found, DESTINATION_INFO_AVAILABLE);
    if let Some(said) = said.filter(|said| said["status"] != "True") {
        let state = "has no destination information yet";
        return Err(unit.says(state, &[&said["message"]]));
    }
    let content = content_of(o, found);
    let status = content.map_or(&Value::Null, |content| &content["status"]);
    let mapping = items(&status["persistentVolumeMappingList"])
        .find(|mapping| mapping["volumeHandle"] == volume.spec.csi.volume_handle);
    let there = match mapping {
        _ if unit.kind == VR => text(&found["status"]["destinationVolumeID"]),
        Some(mapping) => text(&mapping["destinationVolumeHandle"]),
        None => "",
    };
    if !there.is_empty() {
        return Ok(Some(there));
    }
    // csi-addons overwrites a group's own condition. But it lists a volume in the content only once the storage has
    // added it and has told its destination.
    let listed = mapping.is_some()
        || items(&status["persistentVolumeRefList"]).any(|entry| entry["name"] == name(volume));
    if let Some(content) = content.filter(|_| !listed && found["spec"]["external"] != true) {
        return Err(format!(
            "{} {} does not list PV {}, so the storage has not added it to the group or has no destination information yet",
            VGR_CONTENT.kind,
            name(content),
            name(volume)
        ));
    }
    if said.is_some() || !text(&status["destinationVolumeGroupID"]).is_empty() {
        return Err(format!(
            "{unit} has destination information, but no handle for PV {}",
            name(volume)
        ));
    }
    Ok(None)
}

/// Sets DestinationInfoAvailable. Returns a clause for each PVC whose handle is not known.
/// Until the upload is `due` the condition is absent: it would hide why a volume is not primary.
pub(super) fn report(pass: &mut Pass, due: bool) -> Vec<String> {
    let o = pass.o;
    let (mut unknown, mut differs) = (Vec::new(), false);
    for claim in o.mirrored().filter(|claim| due && o.selects(claim)) {
        match handle(o, claim) {
            // RamenDR never updates the condition of a group, and after the way back would wait for it forever.
            Ok(there) => differs |= there.is_some() && ReplicationRef::of_held(o, claim).kind == VR,
            Err(why) => unknown.push(format!("PVC {}: {why}", path(claim))),
        }
    }
    let type_ = DESTINATION_INFO_AVAILABLE;
    if !unknown.is_empty() {
        pass.report.set(type_, false, "Progressing", list(&unknown));
    } else if differs {
        let message = "The handles of all volumes on the other cluster are known";
        pass.report.set(type_, true, "Ready", message);
    } else {
        pass.report.remove(type_);
    }
    unknown
}
