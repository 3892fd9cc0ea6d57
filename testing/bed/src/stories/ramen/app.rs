//! An application of the story, and its objects.

use serde_json::{Value, json};

use crate::api::CORE;
use crate::stand_ins::gitops;

/// What the ConfigMap of a discovered application says at first.
pub const FIRST_NOTE: &str = "as deployed";
/// The interval of captures. None runs beside a step, unless the step asks for one.
pub const SELDOM: &str = "2h";
pub const SCHEDULING_DISABLED: &str =
    "cluster.open-cluster-management.io/experimental-scheduling-disable";

/// A Deployment with claims, in the namespace of its name.
pub struct App {
    pub name: String,
    /// The StorageClass of each claim.
    pub classes: &'static str,
    pub source: Source,
}

/// Where an application's resources come from on the other site.
#[derive(Clone, Copy, PartialEq)]
pub enum Source {
    Git,
    /// A capture by a label selector.
    Capture,
    /// A capture by the Recipe of the application's name.
    Recipe,
}

#[derive(Clone, Copy, Debug)]
pub enum Action {
    Failover,
    Relocate,
}

impl App {
    pub fn new(name: &str, classes: &'static str, source: Source) -> Self {
        Self {
            name: name.into(),
            classes,
            source,
        }
    }

    pub fn of_each_kind() -> [Self; 6] {
        [
            Self::new("volume", "volume", Source::Git),
            Self::new("group", "group group", Source::Git),
            Self::new("global-1", "global", Source::Git),
            Self::new("global-2", "global global", Source::Git),
            Self::new("discovered", "volume", Source::Capture),
            Self::new("recipe", "volume", Source::Recipe),
        ]
    }

    pub fn is_discovered(&self) -> bool {
        self.source != Source::Git
    }

    /// The namespace of its Placement, DRPC and VRGs.
    pub fn managed_in(&self) -> &str {
        if self.is_discovered() {
            "ramen-ops"
        } else {
            &self.name
        }
    }

    pub fn path(&self, group: &str, resource: &str) -> String {
        format!(
            "{group}/namespaces/{}/{resource}/{}",
            self.managed_in(),
            self.name
        )
    }

    pub fn settings(&self) -> String {
        format!("{CORE}/namespaces/{}/configmaps/settings", self.name)
    }

    pub fn placement(&self) -> Value {
        let annotations = if self.is_discovered() {
            json!({SCHEDULING_DISABLED: "true"})
        } else {
            json!({gitops::CLASSES: self.classes})
        };
        let east = json!({"requiredClusterSelector": {"labelSelector": {"matchLabels": {"name": "east"}}}});
        json!({
            "apiVersion": "cluster.open-cluster-management.io/v1beta1", "kind": "Placement",
            "metadata": {"name": self.name, "annotations": annotations},
            "spec": {"clusterSets": ["global"], "numberOfClusters": 1, "predicates": [east]},
        })
    }

    pub fn drpc(&self) -> Value {
        let policy = match self.classes.split(' ').next() {
            Some("global") => "policy-0m",
            Some("shared") => "policy-metro",
            _ => "policy-1m",
        };
        let selector = json!({"matchLabels": {"app": self.name}});
        let mut spec = json!({
            "drPolicyRef": {"name": policy}, "preferredCluster": "east", "pvcSelector": selector,
            "placementRef": {"kind": "Placement", "name": self.name, "namespace": self.managed_in()},
        });
        if self.is_discovered() {
            spec["protectedNamespaces"] = json!([self.name]);
            spec["kubeObjectProtection"] = json!({"captureInterval": SELDOM});
        }
        match self.source {
            Source::Git => {}
            Source::Capture => spec["kubeObjectProtection"]["kubeObjectSelector"] = selector,
            Source::Recipe => {
                spec["kubeObjectProtection"]["recipeRef"] =
                    json!({"name": self.name, "namespace": self.name})
            }
        }
        json!({"apiVersion": "ramendr.openshift.io/v1alpha1", "kind": "DRPlacementControl", "metadata": {"name": self.name}, "spec": spec})
    }
}
