//! Typed views of KubeVirt's VirtualMachine and VirtualMachineInstance.
//!
//! They borrow the JSON, because the manifests are the users': an edit must keep the fields that Farshore does not know.

use serde_json::{Value, json};

use crate::object::{items, text};

const PVC: &str = "persistentVolumeClaim";
const DATA_VOLUME: &str = "dataVolume";
/// The kinds of volume whose data outlives an instance. Admission can see a volume with two kinds, and the first counts.
const STORED: [&str; 5] = [PVC, DATA_VOLUME, "hostDisk", "ephemeral", "memoryDump"];
/// The kinds of volume that KubeVirt makes for each instance.
const RECREATED: [&str; 11] = [
    "cloudInitConfigDrive",
    "cloudInitNoCloud",
    "configMap",
    "containerDisk",
    "containerPath",
    "downwardAPI",
    "downwardMetrics",
    "emptyDisk",
    "secret",
    "serviceAccount",
    "sysprep",
];

/// A VirtualMachine.
#[derive(Clone, Copy, Debug)]
pub struct Vm<'a>(pub &'a Value);

/// When KubeVirt runs a VM.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunStrategy {
    Always,
    Halted,
    Manual,
    Once,
    RerunOnFailure,
    /// Another strategy, or a malformed one. The VM may run.
    Unknown,
}

impl<'a> Vm<'a> {
    /// The spec of its next instance.
    pub fn template(self) -> InstanceSpec<'a> {
        InstanceSpec(field(field(field(self.0, "spec"), "template"), "spec"))
    }

    /// See [`InstanceSpec::volumes`].
    pub fn volumes(self) -> impl Iterator<Item = Volume<'a>> {
        self.template().volumes()
    }

    /// As in KubeVirt, `spec.running` stands for `Always` or `Halted`, and a VM with neither field is halted.
    pub fn run_strategy(self) -> RunStrategy {
        let spec = &self.0["spec"];
        match (&spec["running"], &spec["runStrategy"]) {
            (Value::Bool(true), _) => RunStrategy::Always,
            (Value::Bool(false), _) | (Value::Null, Value::Null) => RunStrategy::Halted,
            (Value::Null, name) => match text(name) {
                "Always" => RunStrategy::Always,
                "Halted" => RunStrategy::Halted,
                "Manual" => RunStrategy::Manual,
                "Once" => RunStrategy::Once,
                "RerunOnFailure" => RunStrategy::RerunOnFailure,
                _ => RunStrategy::Unknown,
            },
            _ => RunStrategy::Unknown,
        }
    }

    /// `spec.runStrategy` as it is written, or its default. None if the VM uses `spec.running`.
    pub fn run_strategy_name(self) -> Option<&'a str> {
        let spec = &self.0["spec"];
        (!spec["running"].is_boolean()).then(|| spec["runStrategy"].as_str().unwrap_or("Halted"))
    }

    /// Whether it must not run.
    pub fn is_halted(self) -> bool {
        self.run_strategy() == RunStrategy::Halted
    }

    /// Whether KubeVirt holds a request with this action: `Start` or `Stop`.
    pub fn has_request(self, action: &str) -> bool {
        items(&self.0["status"]["stateChangeRequests"]).any(|request| request["action"] == action)
    }

    /// The status that `kubectl get` shows.
    pub fn printable_status(self) -> Option<&'a str> {
        self.0["status"]["printableStatus"].as_str()
    }
}

/// A VirtualMachineInstance.
#[derive(Clone, Copy, Debug)]
pub struct Vmi<'a>(pub &'a Value);

impl<'a> Vmi<'a> {
    /// Its spec, which includes what was hotplugged.
    pub fn spec(self) -> InstanceSpec<'a> {
        InstanceSpec(field(self.0, "spec"))
    }

    /// See [`InstanceSpec::volumes`].
    pub fn volumes(self) -> impl Iterator<Item = Volume<'a>> {
        self.spec().volumes()
    }

    /// Its node, once it is scheduled.
    pub fn node(self) -> Option<&'a str> {
        non_empty(&self.0["status"]["nodeName"])
    }

    /// Whether the guest is paused.
    pub fn is_paused(self) -> bool {
        self.condition("Paused")["status"] == "True"
    }

    /// Whether its launcher pod is going away.
    pub fn is_pod_terminating(self) -> bool {
        self.condition("Ready")["reason"] == "PodTerminating"
    }

    fn condition(self, type_: &str) -> &'a Value {
        find(&self.0["status"]["conditions"], "type", type_)
    }
}

