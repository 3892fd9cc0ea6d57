//! The context of every reconcile: the frame, and what the process keeps between them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::{Arc, LazyLock, Mutex};

use farshore_chart::ChartError;
use farshore_common::Note;
use farshore_common::crds::LABEL;
use farshore_common::kind::NAMESPACE;
use farshore_common::object::text;
use farshore_runtime::definitions::Definitions;
use farshore_runtime::frame::{Collection, Engine, Frame, Watch};
use farshore_runtime::{Process, ProcessError};
use farshore_site_recovery_api::meta::{CONTROLLER_LEASE, WORKLOAD_NAMESPACE, managers};
use farshore_site_recovery_api::zone::ProtectionZoneStatus;
use farshore_site_recovery_api::{GROUP, ProtectionZone, crds};
use farshore_site_recovery_core::migrate;
use farshore_site_recovery_core::zone::permissions::{self, Permission};
use farshore_site_recovery_core::zone::{READ_TIMEOUT, Site};
use jiff::Timestamp;
use serde_json::Value;

use crate::Result;
use crate::agents::Renewals;
use crate::certificate::Trusted;
use crate::cycles::Cycles;
use crate::values::StackValues;
use crate::wanted::Wanted;

/// Derived once, also in a process that starts many controllers, as the lab does.
static DEFINITIONS: LazyLock<Definitions> = LazyLock::new(|| Definitions::new(crds::all()));

/// The value of [`LABEL`] on what the zone creates.
pub const PRODUCT: &str = "site-recovery";

/// What a stack is rendered from: the zone's name and namespace, the site, and whether that is OpenShift.
type StackOf = (String, String, Site, bool);

#[derive(Clone)]
pub struct Zones {
    frame: Frame,
    pub state: Arc<State>,
}

pub struct State {
    pub definitions: Definitions,
    pub renewals: Renewals,
    pub cycles: Cycles,
    /// What the credential of a workload cluster should be allowed to do.
    pub needed: BTreeSet<Permission>,
    pub values: StackValues,
    /// What was rendered, by site.
    pub stacks: Mutex<BTreeMap<StackOf, Arc<Wanted>>>,
    /// What is remembered of certificates that are being renewed, by namespace of the zone.
    pub trusted: Mutex<BTreeMap<(String, Site), Trusted>>,
    /// For what reason and since when a zone fails, by its UID.
    pub failing: Mutex<BTreeMap<String, (String, Timestamp)>>,
}

/// Caches serve only counts, reports and the versions of the CRDs. Secrets on the workload clusters are not watched, since
/// nothing else there needs that permission: each cycle reads them.
fn watch(cluster: Option<&str>, read: &Collection) -> Option<Watch> {
    let (cache, metadata) = (Watch::cache(read.clone()), Watch::metadata(read.clone()));
    match (cluster, &*read.kind) {
        (_, "CustomResourceDefinition") => Some(
            cache
                .labels(format!("{LABEL}={PRODUCT}"))
                .without(&["/spec"]),
        ),
        (None, "ProtectionZone") => Some(Watch::cache(read.everywhere())),
        (None, "ProtectionRequest") => Some(cache.without(&["/status/conditions"])),
        (None, "DRBDReplicationPolicy") => Some(cache.without(&["/status"])),
        (None, "Secret") => Some(metadata),
        (Some(_), "Namespace") => {
            Some(metadata.fields(format!("metadata.name={WORKLOAD_NAMESPACE}")))
        }
        (Some(_), "DRBDResource") => {
            Some(cache.without(&["/spec", "/status", "/metadata/annotations"]))
        }
        (Some(_), "Lease") => Some(cache),
        (Some(_), "LVMCluster") => Some(cache.without(&["/status"])),
        (Some(_), "Node") => {
            Some(cache.without(&["/spec", "/status/images", "/metadata/annotations"]))
        }
        _ => None,
    }
}

/// What the credential of a workload cluster must be allowed to do there, as its administrator grants it:
/// asked of every cluster by SelfSubjectAccessReview.
pub fn required_permissions() -> Result<BTreeSet<Permission>, ChartError> {
    Ok(permissions::of_roles(&farshore_chart::zone_access()?))
}

impl Zones {
    pub fn new(process: &Process) -> Result<Self, ProcessError> {
        let engine = Engine {
            manager: managers::ZONE,
            group: GROUP,
            all_namespaces: true,
            watch: Box::new(watch),
            kubeconfig: None,
            remote_read_timeout: READ_TIMEOUT,
            strict: false,
            migrations: migrate::STEPS,
        };
        let needed =
            required_permissions().map_err(|error| ProcessError::new(error.to_string()))?;
        let state = State {
            definitions: DEFINITIONS.share(),
            renewals: Renewals::default(),
            cycles: Cycles::default(),
            needed,
            values: StackValues::read(process)?,
            stacks: Mutex::default(),
            trusted: Mutex::default(),
            failing: Mutex::default(),
        };
        Ok(Self {
            frame: Frame::new(process, engine),
            state: Arc::new(state),
        })
    }

    /// Writes a status, puts it into `zone`, and publishes the notes.
    pub async fn report(
        &self,
        zone: &mut ProtectionZone,
        status: &ProtectionZoneStatus,
        notes: &[Note],
    ) -> Result<()> {
        // First: a note is about something that was done, and the next reconcile would not repeat it.
        self.with_manager(CONTROLLER_LEASE)
            .publish(zone, notes)
            .await;
        self.beside(zone)
            .patch_status(&mut zone.metadata, &zone.status, status)
            .await?;
        zone.status = Some(status.clone());
        Ok(())
    }

    pub async fn namespace_uid(&self, name: &str) -> Result<String> {
        let namespace: Value = self.local(NAMESPACE, "").require(name).await?;
        Ok(text(&namespace["metadata"]["uid"]).into())
    }
}

impl Deref for Zones {
    type Target = Frame;

    fn deref(&self) -> &Frame {
        &self.frame
    }
}

impl AsMut<Frame> for Zones {
    fn as_mut(&mut self) -> &mut Frame {
        &mut self.frame
    }
}
