//! The fields that a ProtectionZone's spec has gained since release 0.1.0. See [`crate::extension`] for why they are apart.

use std::collections::BTreeMap;

use kube::core::ObjectMeta;
use kube::{KubeSchema, Resource};
use serde::{Deserialize, Serialize};

use crate::ProtectionZone;

/// A ProtectionZone, read for these fields alone.
#[derive(Resource, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[resource(inherit = ProtectionZone)]
pub struct ZoneSettings {
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub spec: ZoneSettingsSpec,
}

/// The added fields.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ZoneSettingsSpec {
    /// The DRBD module loader of each cluster, by the cluster's name. It is off by default.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub module_loader: BTreeMap<String, ModuleLoader>,
    /// The pods that keep the disks of protected VMs attached. A change applies to anchors that are created afterwards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub anchor: Option<Anchor>,
    /// Smallest claim to create for DRBD's metadata, such as 1Gi, for storage that has a minimum volume size.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = BYTES))]
    pub minimum_metadata_size: Option<String>,
}

/// A ProtectionZone, read for its limits alone.
#[derive(Resource, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[resource(inherit = ProtectionZone)]
pub struct ZoneLimits {
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub spec: ZoneLimitsSpec,
}

/// The limits of a zone.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ZoneLimitsSpec {
    /// Most VMs that are down at a time for planned failovers; 80 by default. Further groups keep running and wait for
    /// their turn. A group with more VMs fails over alone. Unplanned failovers never wait.
    #[serde(
        default,
        rename = "maxFailingOverVMs",
        skip_serializing_if = "Option::is_none"
    )]
    #[schemars(range(min = 1))]
    pub max_failing_over_vms: Option<i32>,
}

impl ZoneLimitsSpec {
    /// `maxFailingOverVMs`, or its default.
    pub fn failing_over_vms(&self) -> usize {
        let limit = self.max_failing_over_vms;
        limit.and_then(|vms| vms.try_into().ok()).unwrap_or(80)
    }
}

const BYTES: &str = r"^[1-9][0-9]{0,5}(Ki|Mi|Gi|Ti|k|M|G|T)$";

/// An init container of the node agents that loads DRBD 9. It does nothing on a node that has a DRBD module.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ModuleLoader {
    /// Whether the loader runs.
    #[serde(default)]
    pub enabled: bool,
    /// A loader image of LINBIT or Piraeus, in place of the one that `distributionName` selects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = IMAGE))]
    pub image: Option<String>,
    /// An image with the nodes' kernel headers, which RHEL CoreOS needs to build the module. On OpenShift, use the output
    /// of `oc adm release info --image-for=driver-toolkit`. For nodes with different kernels, as during an upgrade, list
    /// several images, separated by commas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = IMAGES))]
    pub driver_toolkit_image: Option<String>,
}

const IMAGE: &str = r"^[A-Za-z0-9][A-Za-z0-9._:/@-]{0,510}$";
const IMAGES: &str =
    r"^[A-Za-z0-9][A-Za-z0-9._:/@-]{0,510}(,[A-Za-z0-9][A-Za-z0-9._:/@-]{0,510})*$";

/// Settings of the anchor pods.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Anchor {
    /// Requests and limits, in place of the built-in ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,
    /// A PriorityClass that exists on both clusters, or "" for none. By default the zone creates `site-recovery-anchor`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 253),
        regex(pattern = r"^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$")
    )]
    pub priority_class_name: Option<String>,
}

/// Requests and limits of a container.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Resources {
    /// Requests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests: Option<Amounts>,
    /// Limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<Amounts>,
}

/// Amounts of CPU and memory.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Amounts {
    /// CPU, such as 10m or "1".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = r"^[0-9]{1,6}(m|\.[0-9]{1,3})?$"))]
    pub cpu: Option<String>,
    /// Memory, such as 32Mi.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = BYTES))]
    pub memory: Option<String>,
}

/// The annotations that have come with these fields.
pub mod annotations {
    /// On a ProtectionRequest in a server-side dry run: the webhook also validates the VM, as the manager would.
    pub const VALIDATE: &str = "siterecovery.trilio.io/validate";
    /// On a ProtectionZone: `<namespace UID>/<epoch>` of the claim that this hub may take over. With `/<cluster>` appended,
    /// the hand-over does not wait for that cluster.
    pub const TAKE_OVER: &str = "siterecovery.trilio.io/take-over";
    /// On the product's namespace of a workload cluster: rises with each new holder. A claim of release 0.1.0 has none.
    pub const CLAIM_EPOCH: &str = "siterecovery.trilio.io/claim-epoch";
    /// On that namespace: a `replicationNetwork.cidr` that release 0.1.0 stored without effect. It goes with that value.
    pub const INACTIVE_NETWORK: &str = "siterecovery.trilio.io/inactive-replication-network";
    /// On that namespace: `true` once the cluster has hosted the zone's hub. Its mirrors are then in that namespace.
    pub const HOSTED_HUB: &str = "siterecovery.trilio.io/hosted-hub";
    /// On that namespace, a DRBDResource and a mirror: what else is needed to rebuild the hub's object, as JSON.
    pub const HUB_COPY: &str = "siterecovery.trilio.io/hub-copy";
    /// On the hub's ProtectionGroup: `<cluster>/<namespace>/<generation>` of the group on a site that it follows.
    pub const ADOPTED_FROM: &str = "siterecovery.trilio.io/adopted-from";
    /// On a ProtectionGroup that was created on a site: `Adopted`, or why the hub has not adopted it.
    pub const ADOPTION: &str = "siterecovery.trilio.io/adoption";
}

/// Feature gates that have come since release 0.1.0.
pub mod gates {
    /// One of the zone's clusters may be the hub.
    pub const HUB_ON_SITE: &str = "HubOnSite";
    /// The hub adopts ProtectionGroups that are created on the active cluster.
    pub const ADOPT_SITE_GROUPS: &str = "AdoptSiteGroups";
}
