//! Wakes the DRBDResources whose state in the kernel has changed.

use std::collections::BTreeMap;
use std::time::Duration;

use farshore_site_recovery_api::drbd::ReplicationState;
use farshore_site_recovery_core::drbd::model::ResourceState;
use farshore_site_recovery_core::drbd::node::SLOW_SYNC_WRITES;
use farshore_site_recovery_core::drbd::node::witness::TICK;
use tokio::time::{Instant, sleep};

use crate::context::Agent;
use crate::guard::Guard;

/// Between two looks at a resource of which only the numbers of a sync change.
const NUMBERS: Duration = Duration::from_secs(1);

/// Never returns.
pub(crate) async fn follow_kernel(agent: &Agent) {
    let mut reported = Reported::default();
    let mut guard = Guard::new();
    loop {
        tokio::select! {
            biased;
            () = agent.kernel.changed() => {}
            () = sleep(TICK), if guard.is_counting(agent) => {}
        }
        // A kernel that cannot be read concerns every resource: its status must not stay Ready.
        let states = agent.kernel.status().await.ok();
        agent.memory.watch(states.as_deref(), agent.now());
        guard.look(agent, states.as_deref()).await;
        let states = states.into_iter().flatten();
        let states = states.map(ResourceState::without_traffic).collect();
        for name in reported.news(states, Instant::now()) {
            let Some(owner) = agent.memory.owner(&name) else {
                continue;
            };
            // The reconcile that has caused a change has mostly seen it too.
            let (recent, state) = (agent.memory.recent(&owner), reported.0.get(&name));
            if !state.is_some_and(|(state, _)| recent.has_seen(state)) {
                agent.wake("DRBDResource", &owner.0, &owner.1);
            }
        }
        agent.memory.kernel.send_modify(|count| *count += 1);
    }
}

/// The last state of each kernel resource, and when.
#[derive(Default)]
struct Reported(BTreeMap<String, (ResourceState, Instant)>);

impl Reported {
    /// Names of the resources that are worth a look.
    fn news(&mut self, states: Vec<ResourceState>, now: Instant) -> Vec<String> {
        let states: BTreeMap<String, ResourceState> =
            states.into_iter().map(|s| (s.name.clone(), s)).collect();
        let mut news: Vec<String> = self
            .0
            .keys()
            .filter(|name| !states.contains_key(*name))
            .cloned()
            .collect();
        self.0.retain(|name, _| states.contains_key(name));
        for (name, state) in states {
            let worth = match self.0.get(&name) {
                None => true,
                Some((before, _)) if *before == state => false,
                Some((before, at)) => now - *at >= pause(before, &state),
            };
            if worth {
                self.0.insert(name.clone(), (state, now));
                news.push(name);
            }
        }
        news
    }
}

/// How long after the last look this change is worth the next.
fn pause(before: &ResourceState, state: &ResourceState) -> Duration {
    let is_syncing = matches!(
        state.replication_state,
        ReplicationState::SyncSource | ReplicationState::SyncTarget
    );
    if without_numbers(before) != without_numbers(state) {
        Duration::ZERO
    } else if is_syncing && before.sync_percent == state.sync_percent {
        // A look before that would write nothing, and the sync of a large disk lasts for hours.
        SLOW_SYNC_WRITES
    } else {
        NUMBERS
    }
}

fn without_numbers(state: &ResourceState) -> ResourceState {
    ResourceState {
        out_of_sync_bytes: 0,
        sync_percent: 0,
        comparison: None,
        ..state.clone()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_sync_is_looked_at_for_each_percent_and_otherwise_every_30_s() {
        let state = |percent: i32, bytes: i64, replication: &str| {
            let state = json!({
                "name": "db", "minor": 1, "role": "Primary", "diskState": "UpToDate", "sizeBytes": 1000, "open": true,
                "connectionState": "Connected", "peerRole": "Secondary", "replicationState": replication,
                "peerDiskState": "Inconsistent", "outOfSyncBytes": bytes, "syncPercent": percent, "splitBrain": false,
            });
            vec![serde_json::from_value(state).unwrap()]
        };
        let (mut reported, start) = (Reported::default(), Instant::now());
        let steps = [
            (0, state(0, 1000, "SyncSource"), true),
            (29, state(0, 999, "SyncSource"), false),
            (30, state(0, 998, "SyncSource"), true),
            (31, state(1, 990, "SyncSource"), true),
            (31, state(2, 980, "SyncSource"), false),
            (31, state(100, 0, "Established"), true),
        ];
        for (second, states, is_news) in steps {
            let news = reported.news(states, start + Duration::from_secs(second));
            assert_eq!(!news.is_empty(), is_news, "at {second} s");
        }
    }
}
