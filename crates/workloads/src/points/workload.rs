//! A workload's objects on the hub, read for its points.

use farshore_common::{meta, object};
use farshore_ramen_api::DRPlacementControl;
use farshore_site_recovery_api::recovery_points::PointDetails;
use farshore_site_recovery_api::restore_request::OrphanedPoints;
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest, ProtectionZone};
use farshore_testudo_api::DisasterInstance;
use farshore_testudo_api::points::Purpose;
use kube::Resource;
use serde::Deserialize;
use serde_json::Value;

use crate::board::HubObjects;
use crate::board::kind::Kind;

pub(crate) const RAMEN: &str = "Ramen keeps no recovery points: its standby has no PVCs to take snapshots of. Use the storage system's own snapshots.";
pub(crate) const DELETED: &str = "The group was deleted, so it gets no new points.";

#[derive(Deserialize)]
#[serde(try_from = "Value")]
pub enum Workload {
    ProtectionGroup(Box<Group>),
    DisasterInstance(Box<DisasterInstance>),
    Application,
}

/// A group of VMs, which its points outlive.
pub struct Group {
    pub namespace: String,
    pub name: String,
    /// None if it was deleted.
    pub object: Option<ProtectionGroup>,
    /// The zone lists the points of a group that was deleted, or has no protected member.
    pub orphaned: Vec<OrphanedPoints>,
}

impl TryFrom<Value> for Workload {
    type Error = serde_json::Error;

    fn try_from(found: Value) -> Result<Self, Self::Error> {
        Ok(match object::text(&found["kind"]) {
            "ProtectionGroup" => Self::ProtectionGroup(Box::new(Group {
                namespace: object::namespace(&found).into(),
                name: object::name(&found).into(),
                object: Some(serde_json::from_value(found)?),
                orphaned: Vec::new(),
            })),
            "DisasterInstance" => Self::DisasterInstance(serde_json::from_value(found)?),
            "DRPlacementControl" => Self::Application,
            other => {
                return Err(serde::de::Error::custom(format!(
                    "{other:?} is no workload"
                )));
            }
        })
    }
}

impl Workload {
    /// The workload with this id on the board, or the deleted group that had it and still has points.
    pub fn find(objects: &HubObjects, id: &str) -> Option<Self> {
        let (kind, namespace, name) = Kind::split_id(id)?;
        match kind {
            Kind::ProtectionGroup => {
                let zones = objects.within::<ProtectionZone>(namespace);
                let statuses = zones.flat_map(|zone| &zone.status);
                let orphaned = statuses.flat_map(|status| &status.orphaned_points);
                let group = Group {
                    namespace: namespace.into(),
                    name: name.into(),
                    object: objects.find::<ProtectionGroup>(namespace, name).cloned(),
                    orphaned: orphaned
                        .filter(|points| points.group == name)
                        .cloned()
                        .collect(),
                };
                if group.object.is_none() && group.orphaned.is_empty() {
                    return None;
                }
                Some(Self::ProtectionGroup(Box::new(group)))
            }
            Kind::DisasterInstance => {
                let instance = objects.find::<DisasterInstance>(namespace, name)?;
                Some(Self::DisasterInstance(Box::new(instance.clone())))
            }
            Kind::Drpc => Some(Self::Application),
            _ => None,
        }
    }
}

impl Group {
    pub(super) fn all_details(&self) -> impl Iterator<Item = &PointDetails> {
        let status = self.object.iter().flat_map(|it| &it.status);
        status.flat_map(|it| &it.point_details)
    }

    pub(super) fn details(&self, point: &str) -> Option<&PointDetails> {
        self.object.as_ref()?.status.as_ref()?.details(point)
    }

    pub(super) fn has_member(&self, request: &ProtectionRequest) -> bool {
        let (name, vm) = (meta::name(&request.metadata), request.vm());
        let mut members = self.object.iter().flat_map(|it| &it.spec.members);
        members.any(|it| {
            it.protection_request_ref.as_deref() == Some(name) || it.vm_ref.as_ref() == Some(&vm)
        })
    }
}

/// What a point of an instance may lack.
pub(crate) fn gaps(instance: &DisasterInstance, point: &str) -> Vec<String> {
    match (instance.usable(point, Purpose::Drill), &instance.status) {
        (Ok(found), Some(status)) => found.gaps(&status.recovery_point_claims),
        _ => Vec::new(),
    }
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