/// The spec of an instance, or of a VM's template.
#[derive(Clone, Copy, Debug)]
pub struct InstanceSpec<'a>(pub &'a Value);

impl<'a> InstanceSpec<'a> {
    /// Its volumes in their order. A list that cannot be read yields one malformed volume, so that it never looks empty.
    pub fn volumes(self) -> impl Iterator<Item = Volume<'a>> {
        let entries: &[Value] = match &self.0["volumes"] {
            Value::Array(entries) => entries,
            Value::Null if self.0.is_object() || self.0.is_null() => &[],
            _ => &[Value::Null],
        };
        entries.iter().map(Volume)
    }

    /// A volume's entry of `disks`; null if it has none.
    pub fn disk(self, volume: &str) -> &'a Value {
        find(&self.0["domain"]["devices"]["disks"], "name", volume)
    }

    /// How the guest gets a volume.
    pub fn device(self, volume: Volume) -> Device {
        let disk = self.disk(volume.name());
        let filesystems = &self.0["domain"]["devices"]["filesystems"];
        Device {
            is_filesystem: !find(filesystems, "name", volume.name()).is_null(),
            is_lun: !disk["lun"].is_null(),
            is_shareable: disk["shareable"] == true,
            is_read_only: volume.is_read_only()
                || disk["disk"]["readonly"] == true
                || disk["cdrom"].is_object() && disk["cdrom"]["readonly"] != false,
        }
    }
}

/// How the guest gets a volume.
#[derive(Clone, Copy, Debug)]
pub struct Device {
    /// Through virtiofs.
    pub is_filesystem: bool,
    /// With SCSI commands passed through.
    pub is_lun: bool,
    /// Together with other VMs.
    pub is_shareable: bool,
    /// By the claim or the disk. A CD-ROM is read-only by default.
    pub is_read_only: bool,
}

/// An entry of `volumes`.
#[derive(Clone, Copy, Debug)]
pub struct Volume<'a>(pub &'a Value);

/// Where a volume's data is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VolumeSource<'a> {
    /// On this PVC. That of a DataVolume has the DataVolume's name.
    Claim(&'a str),
    /// In this file of the node.
    HostDisk(&'a str),
    /// On this PVC, below an overlay that is discarded.
    Ephemeral(&'a str),
    /// On this PVC, which the guest does not see.
    MemoryDump(&'a str),
    /// KubeVirt makes it for each instance.
    Recreated,
    /// In a kind of volume that Farshore does not know, with this name.
    Unknown(&'a str),
    /// The volume lacks its name, its kind, or a field that its kind requires.
    Malformed,
}

impl<'a> Volume<'a> {
    /// Its name in the VM.
    pub fn name(self) -> &'a str {
        text(&self.0["name"])
    }

    /// The field that has its source, such as `containerDisk`.
    pub fn kind(self) -> Option<&'a str> {
        let present = self.0.as_object()?.keys().map(String::as_str);
        let known = STORED
            .iter()
            .chain(&RECREATED)
            .map(|kind| -> &'a str { kind });
        known
            .chain(present)
            .find(|kind| *kind != "name" && !self.0[*kind].is_null())
    }

    /// Where its data is.
    pub fn source(self) -> VolumeSource<'a> {
        let (Some(_), Some(kind)) = (non_empty(&self.0["name"]), self.kind()) else {
            return VolumeSource::Malformed;
        };
        let fields = &self.0[kind];
        let source = match kind {
            PVC => non_empty(&fields["claimName"]).map(VolumeSource::Claim),
            DATA_VOLUME => non_empty(&fields["name"]).map(VolumeSource::Claim),
            "hostDisk" => non_empty(&fields["path"]).map(VolumeSource::HostDisk),
            "ephemeral" => non_empty(&fields[PVC]["claimName"]).map(VolumeSource::Ephemeral),
            "memoryDump" => non_empty(&fields["claimName"]).map(VolumeSource::MemoryDump),
            _ if RECREATED.contains(&kind) => Some(VolumeSource::Recreated),
            _ => Some(VolumeSource::Unknown(kind)),
        };
        source.unwrap_or(VolumeSource::Malformed)
    }

    /// The PVC that is the guest's disk, named directly or through a DataVolume.
    pub fn claim(self) -> Option<&'a str> {
        match self.source() {
            VolumeSource::Claim(claim) => Some(claim),
            _ => None,
        }
    }

    /// That PVC, if it is named directly.
    pub fn direct_claim(self) -> Option<&'a str> {
        non_empty(&self.0[PVC]["claimName"])
    }

    /// Its DataVolume.
    pub fn data_volume(self) -> Option<&'a str> {
        non_empty(&self.0[DATA_VOLUME]["name"])
    }

    /// Whether its PVC is mounted read-only.
    pub fn is_read_only(self) -> bool {
        self.0[PVC]["readOnly"] == true
    }

    /// Whether it is a disk that can be plugged into a running VM.
    pub fn is_hotpluggable(self) -> bool {
        self.0[PVC]["hotpluggable"] == true || self.0[DATA_VOLUME]["hotpluggable"] == true
    }

    /// This volume on another PVC, attached in the same way. Unknown fields stay, except those of a source that is replaced.
    pub fn on_claim(self, claim: &str) -> Value {
        let mut source = self.0[PVC].as_object().cloned().unwrap_or_default();
        source.insert("claimName".into(), json!(claim));
        for (flag, is_set) in [
            ("readOnly", self.is_read_only()),
            ("hotpluggable", self.is_hotpluggable()),
        ] {
            if is_set {
                source.insert(flag.into(), json!(true));
            } else {
                // KubeVirt omits a flag that is false, so the stored volume would differ from this one.
                source.remove(flag);
            }
        }
        let mut volume = self.0.as_object().cloned().unwrap_or_default();
        volume.retain(|key, _| key != DATA_VOLUME && Some(key.as_str()) != self.kind());
        volume.insert(PVC.into(), source.into());
        volume.into()
    }
}

