//! The DRBDResources of a pair: how they are created and what of them follows the request.

use std::collections::BTreeMap;

use farshore_site_recovery_api::drbd::{ConnectionState, Role};
use farshore_site_recovery_api::drbd_resource::{DRBDResourceSpec, DRBDVolumeSpec};
use farshore_site_recovery_api::meta::{annotations, finalizers, labels};
use farshore_site_recovery_api::protection_request::{ProtectedVolume, ProtectionPhase};
use farshore_site_recovery_api::replication_policy::ResyncRate;
use farshore_site_recovery_api::zone_settings::annotations::HUB_COPY;
use farshore_site_recovery_api::{DRBDReplicationPolicy, DRBDResource, LocalRef, witness};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt;
use serde_json::Value;

use super::{algorithms, backing, health, join_checks, tls};
use crate::activity::Activity;
use crate::drbd::options::{Options, VolumeOptions};
use crate::hub_copy;
use crate::placement::{Constraints, constraints};
use crate::protection::context::{RequestContext, Which};
use crate::protection::manifest::volumes::is_state;
use crate::protection::{Basis, Decision, Step, roles};

/// A new DRBDResource for one side of a pair. `None` while the storage class is not known.
pub(crate) fn new(
    ctx: &RequestContext,
    volumes: &[ProtectedVolume],
    side: Which,
    epoch: i64,
    staged: bool,
) -> Option<DRBDResource> {
    let is_source = side == Which::Source;
    let [(cluster, _), (peer_cluster, peer)] = ctx.sides_from(side);
    let disks = volumes.iter().map(|volume| disk(ctx, volume, side));
    let disks = disks.collect::<Option<Vec<_>>>()?;
    let policy = ctx.policy?;
    // The class of the state claim depends on those that the standby's cluster has.
    if !is_source && volumes.iter().any(is_state) && ctx.t.storage_classes.unknown().is_some() {
        return None;
    }
    let mut options = Options {
        staged,
        state_restored: is_source && backing::restored_state(ctx).is_some(),
        metadata_class: backing::metadata_class(ctx, side),
        ..Options::default()
    };
    tls::set_first_options(ctx, peer, &mut options);
    for volume in volumes {
        add_options(ctx, &mut options, volume, side);
    }
    let primary = is_source && roles::may_promote(epoch, ctx.t, ctx.is_forced(epoch));
    let placement = ctx.seen.request.spec.placement.clone().unwrap_or_default();
    let mut resource = DRBDResource::new(
        &ctx.resource,
        DRBDResourceSpec {
            node_name: None,
            node_hint: if is_source {
                // Validation has chosen between the hint and the node on which the VM ran.
                let status = ctx.seen.request.status.as_ref();
                let chosen = status.and_then(|s| s.nodes.get(cluster).cloned());
                chosen.or(placement.source_node)
            } else {
                placement.target_node
            },
            vm_ref: LocalRef {
                name: ctx.vm.name.clone(),
            },
            zone: ctx.zone_name.into(),
            cluster: cluster.into(),
            peer_cluster: peer_cluster.into(),
            role: if primary {
                Role::Primary
            } else {
                Role::Secondary
            },
            role_epoch: epoch,
            role_confirmed_for: None,
            initial_source: is_source,
            protocol: ctx.seen.request.spec.replication_protocol,
            volumes: disks,
            joining: None,
            peer: peer.resource.present().and_then(|r| r.spec.local.clone()),
            local: None,
            net: algorithms::first(&policy.spec.net, peer.resource.present()),
            resync_rate: resync_rate(ctx, policy, 0),
            paused: ctx.seen.request.spec.paused,
            held_until: None,
            retirement: None,
            witness: None,
            options,
            node_constraints: node_constraints(ctx, side).unwrap_or_default(),
            node_move: None,
            restore: None,
        },
    );
    resource.metadata = ObjectMeta {
        name: Some(ctx.resource.clone()),
        namespace: Some(ctx.vm.namespace.clone()),
        labels: Some(labels_of(ctx)),
        ..ObjectMeta::default()
    };
    annotate(
        &mut resource,
        HUB_COPY,
        hub_copy::of_request(&ctx.seen.request),
    );
    Some(resource)
}

