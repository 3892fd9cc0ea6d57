//! Takes a point on demand, and recognises its result.

use farshore_common::{meta, time};
use farshore_site_recovery_api::recovery_points::{REQUEST, REQUEST_RETENTION, RequestPhase};
use farshore_testudo_api::DisasterOperation;
use farshore_testudo_api::operation::OperationState;
use jiff::Timestamp;
use kube::ResourceExt;
use serde_json::{Value, json};

use super::schedule::Change;
use super::workload::{DELETED, RAMEN, Workload, manifest, patch};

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

/// The name of a group's point that is requested at this time.
pub fn point_name(now: Timestamp) -> String {
    now.strftime("now-%Y%m%d-%H%M%S").to_string()
}

impl Workload {
    /// `keep` is the retention of this one point. `metadata` names Testudo's operation.
    pub fn take_point(
        &self,
        keep: Option<&str>,
        now: Timestamp,
        metadata: Value,
    ) -> Result<Change, String> {
        if let Some(text) = keep {
            time::duration(text).map_err(|why| why.in_field("keep", text))?;
        }
        let mut change = Change::default();
        match self {
            Self::ProtectionGroup(own) => {
                let mut request = patch(own.object.as_ref().ok_or(DELETED)?, json!({}));
                request["metadata"]["annotations"] =
                    json!({ REQUEST: point_name(now), REQUEST_RETENTION: keep });
                change.patch = Some(request);
                change
                    .steps
                    .push("Take snapshots of the standby's disks.".into());
            }
            Self::DisasterInstance(own) => {
                let (namespace, name) = meta::namespace_and_name(&own.metadata);
                if own.spec.recovery_points.is_none() {
                    return Err(format!(
                        "Testudo keeps a point only while points are on. Run: kubectl dr points di/{namespace}/{name} --keep 30d"
                    ));
                }
                let asked = keep.map_or(json!({}), |keep| json!({ "retention": keep }));
                let spec = json!({ "instanceName": name, "operationType": "synconce", "keepPoint": asked });
                change.create = Some(manifest::<DisasterOperation>(namespace, metadata, spec));
                change.steps.push("Sync the data and the objects.".into());
            }
            Self::Application => return Err(RAMEN.into()),
        }
        let retention = keep.map(|keep| format!("Keep this point for {keep}."));
        change.steps.extend(retention);
        Ok(change)
    }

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
