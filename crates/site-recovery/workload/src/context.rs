//! The context of every reconciler: the frame, and the settings.

use std::ops::Deref;
use std::sync::Arc;

use farshore_runtime::frame::{Collection, Engine, Frame, Watch};
use farshore_runtime::{Process, ProcessError};
use farshore_site_recovery_api::GROUP;
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, labels, managers};
use farshore_site_recovery_core::zone::READ_TIMEOUT;

/// What a reconcile is given.
#[derive(Clone)]
pub struct Context {
    frame: Frame,
    pub(crate) config: Config,
    /// Held while a VM with anti-affinity gets its node, so that it sees where the one before it went.
    pub(crate) choosing: Arc<tokio::sync::Mutex<()>>,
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
        };
        Self {
            frame: Frame::new(process, engine),
            config,
            choosing: Arc::default(),
        }
    }
}

fn watch(read: &Collection) -> Option<Watch> {
    let all = Watch::cache(read.everywhere());
    match &*read.kind {
        "DRBDResource" | "ProtectionGroup" => Some(all),
        // A group reads and patches only the run strategy.
        "VirtualMachine" => Some(all.without(&["/spec/template", "/spec/dataVolumeTemplates"])),
        "VirtualMachineInstance" => {
            Some(all.without(&["/spec", "/status/interfaces", "/status/guestOSInfo"]))
        }
        "Pod" if read.namespace == WORKLOAD_NAMESPACE => Some(Watch::cache(read.clone())),
        "Pod" | "PersistentVolumeClaim" => Some(all.labels(labels::ZONE)),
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
        let anchor_image = process
            .env
            .get("ANCHOR_IMAGE")
            .filter(|i| !i.trim().is_empty())
            .cloned()
            .unwrap_or(default);
        Ok(Self {
            cluster,
            anchor_image,
        })
    }
}

/// Whether a text is a DNS-1123 label.
fn is_label(text: &str) -> bool {
    let inner = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    (1..=63).contains(&text.len())
        && text.chars().all(inner)
        && !text.starts_with('-')
        && !text.ends_with('-')
}
