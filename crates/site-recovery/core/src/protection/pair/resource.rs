//! The DRBDResources of a pair: how they are created and what of them follows the request.

use std::collections::BTreeMap;

use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::drbd_resource::{DRBDResourceSpec, DRBDVolumeSpec};
use farshore_site_recovery_api::meta::{annotations, finalizers, labels};
use farshore_site_recovery_api::protection_request::ProtectedVolume;
use farshore_site_recovery_api::replication_policy::ResyncRate;
use farshore_site_recovery_api::zone_settings::annotations::HUB_COPY;
use farshore_site_recovery_api::{DRBDReplicationPolicy, DRBDResource, LocalRef, witness};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt;
use serde_json::{Value, json};

use super::{algorithms, backing, health, join_checks, tls};
use crate::activity::Activity;
use crate::drbd::options::{Options, VolumeOptions};
use crate::hub_copy;
use crate::placement::Constraints;
use crate::protection::context::{RequestContext, Which};
use crate::protection::{Step, roles};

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
        },
    );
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
    let notes = [
        (annotations::NODE_CONSTRAINTS, constraints(ctx, side)),
        (annotations::OPTIONS, options.annotation()),
        (HUB_COPY, hub_copy::of_request(&ctx.seen.request)),
    ];
    let notes = notes
        .into_iter()
        .filter_map(|(key, text)| Some((key.into(), text?)));
    resource.metadata = ObjectMeta {
        name: Some(ctx.resource.clone()),
        namespace: Some(ctx.vm.namespace.clone()),
        labels: Some(labels_of(ctx)),
        annotations: Some(notes.collect()),
        ..ObjectMeta::default()
    };
    Some(resource)
}