/// What the VM requires of the node of one side. A standby whose source is not seen has its own VM to go by.
fn node_constraints(ctx: &RequestContext, side: Which) -> Option<Constraints> {
    let standby = ctx.t.vm.present().filter(|_| side == Which::Target);
    Some(vm_constraints(ctx.s.vm.present().or(standby)?, side))
}

/// A disk as one side has it. `None` while its storage class is not known.
fn disk(ctx: &RequestContext, volume: &ProtectedVolume, which: Which) -> Option<DRBDVolumeSpec> {
    let model = backing::model(ctx, volume)?;
    Some(DRBDVolumeSpec {
        index: ctx.seen.request.index_of(volume),
        name: volume.name.clone(),
        pvc_name: volume.pvc.clone(),
        storage_class: backing::class_of(ctx, volume, which)?,
        size_bytes: volume.size_bytes,
        volume_mode: backing::mode(model),
        port: volume.port,
    })
}

fn add_options(
    ctx: &RequestContext,
    options: &mut Options,
    volume: &ProtectedVolume,
    which: Which,
) {
    let own = backing::options(ctx, volume, which).filter(|own| *own != VolumeOptions::default());
    options
        .volumes
        .extend(own.map(|own| (volume.pvc.clone(), own)));
}

/// The options of one side's volumes as the request has them: joining, and in Filesystem claims that were expanded.
fn follow_options(ctx: &RequestContext, options: &mut Options, which: Which, joins: bool) {
    let Some(status) = &ctx.seen.request.status else {
        return;
    };
    if let Some(old) = &status.leaving {
        options.volumes.remove(&old.pvc);
    }
    let new = status.joining.as_ref().filter(|_| joins);
    options.joining_staged = new.is_some_and(|new| join_checks::is_staged(ctx, new, which));
    if let Some(new) = new.filter(|v| !options.volumes.contains_key(&v.pvc)) {
        add_options(ctx, options, new, which);
    }
    for volume in &status.volumes {
        let own = options.volumes.get_mut(&volume.pvc);
        let before = ctx
            .s
            .options()
            .volumes
            .get(&volume.pvc)
            .and_then(|o| o.claim_bytes);
        let asked = backing::owners_request(ctx.s, &volume.pvc);
        let asked = asked.filter(|asked| before.is_some_and(|before| *asked > before));
        // Only once the volume has its new size: until then the difference is what shows the expansion.
        let followed = asked.filter(|asked| backing::image_bytes(*asked) <= volume.size_bytes);
        if let Some(bytes) = own.and_then(|o| o.claim_bytes.as_mut()) {
            *bytes = followed.unwrap_or(0).max(*bytes);
        }
    }
}

/// The policy's rates, with the maximum lowered to this VM's share of the zone's budget.
fn resync_rate(ctx: &RequestContext, policy: &DRBDReplicationPolicy, current: i64) -> ResyncRate {
    let mut rate = policy.spec.resync_rate.clone();
    if let Some(budget) = ctx.seen.sync_budget {
        let share = budget.share(&ctx.seen.request, current);
        if rate.max_kibps == 0 || share < rate.max_kibps {
            rate.max_kibps = share;
        }
    }
    rate
}

/// Labels of a DRBDResource. The PVCs that are made for it inherit ours.
fn labels_of(ctx: &RequestContext) -> BTreeMap<String, String> {
    let mut all = ctx.labels();
    // A restored one would claim the ports and devices of the original.
    all.insert(labels::NO_BACKUP.into(), "true".into());
    let uid = ctx.seen.request.metadata.uid.clone();
    all.extend(uid.map(|uid| (labels::PROTECTION_REQUEST_UID.to_string(), uid)));
    all
}

