//! What is read: lists from the board, details and histories from the hub.

use axum::response::Response;
use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_api::{ProtectionGroup, RPOEvent, ReplicationGroupStatus, names};
use farshore_testudo_api::{DataSync, DisasterInstance};
use farshore_workloads::board::plans::PlanRow;
use farshore_workloads::board::runs::Run;
use http::StatusCode;

use super::Call;
use super::plan::snapshot_if_ready;
use super::report::evidence::find;
use crate::error::{ApiError, Result};
use crate::headers::takes_gzip;
use crate::live::stream;
use crate::request::query;
use farshore_workloads::board::Board;
use farshore_workloads::board::history::{self, Stretch};
use farshore_workloads::board::operations::{Details, Operation, Sort};
use farshore_workloads::board::rows::{
    Application, Component, Event, Gap, GapCause, GlobalGroup, Group, Instance, Pair, Subject, Vm,
    Zone,
};
use farshore_workloads::offers::Offers;
use farshore_workloads::response_types;

/// The query parameters of a list of operations.
pub const FILTERS: [(&str, [&str; 2]); 2] = [
    ("state", ["active", "completed"]),
    ("type", ["failover", "test"]),
];

response_types! {
    /// Everything that one user can see, and the actions that its rows offer. Each row has an `id`.
    #[schemars(rename = "Board")]
    pub struct BoardWithOffers {
        #[serde(flatten)]
        board: Board,
        #[serde(flatten)]
        offers: Offers,
    }
}

pub async fn board(call: Call) -> Result<BoardWithOffers> {
    let snapshot = call.snapshot().await?;
    Ok(BoardWithOffers {
        board: snapshot.board.clone(),
        offers: snapshot.offers.clone(),
    })
}

pub async fn stream(call: Call) -> Result<Response> {
    let view = call
        .console
        .view(call.hub(), call.caller.namespaces.clone())?;
    let gzip = takes_gzip(&call.request.headers);
    Ok(stream::respond(
        call.caller,
        view,
        call.console.clock.clone(),
        gzip,
    ))
}

/// A list cannot show gaps, so one that is stale, or empty for lack of a permission, is an error.
pub fn ensure_complete(gaps: &[Gap], is_empty: bool) -> Result<()> {
    gaps.iter().try_for_each(|gap| match gap.cause {
        GapCause::Unreachable => Err(ApiError::unavailable(&gap.message)),
        GapCause::Forbidden if is_empty => Err(ApiError::forbidden(&gap.message)),
        _ => Ok(()),
    })
}

async fn rows<T: Clone>(call: &Call, pick: impl Fn(&Board) -> Vec<&T>) -> Result<Vec<T>> {
    let snapshot = call.snapshot().await?;
    let (board, zone) = (&snapshot.board, call.name("zone"));
    let found: Vec<T> = pick(board).into_iter().cloned().collect();
    let is_empty = found.is_empty() && (zone.is_empty() || board.zones.is_empty());
    ensure_complete(&board.gaps, is_empty)?;
    match zone.is_empty() || board.zones.iter().any(|known| known.name == zone) {
        true => Ok(found),
        false => Err(ApiError::not_found(format!(
            "Zone {zone} does not exist, or you may not read it. See /api/v1/zones."
        ))),
    }
}

pub async fn plans(call: Call) -> Result<Vec<PlanRow>> {
    let board = &call.snapshot().await?.board;
    ensure_complete(&board.plan_gaps, board.plans.is_empty())?;
    Ok(board.plans.clone())
}

pub async fn runs(call: Call) -> Result<Vec<Run>> {
    let board = &call.snapshot().await?.board;
    ensure_complete(&board.plan_gaps, board.runs.is_empty())?;
    Ok(board.runs.clone())
}

pub async fn overview(call: Call) -> Result<Vec<Subject>> {
    rows(&call, Board::subjects).await
}

pub async fn events(call: Call) -> Result<Vec<Event>> {
    rows(&call, |board| board.events.iter().collect()).await
}

pub async fn clusters(call: Call) -> Result<Vec<Pair>> {
    rows(&call, |board| board.pairs.iter().collect()).await
}

pub async fn components(call: Call) -> Result<Vec<Component>> {
    rows(&call, |board| board.components.iter().collect()).await
}

pub async fn instances(call: Call) -> Result<Vec<Instance>> {
    rows(&call, |board| board.instances.iter().collect()).await
}

