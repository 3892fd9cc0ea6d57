//! The local group controller: mirrors of ProtectionGroups, and the VMs that they name. It writes
//! the run state of group members and the mirrors' status; nothing else does.

mod observe;

use farshore_common::Note;
use farshore_runtime::frame::{Controller, Pace};
use farshore_runtime::reconcile::{During, ReconcileError, Requeue};
use farshore_site_recovery_api::ProtectionGroup;
use farshore_site_recovery_api::meta::{labels, managers};
use farshore_site_recovery_core::group::local::{self, Step};
use farshore_site_recovery_core::kinds::VM;
use futures::StreamExt;
use kube::ResourceExt;
use serde_json::Value;

use crate::context::Context;

/// VMs of one decision at a time.
const WRITES: usize = 16;

/// The controller of this cluster's ProtectionGroups.
pub fn controller(cx: &Context) -> Controller {
    let pace = |group: &ProtectionGroup| Pace {
        members: group.spec.members.len(),
        ..Pace::default()
    };
    Controller::with_pace(cx, pace, |cx, group| Box::pin(reconcile(cx, group)))
        .named(managers::PROTECTION_GROUP)
        .concurrency(4)
}

async fn reconcile(cx: &Context, group: ProtectionGroup) -> Result<Requeue, ReconcileError> {
    // Deleting a mirror leaves its VMs as they are.
    if group.metadata.deletion_timestamp.is_some() {
        return Ok(Requeue::Change);
    }
    let (groups, mut metadata) = (cx.beside(&group), group.metadata.clone());
    if group
        .labels()
        .get(labels::MIRROR)
        .is_none_or(|value| value != "true")
    {
        groups
            .patch_status(
                &mut metadata,
                &group.status,
                &local::not_on_hub(&group, cx.now()),
            )
            .await?;
        return Ok(Requeue::Change);
    }
    let seen = observe::observe(cx, group).await?;
    let decision = local::decide(&seen, cx.now());
    let acted = act(cx, &decision.steps).await;
    cx.publish(&seen.group, &decision.notes).await;
    if let Some(error) = acted.as_ref().err().filter(|error| !error.is_conflict()) {
        cx.publish(
            &seen.group,
            &[Note::warning("VMWriteFailed", error.to_string())],
        )
        .await;
    }
    groups
        .patch_status(&mut metadata, &seen.group.status, &decision.status)
        .await?;
    acted.map(|()| decision.requeue.into())
}

/// Runs the steps side by side. One that fails does not stop the others; the first error is returned.
async fn act(cx: &Context, steps: &[Step]) -> Result<(), ReconcileError> {
    let writes = Vec::from_iter(steps.iter().map(|step| async move {
        let written = cx
            .local::<Value>(VM, &step.vm.namespace)
            .merge(&step.vm.name, &step.patch)
            .await;
        written.during(match step.to {
            Some(to) => format!("making VirtualMachine {} {to}", step.vm),
            None => format!("keeping the run strategy of VirtualMachine {}", step.vm),
        })
    }));
    let results: Vec<Result<(), ReconcileError>> = futures::stream::iter(writes)
        .buffered(WRITES)
        .collect()
        .await;
    results.into_iter().collect()
}
