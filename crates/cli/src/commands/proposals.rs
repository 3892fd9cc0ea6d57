//! Proposals for the commands that make one request, and print it in their own way.

use farshore_client::operations::{Effect, Proposer, Sender};
use farshore_client::requester;
use farshore_workloads::action::Action;
use farshore_workloads::board::Board;
use farshore_workloads::propose::{Blocker, Proposal};

use super::session::{Hub, Kind};
use super::spelling;
use crate::cluster::host;
use crate::exit::Exit;
use crate::resources::Resources;
use crate::rest;

/// One reading of the hub.
pub struct Reading {
    resources: Resources,
    board: Board,
}

impl Reading {
    /// A user who may not list across namespaces gets `namespace`.
    pub async fn new(hub: &Hub, namespace: &str) -> anyhow::Result<Self> {
        let resources = Resources::read(&hub.cluster, Some(namespace), None).await?;
        let board = Board::of(&resources, host::clock().now());
        Ok(Self { resources, board })
    }

    pub fn proposer<'a>(&'a self, hub: &'a Hub) -> Proposer<'a> {
        Proposer {
            hub: &hub.cluster.client,
            objects: &self.resources.objects,
            board: &self.board,
            now: host::clock().now(),
        }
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
    let sender = Sender {
        hub: &hub.cluster.client,
        manager: "pgctl",
        user: user.as_deref(),
        now: host::clock().now(),
    };
    let sent = sender.send(&proposal.writes).await;
    let mut sent = sent.map_err(|unsent| hub.cluster.failed(unsent.error))?;
    let sent = sent
        .pop()
        .ok_or_else(|| anyhow::anyhow!("there is nothing to request"))?;
    Ok((rest::typed(sent.object)?, sent.effect))
}
