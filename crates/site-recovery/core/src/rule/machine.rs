//! What a rule needs to know of a VirtualMachine. The manager's caches keep one for each VM of a rule's namespaces.

use std::collections::BTreeMap;

use farshore_common::meta;
use farshore_site_recovery_api::VmRef;
use farshore_site_recovery_api::meta::annotations::PROTECTED_BY;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize;
use serde_json::{Value, json};

/// The fields of a VirtualMachine whose change can matter.
pub const FIELDS: &[&str] = &[
    "/metadata/annotations",
    "/metadata/deletionTimestamp",
    "/metadata/labels",
    "/spec/template/metadata/labels",
    "/status/printableStatus",
    "/status/ready",
];

/// A VirtualMachine on one cluster.
#[derive(Clone, Debug, Deserialize)]
#[serde(from = "Stored")]
pub struct Machine {
    pub(super) vm: VmRef,
    pub(super) labels: BTreeMap<String, String>,
    /// Only a hint: the request checks for itself that the VM is at rest.
    pub(super) is_stopped: bool,
    /// With a readiness probe, whether its guest has booted.
    is_ready: bool,
    pub(super) is_deleted: bool,
    pub(super) is_replica: bool,
    /// Whether a request, of any zone, has marked it.
    pub(super) is_marked: bool,
}

impl Machine {
    /// The VM, if it is to run and its guest is not ready.
    pub fn booting(&self) -> Option<&VmRef> {
        (!self.is_ready && !self.is_stopped).then_some(&self.vm)
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Stored {
    metadata: ObjectMeta,
    spec: Spec,
    status: Status,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    running: Value,
    run_strategy: Value,
    template: Option<Template>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Template {
    metadata: Value,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Status {
    printable_status: Value,
    ready: Value,
}

impl From<Stored> for Machine {
    fn from(stored: Stored) -> Self {
        let Stored {
            metadata,
            spec,
            status,
        } = stored;
        let spec = json!({"running": spec.running, "runStrategy": spec.run_strategy, "template": {"metadata": spec.template.map(|it| it.metadata)}});
        Self {
            vm: VmRef::of(&metadata),
            is_stopped: status.printable_status == "Stopped",
            is_ready: status.ready == true,
            is_deleted: metadata.deletion_timestamp.is_some(),
            is_replica: crate::vm::is_replica(&json!({"metadata": metadata, "spec": spec})),
            is_marked: !meta::annotation(&metadata, PROTECTED_BY).is_empty(),
            labels: metadata.labels.unwrap_or_default(),
        }
    }
}