/// The annotation `node-constraints` for one side. A standby whose source is not seen has its own VM to go by.
fn constraints(ctx: &RequestContext, side: Which) -> Option<String> {
    let standby = ctx.t.vm.present().filter(|_| side == Which::Target);
    vm_constraints(ctx.s.vm.present().or(standby)?, side).annotation()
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

/// The changes of both DRBDResources that are due: roles, the peer's address, what the policy and the
/// request say, and whose data is kept after a split brain. A side that is not known or not there is left
/// alone. `adjust` changes a side's options.
pub(crate) fn changes(
    ctx: &RequestContext,
    epoch: i64,
    adjust: impl Fn(Which, &DRBDResource, &mut Options),
) -> Vec<Step> {
    let is_forced = ctx.is_forced(epoch);
    let promotion = roles::may_promote(epoch, ctx.t, is_forced).then_some(Role::Primary);
    let mut steps = Vec::new();
    // The side that gives way comes first.
    for (which, role) in [
        (Which::Target, Some(Role::Secondary)),
        (Which::Source, promotion),
    ] {
        let [(cluster, side), (_, peer)] = ctx.sides_from(which);
        let Some(live) = side.resource.present() else {
            continue;
        };
        if live.metadata.deletion_timestamp.is_some() {
            // On a lost node it never goes, and the promotion waits until it has been told its role.
            if is_forced && which == Which::Target && live.spec.role_epoch < epoch {
                let mut spec = live.spec.clone();
                (spec.role, spec.role_epoch) = (Role::Secondary, epoch);
                let (cluster, demotion) = (
                    cluster.into(),
                    patch(live, &spec, BTreeMap::new(), Vec::new()),
                );
                steps.extend(demotion.map(|patch| Step::PatchResource { cluster, patch }));
            }
            continue;
        }
        let mut spec = live.spec.clone();
        if let Some(role) = role.filter(|_| live.spec.role_epoch <= epoch) {
            (spec.role, spec.role_epoch) = (role, epoch);
        }
        // A node that has started anew asks whether its role still holds. It does while the request says so.
        let asked = live.status.as_ref().and_then(|s| s.role_asked_at.clone());
        // A hub that has seen one side only does not know whether the other was promoted since.
        let is_informed = is_forced || !ctx.knows_one_side_only();
        if asked.is_some() && is_informed && role_holds(live, cluster == ctx.source, epoch) {
            spec.role_confirmed_for = asked;
        }
        if let Some(local) = peer.resource.present().and_then(|p| p.spec.local.clone()) {
            spec.peer = Some(local);
        }
        let mut options = Options::of(live);
        follow_disks(ctx, &mut spec, which, options.staged);
        follow_options(ctx, &mut options, which, spec.joining.is_some());
        options.leaving = leaving_disk(ctx, &live.spec, &spec, options.leaving.take());
        options.metadata_class = backing::metadata_class(ctx, which);
        tls::set_options(ctx, &mut options);
        adjust(which, live, &mut options);
        spec.paused = is_paused(ctx);
        if let Some(policy) = ctx.policy {
            spec.net = algorithms::next(&policy.spec.net, live, peer.resource.present());
            spec.resync_rate = resync_rate(ctx, policy, spec.resync_rate.max_kibps);
        }
        let forced = (is_forced && spec.role == Role::Primary).then(|| epoch.to_string());
        let consistent_only = forced.is_some() && roles::is_consistent_only(&ctx.seen.request);
        let takeover = crate::drbd::term::term_of(&ctx.seen.request.metadata);
        let mut notes = vec![
            (
                witness::TERM,
                takeover
                    .filter(|_| forced.is_some())
                    .map(|term| term.to_string()),
            ),
            (
                annotations::CONSISTENT_ONLY,
                consistent_only.then(|| "true".into()),
            ),
            (annotations::FORCE_PRIMARY, forced),
            (annotations::RESOLVE_SPLIT_BRAIN, ctx.keeps()),
            (annotations::OPTIONS, options.annotation()),
            (HUB_COPY, hub_copy::of_request(&ctx.seen.request)),
        ];
        // Until a node is bound, a change of the VM can make one eligible. Afterwards other VMs' anti-affinity is checked
        // against it; without the pinned host name, it is the same before and after a failover.
        if ctx.s.vm.present().is_some() {
            let which = match cluster == ctx.source && live.spec.node_name.is_none() {
                true => Which::Source,
                false => Which::Target,
            };
            notes.push((annotations::NODE_CONSTRAINTS, constraints(ctx, which)));
        }
        if let Some(patch) = patch(live, &spec, labels_of(ctx), notes) {
            steps.push(Step::PatchResource {
                cluster: cluster.into(),
                patch,
            });
        }
    }
    steps
}

/// Whether the sides are to pause their replication now.
fn is_paused(ctx: &RequestContext) -> bool {
    let has_begun = ctx.resources().any(|it| it.spec.paused);
    ctx.seen.request.spec.paused && (has_begun || ctx.blocker(Activity::Pause).is_none())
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

/// The step that changes the options of one side alone.
pub(crate) fn set_options(
    ctx: &RequestContext,
    cluster: &str,
    change: impl FnOnce(&mut Options),
) -> Option<Step> {
    let live = ctx.side(cluster).resource.present()?;
    let mut options = Options::of(live);
    change(&mut options);
    let notes = vec![(annotations::OPTIONS, options.annotation())];
    Some(Step::PatchResource {
        cluster: cluster.into(),
        patch: patch(live, &live.spec, BTreeMap::new(), notes)?,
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
                if crate::protection::manifest::volumes::is_state(volume)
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

/// What differs in the spec, in these annotations, and in the labels by which everybody finds the resource.
fn patch(
    live: &DRBDResource,
    spec: &DRBDResourceSpec,
    marks: BTreeMap<String, String>,
    notes: Vec<(&str, Option<String>)>,
) -> Option<Value> {
    let mut patch = Value::Null;
    if *spec != live.spec
        && let Some(changed) = crate::vm::difference(&json!(live.spec), &json!(spec))
    {
        patch["spec"] = changed;
    }
    for (key, value) in marks {
        if live.labels().get(&key) != Some(&value) {
            patch["metadata"]["labels"][key] = value.into();
        }
    }
    for (key, value) in notes {
        if live.annotations().get(key) != value.as_ref() {
            patch["metadata"]["annotations"][key] = value.into();
        }
    }
    patch.as_object()?;
    patch["metadata"]["resourceVersion"] = json!(live.metadata.resource_version);
    Some(patch)
}

/// What the VM requires of the node of one side.
pub(crate) fn vm_constraints(vm: &Value, which: Which) -> Constraints {
    match which {
        Which::Source => Constraints::of_vm(vm),
        Which::Target => Constraints::of_standby(vm),
    }
}

/// A side's option `leaving`, for the write that changes its spec from `old` to `new`.
fn leaving_disk(
    ctx: &RequestContext,
    old: &DRBDResourceSpec,
    new: &DRBDResourceSpec,
    recorded: Option<DRBDVolumeSpec>,
) -> Option<DRBDVolumeSpec> {
    let leaving = ctx.seen.request.leaving().map(|v| &v.pvc);
    let dropped = old.all_volumes().find(|v| Some(&v.pvc_name) == leaving);
    let record = dropped.cloned().or(recorded);
    record.filter(|disk| new.all_volumes().all(|v| v.pvc_name != disk.pvc_name))
}
