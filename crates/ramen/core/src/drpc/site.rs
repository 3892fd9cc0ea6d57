//! One cluster, as the hub knows it. Nothing here tells how the hub reaches it.

use farshore_common::text::shell;
use farshore_common::{Seen, conditions, words};
use farshore_ramen_api::conditions::{
    CLUSTER_DATA_READY, DATA_PROTECTED, DATA_READY, FENCED, VALIDATED,
};
use farshore_ramen_api::meta::annotations::DESTINATION;
use farshore_ramen_api::vrg::{Role, VolumeReplicationGroupStatus};
use farshore_ramen_api::{DRCluster, VolumeReplicationGroup};

use super::wish::Want;
use crate::cluster::ID_CHANGED;
use crate::report::{current, holds};
use crate::{annotation, epoch, path, place};

/// A cluster and the application's VRG there.
#[derive(Clone, Debug)]
pub struct Site {
    /// Its name.
    pub name: String,
    /// Its DRCluster.
    pub cluster: Option<DRCluster>,
    /// The VRG as the hub last asked for it.
    pub wish: Seen<VolumeReplicationGroup>,
    /// The VRG as the cluster last showed it. It may be old; `answer` tells.
    pub view: Seen<VolumeReplicationGroup>,
    /// Whether the view is unknown only because it has just been asked for.
    pub pending: bool,
}

impl Site {
    /// The same, with nothing known if its name leads to another cluster.
    #[must_use]
    pub fn confirmed(mut self) -> Self {
        let validated = self
            .cluster
            .as_ref()
            .and_then(|cluster| conditions::get(&cluster.status.as_ref()?.conditions, VALIDATED));
        let made_for = self
            .view
            .present()
            .map_or("", |vrg| annotation(&vrg.metadata, DESTINATION));
        if validated.is_some_and(|validated| validated.reason == ID_CHANGED)
            || !["", &self.name].contains(&made_for)
        {
            let why = "its name leads to another cluster than before; see its DRCluster";
            (self.wish, self.view) = (Seen::Unknown(why.into()), Seen::Unknown(why.into()));
        }
        self
    }

    /// Its VRG as it is meant to be.
    pub(super) fn vrg(&self) -> Option<&VolumeReplicationGroup> {
        self.wish.present().or(self.view.present())
    }

    pub(super) fn role(&self) -> Option<Role> {
        self.vrg()?.spec.role()
    }

    /// Whether a person has given the cluster up, by deleting its DRCluster.
    pub(super) fn is_retired(&self) -> bool {
        self.cluster
            .as_ref()
            .is_some_and(|cluster| cluster.metadata.deletion_timestamp.is_some())
    }

    pub(super) fn is_fenced(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| {
            cluster.status.as_ref().is_some_and(|status| {
                holds(&status.conditions, FENCED, cluster.metadata.generation)
            })
        })
    }

    /// The status of the view, if it answers the view's spec.
    pub(super) fn status(&self) -> Option<&VolumeReplicationGroupStatus> {
        let vrg = self
            .view
            .present()
            .filter(|vrg| vrg.metadata.deletion_timestamp.is_none())?;
        vrg.status
            .as_ref()
            .filter(|status| status.observed_generation == vrg.metadata.generation)
    }

    /// The status, if it answers this very wish: a view from an earlier time as primary looks the same but for its epoch.
    pub(super) fn answer(&self, want: &Want) -> Option<&VolumeReplicationGroupStatus> {
        let vrg = self.view.present()?;
        self.status().filter(|status| {
            want.is_spec_of(vrg)
                && epoch(&vrg.metadata) == want.epoch
                && status.observed_epoch == Some(want.epoch)
        })
    }

    /// Whether a condition of the view is True for its spec.
    pub(super) fn says(&self, type_: &str) -> bool {
        self.status()
            .is_some_and(|status| holds(&status.conditions, type_, status.observed_generation))
    }

    /// What its DRCluster reports, if a certificate error keeps the hub from reading it.
    pub(super) fn certificate_fault(&self) -> Option<&str> {
        Some(&crate::cluster::certificate_fault(self.cluster.as_ref()?)?.message)
    }

    /// A clause that says why the view does not show these conditions, in the VRG's own words.
    pub(super) fn lacks(&self, types: &[&str]) -> String {
        let name = &self.name;
        let vrg = match &self.view {
            Seen::Unknown(why) => {
                let certificate = self.certificate_fault().map(Into::into);
                return certificate.unwrap_or_else(|| words::unavailable(name, why));
            }
            Seen::Absent => return format!("cluster {name} has no VRG yet"),
            Seen::Present(vrg) => vrg,
        };
        let unmet = self.status().and_then(|status| {
            let said = types
                .iter()
                .filter_map(|type_| current(&status.conditions, type_, status.observed_generation));
            said.into_iter()
                .find(|condition| condition.status != "True")
        });
        let vrg = path(&vrg.metadata);
        match unmet {
            Some(condition) => format!("VRG {vrg} on {name} says \"{}\"", gist(&condition.message)),
            None => format!("VRG {vrg} on {name} has not confirmed its spec"),
        }
    }

    /// As [`Self::lacks`], for a VRG that is not in its state.
    pub(super) fn unready(&self) -> String {
        self.lacks(match self.role() {
            Some(Role::Secondary) => &[DATA_READY, DATA_PROTECTED],
            _ => &[CLUSTER_DATA_READY, DATA_READY],
        })
    }

    /// The command that shows what is wrong there.
    pub(super) fn look(&self) -> String {
        match self.view.present().map(|vrg| place(&vrg.metadata)) {
            Some((namespace, name)) => format!(
                "kubectl --context {} -n {} describe vrg {}",
                shell(&self.name),
                shell(namespace),
                shell(name)
            ),
            None => format!("kubectl describe drcluster {}", shell(&self.name)),
        }
    }
}

/// What is blocked and by what, of a message that also says since when, what is next and what to do.
fn gist(message: &str) -> &str {
    let timed = message
        .rmatch_indices(" since ")
        .find(|(at, since)| message[at + since.len()..].starts_with(|c: char| c.is_ascii_digit()));
    timed.map_or(message, |(at, _)| &message[..at])
}
