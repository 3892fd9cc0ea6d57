use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Affinity, NodeSelectorTerm, PersistentVolumeClaimVolumeSource, Toleration,
    TopologySpreadConstraint,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize;

use super::{Condition, Node, Quantities, Resources, condition};
use crate::object::{Metadata, Object, labels, name};
use crate::scheduling;

/// A Pod.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Pod {
    pub metadata: ObjectMeta,
    pub spec: PodSpec,
    pub status: PodStatus,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PodSpec {
    pub active_deadline_seconds: Option<i64>,
    pub affinity: Affinity,
    pub containers: Vec<Container>,
    pub init_containers: Vec<Container>,
    pub node_name: String,
    pub node_selector: BTreeMap<String, String>,
    pub overhead: Quantities,
    pub priority_class_name: String,
    pub resources: Resources,
    pub restart_policy: String,
    pub tolerations: Vec<Toleration>,
    pub topology_spread_constraints: Vec<TopologySpreadConstraint>,
    pub volumes: Vec<Volume>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Container {
    pub name: String,
    pub ports: Vec<Port>,
    pub resources: Resources,
    pub restart_policy: String,
    pub volume_mounts: Vec<Mount>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Port {
    pub host_port: i32,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Mount {
    pub name: String,
    pub read_only: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Volume {
    pub name: String,
    pub persistent_volume_claim: Option<PersistentVolumeClaimVolumeSource>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PodStatus {
    pub phase: String,
    pub conditions: Vec<Condition>,
    pub container_statuses: Vec<ContainerStatus>,
    pub init_container_statuses: Vec<ContainerStatus>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ContainerStatus {
    pub name: String,
    pub image: String,
    pub state: ContainerState,
}

/// At most one field is set.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ContainerState {
    pub waiting: Option<StateDetails>,
    pub running: Option<StateDetails>,
    pub terminated: Option<StateDetails>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct StateDetails {
    pub reason: String,
    pub message: String,
    pub exit_code: i32,
}

impl Pod {
    pub fn is_ready(&self) -> bool {
        condition(&self.status.conditions, "Ready", "True").is_some()
    }

    /// Why the scheduler has found no node for it.
    pub fn unscheduled(&self) -> Option<&Condition> {
        condition(&self.status.conditions, "PodScheduled", "False")
    }

    /// The statuses of its init containers, and then of the others.
    pub fn container_statuses(&self) -> impl Iterator<Item = &ContainerStatus> {
        (self.status.init_container_statuses.iter()).chain(&self.status.container_statuses)
    }

    /// An image that the kubelet has failed to pull.
    pub fn unpulled_image(&self) -> Option<&str> {
        let container = self.container_statuses().find(|it| it.cannot_pull())?;
        Some(&container.image)
    }

    /// Its PVCs, each with the name of its volume.
    pub fn claims(&self) -> impl Iterator<Item = (&str, &PersistentVolumeClaimVolumeSource)> {
        (self.spec.volumes.iter())
            .filter_map(|it| Some((&*it.name, it.persistent_volume_claim.as_ref()?)))
    }

    /// Whether it has this PVC of its namespace.
    pub fn uses(&self, claim: &str) -> bool {
        self.claims().any(|(_, it)| it.claim_name == claim)
    }
}

impl PodSpec {
    /// Its containers, and its init containers.
    pub fn all_containers(&self) -> impl Iterator<Item = &Container> {
        self.containers.iter().chain(&self.init_containers)
    }

    /// A label of its node selector that a node lacks.
    pub fn missing_label(&self, node: &Node) -> Option<(&String, &String)> {
        scheduling::missing_labels(&self.node_selector, &labels(node)).next()
    }

    /// Its required node affinity, if a node does not match that.
    pub fn unmatched_affinity(&self, node: &Node) -> Option<&[NodeSelectorTerm]> {
        let affinity = self.affinity.node_affinity.as_ref();
        scheduling::unmatched_affinity(affinity, name(node), &labels(node))
    }
}

impl ContainerStatus {
    /// Why it waits, unless that is a step of every start.
    pub fn obstacle(&self) -> Option<&StateDetails> {
        let ordinary = ["", "PodInitializing", "ContainerCreating"];
        (self.state.waiting.as_ref()).filter(|it| !ordinary.contains(&&*it.reason))
    }

    /// Whether the kubelet has failed to pull its image.
    pub fn cannot_pull(&self) -> bool {
        let reasons = [
            "ErrImagePull",
            "ImagePullBackOff",
            "InvalidImageName",
            "ErrImageNeverPull",
            "ImageInspectError",
        ];
        self.obstacle()
            .is_some_and(|it| reasons.contains(&&*it.reason))
    }
}

impl Object for Pod {
    fn metadata(&self) -> Metadata<'_> {
        Metadata::Typed(&self.metadata)
    }

    fn phase(&self) -> &str {
        &self.status.phase
    }
}
