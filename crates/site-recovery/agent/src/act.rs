//! Carries the agent's steps out.

use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::meta::finalizers;
use farshore_site_recovery_core::drbd::model::VerifyStep;
use farshore_site_recovery_core::drbd::node::{Applied, Failure, StateCopy, Step, kernel_name};
use farshore_site_recovery_core::migrate::resource::for_site;
use jiff::Timestamp;
use serde_json::json;

use crate::context::Agent;
use crate::disks::owner;
use crate::frontend;
use crate::kernel::KernelError;
use crate::memory::key;

/// Why it stopped.
pub(crate) enum Stopped {
    /// The kernel or the state of the cluster stands in the way: told in the status.
    Refused(Failure),
    /// The API server did not do it.
    Api(ReconcileError),
}

impl From<KernelError> for Stopped {
    fn from(error: KernelError) -> Self {
        Self::Refused(Failure {
            held_open: matches!(error, KernelError::HeldOpen { .. }),
            timed_out: matches!(error, KernelError::TimedOut { .. }),
            why: error.to_string(),
        })
    }
}

impl From<ReconcileError> for Stopped {
    fn from(error: ReconcileError) -> Self {
        Self::Api(error)
    }
}

/// Disconnects these resources at one moment, and remembers it if they are all disks of the VM.
async fn stop_together(
    agent: &Agent,
    resource: &DRBDResource,
    names: &[String],
) -> Result<(), KernelError> {
    agent.kernel.disconnect_together(names).await?;
    let mut volumes = resource.spec.volumes.iter();
    if volumes.all(|volume| names.contains(&kernel_name(resource, volume))) {
        agent.memory.set_stopped_together(resource, true);
    }
    Ok(())
}

