//! The settings of a zone's components, and the zone's annotations and feature gates.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

pub(crate) const BYTES: &str = r"^[1-9][0-9]{0,5}(Ki|Mi|Gi|Ti|k|M|G|T)$";

/// An init container of the node agents that loads DRBD 9. It does nothing on a node that has a DRBD module.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ModuleLoader {
    /// Whether the loader runs.
    #[serde(default)]
    pub enabled: bool,
    /// A loader image of LINBIT or Piraeus, in place of the one that `distributionName` selects.
    #[schemars(regex(pattern = IMAGE))]
    pub image: Option<String>,
    /// An image with the nodes' kernel headers, which RHEL CoreOS needs to build the module. For nodes with different
    /// kernels, list several images, separated by commas. By default, Piraeus's loader gets those of OpenShift's
    /// ImageStream `openshift/driver-toolkit`, also during an upgrade.
    #[schemars(regex(pattern = IMAGES))]
    pub driver_toolkit_image: Option<String>,
}

const IMAGE: &str = r"^[A-Za-z0-9][A-Za-z0-9._:/@-]{0,510}$";
const IMAGES: &str =
    r"^[A-Za-z0-9][A-Za-z0-9._:/@-]{0,510}(,[A-Za-z0-9][A-Za-z0-9._:/@-]{0,510})*$";

/// Settings of the anchor pods.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Anchor {
    /// Requests and limits, in place of the built-in ones.
    pub resources: Option<Resources>,
    /// A PriorityClass that exists on both clusters, or "" for none. By default the zone creates `site-recovery-anchor`.
    #[schemars(
        length(max = 253),
        regex(pattern = r"^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$")
    )]
    pub priority_class_name: Option<String>,
}

/// Requests and limits of a container.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Resources {
    /// Requests.
    pub requests: Option<Amounts>,
    /// Limits.
    pub limits: Option<Amounts>,
}

/// Amounts of CPU and memory.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Amounts {
    /// CPU, such as 10m or "1".
    #[schemars(regex(pattern = r"^[0-9]{1,6}(m|\.[0-9]{1,3})?$"))]
    pub cpu: Option<String>,
    /// Memory, such as 32Mi.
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
    /// On the product's namespace of a workload cluster: rises with each new holder.
    pub const CLAIM_EPOCH: &str = "siterecovery.trilio.io/claim-epoch";
    /// On that namespace: a `replicationNetwork.cidr` that stays without effect until you set it again. It goes with that value.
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

/// Feature gates of a zone.
pub mod gates {
    /// One of the zone's clusters may be the hub.
    pub const HUB_ON_SITE: &str = "HubOnSite";
    /// The hub adopts ProtectionGroups that are created on the active cluster.
    pub const ADOPT_SITE_GROUPS: &str = "AdoptSiteGroups";
}
