//! A VolumeGroupSnapshot cuts all disks of a VM at one moment, so replication need not be held.
//!
//! It selects its claims by a label. The snapshot controller then creates a VolumeSnapshot for each, with a generated name
//! and the group as its owner. Once these members have the point's label, they are like its other snapshots, except that only
//! the group's content can delete their data.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::converge::{Decided, Pending, Reads, Write, after};
use farshore_common::kind::{Kind, PERSISTENT_VOLUME_CLAIM, kind};
use farshore_common::meta;
use farshore_common::object::{annotation, is_deleted, name, namespace, owners, text, uid};
use farshore_common::snapshot::{self, SNAPSHOT};
use farshore_common::storage::Content;
use farshore_site_recovery_api::drbd::Protocol;
use farshore_site_recovery_api::{DRBDResource, names};
use serde_json::{Value, json};

use super::record::POINT;
use super::work::{Classes, Step, Stored, Work};

/// Newest first. What is used here is the same in all. `v1` came with the snapshot controller 8.6.
pub const VERSIONS: [&str; 3] = [
    "groupsnapshot.storage.k8s.io/v1",
    "groupsnapshot.storage.k8s.io/v1beta2",
    "groupsnapshot.storage.k8s.io/v1beta1",
];
/// Label of a VM's backing claims while their group is cut.
const SELECTED: &str = "siterecovery.trilio.io/group-snapshot";
/// Annotation of a group: how many members it will have.
const MEMBERS: &str = "siterecovery.trilio.io/members";
/// Annotation of a member: its claim. The cache of snapshots has no `spec.source`.
const OF_CLAIM: &str = "siterecovery.trilio.io/snapshot-of";
/// Annotation of a member's content: the name of its group's content.
pub(super) const GROUP_CONTENT: &str = "siterecovery.trilio.io/group-content";
const DEFAULT_CLASS: &str = "groupsnapshot.storage.kubernetes.io/is-default-class";
/// The driver's sidecar deletes no content without it.
const BEING_DELETED: &str = "groupsnapshot.storage.kubernetes.io/volumegroupsnapshot-being-deleted";

/// VolumeGroupSnapshot, in one of the [`VERSIONS`].
pub fn group_kind(version: &'static str) -> Kind {
    kind(version, "VolumeGroupSnapshot", "volumegroupsnapshots")
}

/// Its class.
pub fn class_kind(version: &'static str) -> Kind {
    kind(
        version,
        "VolumeGroupSnapshotClass",
        "volumegroupsnapshotclasses",
    )
}

fn content_kind(version: &'static str) -> Kind {
    kind(
        version,
        "VolumeGroupSnapshotContent",
        "volumegroupsnapshotcontents",
    )
}

/// The class for a VM, if a group of its disks would be consistent. Only with protocol C has every write that the guest has
/// seen complete reached the standby's disk.
pub(super) fn class<'a>(classes: &'a Classes, resource: &DRBDResource) -> Option<&'a str> {
    let volumes = &resource.spec.volumes;
    let mut drivers = volumes.iter().map(|it| {
        Some(
            meta::named(&classes.storage, &it.storage_class)?
                .provisioner
                .as_str(),
        )
    });
    let driver = drivers.next()??;
    if volumes.len() < 2
        || resource.spec.protocol != Protocol::C
        || drivers.any(|it| it != Some(driver))
    {
        return None;
    }
    let fit = classes
        .groups
        .iter()
        .filter(|it| it["driver"] == driver && !snapshot::retains(it));
    let best = fit
        .map(|it| (annotation(it, DEFAULT_CLASS) != "true", name(it)))
        .min();
    best.map(|(_, name)| name)
}

/// Creates the group of a VM's disks with this metadata, if it has a class.
pub(super) fn create(
    classes: &Classes,
    resource: &DRBDResource,
    mut metadata: Value,
) -> Option<Work> {
    metadata["annotations"][MEMBERS] = resource.spec.volumes.len().to_string().into();
    let kind = group_kind(classes.group_version?);
    let mark = names::test_mark(text(&metadata["name"]));
    let spec = json!({"volumeGroupSnapshotClassName": class(classes, resource)?, "source": {"selector": {"matchLabels": {SELECTED: mark}}}});
    Some(Work {
        steps: select(resource, Some(&mark)),
        then: Some(Step::Create(
            kind,
            kind.manifest(json!({"metadata": metadata, "spec": spec})),
        )),
    })
}

/// Sets or removes the label of a VM's backing claims.
pub(super) fn select(resource: &DRBDResource, mark: Option<&str>) -> Vec<Step> {
    let patch = |claim: &str| json!({"metadata": {"namespace": resource.metadata.namespace, "name": claim, "labels": {SELECTED: mark}}});
    let volumes = resource.spec.volumes.iter();
    volumes
        .map(|it| Step::Patch(PERSISTENT_VOLUME_CLAIM, patch(&it.pvc_name)))
        .collect()
}

/// Whether a VolumeSnapshot belongs to this group.
pub fn is_member(snapshot: &Value, group: &Value) -> bool {
    namespace(snapshot) == namespace(group)
        && owners(snapshot).iter().any(|it| it.uid == uid(group))
}

