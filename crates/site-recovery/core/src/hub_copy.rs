//! What the sites keep of the hub's objects, so that a lost hub can be rebuilt from either. None of it is a credential.
//!
//! Each copy is an annotation of an object that the site has anyway, and holds only what that object does not show. None
//! has a role or an active cluster, so a failover writes none. A restore does: see [`OpenRestore`].

use std::collections::BTreeMap;

use farshore_common::hub::{Body, Hub, Slot, only};
use farshore_common::migrate::{self, NewerFormat};
use farshore_common::{conditions, meta};
use farshore_site_recovery_api::meta::annotations::INTERRUPTED;
use farshore_site_recovery_api::restore::POINT_RESTORED;
use farshore_site_recovery_api::zone_settings::annotations::{ADOPTED_FROM, HUB_COPY};
use farshore_site_recovery_api::{FailoverRequest, ProtectionGroup, ProtectionRequest, VmRef};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::migrate::points::for_sites;

/// The longest copy. All annotations of an object may take 256 KiB.
const LIMIT: usize = 128 << 10;

/// Where each copy is. The zone's claim on a cluster guards them all: no other hub writes to that cluster.
const SLOT: Slot = Slot {
    body: Body::Annotation(HUB_COPY),
    saved_at: None,
    epoch: None,
};

/// Set in the copy of a group whose hooks are longer than `LIMIT`.
pub const HOOKS_OMITTED: &str = "hooksOmitted";

/// The zone, as it is kept with the claim on a cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ZoneCopy {
    /// Name of the zone.
    pub name: String,
    /// The name that the zone has for this cluster.
    pub cluster: String,
    /// Labels of the zone.
    pub labels: BTreeMap<String, String>,
    /// Its spec.
    pub spec: Value,
    /// The specs of its policies, by name.
    pub policies: BTreeMap<String, Value>,
    /// Values of the controller's chart. With others, a new hub would replace the site's agents.
    pub controller: Value,
}

impl ZoneCopy {
    /// The annotation's value, unless it is too long.
    pub fn annotation(&self, hub: &Hub) -> Option<String> {
        Some(SLOT.text(self, hub)).filter(|text| text.len() <= LIMIT)
    }

    /// Refuses the copy in that value if it has a newer format. The site's other copies then have one too.
    pub fn check_format(annotation: &str) -> Result<(), NewerFormat> {
        migrate::check(SLOT.parse(annotation).map_or(0, |copy| copy.format))
    }

    /// The copy in that value, unless it is damaged or has a newer format.
    pub fn of(annotation: &str) -> Option<Self> {
        SLOT.parse(annotation)?.decode()
    }
}

/// A restore that has not ended. Without it, a rebuilt hub would take a stopped group for a failover's, and start the damage.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct OpenRestore {
    /// The point.
    pub point: String,
    /// The cluster that holds it.
    pub site: String,
    /// The VMs that were chosen. Empty for all.
    pub vms: Vec<VmRef>,
    /// Whether it was forced.
    pub force: bool,
    /// Whether the undo point was waived.
    pub skip_undo_point: bool,
    /// Whether the disks hold the point already.
    pub is_restored: bool,
}

impl OpenRestore {
    /// None for a failover.
    pub fn from_request(request: &FailoverRequest) -> Option<Self> {
        let status = request.status.as_ref();
        Some(Self {
            point: request.point()?.into(),
            site: request.spec.target_cluster.clone(),
            vms: request.restored_vms().ok()?,
            force: request.spec.force,
            skip_undo_point: request.skips_undo_point(),
            is_restored: status
                .is_some_and(|it| conditions::is_true(&it.conditions, POINT_RESTORED)),
        })
    }

    /// The one in a mirror's copy.
    pub fn from_mirror(mirror: &ProtectionGroup) -> Option<Self> {
        Self::deserialize(&read(&mirror.metadata)?["restore"]).ok()
    }

    /// Adds it to the copy of a group.
    pub fn add_to(&self, copy: Option<&str>) -> String {
        let mut all: Map<String, Value> = copy
            .and_then(|it| serde_json::from_str(it).ok())
            .unwrap_or_default();
        all.insert("restore".into(), json!(self));
        Value::Object(all).to_string()
    }
}

/// The copy of a request, for its DRBDResources. None if it has nothing but defaults.
pub fn of_request(request: &ProtectionRequest) -> Option<String> {
    let mut spec = fields(json!(request.spec));
    for shown in [
        "vmName",
        "vmNamespace",
        "sourceCluster",
        "replicationProtocol",
        "paused",
    ] {
        spec.remove(shown);
    }
    let defaults = json!({"rpo": 0, "syncMode": "Offline", "copyDependencies": true});
    spec.retain(|field, value| defaults[field] != *value);
    text(copy(&request.metadata, spec))
}

/// The copy of a group, for its mirrors. The sites also take their recovery points by it.
pub fn of_group(group: &ProtectionGroup) -> Option<String> {
    let points = group.spec.recovery_points.as_ref().map(for_sites);
    let mut spec = fields(json!({
        "desiredState": group.spec.desired_state, "hooks": group.spec.hooks, "recoveryPoints": points,
        "rule": group.spec.rule, "witness": group.spec.witness, "nodeFailover": group.spec.node_failover,
    }));
    spec.retain(|_, value| !value.is_null() && *value != "running");
    // Its owner has not stopped such a group. A rebuilt hub finds it interrupted again.
    if meta::annotation(&group.metadata, INTERRUPTED) == "restore" {
        spec.remove("desiredState");
    }
    let whole = text(copy(&group.metadata, spec.clone()))?;
    if whole.len() <= LIMIT {
        return Some(whole);
    }
    spec.remove("hooks");
    let mut short = copy(&group.metadata, spec);
    short.insert(HOOKS_OMITTED.into(), true.into());
    text(short)
}

/// The copy that an object on a site carries, as a part of the hub's manifest. Null if it has none; None if it is damaged.
pub fn read(of: &ObjectMeta) -> Option<Value> {
    let Some(text) = of.annotations.as_ref().and_then(|all| all.get(HUB_COPY)) else {
        return Some(Value::Null);
    };
    let mut copy = SLOT.parse(text)?.content;
    copy["annotations"] = only(&copy["annotations"], |key| key == ADOPTED_FROM);
    Some(copy)
}

/// Other annotations are choices for one situation, which a rebuilt hub must not repeat.
fn copy(of: &ObjectMeta, spec: Map<String, Value>) -> Map<String, Value> {
    let mut annotations = of.annotations.clone().unwrap_or_default();
    annotations.retain(|key, _| key == ADOPTED_FROM);
    let labels = of.labels.clone().unwrap_or_default();
    let mut all = fields(json!({"labels": labels, "annotations": annotations, "spec": spec}));
    all.retain(|_, part| *part != json!({}));
    all
}

fn fields(object: Value) -> Map<String, Value> {
    match object {
        Value::Object(fields) => fields,
        _ => Map::new(),
    }
}

fn text(copy: Map<String, Value>) -> Option<String> {
    (!copy.is_empty()).then(|| Value::Object(copy).to_string())
}