/// Edits both DRBDResources as [`follow_side`] does. The side that is demoted comes first.
pub(crate) fn follow(
    ctx: &RequestContext,
    decision: &mut Decision,
    epoch: i64,
    adjust: impl Fn(Which, &DRBDResource, &mut Options),
) {
    for which in [Which::Target, Which::Source] {
        follow_side(ctx, decision, which, epoch, |live, options| {
            adjust(which, live, options)
        });
    }
}

/// Makes the edits of one DRBDResource that are due: its role, the peer's address, what the policy and the request say, and
/// whose data is kept after a split brain. A side that is not known or not there is left alone. `adjust` changes its options.
pub(crate) fn follow_side(
    ctx: &RequestContext,
    decision: &mut Decision,
    which: Which,
    epoch: i64,
    adjust: impl FnOnce(&DRBDResource, &mut Options),
) {
    let [(cluster, side), (_, peer)] = ctx.sides_from(which);
    let (Some(live), peer) = (side.resource.present(), peer.resource.present()) else {
        return;
    };
    follow_role(ctx, decision, which, live, epoch);
    if live.metadata.deletion_timestamp.is_some() {
        return;
    }
    let phase = ctx.seen.request.status.as_ref().and_then(|it| it.phase);
    let is_new = matches!(
        phase,
        Some(ProtectionPhase::CreatingDRBD | ProtectionPhase::Syncing)
    );
    let (of_settings, of_options) = match which {
        _ if !is_new => (Basis::Everything, Basis::Everything),
        // The end of the staging gives DRBD the disks, which the VM must have let go of.
        Which::Source => (Basis::Caches, Basis::PairAndSourceVm),
        Which::Target => (Basis::Caches, Basis::Caches),
    };
    decision.edit_resource(ctx, cluster, of_settings, |desired| {
        let spec = &mut desired.spec;
        if let Some(local) = peer.and_then(|it| it.spec.local.clone()) {
            spec.peer = Some(local);
        }
        follow_disks(ctx, spec, which, live.spec.options.staged);
        let waits = which == Which::Source && !live.spec.paused && standby_leaves_first(ctx);
        spec.paused = is_paused(ctx) && !waits;
        if let Some(policy) = ctx.policy {
            spec.net = algorithms::next(&policy.spec.net, live, peer);
            spec.resync_rate = resync_rate(ctx, policy, spec.resync_rate.max_kibps);
        }
    });
    decision.edit_resource(ctx, cluster, of_options, |desired| {
        let spec = &mut desired.spec;
        spec.options.leaving = leaving_disk(ctx, &live.spec, spec);
        follow_options(ctx, &mut spec.options, which, spec.joining.is_some());
        spec.options.metadata_class = backing::metadata_class(ctx, which);
        tls::set_options(ctx, &mut spec.options);
        adjust(live, &mut spec.options);
        // Until a node is bound, a change of the VM can make one eligible. Afterwards other VMs' anti-affinity is checked
        // against them; without the pinned host name, they are the same before and after a failover.
        if let Some(machine) = ctx.s.vm.present() {
            let judged_as = if live.spec.node_name.is_none() {
                which
            } else {
                Which::Target
            };
            spec.node_constraints = vm_constraints(machine, judged_as);
        }
        annotate(desired, annotations::RESOLVE_SPLIT_BRAIN, ctx.keeps());
        annotate(desired, HUB_COPY, hub_copy::of_request(&ctx.seen.request));
        desired.labels_mut().extend(labels_of(ctx));
    });
}