/// Runs the steps in order; stops at the first that fails. Each can be repeated.
pub(crate) async fn act(
    agent: &Agent,
    resource: &DRBDResource,
    steps: &[Step],
    now: Timestamp,
) -> Result<(), Stopped> {
    let (namespace, name) = key(resource);
    let Agent { kernel, memory, .. } = agent;
    let (resources, mut metadata) = (agent.beside(resource), resource.metadata.clone());
    let volume = |index: i32| resource.spec.all_volumes().find(|v| v.index == index);
    let whose = |name: &str| owner(resource, name);
    for step in steps {
        if matches!(
            step,
            Step::Adjust(_) | Step::AdjustNetwork(_) | Step::Connect { .. } | Step::Primary { .. }
        ) {
            memory.set_stopped_together(resource, false);
        }
        match step {
            Step::AddFinalizer => {
                resources
                    .set_finalizer(&mut metadata, finalizers::DRBD_TEARDOWN, true)
                    .await?
            }
            Step::EnsureImage { folder, bytes } => kernel.ensure_image(folder, *bytes).await?,
            Step::AttachImage { resource, folder } => {
                kernel.attach_image(&whose(resource), folder).await?
            }
            Step::Copy {
                index,
                from,
                to,
                offset,
                bytes,
            } => {
                kernel.copy(from, to, *offset, *bytes).await?;
                memory.set_copied(resource, *index, offset + bytes);
            }
            Step::ImportState {
                folder,
                minor,
                bytes,
            } => {
                kernel.import_state(folder, *minor, *bytes).await?;
                memory.set_state_copied(resource, StateCopy::Imported);
            }
            Step::ExportState { folder, minor } => {
                kernel.export_state(folder, *minor).await?;
                memory.set_state_copied(resource, StateCopy::Exported);
            }
            Step::CreateMetadata(config) => {
                // Looked at again at the last moment: fresh metadata over old would lose what the
                // peer misses.
                if !kernel.has_metadata(config).await? {
                    kernel.create_metadata(config, false).await?;
                }
            }
            Step::RenewMetadata { config, first } => kernel.create_metadata(config, *first).await?,
            Step::Adjust(config) => {
                kernel.adjust(config).await?;
                memory.lets_go(&(namespace.clone(), name.clone()));
                memory.set_applied(
                    &config.name,
                    Some(Applied {
                        config: config.clone(),
                        at: now,
                    }),
                );
            }
            Step::AdjustNetwork(config) => {
                kernel.adjust_network(config).await?;
                let applied = Applied {
                    config: config.clone(),
                    at: now,
                };
                memory.set_applied(&config.name, Some(applied));
            }
            Step::Disconnect(resource) => kernel.disconnect(resource).await?,
            Step::StandAlone(resource) => kernel.stand_alone(resource).await?,
            Step::DropConnections(resources) => kernel.drop_connections(resources).await?,
            Step::ForceDisconnect(resources) => stop_together(agent, resource, resources).await?,
            Step::StopTogether(resources) => {
                if let Err(error) = stop_together(agent, resource, resources).await {
                    tracing::warn!(%error, "cannot stop the disks of {namespace}/{name} at one moment. Until they are in sync again, an unplanned failover needs force");
                }
            }
            Step::StandStill { resources, until } => {
                stop_together(agent, resource, resources).await?;
                memory.holds(&(namespace.clone(), name.clone()), until);
            }
            Step::Connect {
                resource,
                discard_my_data,
            } => kernel.connect(resource, *discard_my_data).await?,
            Step::Primary { resource, force } => kernel.primary(resource, *force).await?,
            Step::Secondary(resource) => kernel.secondary(resource).await?,
            Step::KillWriters(minors) => kernel.kill_writers(minors).await?,
            Step::ForceSecondary(resource) => kernel.force_secondary(resource).await?,
            Step::LiftQuorum(resource) => {
                // First, so that the configuration is given again even if the command times out and takes effect later.
                memory.quorum_lifted(resource);
                kernel.lift_quorum(resource).await?;
            }
            Step::SuspendIo(resource) => kernel.suspend_io(resource).await?,
            Step::ResumeIo(resource) => kernel.resume_io(resource).await?,
            Step::NewGeneration(resource) => kernel.new_generation(resource).await?,
            Step::Detach(resource) => {
                kernel.detach(resource).await?;
                // Otherwise a Primary's disk is left detached.
                memory.set_applied(resource, None);
            }
            Step::Outdate(resource) => kernel.outdate(resource).await?,
            Step::DeleteConnection(resource) => kernel.delete_connection(resource).await?,
            Step::Verify(resource, step) => verify(agent, resource, *step).await?,
            Step::Release(resource) => kernel.release(&whose(resource)).await?,
            Step::EnsureFrontend(index) => {
                if let Some(volume) = volume(*index) {
                    // Whatever it is, the VM has no disk without it: told where people look.
                    let made = frontend::ensure(agent, resource, volume).await;
                    made.map_err(|error| {
                        Stopped::Refused(Failure {
                            held_open: false,
                            timed_out: false,
                            why: error.to_string(),
                        })
                    })?;
                }
            }
            Step::RecordMove(epoch) => {
                let patch = for_site(
                    resource,
                    json!({"spec": {"nodeMove": {"upToDateAt": epoch}}}),
                );
                resources.patch(&mut metadata, patch).await?
            }
            Step::Down(resource) => {
                kernel.down(resource).await?;
                memory.set_applied(resource, None);
            }
            Step::DeleteFrontend(index) => {
                let claim = volume(*index).map(|v| v.pvc_name.as_str());
                frontend::delete(agent, resource, *index, claim).await?;
            }
            Step::RemoveFinalizer => {
                resources
                    .set_finalizer(&mut metadata, finalizers::DRBD_TEARDOWN, false)
                    .await?
            }
        }
    }
    Ok(())
}

/// A schedule reaches all resources of the node at once, and each has seen that no comparison runs.
async fn verify(agent: &Agent, resource: &str, step: VerifyStep) -> Result<(), KernelError> {
    let _turn = agent.memory.verify_turn.lock().await;
    let is_busy = agent.kernel.status().await?.iter().any(|s| s.verifying);
    if is_busy && matches!(step, VerifyStep::Compare(_)) {
        return Ok(());
    }
    agent.kernel.verify(resource, step).await
}
