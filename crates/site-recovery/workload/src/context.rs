//! The context of every reconciler: the frame, and the settings.

use std::ops::Deref;
use std::sync::{Arc, Mutex};

use farshore_common::quantity;
use farshore_runtime::frame::{Collection, Engine, Frame, Watch};
use farshore_runtime::{Process, ProcessError};
use farshore_site_recovery_api::GROUP;
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, labels, managers};
use farshore_site_recovery_core::admission::protection_group::is_label;
use farshore_site_recovery_core::migrate;
use farshore_site_recovery_core::placement::METADATA_MIN_BYTES;
use farshore_site_recovery_core::points::record;
use farshore_site_recovery_core::zone::READ_TIMEOUT;
use farshore_site_recovery_core::zone::network::Cidr;
use k8s_openapi::api::core::v1::ResourceRequirements;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

use crate::findings::Findings;

/// What a reconcile is given.
#[derive(Clone)]
pub struct Context {
    frame: Frame,
    pub(crate) config: Config,
    /// Held while a VM gets its node, so that it sees where the one before it went, and with which ports.
    pub(crate) choosing: Arc<tokio::sync::Mutex<()>>,
    pub(crate) findings: Arc<Mutex<Findings>>,
}

impl Context {
    /// The context of a process.
    pub fn new(process: &Process, config: Config) -> Self {
        let engine = Engine {
            manager: managers::PLACEMENT,
            group: GROUP,
            all_namespaces: true,
            watch: Box::new(|_, read| watch(read)),
            kubeconfig: None,
            remote_read_timeout: READ_TIMEOUT,
            strict: false,
            migrations: migrate::STEPS,
        };
        Self {
            frame: Frame::new(process, engine),
            config,
            choosing: Arc::default(),
            findings: Arc::default(),
        }
    }
}

fn watch(read: &Collection) -> Option<Watch> {
    let all = Watch::cache(read.everywhere());
    match &*read.kind {
        "DRBDResource" | "ProtectionGroup" => Some(all),
        // A group reads and patches only the run strategy.
        "VirtualMachine" => Some(all.without(&["/spec/template", "/spec/dataVolumeTemplates"])),
        "VirtualMachineInstance" => Some(all.without(&[
            "/spec/domain/clock",
            "/spec/domain/devices",
            "/spec/domain/features",
            "/spec/domain/firmware",
            "/spec/domain/machine",
            "/spec/affinity",
            "/spec/networks",
            "/status/interfaces",
            "/status/guestOSInfo",
        ])),
        "Node" => Some(all.without(&["/status/images"])),
        "Lease" | "Pod" if read.namespace == WORKLOAD_NAMESPACE => Some(Watch::cache(read.clone())),
        // The records of points, without those of their VMs.
        "ConfigMap" if read.namespace == record::NAMESPACE => {
            Some(Watch::cache(read.clone()).labels(labels::PROTECTION_GROUP))
        }
        // Those of ready points are only counted.
        "VolumeSnapshot" => Some(all.labels(record::POINT).text_only().without(&[
            "/metadata/finalizers",
            "/spec/source",
            "/spec/volumeSnapshotClassName",
            "/status/boundVolumeSnapshotContentName",
        ])),
        "VolumeSnapshotContent" => Some(all.labels(record::POINT).text_only().without(&[
            "/metadata/finalizers",
            "/spec/source",
            "/spec/volumeSnapshotClassName",
            "/spec/volumeSnapshotRef",
            "/status/snapshotHandle",
        ])),
        // Any pod may use a backing PVC.
        "Pod" => Some(all.without(&[
            "/spec/containers",
            "/spec/initContainers",
            "/spec/affinity",
            "/spec/tolerations",
            "/status/initContainerStatuses",
        ])),
        // A VM's own PVC has no label of ours.
        "PersistentVolumeClaim" => Some(all),
        _ => None,
    }
}

