//! What a failover finds out before it stops anything, and keeps in memory between its rounds. A restarted manager finds
//! it out again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use farshore_common::kind::POD;
use farshore_common::{Cause, CauseKind, Seen, object};
use farshore_runtime::frame::{ClusterClient, Index};
use farshore_site_recovery_api::{ProtectionRequest, VmRef};
use farshore_site_recovery_core::failover::guest::{self, Guest, Probe};
use farshore_site_recovery_core::kinds::INSTANCE;
use futures::{StreamExt, stream};
use serde_json::Value;
use tokio::time::Instant;

/// How long a refusal is not checked again.
const RECENT: Duration = Duration::from_secs(5);
/// How long instances, and dry runs that passed, are not checked again.
const VALID: Duration = Duration::from_secs(30);
/// Requests to one cluster at a time.
const AT_ONCE: usize = 16;

/// The findings of one request.
#[derive(Clone, Default)]
pub(super) struct Survey {
    /// The members' instances on the source.
    pub guests: Arc<BTreeMap<VmRef, Guest>>,
    /// The VMs whose pods the target refused.
    pub refusals: Vec<(Vec<VmRef>, Cause)>,
    /// When a round last had news, or looked for some live.
    pub informed: Option<Instant>,
    /// When a round last had news.
    pub progressed: Option<Instant>,
    guests_read: Option<Instant>,
    probed: Option<Instant>,
    has_waited: bool,
}

impl Survey {
    /// Has everything checked again when a turn has come.
    pub fn note_turn(&mut self, has_room: bool) {
        if std::mem::replace(&mut self.has_waited, !has_room) && has_room {
            (self.guests_read, self.probed) = (None, None);
        }
    }

    /// Reads the instances of these VMs. Once they are told to stop (`again` is false), what was read before is kept.
    pub async fn read_guests(
        &mut self,
        source: &ClusterClient,
        members: &[Arc<ProtectionRequest>],
        again: bool,
    ) {
        if self
            .guests_read
            .is_some_and(|at| !again || at.elapsed() < VALID)
        {
            return;
        }
        let place = |member: &Arc<ProtectionRequest>| {
            let VmRef { namespace, name } = member.vm();
            (namespace, name)
        };
        let guest = |instance: Value| {
            let vm = VmRef::of(&instance);
            (!object::has_finished(&instance)).then(|| (vm, Guest::of(&instance)))
        };
        let instances = source.json(INSTANCE, "");
        let instances = instances.by_each(Index::NAME, members.iter().map(place));
        if let Seen::Present(guests) = instances.look_some("", guest).await {
            self.guests = Arc::new(guests.into_iter().collect());
            (self.guests_read, self.probed) = (Some(Instant::now()), None);
        }
    }

    /// Asks the target, by dry runs, whether it would admit the guests' pods.
    pub async fn probe(&mut self, target: &ClusterClient) {
        if self
            .probed
            .is_some_and(|at| self.refusals.is_empty() || at.elapsed() < RECENT)
        {
            return;
        }
        let ask = |probe: Probe| async move {
            let pods = target.json(POD, &probe.namespace);
            let why = pods.dry_run_create(&probe.pod).await.err()?;
            // The API server has no reason or code of its own for a quota.
            let counts = !probe.is_sum
                || why.kind == CauseKind::Unreachable
                || why.to_string().contains("exceeded quota");
            counts.then_some((probe.vms, why))
        };
        let asked = Vec::from_iter(guest::probes(&self.guests).into_iter().map(ask));
        let answers: Vec<_> = stream::iter(asked).buffered(AT_ONCE).collect().await;
        self.refusals = answers.into_iter().flatten().collect();
        self.probed = Some(Instant::now());
    }
}