/// Gives a side its role in this epoch, once [`roles::may_promote`] allows it, and confirms the role of a restarted node.
fn follow_role(
    ctx: &RequestContext,
    decision: &mut Decision,
    which: Which,
    live: &DRBDResource,
    epoch: i64,
) {
    let [(cluster, _), _] = ctx.sides_from(which);
    let is_forced = ctx.is_forced(epoch);
    // A role change that is not forced needs no live read: the old side's role carries the epoch that it answers. A forced
    // one rests on the request that forces it, and on the old side being out of the way.
    let basis = if is_forced {
        Basis::PairAndStandby
    } else {
        Basis::Caches
    };
    let is_deleted = live.metadata.deletion_timestamp.is_some();
    let (role, is_due) = match which {
        // On a lost node it never goes, and the promotion waits until it has been told its role.
        Which::Target if is_deleted => (Role::Secondary, is_forced && live.spec.role_epoch < epoch),
        Which::Target => (Role::Secondary, true),
        Which::Source => (
            Role::Primary,
            !is_deleted && roles::may_promote(epoch, ctx.t, is_forced),
        ),
    };
    if is_due && live.spec.role_epoch <= epoch {
        decision.edit_resource(ctx, cluster, basis, |desired| {
            (desired.spec.role, desired.spec.role_epoch) = (role, epoch);
        });
    }
    if is_deleted {
        return;
    }
    let basis = if is_forced { basis } else { Basis::Everything };
    decision.edit_resource(ctx, cluster, basis, |desired| {
        let (mut forced, mut term, mut consistent_only) = (None, None, None);
        if is_forced && desired.spec.role == Role::Primary {
            let request = &ctx.seen.request;
            forced = Some(epoch.to_string());
            term = crate::drbd::term::term_of(&request.metadata).map(|term| term.to_string());
            consistent_only = roles::is_consistent_only(request).then(|| "true".into());
        }
        annotate(desired, annotations::FORCE_PRIMARY, forced);
        annotate(desired, witness::TERM, term);
        annotate(desired, annotations::CONSISTENT_ONLY, consistent_only);
    });
    // A node that has restarted asks whether its role still holds. It does while the request says so.
    let asked = live.status.as_ref().and_then(|s| s.role_asked_at.clone());
    // A hub that has seen one side only does not know whether the other was promoted since.
    let is_informed = is_forced || !ctx.knows_one_side_only();
    if asked.is_some() && is_informed && role_holds(live, which == Which::Source, epoch) {
        // A failover would show in the request, or in the epoch of a DRBDResource.
        decision.edit_resource(ctx, cluster, Basis::Pair, |desired| {
            desired.spec.role_confirmed_for = asked
        });
    }
}

/// Sets or removes an annotation.
fn annotate(resource: &mut DRBDResource, key: &str, value: Option<String>) {
    if let Some(value) = value {
        resource.annotations_mut().insert(key.into(), value);
    } else if let Some(all) = &mut resource.metadata.annotations {
        all.remove(key);
    }
}

/// Whether the sides are to pause their replication now.
fn is_paused(ctx: &RequestContext) -> bool {
    let has_begun = ctx.resources().any(|it| it.spec.paused);
    ctx.seen.request.spec.paused && (has_begun || ctx.blocker(Activity::Pause).is_none())
}

/// Whether the primary's pause waits for the standby's, because only a standby can stop several disks at one moment.
fn standby_leaves_first(ctx: &RequestContext) -> bool {
    let is_connected = ctx.t.status().is_some_and(|it| {
        it.volumes.len() > 1 && it.connection_state == Some(ConnectionState::Connected)
    });
    is_connected && !ctx.t.is_node_lost() && !health::is_agent_down(ctx.t)
}

/// The next step that removes a side's DRBDResource, once its VM no longer uses it. An agent that is down is not waited for:
/// when it returns, it takes down what it finds without a DRBDResource.
pub(crate) fn remove(ctx: &RequestContext, cluster: &str) -> Option<Step> {
    let side = ctx.side(cluster);
    let (metadata, cluster) = (&side.resource.present()?.metadata, cluster.into());
    if metadata.deletion_timestamp.is_none() {
        return Some(Step::DeleteResource { cluster });
    }
    let held = crate::has_finalizer(metadata, finalizers::DRBD_TEARDOWN);
    (held && health::is_agent_down(side)).then_some(Step::Release { cluster })
}

