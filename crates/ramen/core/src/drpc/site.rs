//! The hub's view of one cluster and of the application's VRG there, independent of the transport.

use std::collections::BTreeMap;

use farshore_common::meta::{self, annotation};
use farshore_common::{Cause, ObjectRef, Seen, words};
use farshore_ramen_api::conditions::{
    CLUSTER_DATA_READY, CRD_CURRENT, CRD_MISMATCH, DATA_PROTECTED, DATA_READY, FOREIGN_PVCS,
    RECONCILED, VALIDATED,
};
use farshore_ramen_api::drpc::{Primary, Stage};
use farshore_ramen_api::meta::annotations::DESTINATION;
use farshore_ramen_api::vrg::{Role, VolumeReplicationGroupStatus};
use farshore_ramen_api::{Action, DRCluster, VolumeReplicationGroup};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde_json::Value;

use crate::cluster::ID_CHANGED;
use crate::epoch;
use crate::report::{current, is_error};

/// The part of a VRG that changes during an action.
#[derive(Clone, Debug)]
pub(super) struct DesiredState {
    pub role: Role,
    pub action: Option<Action>,
    pub prepare_for_final_sync: bool,
    pub run_final_sync: bool,
    pub awaits_application: bool,
    pub epoch: i64,
    /// The cluster that was promoted in that epoch.
    pub primary: String,
    /// The annotation `relocation-check`, or empty.
    pub check: String,
}

impl DesiredState {
    pub fn new(primary: &Primary, role: Role, action: Option<Action>) -> Self {
        Self {
            role,
            action,
            prepare_for_final_sync: false,
            run_final_sync: false,
            awaits_application: role == Role::Primary
                && primary.stage == Stage::Promoting
                && action.is_some(),
            epoch: primary.epoch,
            primary: primary.cluster.clone(),
            check: String::new(),
        }
    }

    pub fn is_spec_of(&self, vrg: &VolumeReplicationGroup) -> bool {
        let spec = &vrg.spec;
        spec.role() == Some(self.role)
            && spec.action == self.action
            && spec.prepare_for_final_sync == self.prepare_for_final_sync
            && spec.run_final_sync == self.run_final_sync
    }
}

/// A protected namespace on one cluster.
#[derive(Clone, Debug)]
pub struct Namespace {
    /// As the cluster shows it.
    pub shown: Seen<Value>,
    /// As the cluster's agent keeps applying it. Absent if there is no agent.
    pub sent: Seen<Value>,
    /// Why the agent cannot.
    pub refusal: Option<Cause>,
}

/// How far the cluster's agent is with the VRG that was sent.
#[derive(Clone, Debug, Default)]
pub enum Delivery {
    /// Nothing is known to be outstanding.
    #[default]
    Done,
    /// The agent has not responded.
    Pending(Cause),
    /// The agent reports this error.
    Refused(Cause),
}

/// A cluster and the application's VRG there.
#[derive(Clone, Debug)]
pub struct Site {
    /// Its name.
    pub name: String,
    /// Its DRCluster.
    pub cluster: Option<DRCluster>,
    /// The VRG as the hub last asked for it.
    pub sent: Seen<VolumeReplicationGroup>,
    /// The VRG as the cluster last showed it. It may be old; `answer` tells.
    pub view: Seen<VolumeReplicationGroup>,
    /// Whether the view is unknown only because it has just been asked for.
    pub pending: bool,
    /// What has become of [`Self::sent`].
    pub delivery: Delivery,
    /// The protected namespaces, if the cluster is reachable.
    pub namespaces: BTreeMap<String, Namespace>,
}

impl Site {
    /// The same, with nothing known if its name leads to another cluster.
    #[must_use]
    pub fn confirmed(mut self) -> Self {
        let validated = self.cluster.as_ref().and_then(|it| it.condition(VALIDATED));
        let made_for = self
            .view
            .present()
            .map_or("", |vrg| annotation(&vrg.metadata, DESTINATION));
        if validated.is_some_and(|validated| validated.reason == ID_CHANGED)
            || !["", &self.name].contains(&made_for)
        {
            let why = "its name now points to a different cluster";
            (self.sent, self.view) = (Seen::Unknown(why.into()), Seen::Unknown(why.into()));
        }
        self
    }

