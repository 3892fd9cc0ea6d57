//! What a site keeps of its hub, in annotations of its DRClusterConfig, which both transports carry. The hub writes the
//! copy, and `kubectl dr recover` reads it. Only `kubectl dr recover` writes the epoch.

use farshore_common::hub::{Body, Hub, Slot};
use farshore_common::object::annotation;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Annotation of a DRClusterConfig: the [`HubCopy`] as gzipped JSON, in base64.
pub const COPY: &str = "ramendr.openshift.io/hub-copy";
/// Annotation of a DRClusterConfig: when the copy last changed, in seconds since 1970.
pub const SAVED_AT: &str = "ramendr.openshift.io/hub-copy-saved-at";
/// Annotation of a DRCluster: the epoch at which the hub was handed Ramen's sites. On a DRClusterConfig: the epoch of the
/// newest hub that has claimed the site. Absent is 0.
pub const EPOCH: &str = "ramendr.openshift.io/hub-epoch";
/// Annotation of a DRCluster: the higher [`EPOCH`] that its site has shown. It outlasts the loss of that site.
pub const SUPERSEDED_BY: &str = "ramendr.openshift.io/superseded-by";
/// Annotation of a DRCluster or DRPC that `kubectl dr recover` has not finished. It is not reconciled, and no copy is written.
pub const RECOVERING: &str = "ramendr.openshift.io/recovering";
/// Annotation of a DRCluster: when `kubectl dr recover` stored its kubeconfig. The change makes the operator read that at once.
pub const ACCESS_STORED_AT: &str = "ramendr.openshift.io/access-stored-at";
/// Reason of a DRCluster or DRPC that a newer hub has taken over.
pub const SUPERSEDED: &str = "HubSuperseded";

/// Where a DRClusterConfig has its copy.
pub const SLOT: Slot = Slot {
    body: Body::Packed(COPY),
    saved_at: Some(SAVED_AT),
    epoch: None,
};

/// The hub's objects that concern one site.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct HubCopy {
    /// The [`EPOCH`] of the hub that wrote it.
    pub epoch: i64,
    /// The operator's namespace.
    pub namespace: String,
    /// The values `image`, `imagePullSecrets`, `transport` and `config` of the operator's chart.
    pub values: Value,
    /// Manifests of the site's DRCluster and those of its peers.
    pub clusters: Vec<Value>,
    /// Manifests of its DRPolicies.
    pub policies: Vec<Value>,
    /// The applications under those policies.
    pub applications: Vec<Application>,
    /// Number of applications that did not fit.
    pub omitted: usize,
}

/// One DRPC with its placement.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Application {
    /// Its manifest, with the status that a lost primary cannot tell again.
    pub drpc: Value,
    /// Manifest of its Placement or PlacementRule. Null if it has none.
    pub placement: Value,
    /// Manifest of that Placement's PlacementDecision. Null if it has none.
    pub decision: Value,
}

impl HubCopy {
    /// The value of the annotation [`COPY`], of a hub without an identity.
    pub fn encode(&self) -> String {
        let (uid, epoch) = (None, self.epoch);
        SLOT.text(self, &Hub { uid, epoch })
    }

    /// The copy on a DRClusterConfig, unless it is absent or damaged.
    pub fn of(config: &Value) -> Option<Self> {
        SLOT.read(config)?.decode()
    }
}

/// The [`EPOCH`] of an object.
pub fn epoch(object: &Value) -> i64 {
    annotation(object, EPOCH).parse().unwrap_or(0)
}
