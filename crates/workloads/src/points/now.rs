//! Recognises the result of a point on demand.

use farshore_site_recovery_api::recovery_points::{REQUEST, RequestPhase};
use farshore_testudo_api::DisasterOperation;
use farshore_testudo_api::operation::OperationState;
use kube::ResourceExt;

use super::workload::{DELETED, Workload};

/// How far a point on demand is.
#[derive(Debug, PartialEq)]
pub enum Taking {
    /// With what it waits for.
    Waiting(Option<String>),
    /// With the point's name.
    Ready(String),
    /// With the cause.
    Failed(String),
}

impl Workload {
    /// Whether Testudo's operator has yet to see that points are on. A sync before that makes none.
    pub fn is_turning_points_on(&self) -> bool {
        matches!(self, Self::DisasterInstance(own)
            if own.spec.recovery_points.is_some() && own.status.iter().all(|it| it.recovery_points_since.is_none()))
    }

    /// The state of a group's point of this name.
    pub fn requested_point(&self, name: &str) -> Taking {
        let group = match self {
            Self::ProtectionGroup(own) => own.object.as_ref(),
            _ => None,
        };
        let Some(group) = group else {
            return Taking::Failed(DELETED.into());
        };
        let mut listed = group.status.iter().flat_map(|it| &it.recovery_points);
        let listed = listed.find(|it| it.name == name);
        let mut requested = group.status.iter().flat_map(|it| &it.requested_point);
        match requested.find(|it| it.name == name) {
            Some(own) if own.phase == RequestPhase::Failed => Taking::Failed(own.message.clone()),
            _ if listed.is_some_and(|it| !it.partial) => Taking::Ready(name.into()),
            // Each point of a group on two sites is partial.
            Some(own) if own.phase == RequestPhase::Ready && listed.is_some() => {
                Taking::Ready(name.into())
            }
            Some(own) => Taking::Waiting(Some(own.message.clone())),
            None if group
                .annotations()
                .get(REQUEST)
                .is_some_and(|it| it == name) =>
            {
                Taking::Waiting(Some("The zone manager has not seen the request.".into()))
            }
            None => Taking::Failed(
                "The request was replaced or removed. Its point may still be taken.".into(),
            ),
        }
    }

    /// The state of the point that an instance gets from this sync.
    pub fn synced_point(&self, sync: &DisasterOperation) -> Taking {
        let status = sync.status.clone().unwrap_or_default();
        if !sync.has_ended() {
            return Taking::Waiting(status.message);
        }
        if sync.state() != OperationState::Completed {
            return Taking::Failed(status.message.unwrap_or_default());
        }
        let found = self.points();
        match found
            .points
            .first()
            .filter(|it| Some(&it.time) >= status.start_time.as_ref())
        {
            Some(new) if new.partial => Taking::Failed(format!(
                "Point {} is partial. {}",
                new.name,
                self.notes(&new.name).join(" ")
            )),
            Some(new) => Taking::Ready(new.name.clone()),
            None => Taking::Waiting(found.message),
        }
    }
}