pub async fn applications(call: Call) -> Result<Vec<Application>> {
    rows(&call, |board| board.applications.iter().collect()).await
}

pub async fn global_groups(call: Call) -> Result<Vec<GlobalGroup>> {
    rows(&call, |board| board.global_groups.iter().collect()).await
}

pub async fn zones(call: Call) -> Result<Vec<Zone>> {
    rows(&call, |board| board.zones.iter().collect()).await
}

pub async fn zone(call: Call) -> Result<Zone> {
    let (namespace, mut all) = (call.namespace(), zones(call).await?.into_iter());
    all.find(|zone| zone.namespace == namespace)
        .ok_or_else(|| ApiError::not_found("The zone is not in its required namespace, dr-<name>."))
}

pub async fn vms(call: Call) -> Result<Vec<Vm>> {
    rows(&call, |board| {
        board
            .vms
            .iter()
            .filter(|vm| vm.zone == call.name("zone"))
            .collect()
    })
    .await
}

pub async fn groups(call: Call) -> Result<Vec<Group>> {
    rows(&call, |board| {
        board
            .groups
            .iter()
            .filter(|group| group.zone == call.name("zone"))
            .collect()
    })
    .await
}

pub async fn group(call: Call) -> Result<Group> {
    let name = call.name("group").to_owned();
    let found = groups(call)
        .await?
        .into_iter()
        .find(|group| group.subject.name == name);
    found.ok_or_else(|| ApiError::not_found(format!("The zone has no group {name}.")))
}

pub async fn operations(call: Call) -> Result<Vec<Operation>> {
    let (asked, namespace) = (query(&call.request), call.namespace());
    let [state, sort] = FILTERS.map(|(name, values)| {
        let unknown =
            || ApiError::invalid(format!("{name} must be {} or {}.", values[0], values[1]));
        asked
            .get(name)
            .map(|value| {
                values
                    .iter()
                    .position(|known| known == value)
                    .ok_or_else(unknown)
            })
            .transpose()
    });
    let (ended, sort) = (
        state?.map(|n| n == 1),
        sort?.map(|n| [Sort::Failover, Sort::Test][n]),
    );
    let fits = |operation: &&Operation| {
        (namespace.is_empty() || operation.namespace == namespace)
            && ended.is_none_or(|ended| operation.ended == ended)
            && sort.is_none_or(|sort| operation.sort == sort)
    };
    rows(&call, |board| {
        board.operations.iter().filter(fits).collect()
    })
    .await
}

pub async fn operation(call: Call) -> Result<Details> {
    let (details, _) = find(&call, call.name("kind")).await?;
    Ok(with_prediction(&call, details).await)
}

async fn with_prediction(call: &Call, mut details: Details) -> Details {
    if let Some(snapshot) = snapshot_if_ready(call).await {
        details.predict(&snapshot.board.operations);
    }
    details
}

pub async fn operation_of_zone(call: Call) -> Result<Details> {
    let found = match find(&call, "failoverrequests").await {
        Err(error) if error.is(StatusCode::NOT_FOUND) => find(&call, "testfailovers").await,
        found => found,
    };
    Ok(with_prediction(&call, found?.0).await)
}

pub async fn rpo_of_group(call: Call) -> Result<Vec<Stretch>> {
    let (hub, namespace, group) = (call.hub(), call.namespace(), call.name("group"));
    let monitor = match hub
        .get::<ReplicationGroupStatus>(&namespace, &names::replication_status(group))
        .await
    {
        // It is made a moment after its group.
        Err(error) if error.is(StatusCode::NOT_FOUND) => {
            return call.get::<ProtectionGroup>().await.map(|_| Vec::new());
        }
        found => found?,
    };
    let events: Vec<RPOEvent> = hub
        .list(
            Some(&namespace),
            &format!("{}={group}", labels::PROTECTION_GROUP),
        )
        .await?;
    let events = events.into_iter().map(|event| event.spec);
    Ok(history::of_monitor(&monitor, events.collect()))
}

pub async fn rpo_of_instance(call: Call) -> Result<Vec<Stretch>> {
    let instance: DisasterInstance = call.get().await?;
    let Some(name) = instance.status.and_then(|status| status.data_sync_name) else {
        return Ok(Vec::new());
    };
    let sync: DataSync = call.hub().get(&call.namespace(), &name).await?;
    Ok(history::of_instance(
        &sync.status.unwrap_or_default().history,
    ))
}
