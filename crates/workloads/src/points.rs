//! The recovery points of a workload of any engine, and the request that restores one. They are read when they are needed, and
//! are not on the board, which is sent whole to every browser.

use farshore_api::conditions::group;
use farshore_api::failover_request::FailoverType;
use farshore_api::ramen::DRPlacementControl;
use farshore_api::testudo::points::{
    InstancePoints, POINT, PointClaims, Purpose, RECOVERY_POINTS_CURRENT, restore_spec,
};
use farshore_api::testudo::{DisasterInstance, DisasterOperation};
use farshore_api::{FailoverRequest, ProtectionGroup, restore};
use farshore_common::points::{Point, newest_before};
use farshore_common::{conditions, meta, spelling, words};
use jiff::Timestamp;
use kube::Resource;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::response_types;

const RAMEN: &str = "Ramen keeps no recovery points: its standby has no PVCs to take snapshots of. Use the storage system's own snapshots.";

/// A workload's object on the hub, read for its points.
#[derive(Deserialize)]
#[serde(tag = "kind")]
pub enum Workload {
    ProtectionGroup(Box<ProtectionGroup>),
    DisasterInstance(Box<Instance>),
    #[serde(rename = "DRPlacementControl")]
    Application {},
}

/// A DisasterInstance, read for its points and their PVCs.
#[derive(Deserialize)]
#[serde(try_from = "Value")]
pub struct Instance {
    pub(crate) points: InstancePoints,
    claims: Vec<PointClaims>,
}

impl TryFrom<Value> for Instance {
    type Error = serde_json::Error;

    fn try_from(object: Value) -> Result<Self, Self::Error> {
        let claims: Option<_> = Deserialize::deserialize(&object["status"]["recoveryPointClaims"])?;
        Ok(Self {
            claims: claims.unwrap_or_default(),
            points: serde_json::from_value(object)?,
        })
    }
}

impl Instance {
    pub(crate) fn gaps(&self, point: &str) -> Vec<String> {
        let found = self.points.usable(point, Purpose::Drill);
        found.map(|it| it.gaps(&self.claims)).unwrap_or_default()
    }
}

response_types! {
    /// The recovery points of a workload.
    pub struct RecoveryPoints {
        /// The newest first.
        pub points: Vec<Point>,
        /// Why it has none, or why no new ones are taken.
        pub message: Option<String>,
    }
}

/// How the user selects a point.
#[derive(Clone, Copy)]
pub enum Selection<'a> {
    Named(&'a str),
    Before(Timestamp),
}

/// A restore, as the user has asked for it.
#[derive(Clone, Copy)]
pub struct Restore<'a> {
    pub point: &'a Point,
    /// Whether it needs both sites.
    pub planned: bool,
    /// Whether it overrides the checks of the target, and accepts a partial point.
    pub force: bool,
    /// Only Testudo has this.
    pub skip_undo_point: bool,
    /// Only Site Recovery has this.
    pub reason: Option<&'a str>,
}

/// The API path of the object with this id on the board. None unless it is a [`Workload`].
pub fn path(id: &str) -> Option<String> {
    fn of<K: Resource<DynamicType = ()>>(id: &str) -> Option<String> {
        let (plural, rest) = id.split_once('/')?;
        let (namespace, name) = rest.split_once('/')?;
        (K::plural(&()) == plural).then(|| format!("{}/{name}", K::url_path(&(), Some(namespace))))
    }
    of::<ProtectionGroup>(id)
        .or_else(|| of::<DisasterInstance>(id))
        .or_else(|| of::<DRPlacementControl>(id))
}

