//! The annotation `original-volumes`: what protection has replaced in a VM.

use farshore_common::kubevirt::{Vm, Volume};
use farshore_site_recovery_api::meta::annotations;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::vm;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Originals {
    /// The volumes that were swapped, as they stood in the VM.
    pub volumes: Vec<Value>,
    /// The `dataVolumeTemplates` that were removed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub data_volume_templates: Vec<Value>,
    /// The names of all templates in their order, if some were not removed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub template_order: Vec<String>,
    /// The node selector of the VM for a host name, if it had one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hostname: Option<String>,
    /// The templates that were removed on the other site. They only show whether a manifest has changed, and are never restored.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub peer_templates: Vec<Value>,
    /// The same for the host name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_hostname: Option<String>,
}

impl Originals {
    pub fn of(vm: &Value) -> Option<Self> {
        serde_json::from_str(vm::annotation(vm, annotations::ORIGINAL_VOLUMES)?).ok()
    }

    pub fn write_to(&self, vm: &mut Value) {
        let text = serde_json::to_string(self).unwrap_or_default();
        vm::annotate(vm, annotations::ORIGINAL_VOLUMES, Some(&text));
    }
}

/// Records on the standby what protection has taken out of the primary's manifest.
pub(crate) fn follow(standby: &mut Value, primary: &Value) {
    let Some((old, peer)) = Originals::of(standby).zip(Originals::of(primary)) else {
        return;
    };
    let new = Originals {
        peer_templates: peer.data_volume_templates,
        peer_hostname: peer.hostname,
        ..old.clone()
    };
    if new != old {
        new.write_to(standby);
    }
}

/// Whether a volume is what protection made of this original. Its owner may have given it another claim since.
pub(crate) fn stands_for(volume: &Value, original: &Value) -> bool {
    let claim = Volume(volume).direct_claim();
    let suffix = farshore_site_recovery_api::names::frontend_pvc("");
    volume["name"] == original["name"] && claim.is_some_and(|claim| claim.ends_with(&suffix))
}

/// The volumes of a VM's manifest as they are without protection.
pub(crate) fn volumes(vm: &Value) -> Vec<Value> {
    let kept = Originals::of(vm).unwrap_or_default().volumes;
    let original = |Volume(v): Volume| {
        let found = kept.iter().find(|k| stands_for(v, k));
        found.unwrap_or(v).clone()
    };
    Vm(vm).volumes().map(original).collect()
}
