//! What asks for a failover or relocation, and what refuses one. The operator, recovery plans and the tools share this.

use farshore_common::conditions;
use farshore_common::meta::{annotation, label};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use serde_json::{Value, json};

use crate::conditions::{PEER_READY, ROLLED_BACK};
use crate::drpc::{DRPlacementControlStatus, Primary, ResourceMeta};
use crate::meta::{annotations, labels};
use crate::{Action, DRPlacementControl};

/// Reason of PeerReady while a DRPC is being deleted and keeps no standby that could fail over.
pub const DELETING: &str = "Deleting";
/// Its reason while the deletion waits for a lost cluster, and the standby can still fail over.
pub const LAST_COPY_KEPT: &str = "LastCopyKept";

/// Why no failover can start the application of the DRPC with these conditions, if its deletion is the cause.
pub fn ended_protection(all: &[Condition]) -> Option<&'static str> {
    let why = "Its DRPC is being deleted and keeps no standby, so no failover can start it. It stays on its cluster.";
    let is_ended = conditions::get(all, PEER_READY).is_some_and(|it| it.reason == DELETING);
    is_ended.then_some(why)
}

impl Action {
    /// The fields of a DRPC's spec that ask for it.
    pub fn spec(self, target: &str) -> Value {
        match self {
            Self::Failover => json!({ "action": self, "failoverCluster": target }),
            Self::Relocate => json!({ "action": self, "preferredCluster": target }),
        }
    }
}

impl DRPlacementControlStatus {
    /// Whether a PVC of the application is known to be protected.
    pub fn knows_pvcs(&self) -> bool {
        let known = self.resource_conditions.as_ref();
        known.is_some_and(|vrg| !vrg.resource_meta.protectedpvcs.is_empty())
    }

    /// Whether the application would find something to start from on `target`: a protected PVC, or what it has left there.
    pub fn has_data_for(&self, target: &str) -> bool {
        let placed = self.preferred_decision.as_ref();
        self.knows_pvcs() || placed.is_some_and(|placed| placed.cluster_name == target)
    }
}

impl DRPlacementControl {
    /// Its conditions.
    pub fn conditions(&self) -> &[Condition] {
        self.status.as_ref().map_or(&[], |it| &it.conditions)
    }

    /// One of them, whichever spec it is for.
    pub fn condition(&self, type_: &str) -> Option<&Condition> {
        conditions::get(self.conditions(), type_)
    }

    /// The record of its last promotion.
    pub fn primary(&self) -> Option<&Primary> {
        self.status.as_ref()?.primary.as_ref()
    }

    /// What is on record of its primary VRG.
    pub fn vrg_meta(&self) -> Option<&ResourceMeta> {
        let repeated = self.status.as_ref()?.resource_conditions.as_ref()?;
        Some(&repeated.resource_meta)
    }

    /// The cluster on which the application was last placed.
    pub fn placed_on(&self) -> Option<&str> {
        let decision = self.status.as_ref()?.preferred_decision.as_ref()?;
        Some(&decision.cluster_name)
    }

    /// The global group with which it fails over.
    pub fn global_group(&self) -> Option<&str> {
        Some(label(&self.metadata, labels::GLOBAL_VGR)).filter(|name| !name.is_empty())
    }

    /// A failover loses the writes after this time, unless the clusters share their storage.
    pub fn recovery_point(&self) -> Option<&Time> {
        self.status.as_ref()?.last_group_sync_time.as_ref()
    }

    /// Whether the user accepts this cluster's replica as it is.
    pub fn accepts_loss_on(&self, cluster: &str) -> bool {
        annotation(&self.metadata, annotations::ACCEPT_DATA_LOSS) == cluster
    }

    /// Whether Ramen captures its resources. Its promotion then restores them, and so starts it.
    pub fn captures_resources(&self) -> bool {
        self.spec.kube_object_protection.is_some()
    }

    /// Whether it fails over with its global group. One that is being deleted does while it keeps the last copy.
    pub fn follows_group(&self) -> bool {
        self.metadata.deletion_timestamp.is_none()
            || (self.condition(PEER_READY)).is_some_and(|it| it.reason == LAST_COPY_KEPT)
    }

    /// What refuses an action however healthy the clusters are, each as a name and a message.
    pub fn refusals(&self, action: Action, target: &str) -> Vec<(&'static str, String)> {
        let mut all = Vec::new();
        if let Some(why) = ended_protection(self.conditions())
            && self.placed_on() != Some(target)
        {
            all.push((DELETING, why.into()));
        }
        if self.spec.dry_run {
            all.push(("Spec", "No action runs while spec.dryRun is set.".into()));
        }
        let has_data = self.status.iter().any(|it| it.has_data_for(target));
        if !has_data && !self.captures_resources() && !self.accepts_loss_on(target) {
            let why =
                "It would start with empty volumes: none of its PVCs is known to be protected.";
            all.push(("Replica", why.into()));
        }
        let relocates = action == Action::Relocate && self.placed_on() != Some(target);
        let back = self.condition(ROLLED_BACK);
        if let Some(back) = back.filter(|it| relocates && it.status == "True") {
            let fix = "Fix the cause, and remove spec.action from all members.";
            all.push((ROLLED_BACK, format!("{} {fix}", back.message)));
        }
        all
    }
}