/// Changes the options of one side alone. Returns whether that takes a write.
pub(crate) fn set_options(
    ctx: &RequestContext,
    decision: &mut Decision,
    cluster: &str,
    change: impl FnOnce(&mut Options),
) -> bool {
    decision.edit_resource(ctx, cluster, Basis::Everything, |desired| {
        change(&mut desired.spec.options)
    })
}

/// Whether a DRBDResource has the disk. A hub that was restored from a backup may list one that has left since.
pub(crate) fn is_on_a_site(ctx: &RequestContext, volume: &ProtectedVolume) -> bool {
    ctx.resources()
        .any(|r| r.spec.all_volumes().any(|v| v.pvc_name == volume.pvc))
}

/// The disks of one side as the request has them: removed, grown, joined, joining.
fn follow_disks(ctx: &RequestContext, spec: &mut DRBDResourceSpec, which: Which, staged: bool) {
    let Some(status) = &ctx.seen.request.status else {
        return;
    };
    let before = spec.joining.take();
    if let Some(old) = &status.leaving {
        spec.volumes.retain(|v| v.pvc_name != old.pvc);
    }
    for volume in &status.volumes {
        match spec.volumes.iter_mut().find(|v| v.name == volume.name) {
            Some(live) if staged => {
                if [ctx.s, ctx.t]
                    .iter()
                    .all(|side| side.resource.is_absent() || side.options().staged)
                {
                    live.port = volume.port;
                }
                live.size_bytes = volume.size_bytes;
                if is_state(volume)
                    && let Some(class) = backing::class_of(ctx, volume, which)
                {
                    live.storage_class = class;
                }
            }
            // DRBD does not shrink.
            Some(live) => live.size_bytes = live.size_bytes.max(volume.size_bytes),
            None if !is_on_a_site(ctx, volume) => {}
            None => {
                let same = before.clone().filter(|b| b.pvc_name == volume.pvc);
                let new = same.or_else(|| disk(ctx, volume, which));
                spec.volumes.extend(new);
            }
        }
    }
    let Some(new) = &status.joining else { return };
    spec.joining = match before.filter(|b| b.pvc_name == new.pvc) {
        // Both may change until DRBD attaches it.
        Some(same) => Some(DRBDVolumeSpec {
            size_bytes: new.size_bytes,
            port: new.port,
            ..same
        }),
        None => disk(ctx, new, which).filter(|_| join_checks::is_due(ctx, new, which)),
    };
}

/// Whether this side is the one that shall be Primary, and is asked for nothing else.
fn role_holds(live: &DRBDResource, is_source: bool, epoch: i64) -> bool {
    is_source && live.spec.role == Role::Primary && live.spec.role_epoch == epoch
}

/// What the VM requires of the node of one side.
pub(crate) fn vm_constraints(vm: &Value, which: Which) -> Constraints {
    match which {
        Which::Source => constraints::of_vm(vm),
        Which::Target => constraints::of_standby(vm),
    }
}

/// A side's option `leaving`, for the write that changes its spec from `old` to `new`.
fn leaving_disk(
    ctx: &RequestContext,
    old: &DRBDResourceSpec,
    new: &DRBDResourceSpec,
) -> Option<DRBDVolumeSpec> {
    let leaving = ctx.seen.request.leaving().map(|v| &v.pvc);
    let dropped = old.all_volumes().find(|v| Some(&v.pvc_name) == leaving);
    let record = dropped.or(new.options.leaving.as_ref()).cloned();
    record.filter(|disk| new.all_volumes().all(|v| v.pvc_name != disk.pvc_name))
}
