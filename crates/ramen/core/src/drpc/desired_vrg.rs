//! The VRG that the hub asks a cluster for.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::Seen;
use farshore_common::inventory::ACCEPT;
use farshore_common::meta::{self, annotation, label};
use farshore_ramen_api::VolumeReplicationGroup;
use farshore_ramen_api::meta::{annotations, labels};
use farshore_ramen_api::policy::{DrType, PeerClass, PeerClasses};
use farshore_ramen_api::vrg::{AsyncSpec, PrimaryReport, VolumeReplicationGroupSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::site::DesiredState;
use super::{Observed, Pass, Site, Step, left_out, volsync};
use crate::stored;

/// Asks a cluster for this, unless it has been asked. Nothing is sent over a VRG that nobody has seen.
pub(super) fn send(pass: &mut Pass, site: &Site, want: &DesiredState) {
    let o = pass.o;
    let vrg = manifest(o, site, want);
    match &site.sent {
        _ if site.is_retired() => return,
        Seen::Unknown(_) => return,
        Seen::Present(sent) if sent.metadata.deletion_timestamp.is_some() || covers(sent, &vrg) => {
            return;
        }
        Seen::Present(_) => {}
        Seen::Absent if site.view.unknown().is_some() => return,
        Seen::Absent => {
            let create = |name: &str| Step::CreateNamespace(site.name.clone(), name.into());
            pass.steps.extend(o.namespace().map(create));
        }
    }
    pass.steps
        .push(Step::Send(site.name.clone(), Box::new(vrg)));
}

/// Takes over, as it is, a VRG that a lost hub has sent. Open Cluster Management deletes what no ManifestWork has named for
/// an hour, and only what was sent can be withdrawn.
pub(super) fn adopt(o: &Observed, site: &Site) -> Option<Step> {
    let shown = site
        .view
        .present()
        .filter(|vrg| site.sent.is_absent() && vrg.metadata.deletion_timestamp.is_none())?;
    let (mut vrg, uid) = (stored::portable_vrg(shown), meta::uid(&o.drpc.metadata));
    let marks = vrg.metadata.annotations.get_or_insert_default();
    marks.insert(annotations::DRPC_UID.into(), uid.into());
    Some(Step::Send(site.name.clone(), Box::new(vrg)))
}

fn covers(sent: &VolumeReplicationGroup, wanted: &VolumeReplicationGroup) -> bool {
    let meta = &wanted.metadata;
    sent.spec == wanted.spec
        && meta
            .labels
            .iter()
            .flatten()
            .all(|(key, value)| label(&sent.metadata, key) == value)
        && meta
            .annotations
            .iter()
            .flatten()
            .all(|(key, value)| annotation(&sent.metadata, key) == value)
}

fn manifest(o: &Observed, site: &Site, want: &DesiredState) -> VolumeReplicationGroup {
    let (namespace, name) = meta::namespace_and_name(&o.drpc.metadata);
    let (epoch, awaits) = (want.epoch.to_string(), want.awaits_application.to_string());
    let marks = [
        (annotations::DRPC_NAME, name),
        (annotations::DRPC_NAMESPACE, namespace),
        (annotations::DRPC_UID, meta::uid(&o.drpc.metadata)),
        (annotations::DESTINATION, &site.name),
        (annotations::EPOCH, &epoch),
        (annotations::PRIMARY_CLUSTER, &want.primary),
        (annotations::AWAITS_APPLICATION, &awaits),
    ];
    let captures = o.protects_kube_objects();
    let repeated = repeated(o, site, want);
    let marks = (marks.into_iter())
        .chain(repeated.iter().map(|(key, value)| (*key, value.as_str())))
        .chain(o.group().map(|group| (annotations::ADMITTED_GROUP, group)))
        .chain((!want.check.is_empty()).then_some((annotations::RELOCATION_CHECK, &*want.check)));
    // The secondary has no PVC to learn its group from.
    let own = [(labels::CREATED_BY_RAMEN, "true")]
        .into_iter()
        .chain(o.group().map(|group| (labels::GLOBAL_VGR, group)));
    let owned = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
    let metadata = ObjectMeta {
        name: Some(name.into()),
        namespace: o.namespace().map(Into::into),
        labels: Some(own.map(owned).collect::<BTreeMap<_, _>>()),
        annotations: Some(marks.map(owned).collect()),
        ..ObjectMeta::default()
    };
    let (sync, async_) = mode(o, &want.primary);
    let spec = VolumeReplicationGroupSpec {
        pvc_selector: o.drpc.spec.pvc_selector.clone(),
        replication_state: want.role.as_str().into(),
        s3_profiles: o.s3_profiles(),
        vol_sync: Some(volsync::spec(o, site, want)),
        prepare_for_final_sync: want.prepare_for_final_sync,
        run_final_sync: want.run_final_sync,
        action: want.action,
        protected_namespaces: o.protected_namespaces(),
        kube_object_protection: (o.drpc.spec.kube_object_protection.clone()).filter(|_| captures),
        primary_report: primary_report(o, site, want),
        sync,
        async_,
        ..VolumeReplicationGroupSpec::default()
    };
    VolumeReplicationGroup {
        metadata,
        spec,
        status: None,
    }
}

/// What the primary reports, or else what the site was told last.
fn primary_report(o: &Observed, site: &Site, want: &DesiredState) -> Option<PrimaryReport> {
    let sent = site.vrg().and_then(|vrg| vrg.spec.primary_report.as_ref());
    let home = o.site(&want.primary);
    let Some(home) = home.filter(|it| it.name != site.name && it.view.present().is_some()) else {
        return sent.cloned();
    };
    let report = PrimaryReport {
        needs: home.shown().needs.clone(),
        objects: home.objects().cloned(),
    };
    // It is emptied instead of removed, because an apply does not remove what another field manager has set.
    (sent.is_some() || report != PrimaryReport::default()).then_some(report)
}

/// The annotations that repeat the DRPC's, or the primary's status. One is cleared by an empty value, which [`covers`] notices.
fn repeated(o: &Observed, site: &Site, want: &DesiredState) -> Vec<(&'static str, String)> {
    let sent = |key: &str| site.vrg().map_or("", |vrg| annotation(&vrg.metadata, key));
    let own = [
        annotations::IGNORE_NEEDS,
        annotations::DISCARD_VOLUMES,
        ACCEPT,
    ];
    let mut all = Vec::from(own.map(|key| (key, annotation(&o.drpc.metadata, key).to_owned())));
    all.extend(left_out::annotations(o, site, want));
    all.extend(volsync::annotations(o));
    all.retain(|(key, value)| !(value.is_empty() && sent(key).is_empty()));
    all
}

impl Observed {
    /// The S3 profiles of its clusters, but for those that were given up.
    pub fn s3_profiles(&self) -> Vec<String> {
        let of = |site: &Site| match &site.cluster {
            Some(cluster) => vec![cluster.spec.s3_profile_name.clone()],
            None => site
                .vrg()
                .map(|vrg| vrg.spec.s3_profiles.clone())
                .unwrap_or_default(),
        };
        let all: BTreeSet<String> = self
            .sites
            .iter()
            .filter(|site| !site.is_retired())
            .flat_map(of)
            .collect();
        all.into_iter().collect()
    }
}

/// Whether the clusters share the application's storage. Its VRGs know; the policy is asked only before there are any.
pub(super) fn is_metro(o: &Observed) -> bool {
    match o.sites.iter().find_map(Site::vrg) {
        Some(vrg) => vrg.spec.sync.is_some(),
        None => {
            o.policy
                .as_ref()
                .and_then(|policy| policy.status.as_ref()?.dr_type)
                == Some(DrType::Metro)
        }
    }
}

fn mode(o: &Observed, primary: &str) -> (Option<PeerClasses>, Option<AsyncSpec>) {
    let old = o
        .site(primary)
        .into_iter()
        .chain(&o.sites)
        .find_map(Site::vrg)
        .map(|vrg| &vrg.spec);
    let Some(policy) = &o.policy else {
        return (None, None);
    };
    let status = policy.status.as_ref();
    if is_metro(o) {
        let old = old.and_then(|spec| spec.sync.clone()).unwrap_or_default();
        return (
            Some(PeerClasses {
                peer_classes: merged(old.peer_classes, status.and_then(|it| it.sync.clone())),
            }),
            None,
        );
    }
    let old = old.and_then(|spec| spec.async_.clone()).unwrap_or_default();
    let spec = AsyncSpec {
        replication_class_selector: policy.spec.replication_class_selector.clone(),
        volume_snapshot_class_selector: volsync::snapshot_class_selector(o),
        scheduling_interval: policy.spec.interval(),
        peer_classes: merged(old.peer_classes, status.and_then(|it| it.async_.clone())),
        ..AsyncSpec::default()
    };
    (None, Some(spec))
}

/// New classes are added. How a class is replicated never changes under a running application.
fn merged(mut known: Vec<PeerClass>, offered: Option<PeerClasses>) -> Vec<PeerClass> {
    let scheme = |class: &PeerClass| {
        (
            class.offloaded,
            class.global,
            class.grouping,
            class.replication_id.is_empty(),
        )
    };
    for new in offered.unwrap_or_default().peer_classes {
        match known
            .iter_mut()
            .find(|old| old.storage_class_name == new.storage_class_name)
        {
            Some(old) if scheme(old) == scheme(&new) => *old = new,
            Some(_) => {}
            None => known.push(new),
        }
    }
    known
}
