//! Trafficless pods in the way of a failover: they hold a volume, or the name of a StatefulSet's pod.

use std::time::Duration;

use farshore_testudo_api::names;
use farshore_testudo_api::sync::Run;

use super::Action;
use super::step::{Outcome, Step, wait};
use crate::application::TrafficlessPod;

/// A pod that is still there so long after its grace period is on a node that does not answer.
const STUCK_AFTER: Duration = Duration::from_secs(30);
/// How long a forced failover waits for a stuck pod. A finalizer keeps one whatever is done to it.
const FORCED_WAIT: Duration = Duration::from_mins(1);

impl Step<'_> {
    /// Deletes the instance's leftover pods, and waits for them. Those of a neighbour in the namespace do not count.
    pub(super) fn clear_trafficless_pods(&mut self) -> Outcome<()> {
        let (sync, cluster) = (&self.seen.syncs.data.status, self.target.cluster);
        let mut outcome = Ok(());
        for pod in &self.target.application()?.trafficless_pods {
            let TrafficlessPod {
                namespace, name, ..
            } = pod;
            let left = sync
                .history
                .iter()
                .chain(&sync.last_success)
                .chain(&sync.torn)
                .any(|run| is_of(pod, run));
            let at_work = sync.run.iter().any(|run| is_of(pod, run));
            let has_volume = sync
                .volumes
                .iter()
                .any(|v| v.namespace == *namespace && pod.claims.contains(&v.pvc));
            if !(left || at_work || has_volume) {
                continue;
            }
            let force = self.spec.force
                && pod
                    .deletion_time
                    .is_some_and(|at| self.now >= at + STUCK_AFTER);
            if force || (left && pod.deletion_time.is_none()) {
                self.delete_pod(cluster, pod, force);
            }
            if !(force && self.age >= FORCED_WAIT) {
                outcome = wait(
                    format!(
                        "Pod {namespace}/{name} of AppRestore {} still exists on {cluster} (if it stays Terminating, set spec.force)",
                        pod.restore
                    ),
                    self.target.show_pods(),
                );
            }
        }
        outcome
    }

    pub(super) fn delete_pod(&mut self, cluster: &str, pod: &TrafficlessPod, force: bool) {
        self.out.actions.push(Action::DeletePod {
            cluster: cluster.into(),
            pod: pod.clone(),
            force,
        });
    }
}

fn is_of(pod: &TrafficlessPod, run: &Run) -> bool {
    run.restore_name
        .as_deref()
        .is_some_and(|name| names::label(name) == pod.restore)
}