/// Where a group is cut, and not all its members are among these snapshots of its point.
pub fn namespaces_with_new_members<'a>(
    groups: &'a [Value],
    snapshots: &[Value],
) -> BTreeSet<&'a str> {
    let mut known = BTreeMap::<&str, usize>::new();
    for owner in snapshots.iter().flat_map(|it| owners(it)) {
        *known.entry(owner.uid).or_default() += 1;
    }
    let cut = groups
        .iter()
        .filter(|it| it["status"]["creationTime"].is_string());
    let lacking =
        cut.filter(|it| known.get(uid(*it)).copied() < annotation(*it, MEMBERS).parse().ok());
    lacking.map(namespace).collect()
}

/// The members in the order of the volumes, once all are cut and belong to the point.
pub(super) fn members<'a>(
    stored: &'a Stored,
    group: &Value,
    resource: &DRBDResource,
) -> Option<Vec<&'a Value>> {
    let of_claim = |claim: &str| {
        let mut all = stored.snapshots.iter();
        let found = all.find(|it| annotation(*it, OF_CLAIM) == claim && is_member(it, group));
        found.filter(|it| it["status"]["creationTime"].is_string() && !is_deleted(*it))
    };
    resource
        .spec
        .volumes
        .iter()
        .map(|it| of_claim(&it.pvc_name))
        .collect()
}

/// Makes the new members of a group a part of the point.
pub(super) fn adopt(stored: &Stored, group: &Value, resource: &DRBDResource) -> Vec<Step> {
    let mut steps = Vec::new();
    for member in stored.new_members.iter().filter(|it| is_member(it, group)) {
        let metadata = json!({
            "namespace": namespace(member), "name": name(member), "labels": {POINT: name(&stored.object)},
            "annotations": {OF_CLAIM: member["spec"]["source"]["persistentVolumeClaimName"]},
        });
        steps.push(Step::Patch(SNAPSHOT, json!({"metadata": metadata})));
    }
    if !steps.is_empty() {
        steps.extend(select(resource, None));
    }
    steps
}

fn find_content(reads: &Reads, content: &str) -> Decided<Option<(&'static str, Value)>> {
    for version in VERSIONS {
        if let Some(found) = reads.get(content_kind(version), "", content)? {
            return Ok(Some((version, found)));
        }
    }
    Ok(None)
}

/// If this is a member's content: the name of its group's, and the write that retains that unless it is retained.
pub(super) fn retain(
    reads: &Reads,
    member: &Content,
    point: &str,
) -> Decided<Option<(String, Option<Write>)>> {
    let (handle, of) = (
        &member.status.volume_group_snapshot_handle,
        &member.spec.volume_snapshot_ref,
    );
    if handle.is_empty() {
        return Ok(None);
    }
    let mut content = annotation(member, GROUP_CONTENT).to_owned();
    if content.is_empty() {
        let snapshot = reads
            .get::<Value>(SNAPSHOT, &of.namespace, &of.name)?
            .unwrap_or_default();
        content = format!(
            "groupsnapcontent-{}",
            owners(&snapshot).first().map_or("", |it| it.uid)
        );
    }
    // The namespace's user can change the owner, but not the handles.
    match find_content(reads, &content)? {
        Some((version, found))
            if found["status"]["volumeGroupSnapshotHandle"] == *handle && !is_deleted(&found) =>
        {
            // It has no resourceVersion, because each member repeats it.
            let patch = json!({"metadata": {"name": content, "labels": {POINT: point}}, "spec": {"deletionPolicy": "Retain"}});
            let is_due = found["spec"]["deletionPolicy"] != "Retain";
            Ok(Some((
                content,
                is_due.then_some(Write::Patch(content_kind(version), patch)),
            )))
        }
        _ => Err(Pending::Failed(format!(
            "the group of VolumeSnapshot {}/{} is gone",
            of.namespace, of.name
        ))),
    }
}

/// If this is a member's content, deletes its group with the data of all members.
pub(super) fn free(reads: &Reads, member: &Content) -> Decided<()> {
    let Some((version, content)) = find_content(reads, annotation(member, GROUP_CONTENT))? else {
        return Ok(());
    };
    let (of, mut writes) = (&content["spec"]["volumeGroupSnapshotRef"], Vec::new());
    if content["spec"]["deletionPolicy"] != "Delete" {
        let patch = json!({"metadata": {"annotations": {BEING_DELETED: "yes"}}, "spec": {"deletionPolicy": "Delete"}});
        writes.push(Write::patch(content_kind(version), &content, patch));
    }
    if let Some(group) = reads.get::<Value>(
        group_kind(version),
        text(&of["namespace"]),
        text(&of["name"]),
    )? && of["uid"] == uid(&group)
        && !is_deleted(&group)
    {
        writes.push(Write::delete(group_kind(version), &group));
    }
    if !is_deleted(&content) {
        writes.push(Write::delete(content_kind(version), &content));
    }
    after(writes)
}