impl Workload {
    pub fn points(&self) -> RecoveryPoints {
        let (mut points, current): (Vec<Point>, _) = match self {
            Self::ProtectionGroup(own) => {
                let status = own.status.as_ref();
                (
                    status
                        .map(|it| it.recovery_points.clone())
                        .unwrap_or_default(),
                    status.and_then(|it| {
                        conditions::get(&it.conditions, group::RECOVERY_POINTS_CURRENT)
                    }),
                )
            }
            Self::DisasterInstance(own) => (
                own.points.summaries().cloned().collect(),
                conditions::get(
                    &own.points.status.released.conditions,
                    RECOVERY_POINTS_CURRENT,
                ),
            ),
            Self::Application {} => (Vec::new(), None),
        };
        points.reverse();
        let message = match (self, current) {
            (Self::Application {}, _) => Some(RAMEN.into()),
            (_, None) => Some(
                "No recovery points are being taken. To keep them, set spec.recoveryPoints.".into(),
            ),
            (_, Some(it)) => (it.status != "True" || points.is_empty()).then(|| it.message.clone()),
        };
        RecoveryPoints { points, message }
    }

    /// Why an ordinary restore of a point would be refused now, and what the point may lack. Only Testudo reports these.
    pub fn notes(&self, point: &str) -> Vec<String> {
        let Self::DisasterInstance(own) = self else {
            return Vec::new();
        };
        let refusal = own.points.restorable(point, false).err();
        let refusal = refusal.map(|it| format!("A restore would be refused. {}", it.message));
        refusal.into_iter().chain(own.gaps(point)).collect()
    }

    /// The selected point, or why there is none.
    pub fn select(&self, selection: Selection) -> Result<Point, String> {
        let RecoveryPoints { points, message } = self.points();
        let (found, wanted) = match selection {
            Selection::Named(name) => (
                points.iter().find(|it| it.name == name),
                name.to_owned() + &spelling::hint(name, points.iter().map(|it| &it.name)),
            ),
            Selection::Before(time) => (
                newest_before(&points, time),
                format!(
                    "of production that was completed before {}",
                    words::moment(time)
                ),
            ),
        };
        let why = message.filter(|_| points.is_empty());
        let why = why.unwrap_or_else(|| format!("There is no recovery point {wanted}."));
        found.cloned().ok_or(why)
    }

    /// The manifest of the engine's request, or why the engine has no such request. `metadata` names it.
    pub fn restore(&self, asked: Restore, mut metadata: Value) -> Result<Value, &'static str> {
        let point = asked.point;
        match self {
            Self::ProtectionGroup(_) if asked.skip_undo_point => Err(
                "A restore of VMs always takes an undo point. Only a restore of Testudo can skip it.",
            ),
            Self::ProtectionGroup(own) => {
                let (namespace, name) = meta::namespace_and_name(&own.metadata);
                let kind = match asked.planned {
                    true => FailoverType::Planned,
                    false => FailoverType::Unplanned,
                };
                metadata["annotations"][restore::POINT] = json!(point.name);
                let spec = json!({
                    "protectionGroupRef": { "name": name }, "targetCluster": point.site, "failoverType": kind,
                    "force": asked.force, "reason": asked.reason,
                });
                Ok(manifest::<FailoverRequest>(namespace, metadata, spec))
            }
            Self::DisasterInstance(_) if asked.reason.is_some() => {
                Err("A restore of Testudo takes no reason.")
            }
            Self::DisasterInstance(own) => {
                let (namespace, name) = meta::namespace_and_name(&own.points.metadata);
                let mut spec = restore_spec(name, &point.name);
                spec["force"] = json!(!asked.planned);
                if asked.force {
                    spec["allowIncompleteStandby"] = true.into();
                }
                if asked.skip_undo_point {
                    spec["skipFinalSync"] = true.into();
                }
                metadata["annotations"][POINT] = json!(point.name);
                Ok(manifest::<DisasterOperation>(namespace, metadata, spec))
            }
            Self::Application {} => Err(RAMEN),
        }
    }
}

fn manifest<K: Resource<DynamicType = ()>>(
    namespace: &str,
    mut metadata: Value,
    spec: Value,
) -> Value {
    metadata["namespace"] = json!(namespace);
    json!({ "apiVersion": K::api_version(&()), "kind": K::kind(&()), "metadata": metadata, "spec": spec })
}
