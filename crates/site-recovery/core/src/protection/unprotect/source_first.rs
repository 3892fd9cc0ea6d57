//! What a VM that is down or frozen on its own site does not wait for: a standby that is slow, or refuses a write.

use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::drbd::{DiskState, Role};
use farshore_site_recovery_api::drbd_resource::DRBDResourceSpec;
use farshore_site_recovery_api::meta::labels::PROTECTION_REQUEST_UID;
use farshore_site_recovery_api::protection_request::{ProtectionPhase, SyncMode};
use serde_json::Value;

use crate::drbd::is_promoted;
use crate::protection::context::RequestContext;
use crate::protection::manifest::disks;
use crate::protection::pair::health;
use crate::protection::protect::staging;
use crate::protection::{Side, Step, downtime, is_rolled_back, roles};
use crate::vm;

/// Whether we keep the VM down, and every step until it runs again can be decided without the standby.
pub fn needs_only_source(request: &ProtectionRequest, source: &Side) -> bool {
    let is_down = |machine: &&Value| downtime::awaits_restart(machine) && vm::is_halted(machine);
    let machine = source.vm.present().filter(is_down);
    let Some(machine) = machine.filter(|_| source.unknown().is_none()) else {
        return false;
    };
    match request.status.as_ref().and_then(|status| status.phase) {
        Some(ProtectionPhase::Unprotecting) => {
            keeps_its_data(&request.spec.source_cluster, source, machine)
        }
        Some(ProtectionPhase::CreatingDRBD | ProtectionPhase::Syncing) => {
            // Without the standby, an offline sync that still runs would count as stalled.
            let mut volumes = source.status().into_iter().flat_map(|s| &s.volumes);
            request.spec.sync_mode == SyncMode::Online
                || staging::is_staged(source)
                || volumes.all(|v| v.peer_disk_state == DiskState::UpToDate)
        }
        _ => is_rolled_back(request),
    }
}

/// Whether the source's own disks have all that the VM wrote. For a VM that has them back, that was checked before.
fn keeps_its_data(cluster: &str, source: &Side, machine: &Value) -> bool {
    let is_current = source.status().is_some_and(|status| {
        status.role == Some(Role::Primary) && status.disk_state == Some(DiskState::UpToDate)
    });
    let is_healthy = is_current && !source.is_split() && health::fault(cluster, source).is_none();
    let resource = source.resource.present();
    resource.is_none_or(|r| r.spec.role == Role::Primary)
        && (is_healthy || disks::is_restored(machine))
}

/// How soon a step of an established pair runs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    /// The VM waits for this write on its own site.
    Start,
    /// The promotion waits until the old primary has confirmed it.
    Demotion,
    /// KubeVirt finds the TPM and EFI state by a label. Its refusal must not keep the old primary in its role.
    StateLabel,
    /// Everything else, and so any step that is added later.
    Housekeeping,
}

/// Puts first the writes that the VM waits for. A step that fails holds up those after it, and these are needed just when
/// the other site refuses writes: its namespace is gone, or its nodes are down with its webhooks. The order never
/// justifies a promotion; only what [`roles::may_promote`] has observed does.
pub(crate) fn order(ctx: &RequestContext, steps: &mut [Step]) {
    steps.sort_by_key(|step| urgency(ctx, step));
    if !steps.iter().any(adopts_claim) {
        return;
    }
    // The claims are recognized by the DRBDResource's old label, so a write that has overtaken them leaves that in place.
    for step in steps.iter_mut() {
        if urgency(ctx, step) != Urgency::Housekeeping
            && let Step::PatchResource {
                cluster, desired, ..
            } = step
            && let Some(live) = ctx.side(cluster).resource.present()
        {
            desired.metadata.labels.clone_from(&live.metadata.labels);
        }
    }
}

fn adopts_claim(step: &Step) -> bool {
    matches!(step, Step::LabelPvc { labels, .. } if labels.get(PROTECTION_REQUEST_UID).is_some())
}

fn urgency(ctx: &RequestContext, step: &Step) -> Urgency {
    let live = |cluster: &str| ctx.side(cluster).resource.present().map(|it| &it.spec);
    let sets_role = |cluster: &str, new: &DRBDResourceSpec| {
        live(cluster).is_some_and(|old| (old.role, old.role_epoch) != (new.role, new.role_epoch))
    };
    let is_awaited = match step {
        Step::PatchResource {
            cluster, desired, ..
        } if cluster == ctx.source => {
            let ends_strict =
                ctx.s.options().strict && (ctx.allows_single_site() || !ctx.seen.is_strict());
            // A second request may add force to a promotion that the agent has refused.
            let resource = ctx.s.resource.present();
            let is_promoting =
                resource.is_some_and(|r| r.spec.role == Role::Primary && !is_promoted(r));
            // A failover also waits for options, such as the one that powers a frozen guest off.
            ctx.seen.lock.present().is_some()
                && crate::protection::settled::drain::depends_on_failover(ctx.seen)
                || sets_role(cluster, &desired.spec)
                || live(cluster)
                    .is_some_and(|old| old.role_confirmed_for != desired.spec.role_confirmed_for)
                || is_promoting
                || ends_strict
        }
        Step::PatchResource {
            cluster, desired, ..
        } if sets_role(cluster, &desired.spec) => return Urgency::Demotion,
        Step::LabelPvc { cluster, .. } if cluster == ctx.source && !adopts_claim(step) => {
            return Urgency::StateLabel;
        }
        // The VM gets its run strategy once, when the epoch begins.
        Step::PatchVm { cluster, .. } => {
            let epoch_with = |source| roles::epoch_with(&ctx.seen.request, source);
            cluster == ctx.source && epoch_with(ctx.source) > epoch_with(ctx.target)
        }
        _ => false,
    };
    match is_awaited {
        true => Urgency::Start,
        false => Urgency::Housekeeping,
    }
}

impl Step {
    /// Whether the steps after this one are left out if it fails.
    pub fn blocks_later_steps(&self, request: &ProtectionRequest) -> bool {
        use ProtectionPhase::{Degraded, FailingOver, Protected};
        let phase = request.status.as_ref().and_then(|status| status.phase);
        match self {
            Self::CopyNeed { .. } | Self::PatchClaimMetadata { .. } => false,
            // A standby that cannot be rebuilt must not hold up the running VM's edits. A new pair needs each of these.
            Self::ShareSecret
            | Self::CreateNamespace { .. }
            | Self::LabelNamespace { .. }
            | Self::AnnotateNamespace { .. }
            | Self::CreateResource { .. }
            | Self::CreateVm { .. } => !matches!(phase, Some(Protected | Degraded | FailingOver)),
            _ => true,
        }
    }
}
