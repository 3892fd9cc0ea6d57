//! Recovery points of a ProtectionGroup. See [`crate::extension`] for why their field of its spec is apart.

use kube::core::ObjectMeta;
use kube::{KubeSchema, Resource};
use serde::{Deserialize, Serialize};

use crate::ProtectionGroup;

/// A ProtectionGroup, read for the fields that its spec has gained.
#[derive(Resource, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[resource(inherit = ProtectionGroup)]
pub struct GroupAdditions {
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub spec: GroupAdditionsSpec,
}

/// The added fields.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct GroupAdditionsSpec {
    /// Keeps earlier states of the VMs as snapshots on the standby's cluster. Both clusters need
    /// `charts/zone-points-access.yaml`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery_points: Option<PointSettings>,
}

/// When recovery points are taken, and how long they are kept.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct PointSettings {
    /// A cron expression in UTC, such as `0 * * * *`, or `@every 4h`. The first point is taken at once.
    pub schedule: String,
    /// How long each point is kept, such as `48h` or `30d`. A change applies only to later points. The last point never expires.
    pub retention: String,
}
