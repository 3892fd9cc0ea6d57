//! Proposes an intent from the caller's board, and sends its writes as the caller.

use std::sync::Arc;
use std::time::Duration;

use farshore_client::operations::{Proposer, Sender};
use farshore_common::object::{self, text};
use farshore_common::words;
use farshore_workloads::board::objects::id_of;
use farshore_workloads::board::rows::{Gap, GapCause};
use farshore_workloads::board::{Board, HubObjects, kind};
use farshore_workloads::propose::{Intent, Proposal};
use kube::ResourceExt;
use tokio::time::{sleep, timeout};

use super::Call;
use super::endpoints::Written;
use crate::NAME;
use crate::error::{ApiError, Result};
use crate::hub::{self, Kind};
use crate::live::Snapshot;

/// How long a request waits for the board to catch up with the hub.
const CATCH_UP: Duration = Duration::from_secs(2);
const CATCH_UP_POLL: Duration = Duration::from_millis(50);
/// How much longer it waits for any board at all.
const FIRST_BOARD: Duration = Duration::from_secs(8);

/// What a proposal is made from.
pub enum Known {
    Board(Arc<Snapshot>),
    /// The objects of a board that is behind, with one of them as it is now.
    Amended(Box<(HubObjects, Board)>),
}

impl Known {
    /// The board, once it has the object that the path names as that is now. Without any board, all else is unknown.
    pub async fn about<K: Kind + Send + Sync + 'static>(call: &Call) -> Result<(Self, String)> {
        let object: K = call.get().await?;
        let version = |object: &K| object.resource_version()?.parse::<u64>().ok();
        let (namespace, name) = (call.namespace(), object.name_any());
        let (id, newest) = (id_of(&object), version(&object));
        let is_current = |snapshot: &Snapshot| {
            let known = snapshot.objects.find::<K>(&namespace, &name);
            known.is_some_and(|known| version(known) >= newest)
        };
        if let Some(snapshot) = board_when(call, is_current).await {
            return Ok((Self::Board(snapshot), id));
        }
        let mut objects = match timeout(FIRST_BOARD, call.snapshot()).await {
            Ok(Ok(snapshot)) => snapshot.objects.clone(),
            Ok(Err(error)) => unread(error.message),
            Err(_) => unread("The console is still reading the hub. Try again.".into()),
        };
        objects.replace(object);
        let board = Board::of(&objects, call.console.clock.now());
        Ok((Self::Amended(Box::new((objects, board))), id))
    }

    pub fn proposer<'a>(&'a self, call: &'a Call) -> Proposer<'a> {
        let (objects, board) = match self {
            Self::Board(snapshot) => (&snapshot.objects, &snapshot.board),
            Self::Amended(amended) => (&amended.0, &amended.1),
        };
        Proposer {
            hub: &call.hub().client,
            objects,
            board,
            now: call.console.clock.now(),
        }
    }
}

/// A hub of which nothing is known. An unplanned failover still starts, and a planned one is refused with this message.
fn unread(message: String) -> HubObjects {
    let gap = Gap {
        id: "Unreachable".into(),
        cause: GapCause::Unreachable,
        message,
    };
    let mut objects = HubObjects::default();
    objects.plan_gaps.push(gap.clone());
    objects.gaps.push(gap);
    objects
}

/// As [`send_now`], and returns once the board lists the operation that it has begun. So the caller's next request finds that.
pub async fn send(call: &Call, proposal: Proposal) -> Result<Written> {
    let written = send_now(call, proposal).await?;
    let operation = written.first().and_then(|object| {
        let kind = kind::Kind::parse(text(&object["kind"])).filter(|kind| kind.is_operation())?;
        Some(kind.id(object::namespace(object), object::name(object)))
    });
    if let Some(id) = operation {
        let is_listed = |snapshot: &Snapshot| {
            let board = &snapshot.board;
            board.operations.iter().any(|row| row.id == id)
                || board.runs.iter().any(|row| row.id == id)
        };
        board_when(call, is_listed).await;
    }
    Ok(written)
}

/// None if the board does not get there soon, as for a user who may not list that kind.
async fn board_when(call: &Call, is_current: impl Fn(&Snapshot) -> bool) -> Option<Arc<Snapshot>> {
    let current = async {
        loop {
            let snapshot = call.snapshot().await.ok()?;
            if is_current(&snapshot) {
                return Some(snapshot);
            }
            sleep(CATCH_UP_POLL).await;
        }
    };
    timeout(CATCH_UP, current).await.ok()?
}

/// `user` is recorded with each request that begins an operation.
pub fn sender<'a>(call: &'a Call, user: Option<&'a str>) -> Sender<'a> {
    Sender {
        hub: &call.hub().client,
        manager: NAME,
        user,
        now: call.console.clock.now(),
    }
}

/// Fails with the first blocker, if there is one.
pub async fn send_now(call: &Call, proposal: Proposal) -> Result<Written> {
    if let Some(blocker) = proposal.blockers.into_iter().next() {
        return Err(blocker.into());
    }
    let sender = sender(call, Some(&call.hub().user));
    match sender.send(&proposal.writes).await {
        Ok(sent) => Ok(sent.into_iter().map(|sent| sent.object).collect()),
        Err(unsent) if unsent.sent.is_empty() => Err(hub::may_have_arrived(unsent.error)),
        Err(unsent) => Err(ApiError::unavailable(format!(
            "The request failed for {}, and the others were written. Try again. {}",
            words::list(&unsent.failed),
            ApiError::from(unsent.error).message
        ))),
    }
}

/// From the board as it is. A route that names an object uses [`Known::about`] instead.
pub async fn propose(call: &Call, intent: &Intent) -> Result<Proposal> {
    let known = Known::Board(call.snapshot().await?);
    Ok(known.proposer(call).propose(intent).await)
}