impl Deref for Context {
    type Target = Frame;

    fn deref(&self) -> &Frame {
        &self.frame
    }
}

impl AsMut<Frame> for Context {
    fn as_mut(&mut self) -> &mut Frame {
        &mut self.frame
    }
}

/// The settings from the environment.
#[derive(Clone, Debug)]
pub struct Config {
    /// Name of this cluster in its zone (`CLUSTER_NAME`).
    pub cluster: String,
    /// Image of the anchor pod (`ANCHOR_IMAGE`, for registries of one's own).
    pub anchor_image: String,
    /// Requests and limits of its container (`ANCHOR_RESOURCES`, as JSON).
    pub anchor_resources: ResourceRequirements,
    /// Its priority class (`ANCHOR_PRIORITY_CLASS`). One that preempts could stop a VM.
    pub anchor_priority_class: Option<String>,
    /// The least size of a new metadata PVC (`METADATA_MIN_SIZE`).
    pub metadata_min_bytes: i64,
    /// The network that nodes replicate over (`REPLICATION_CIDR`); without one, they use their InternalIP.
    pub network: Option<Cidr>,
}

impl Config {
    /// Reads the environment; an error says what to set.
    pub fn read(process: &Process) -> Result<Self, ProcessError> {
        // Must be set, yet narrows nothing: protected VMs live in any namespace.
        let watched = process.required("WATCH_NAMESPACE")?;
        if let Some(bad) = watched.split(',').map(str::trim).find(|n| !is_label(n)) {
            return Err(ProcessError::new(format!(
                "{} cannot start: WATCH_NAMESPACE names \"{bad}\", which is not a valid namespace name; set it to {}",
                process.name, process.namespace
            )));
        }
        let cluster = process.required("CLUSTER_NAME")?.to_string();
        let default = format!(
            "{}:{}",
            farshore_site_recovery_api::meta::images::ANCHOR,
            env!("CARGO_PKG_VERSION")
        );
        let text = |text: &str| Ok(text.to_owned());
        let resources = |text: &str| serde_json::from_str(text).map_err(|why| why.to_string());
        let size = |text: &str| {
            let bytes = quantity::bytes(text).filter(|bytes| *bytes >= 0);
            bytes.ok_or_else(|| format!("{text:?} is not a size such as 1Gi"))
        };
        Ok(Self {
            cluster,
            anchor_image: optional(process, "ANCHOR_IMAGE", text)?.unwrap_or(default),
            anchor_resources: optional(process, "ANCHOR_RESOURCES", resources)?
                .unwrap_or_else(anchor_resources),
            anchor_priority_class: optional(process, "ANCHOR_PRIORITY_CLASS", text)?,
            metadata_min_bytes: optional(process, "METADATA_MIN_SIZE", size)?
                .unwrap_or(METADATA_MIN_BYTES),
            network: optional(process, "REPLICATION_CIDR", str::parse)?,
        })
    }
}

/// A variable that may be unset or empty.
fn optional<T>(
    process: &Process,
    variable: &str,
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<Option<T>, ProcessError> {
    let text = process.env.get(variable).map(|text| text.trim());
    let parsed = text.filter(|text| !text.is_empty()).map(parse).transpose();
    parsed.map_err(|why| {
        ProcessError::new(format!(
            "{} cannot start: {variable} is invalid: {why}",
            process.name
        ))
    })
}

/// The anchor only sleeps. Its limits are for the container runtime, whose setup is charged to it.
fn anchor_resources() -> ResourceRequirements {
    let of = |cpu: &str, memory: &str| {
        let both = [("cpu", cpu), ("memory", memory)];
        Some(
            both.map(|(name, amount)| (name.into(), Quantity(amount.into())))
                .into(),
        )
    };
    ResourceRequirements {
        requests: of("10m", "32Mi"),
        limits: of("100m", "64Mi"),
        ..ResourceRequirements::default()
    }
}
