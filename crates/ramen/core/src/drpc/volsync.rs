//! The hub's part in VolSync: it tells the standby what to receive and the primary where to send it, gives both the same
//! key, and counts a sync only once the standby has a snapshot of it.

use std::borrow::Cow;

use farshore_common::meta::annotation;
use farshore_common::object::items;
use farshore_common::words::list_by;
use farshore_common::{Cause, Seen};
use farshore_ramen_api::meta::annotations::AWAITS_APPLICATION;
use farshore_ramen_api::volsync::{
    CompletedSync, ENABLE, Endpoint, FOR_ALL_PVCS, SUBMARINER, Source, VolSyncPvc, VolSyncSpec,
};
use farshore_ramen_api::vrg::Role;
use farshore_ramen_api::{Opaque, VolumeReplicationGroup};
use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, Time};
use serde_json::json;

use super::site::DesiredState;
use super::{Observed, Pass, Site, Step, removed};
use crate::{epoch, stored};

/// VolSync's source sleeps for this long between a transfer of files and the end of its sync.
const PAUSE_AFTER_TRANSFER: SignedDuration = SignedDuration::from_secs(5);

fn is_enabled_on(vrg: &VolumeReplicationGroup) -> bool {
    annotation(&vrg.metadata, ENABLE) == "true"
}

/// VolSync waits only while an unread VRG could be one for which RamenDR has set it up.
fn is_enabled(o: &Observed) -> bool {
    let vrgs = Vec::from_iter(o.sites.iter().filter_map(Site::vrg));
    let home = o.primary().and_then(|primary| o.site(&primary.cluster));
    let is_new = vrgs.is_empty() && home.is_none_or(|home| home.sent.is_absent());
    let is_free = |site: &Site| site.view.unknown().is_none() && !is_ramendrs(site);
    is_new || vrgs.into_iter().any(is_enabled_on) || o.sites.iter().all(is_free)
}

/// Whether RamenDR has set VolSync up for a VRG. Our spec in its place would end that replication.
pub(super) fn is_ramendrs(site: &Site) -> bool {
    let vrg = site.vrg().filter(|vrg| !is_enabled_on(vrg));
    let Some(settings) = vrg.and_then(|vrg| vrg.spec.vol_sync.as_ref()) else {
        return false;
    };
    let mut lists = ["rdSpec", "rsSpec"].into_iter();
    lists.any(|key| (settings.0.get(key)).is_some_and(|list| items(list).next().is_some()))
}

/// What is wrong with `spec.volSyncSpec`, if it is in effect.
pub(super) fn invalid_settings(o: &Observed) -> Option<String> {
    let why = VolSyncSpec::read(o.drpc.spec.vol_sync_spec.as_ref()).err()?;
    (!o.sites.is_empty() && is_enabled(o)).then_some(why)
}

/// The annotations of both VRGs.
pub(super) fn annotations(o: &Observed) -> Vec<(&'static str, String)> {
    if !is_enabled(o) {
        return Vec::new();
    }
    let repeated = |key| (key, annotation(&o.drpc.metadata, key).to_owned());
    vec![
        (ENABLE, "true".into()),
        repeated(FOR_ALL_PVCS),
        repeated(SUBMARINER),
    ]
}

pub(super) fn snapshot_class_selector(o: &Observed) -> Option<LabelSelector> {
    let selector = &o.policy.as_ref()?.spec.volume_snapshot_class_selector;
    (is_enabled(o) && *selector != LabelSelector::default()).then(|| selector.clone())
}

