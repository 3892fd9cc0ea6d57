//! An application as the hub knows it: a placement that the lab's GitOps deploys, and its DRPC.

use serde_json::{Value, json};

use super::classes::{GLOBAL, GLOBAL_2, METRO, OFFLOADED};
use super::simulators::gitops::{APP, DESTINATION, FIRST_CLUSTER, KEEP_CLAIMS, REMOVE_AFTER, SIZE};

/// One Deployment with the claims `<name>-0`, `<name>-1` and so on, all labelled `app: <name>`.
#[derive(Clone, Debug)]
pub struct App {
    /// Of its placement, DRPC, VRGs and Deployment.
    pub name: String,
    /// Of its placement and DRPC; `<name>-ns` unless changed.
    pub namespace: String,
    /// Its namespace on the sites, if that is another one. Ramen must be told by an ApplicationSet or an annotation.
    pub destination: Option<String>,
    /// The StorageClass of each claim.
    pub classes: Vec<String>,
    /// The size of each claim, if not `1Gi`.
    pub size: Option<String>,
    /// Its DRPolicy.
    pub policy: String,
    /// Where it runs first.
    pub cluster: String,
    /// Whether it is placed by a PlacementRule.
    pub rule: bool,
}

/// How GitOps removes an application from a cluster that its placement no longer names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removal {
    /// All of it, at once.
    Prompt,
    /// All of it, after so many seconds.
    After(u64),
    /// Nothing, until another way is set.
    Held,
    /// The Deployment alone. The claims stay until somebody deletes them.
    KeepingClaims,
}

impl Removal {
    /// As a merge patch of a placement.
    pub(super) fn patch(self) -> Value {
        let after = match self {
            Self::After(seconds) => Some(seconds.to_string()),
            Self::Held => Some("never".into()),
            Self::Prompt | Self::KeepingClaims => None,
        };
        let keep = (self == Self::KeepingClaims).then_some("true");
        json!({ "metadata": { "annotations": { REMOVE_AFTER: after, KEEP_CLAIMS: keep } } })
    }
}

impl App {
    /// One on east with one claim of a class, under `policy-0m` if that is offloaded, else `policy-5m` or `policy-metro`.
    pub fn of(name: &str, class: &str) -> Self {
        let policy = match class {
            GLOBAL | GLOBAL_2 | OFFLOADED => "policy-0m",
            METRO => "policy-metro",
            _ => "policy-5m",
        };
        Self {
            name: name.into(),
            namespace: format!("{name}-ns"),
            destination: None,
            classes: vec![class.into()],
            size: None,
            policy: policy.into(),
            cluster: "east".into(),
            rule: false,
        }
    }

    /// One of the group `global-replication-group-01`.
    pub fn global(name: &str) -> Self {
        Self::of(name, GLOBAL)
    }

    /// With one more claim.
    pub fn and_claim(mut self, class: &str) -> Self {
        self.classes.push(class.into());
        self
    }

    /// With claims of this size, such as `4Ti`.
    pub fn sized(mut self, size: &str) -> Self {
        self.size = Some(size.into());
        self
    }

    /// Running first on this cluster.
    pub fn on(mut self, cluster: &str) -> Self {
        self.cluster = cluster.into();
        self
    }

    /// Under this DRPolicy.
    pub fn under(mut self, policy: &str) -> Self {
        self.policy = policy.into();
        self
    }

    /// Its namespace on the sites.
    pub fn site_namespace(&self) -> &str {
        self.destination.as_deref().unwrap_or(&self.namespace)
    }

    /// `Placement` or `PlacementRule`.
    pub fn placement_kind(&self) -> &'static str {
        if self.rule {
            "PlacementRule"
        } else {
            "Placement"
        }
    }

    /// Its placement. Unless `scheduled`, it runs nowhere before Ramen decides.
    pub fn placement(&self, scheduled: bool) -> Value {
        let mut annotations =
            json!({ APP: self.classes.join(","), DESTINATION: self.site_namespace() });
        if let Some(size) = &self.size {
            annotations[SIZE] = json!(size);
        }
        if scheduled {
            annotations[FIRST_CLUSTER] = json!(self.cluster);
        }
        let (version, spec) = if self.rule {
            (
                "apps.open-cluster-management.io/v1",
                json!({ "schedulerName": "ramen", "clusterReplicas": 1 }),
            )
        } else {
            annotations["cluster.open-cluster-management.io/experimental-scheduling-disable"] =
                json!("true");
            (
                "cluster.open-cluster-management.io/v1beta1",
                json!({ "numberOfClusters": 1 }),
            )
        };
        json!({
            "apiVersion": version, "kind": self.placement_kind(), "spec": spec,
            "metadata": { "name": self.name, "namespace": self.namespace, "annotations": annotations },
        })
    }

    /// Its DRPC.
    pub fn drpc(&self) -> Value {
        let mut drpc = json!({
            "apiVersion": "ramendr.openshift.io/v1alpha1", "kind": super::DRPC,
            "metadata": { "name": self.name, "namespace": self.namespace },
            "spec": {
                "placementRef": { "kind": self.placement_kind(), "name": self.name }, "drPolicyRef": { "name": self.policy },
                "preferredCluster": self.cluster, "pvcSelector": { "matchLabels": { "app": self.name } },
            },
        });
        // The lab's array does not report its link at that interval.
        if self.policy == "policy-0m" {
            drpc["metadata"]["annotations"] = json!({ "farshore.io/accept": "UnseenLink" });
        }
        drpc
    }
}
