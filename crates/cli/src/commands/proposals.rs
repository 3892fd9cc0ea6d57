//! Makes, refuses and sends the proposals of all commands.

use farshore_client::operations::{Effect, Proposer, Sender};
use farshore_client::requester;
use farshore_workloads::action::Action;
use farshore_workloads::board::{Board, HubObjects};
use farshore_workloads::propose::{Blocker, Proposal};

use super::session::{Hub, Kind};
use super::spelling;
use crate::cluster::host;
use crate::exit::Exit;
use crate::resources::Resources;
use crate::rest;

/// One reading of the hub.
pub struct Reading {
    pub resources: Resources,
    pub board: Board,
}

impl Reading {
    /// A user who may not list across namespaces gets `namespace`.
    pub async fn new(hub: &Hub, namespace: &str) -> anyhow::Result<Self> {
        let resources = Resources::read(&hub.cluster, Some(namespace), None).await?;
        let board = Board::of(&resources, host::clock().now());
        Ok(Self { resources, board })
    }

    pub fn proposer<'a>(&'a self, hub: &'a Hub) -> Proposer<'a> {
        proposer(hub, &self.resources, &self.board)
    }
}

/// What makes proposals from these objects of the hub.
pub fn proposer<'a>(hub: &'a Hub, objects: &'a HubObjects, board: &'a Board) -> Proposer<'a> {
    Proposer {
        hub: &hub.cluster.client,
        objects,
        board,
        now: host::clock().now(),
    }
}

/// The field manager of this tool's writes.
pub fn manager(hub: &Hub) -> &'static str {
    if hub.is_dr() { "kubectl-dr" } else { "pgctl" }
}

/// `user` is recorded with each request that begins an operation.
pub fn sender<'a>(hub: &'a Hub, user: Option<&'a str>) -> Sender<'a> {
    Sender {
        hub: &hub.cluster.client,
        manager: manager(hub),
        user,
        now: host::clock().now(),
    }
}

/// The error that names these blockers, with the exit code of the first.
pub fn refusal(hub: &Hub, blockers: &[Blocker]) -> anyhow::Error {
    let command = |action: &Action| hub.spell(action);
    let all = blockers
        .iter()
        .map(|blocker| spelling::blocker(blocker, &command));
    let exit = blockers.first().map_or(Exit::Error, Exit::from);
    exit.because(Vec::from_iter(all).join(" "))
}

/// Fails if there is a blocker.
pub fn refuse(hub: &Hub, blockers: &[Blocker]) -> anyhow::Result<()> {
    if blockers.is_empty() {
        return Ok(());
    }
    Err(refusal(hub, blockers))
}

/// Sends a proposal that has one write.
pub async fn send<K: Kind>(hub: &Hub, proposal: &Proposal) -> anyhow::Result<(K, Effect)> {
    let user = requester::name(&hub.cluster.client).await;
    let sent = sender(hub, user.as_deref()).send(&proposal.writes).await;
    let mut sent = sent.map_err(|unsent| hub.cluster.failed(unsent.error))?;
    let sent = sent
        .pop()
        .ok_or_else(|| anyhow::anyhow!("there is nothing to request"))?;
    Ok((rest::typed(sent.object)?, sent.effect))
}
