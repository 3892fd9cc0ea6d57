//! Starts the source pods of a lossless failover just before the stop, so that their start is no part of the downtime.
//!
//! This only saves time. A pod that cannot run beside the application is created after the stop, in the application's place.

use std::time::Duration;

use farshore_common::object::{find, has_finished, is_deleted, label, name, namespace, phase};
use farshore_common::projection::Pod;
use farshore_testudo_api::operation::StepName;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::Value;

use super::lossless::Stage;
use super::source_pods::{self, OPERATION, Source};
use super::step::{Outcome, Step, wait_on};
use crate::application::TrafficlessPod;
use crate::kinds::POD;
use crate::sync::source_pod::claims_of;

/// How long the stop waits for them. Some drivers mount a volume for only one pod at a time.
const LIMIT: Duration = Duration::from_secs(30);

impl Step<'_> {
    /// Ends when the stop may begin.
    pub(super) fn start_source_pods_early(&mut self) -> Outcome<()> {
        let lossless = &self.seen.lossless;
        let source = lossless.source.as_ref().and_then(|seen| seen.present());
        let is_due = lossless.wanted && Stage::of(&self.out.status) == Some(Stage::BeforeStop);
        let Some(source) = source.filter(|_| is_due) else {
            return Ok(());
        };
        let operation = self.planner()?.operation;
        let pods = lossless.recorded.iter().map(|wanted| {
            let found = find(&source.contents.pods, namespace(wanted), name(wanted));
            (wanted, found.map(|pod| &**pod))
        });
        let is_own = |pod: &&Pod| label(*pod, OPERATION) == operation && !is_deleted(*pod);
        let runs = |pod: &Pod| is_own(&pod) && phase(pod) == "Running";
        let missing = Vec::from_iter(pods.clone().filter(|(_, found)| !found.is_some_and(runs)));
        let can_start = |(wanted, found): &(&Value, Option<&Pod>)| match found {
            Some(pod) => is_own(pod) && pod.unscheduled().is_none() && !has_finished(*pod),
            None => !has_exclusive_claim(wanted, source),
        };
        // The backup waits for the last of them, so one that cannot start makes the others pointless.
        if let Some((first, _)) = missing.first()
            && missing.iter().all(can_start)
            && !lossless.refuses_early_pods
            && self.age < LIMIT.min(self.timeout / 4)
        {
            for (wanted, _) in missing.iter().filter(|(_, found)| found.is_none()) {
                self.create(self.source.cluster, POD, source_pods::early(wanted));
            }
            return wait_on(self.on_source(*first), "is starting before the stop");
        }
        for pod in missing.iter().filter_map(|(_, found)| found.filter(is_own)) {
            self.delete_pod(self.source.cluster, &TrafficlessPod::read(pod), false);
        }
        // Reports count the downtime from the start of this step.
        let mut steps = self.out.status.steps.iter_mut();
        if let Some(step) = steps.find(|step| step.name == StepName::ScaleDownSource) {
            step.start_time = Some(Time(self.now));
        }
        Ok(())
    }
}

/// For a second pod with such a PVC, the scheduler may preempt the first.
fn has_exclusive_claim(pod: &Value, source: &Source) -> bool {
    claims_of(pod)
        .filter_map(|(_, claim)| find(&source.contents.claims, namespace(pod), claim))
        .flat_map(|claim| &claim.spec.access_modes)
        .any(|mode| mode == "ReadWriteOncePod")
}