/// `spec.volSync` of a site's VRG. What the other site does not report now stays as it was sent.
pub(super) fn spec(o: &Observed, site: &Site, want: &DesiredState) -> Opaque {
    let mut spec = VolSyncSpec {
        disabled: true,
        ..Default::default()
    };
    if is_enabled(o) {
        let sent = site.vrg().and_then(|vrg| vrg.spec.vol_sync.as_ref());
        let sent = VolSyncSpec::read(sent).unwrap_or_default();
        // Invalid settings hold no action, and change nothing.
        let own =
            VolSyncSpec::read(o.drpc.spec.vol_sync_spec.as_ref()).unwrap_or_else(|_| sent.clone());
        (spec.disabled, spec.mover_config) = (own.disabled, own.mover_config);
        // Without them a new load balancer may be public, so they stay while the DRCluster is gone.
        spec.service_annotations = match &site.cluster {
            Some(cluster) => {
                cluster
                    .spec
                    .vol_sync
                    .clone()
                    .unwrap_or_default()
                    .service_annotations
            }
            None => sent.service_annotations,
        };
        let other = o.pair(&site.name).map(|(_, other)| other);
        if site.name == want.primary {
            let reported = other.and_then(|standby| addresses(standby, want));
            spec.rs_spec = reported.unwrap_or(sent.rs_spec);
        } else {
            let present = sent.rd_spec.as_deref().unwrap_or_default();
            let reported = other.and_then(|home| {
                let all = to_receive(home, want)?;
                Some(removed::with_kept_replicas(o, home, all, present))
            });
            // An application without VolSync has no list, so that its VRG does not change.
            let is_involved = site.shown().vol_sync.is_some() || sent.rd_spec.is_some();
            let reported = reported.filter(|all| is_involved || !all.is_empty());
            spec.rd_spec = reported.or(sent.rd_spec);
        }
    }
    serde_json::from_value(json!(spec)).unwrap_or_default()
}

/// The view of a site, if it has this role in the present epoch.
fn view_as<'a>(
    site: &'a Site,
    role: Role,
    want: &DesiredState,
) -> Option<&'a VolumeReplicationGroup> {
    let vrg = site.view.present()?;
    let is_current = epoch(&vrg.metadata) == want.epoch && site.status().is_some();
    (is_current && vrg.spec.role() == Some(role)).then_some(vrg)
}

fn addresses(standby: &Site, want: &DesiredState) -> Option<Vec<Endpoint>> {
    view_as(standby, Role::Secondary, want)?;
    let address = |destination: &Endpoint| {
        let mut pvc = VolSyncPvc::default();
        pvc.namespace.clone_from(&destination.pvc.namespace);
        pvc.name.clone_from(&destination.pvc.name);
        pvc.volume_name.clone_from(&destination.pvc.volume_name);
        pvc.protected_by_vol_sync = true;
        let mut entry = Endpoint::default();
        (entry.pvc, entry.rsync_tls) = (pvc, Some(destination.rsync_tls.clone()?));
        Some(entry)
    };
    Some(standby.shown().rd_info.iter().filter_map(address).collect())
}

/// The PVCs of a primary that runs the application. Until then a former primary must not overwrite its volumes, and during a
/// relocation the list shrinks for another reason than an unprotection.
fn to_receive(home: &Site, want: &DesiredState) -> Option<Vec<Endpoint>> {
    let vrg = view_as(home, Role::Primary, want)?;
    let is_running = home.reports(Role::Primary)
        && !vrg.spec.prepare_for_final_sync
        && annotation(&vrg.metadata, AWAITS_APPLICATION) != "true";
    let endpoint = |source: &Source| {
        let mut entry = Endpoint::default();
        (entry.pvc, entry.epoch) = (source.pvc.clone(), Some(want.epoch));
        entry
    };
    is_running.then(|| sources(home).iter().map(endpoint).collect())
}

fn lists_replicas(vrg: &VolumeReplicationGroup) -> bool {
    let spec = VolSyncSpec::read(vrg.spec.vol_sync.as_ref()).unwrap_or_default();
    is_enabled_on(vrg) && spec.rd_spec.is_some_and(|all| !all.is_empty())
}

/// Whether a site's VRG has PVCs to receive. A VRG that is deleted like that keeps their replicas.
pub(super) fn has_replicas(site: &Site) -> bool {
    let mut vrgs = site.sent.present().into_iter().chain(site.view.present());
    vrgs.any(lists_replicas)
}

/// Tells a site to delete its replicas, unless it was told.
pub(super) fn release_replicas(site: &Site) -> Option<Step> {
    let sent = site.sent.present().filter(|vrg| lists_replicas(vrg))?;
    let mut vrg = stored::portable_vrg(sent);
    let settings = vrg.spec.vol_sync.as_mut()?;
    settings.0.insert("rdSpec".into(), json!([]));
    Some(Step::Send(site.name.clone(), Box::new(vrg)))
}

fn sources(site: &Site) -> &[Source] {
    site.shown().vol_sync.as_ref().map_or(&[], |it| &it.sources)
}