/// A field of an object. Any other parent is passed on, so that a malformed one does not read as absent.
fn field<'a>(parent: &'a Value, name: &str) -> &'a Value {
    if parent.is_object() {
        &parent[name]
    } else {
        parent
    }
}

fn find<'a>(list: &'a Value, key: &str, value: &str) -> &'a Value {
    items(list)
        .find(|item| item[key] == value)
        .unwrap_or(&Value::Null)
}

fn non_empty(value: &Value) -> Option<&str> {
    value.as_str().filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::VolumeSource::*;
    use super::*;

    #[test]
    fn each_volume_has_its_source() {
        for (mut volume, expected) in [
            (json!({PVC: {"claimName": "c"}, "later": 1}), Claim("c")),
            (json!({PVC: null, "dataVolume": {"name": "c"}}), Claim("c")),
            (
                json!({"ephemeral": {PVC: {"claimName": "c"}}}),
                Ephemeral("c"),
            ),
            (json!({"memoryDump": {"claimName": "c"}}), MemoryDump("c")),
            (json!({"hostDisk": {"path": "/d"}}), HostDisk("/d")),
            (json!({"downwardMetrics": {}}), Recreated),
            (json!({"nvme": {}}), Unknown("nvme")),
            (json!({PVC: {"claimName": 1}}), Malformed),
            (json!({}), Malformed),
        ] {
            assert_eq!(Volume(&volume).source(), Malformed, "{volume}");
            volume["name"] = json!("v");
            assert_eq!(Volume(&volume).source(), expected, "{volume}");
        }
    }

    #[test]
    fn a_malformed_list_of_volumes_is_not_empty() {
        for (template, expected) in [
            (json!({"spec": {}}), vec![]),
            (json!({"spec": {"volumes": {}}}), vec![Malformed]),
            (json!({"spec": {"volumes": ["root"]}}), vec![Malformed]),
            (json!([]), vec![Malformed]),
        ] {
            let vm = json!({"spec": {"template": template}});
            assert_eq!(
                Vec::from_iter(Vm(&vm).volumes().map(Volume::source)),
                expected,
                "{vm}"
            );
        }
    }

    #[test]
    fn a_vm_is_halted_by_default_but_not_by_an_unknown_value() {
        for (spec, expected) in [
            (json!({}), true),
            (json!({"running": false}), true),
            (json!({"runStrategy": "Halted"}), true),
            (json!({"running": true}), false),
            (json!({"running": "true"}), false),
            (json!({"runStrategy": "WaitAsReceiver"}), false),
        ] {
            assert_eq!(Vm(&json!({"spec": spec})).is_halted(), expected, "{spec}");
        }
    }

    #[test]
    fn a_volume_on_another_claim_keeps_unknown_fields() {
        let on = |claim| json!({"name": "v", "later": 1, PVC: {"claimName": claim, "later": 2}});
        assert_eq!(Volume(&on("a")).on_claim("b"), on("b"));
    }
}