    /// Its VRG as it is meant to be.
    pub(super) fn vrg(&self) -> Option<&VolumeReplicationGroup> {
        self.sent.present().or(self.view.present())
    }

    pub(super) fn role(&self) -> Option<Role> {
        self.vrg()?.spec.role()
    }

    /// Whether its DRCluster is being deleted.
    pub(super) fn is_retired(&self) -> bool {
        self.cluster
            .as_ref()
            .is_some_and(|cluster| cluster.metadata.deletion_timestamp.is_some())
    }

    /// The same, as a cause.
    pub(super) fn retirement(&self) -> Option<Cause> {
        let cluster = ObjectRef::new("DRCluster", "", &self.name);
        self.is_retired()
            .then(|| Cause::of(cluster, "is being deleted"))
    }

    /// The status of the view, whichever spec it is for.
    pub(super) fn shown(&self) -> &VolumeReplicationGroupStatus {
        VolumeReplicationGroupStatus::or_empty(self.view.present())
    }

    /// The status of the view, if it answers the view's spec. A new report of the primary changes nothing about the volumes.
    pub(super) fn status(&self) -> Option<&VolumeReplicationGroupStatus> {
        let vrg = self
            .view
            .present()
            .filter(|vrg| vrg.metadata.deletion_timestamp.is_none())?;
        vrg.status.as_ref().filter(|status| {
            status.observed_generation == vrg.metadata.generation
                || status.observed_spec == vrg.spec.checksum()
        })
    }

    /// The status, if it answers this desired state: a view from an earlier time as primary looks the same but for its epoch.
    pub(super) fn answer(&self, want: &DesiredState) -> Option<&VolumeReplicationGroupStatus> {
        let vrg = self.view.present()?;
        self.status().filter(|status| {
            want.is_spec_of(vrg)
                && epoch(&vrg.metadata) == want.epoch
                && status.observed_epoch == Some(want.epoch)
        })
    }

    /// Whether that answer reports the desired role.
    pub(super) fn has_reached(&self, want: &DesiredState) -> bool {
        self.answer(want).is_some() && self.reports(want.role)
    }

    /// Whether the view reports this role for its spec.
    pub(super) fn reports(&self, role: Role) -> bool {
        self.status().and_then(|status| status.state) == Some(role.achieved())
    }

    /// Whether the view is unknown, and has not just been asked for.
    pub(super) fn is_unreadable(&self) -> bool {
        self.view.unknown().is_some() && !self.pending
    }

    /// Whether a condition of the view is True for its spec.
    pub(super) fn is_true(&self, type_: &str) -> bool {
        self.condition(type_).is_some_and(|it| it.status == "True")
    }

    /// A condition of the view, if it was evaluated for its spec.
    pub(super) fn condition(&self, type_: &str) -> Option<&Condition> {
        let status = self.status()?;
        current(&status.conditions, type_, status.observed_generation)
    }

    /// A condition of the view, whichever spec it is for.
    pub(super) fn last_condition(&self, type_: &str) -> Option<&Condition> {
        self.view.present()?.condition(type_)
    }

    /// What its VRG reports in this condition.
    pub(super) fn quote(&self, said: &Condition) -> Cause {
        let message = said.message.trim_end_matches('.');
        Cause::of(self.object(), format!("reports \"{message}\""))
    }

    /// The same, if the condition was last False.
    pub(super) fn denies(&self, type_: &str) -> Option<Cause> {
        let said = self.last_condition(type_)?;
        (said.status == "False").then(|| self.quote(said))
    }

    /// The PVCs of others that a promotion here would meet.
    pub(super) fn foreign_pvcs(&self) -> Option<Cause> {
        let said = self.last_condition(FOREIGN_PVCS)?;
        (said.status == "True").then(|| self.quote(said))
    }

