//! Wakes the DRBDResources whose state in the kernel has changed.

use std::collections::BTreeMap;
use std::time::Duration;

use farshore_site_recovery_core::drbd::model::ResourceState;
use tokio::time::Instant;

use crate::context::Agent;

/// Between two looks at a resource of which only the numbers of a sync change.
const NUMBERS: Duration = Duration::from_secs(1);

/// Never returns.
pub(crate) async fn follow_kernel(agent: &Agent) {
    let mut reported = Reported::default();
    loop {
        agent.kernel.changed().await;
        // A kernel that cannot be read concerns every resource: its status must not stay Ready.
        let states = agent.kernel.status().await.ok();
        agent.memory.watch(states.as_deref(), agent.now());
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
                Some((before, at)) => {
                    without_numbers(before) != without_numbers(&state) || now - *at >= NUMBERS
                }
            };
            if worth {
                self.0.insert(name.clone(), (state, now));
                news.push(name);
            }
        }
        news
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