/// Sends the hub's key to a site that has none, and to both if theirs differ. Sites that agree keep the key of a lost hub.
pub(super) fn send_key(pass: &mut Pass) {
    let asking = pass.o.sites.iter().filter(|site| !site.is_retired());
    let asking =
        Vec::from_iter(asking.filter_map(|site| Some((site, site.shown().vol_sync.as_ref()?))));
    let differs = matches!(asking[..], [(_, a), (_, b)] if a.key_id != b.key_id);
    for (site, status) in asking {
        if (differs || status.key_id.is_empty()) && super::is_namespace(&status.key_namespace) {
            pass.steps.push(Step::SendKey {
                cluster: site.name.clone(),
                namespace: status.key_namespace.clone(),
            });
        }
    }
}

/// What is observed, with the sync times that a failover would meet. A source reports its sync before the standby has taken
/// the snapshot, and goes on reporting if those snapshots never get ready.
pub(super) fn with_confirmed_syncs(o: &Observed) -> Cow<'_, Observed> {
    if o.sites.iter().all(|site| sources(site).is_empty()) {
        return Cow::Borrowed(o);
    }
    let recorded = o.status().and_then(|it| it.last_group_sync_time.as_ref());
    let mut confirmed = o.clone();
    for (site, before) in confirmed.sites.iter_mut().zip(&o.sites) {
        let (Seen::Present(vrg), Some((_, standby))) = (&mut site.view, o.pair(&before.name))
        else {
            continue;
        };
        let Some(status) = &mut vrg.status else {
            continue;
        };
        for pvc in &mut status.protected_pvcs {
            let mut all = sources(before).iter();
            if let Some(source) = all.find(|it| it.pvc.is(&pvc.namespace, &pvc.name)) {
                let time = confirmed_time(source, standby, recorded);
                pvc.last_sync_time = pvc.last_sync_time.take().min(time.cloned());
                status.last_group_sync_time =
                    (status.last_group_sync_time.take()).min(pvc.last_sync_time.clone());
            }
        }
    }
    Cow::Owned(confirmed)
}

/// The start of the last sync of which the standby has a ready snapshot. `recorded` was confirmed earlier.
fn confirmed_time<'a>(
    source: &'a Source,
    standby: &Site,
    recorded: Option<&'a Time>,
) -> Option<&'a Time> {
    if standby.view.unknown().is_some() {
        return recorded;
    }
    let published = destination(source, standby)?.last_snapshot_time.as_ref()?;
    let received = (source.syncs.iter()).filter(|it| includes(published, source, it));
    received.map(|it| &it.start_time).max().or(recorded)
}

fn destination<'a>(source: &Source, standby: &'a Site) -> Option<&'a Endpoint> {
    let mut all = standby.shown().rd_info.iter();
    all.find(|it| it.pvc.is(&source.pvc.namespace, &source.pvc.name))
}

/// A destination takes one transfer for each snapshot. So a snapshot that it has published after the end of a transfer has
/// that transfer's data, or later ones.
fn includes(published: &Time, source: &Source, sync: &CompletedSync) -> bool {
    let pause = match &*source.pvc.volume_mode {
        "Block" => SignedDuration::ZERO,
        _ => PAUSE_AFTER_TRANSFER,
    };
    sync.end_time.0.duration_since(published.0) <= pause
}

/// Why the target of a relocation must not take its replicas yet. The source ends first: the destination then still
/// restores the symbolic links, and flushes its volume.
pub(super) fn unfinished(source: &Site, target: &Site) -> Option<Cause> {
    let is_complete = |sent: &Source| {
        let published = destination(sent, target).and_then(|it| it.last_transfer_time.as_ref());
        (published.zip(sent.syncs.last())).is_some_and(|(at, sync)| includes(at, sent, sync))
    };
    let pending = Vec::from_iter(sources(source).iter().filter(|it| !is_complete(it)));
    let names = list_by(&pending, |it| it.pvc.path());
    let state = format!("has not taken a snapshot of the last writes of PVC {names}");
    (!pending.is_empty()).then(|| Cause::of(target.object(), state))
}

/// What a user who removes an application must know.
pub(super) fn removal_advice(source: &Site) -> &'static str {
    match sources(source) {
        [] => "",
        _ => {
            "VolSync sends nothing until then. Keep the namespace, and the PVCs and other objects of VolSync"
        }
    }
}