    /// Why its VRG cannot follow the hub, although the cluster is reachable.
    pub(super) fn fault(&self) -> Option<Cause> {
        match &self.delivery {
            _ if self.is_unreadable() => None,
            Delivery::Refused(why) => Some(why.clone()),
            _ => match self.last_condition(CRD_CURRENT) {
                Some(said) if said.reason == CRD_MISMATCH => Some(self.quote(said)),
                _ => self.denies(RECONCILED),
            },
        }
    }

    /// Why the cluster is unreachable, or the error that it reports.
    pub(super) fn failure(&self) -> Option<Cause> {
        self.failure_since(Timestamp::MAX)
    }

    /// The same, without the errors that its VRG began to report after this time.
    pub(super) fn failure_since(&self, time: Timestamp) -> Option<Cause> {
        if self.is_unreadable() {
            return Some(self.unready());
        }
        let mut conditions = self.status().into_iter().flat_map(|it| &it.conditions);
        let error = conditions.find(|said| is_error(said) && said.last_transition_time.0 <= time);
        self.fault().or_else(|| error.map(|said| self.quote(said)))
    }

    /// What its DRCluster reports, if the credential or a certificate keeps the hub from reading it.
    fn rejection(&self) -> Option<&str> {
        let reported = crate::cluster::rejection(self.cluster.as_ref()?)?;
        Some(farshore_common::problem::split_command(&reported.message).0)
    }

    /// Whether it cannot be read, and nothing shows that it responds.
    pub(super) fn may_be_lost(&self) -> bool {
        let is_silent = |why| farshore_common::credential::rejection(why).is_none();
        self.view.unknown().is_some_and(is_silent) && self.rejection().is_none()
    }

    /// Why the view does not show these conditions, as its VRG reports it.
    pub(super) fn unmet(&self, types: &[&str]) -> Cause {
        if let Some(fault) = self.fault() {
            return fault;
        }
        let name = &self.name;
        let is_deleted = |vrg: &VolumeReplicationGroup| vrg.metadata.deletion_timestamp.is_some();
        if let Delivery::Pending(why) = &self.delivery
            && self.view.unknown().is_none()
            && !self.view.present().is_some_and(is_deleted)
        {
            return why.clone();
        }
        let why = match (&self.view, self.rejection()) {
            (Seen::Present(_), _) => return self.reported(types),
            (Seen::Unknown(_), Some(fault)) => fault.into(),
            (Seen::Unknown(why), _) if !self.pending => {
                Cause::new(why.kind, words::unavailable(name, why))
            }
            (Seen::Unknown(why), _) => why.clone(),
            (Seen::Absent, _) => format!("cluster {name} has no VRG yet").into(),
        };
        Cause::about(why, self.object())
    }

    fn reported(&self, types: &[&str]) -> Cause {
        let mut all = types.iter().filter_map(|type_| self.condition(type_));
        match all.find(|said| said.status != "True") {
            Some(said) => self.quote(said),
            None => Cause::of(self.object(), "has not confirmed its spec yet"),
        }
    }

    /// As [`Self::unmet`], for a VRG that is not in its state.
    pub(super) fn unready(&self) -> Cause {
        self.unmet(match self.role() {
            Some(Role::Secondary) => &[DATA_READY, DATA_PROTECTED],
            _ => &[CLUSTER_DATA_READY, DATA_READY],
        })
    }

    /// Whether the cluster is reachable and its VRG reports neither an error nor a disagreement in its group.
    pub(super) fn is_healthy(&self) -> bool {
        let mut conditions = self
            .status()
            .into_iter()
            .flat_map(|status| &status.conditions);
        self.failure().is_none() && !conditions.any(|c| c.reason == "ConsensusNotReached")
    }

    /// The object that shows the details: its VRG, or its DRCluster if there is no view.
    pub(super) fn object(&self) -> ObjectRef {
        match self
            .view
            .present()
            .map(|vrg| meta::namespace_and_name(&vrg.metadata))
        {
            Some((namespace, name)) => ObjectRef::new("VRG", namespace, name).on(&self.name),
            None => ObjectRef::new("DRCluster", "", &self.name),
        }
    }
}
