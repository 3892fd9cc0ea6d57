//! Differences between standby and backup that are known before a restore: Velero deletes no object, resizes and moves no
//! PVC, and cannot restore kinds that the target lacks.

use farshore_common::object::{
    Object, find, has_finished, is_deleted, items, label, name, namespace, owners, path, text,
};
use farshore_common::{quantity, words};
use farshore_testudo_api::app_restore::{AppRestoreSpec, Part, RECREATED, VOLUMES_UPLOADED};
use farshore_testudo_api::sync::condition::{
    CLAIMS_MISSING, INLINE_VOLUMES, RESOURCES_NOT_SERVED, RESTORE_HOOKS_IGNORED, STALE_OBJECTS,
    VOLUMES_MISPLACED, VOLUMES_TOO_SMALL,
};
use farshore_testudo_api::velero;
use serde_json::Value;

use super::plan::mapped;
use super::{Pass, Plan, Step, Target, placement};
use crate::application::restore_hook;
use crate::kinds::{Kind, PERSISTENT_VOLUME_CLAIM as CLAIM, POD, group_resource};
use crate::pod_volumes::{Handling, claim_of, handling, is_offered, is_read_only};

/// The volumes of a backup's pods that are not copied, and need a word.
#[derive(Default)]
struct NotCopied {
    /// The PVCs that the standby should provide, and lacks.
    missing: Vec<String>,
    /// Writable storage without a PVC, unless its pod excludes it.
    inline: Vec<String>,
    /// Those whose files are in the backup nevertheless.
    uploaded: Vec<String>,
}

impl Pass<'_> {
    /// Grows the PVCs that can grow, and puts the differences into status.
    pub(super) fn compare(&mut self, plan: &Plan, target: &Target) {
        let (stale, small) = (self.stale(plan, target), self.grow(plan, target));
        let cluster = self.cluster();
        let not_copied = self.not_copied(plan, target);
        let spec = &self.observed.restore.spec;
        let misplaced = placement::misplaced(&placement::carriers(spec, plan, target), target);
        let hooks = self.ignored_hooks(plan);
        let all = [
            (
                VOLUMES_MISPLACED,
                &misplaced,
                "has PVCs that are bound where their pods cannot run",
                "Delete those PVCs there while the source is healthy; the next sync recreates them",
            ),
            (
                RESTORE_HOOKS_IGNORED,
                &hooks,
                "does not run the post.hook.restore.velero.io annotations of these pods",
                "They run after a failover or drill only if backup hooks have succeeded, and the instance's spec.runRestoreHooks is not false",
            ),
            (
                CLAIMS_MISSING,
                &not_copied.missing,
                "lacks PVCs that pods mount and that are not in the backup",
                "Create them there",
            ),
            (
                INLINE_VOLUMES,
                &not_copied.inline,
                "gets no files of these volumes, which have no PVC",
                "Use a PVC. If that cluster provides them, list them in the pod annotation backup.velero.io/backup-volumes-excludes",
            ),
            (
                VOLUMES_UPLOADED,
                &not_copied.uploaded,
                "does not keep these volumes, but Velero has uploaded their files",
                "List them in the pod annotation backup.velero.io/backup-volumes-excludes",
            ),
            (
                STALE_OBJECTS,
                &stale,
                "has objects that are no longer in the backup",
                "Delete them there, unless they were deleted from the source by accident",
            ),
            (
                RESOURCES_NOT_SERVED,
                &target.unserved,
                "does not serve these resources, so they are not restored",
                "Install their CRDs there, or exclude them",
            ),
            (
                VOLUMES_TOO_SMALL,
                &small,
                "had smaller PVCs than the source when the restore started",
                "If the next sync reports this again, allow volume expansion in the StorageClass there, or resize the PVCs manually",
            ),
        ];
        let found = all
            .into_iter()
            .filter(|(_, names, ..)| !names.is_empty())
            .map(|(type_, names, what, advice)| {
                let message = format!(
                    "Cluster {cluster} {what}: {}. {advice}.",
                    words::list(names)
                );
                (type_.to_owned(), message)
            });
        let differences = &mut self.out.status.differences;
        differences.retain(|key, _| key.starts_with(RECREATED));
        differences.extend(found);
    }

    /// Velero would fail the restore for each such object, unless it also restores their CRDs.
    pub(super) fn leave_out_unserved(&self, template: &mut velero::RestoreSpec) {
        if let Ok(target) = &self.observed.target
            && template.include_cluster_resources != Some(true)
        {
            // Velero refuses a resource that is in both lists.
            let unlisted = |resource: &&String| !template.included_resources.contains(resource);
            let unserved: Vec<String> = target.unserved.iter().filter(unlisted).cloned().collect();
            template.excluded_resources.extend(unserved);
        }
    }

    fn ignored_hooks(&self, plan: &Plan) -> Vec<String> {
        let has_hook = |pod: &&Value| {
            self.is_data() && !has_finished(pod) && !restore_hook(*pod, "command").is_empty()
        };
        plan.contents
            .of(POD)
            .iter()
            .filter(has_hook)
            .map(path)
            .collect()
    }

    fn not_copied(&self, plan: &Plan, target: &Target) -> NotCopied {
        let mut found = NotCopied::default();
        let pods = plan.contents.of(POD).iter();
        for pod in pods.filter(|pod| self.is_data() && !has_finished(pod)) {
            let there = mapped(&self.observed.restore.spec.template, namespace(pod));
            let is_protected =
                |claim: &str| find(plan.contents.of(CLAIM), namespace(pod), claim).is_some();
            for volume in items(&pod["spec"]["volumes"]) {
                let title = format!("{} of pod {}", text(&volume["name"]), path(pod));
                match (handling(pod, volume, is_protected), claim_of(volume)) {
                    (Handling::Copied, _) => continue,
                    (Handling::Provided, Some(claim))
                        if !is_protected(claim) && find(&target.claims, there, claim).is_none() =>
                    {
                        found.missing.push(format!("{there}/{claim}"))
                    }
                    (Handling::Provided, None)
                        if is_offered(pod, volume) && !is_read_only(volume) =>
                    {
                        found.inline.push(title.clone())
                    }
                    _ => {}
                }
                if plan.contents.bytes(pod, volume) > 0 {
                    found.uploaded.push(title);
                }
            }
        }
        found.missing.sort();
        found.missing.dedup();
        found
    }

    /// They are not deleted: a deletion at the source may be the disaster.
    fn stale(&self, plan: &Plan, target: &Target) -> Vec<String> {
        let spec = &self.observed.restore.spec;
        let there: Vec<(Kind, &dyn Object)> = match spec.standby {
            Some(Part::Data) => target
                .claims
                .iter()
                .map(|claim| (CLAIM, claim as _))
                .collect(),
            Some(Part::Resources) => target
                .workloads
                .iter()
                .chain(&target.routes)
                // The sync deletes these afterwards.
                .filter(|(kind, _)| kind.kind != "Job")
                .map(|(kind, object)| (*kind, object as _))
                .collect(),
            None => Vec::new(),
        };
        let is_stale = |(kind, object): &(Kind, &dyn Object)| {
            let same = |saved: &Value| {
                name(saved) == name(object)
                    && mapped(&spec.template, namespace(saved)) == namespace(object)
            };
            is_restored_by(spec, object)
                && !is_deleted(object)
                && owners(object).is_empty()
                && !(plan.contents.resource(&group_resource(*kind)).iter()).any(same)
        };
        there
            .into_iter()
            .filter(is_stale)
            .map(|(kind, object)| format!("{} {}", kind.kind, path(object)))
            .collect()
    }

    /// Returns the PVCs that are too small, also those that it asks to grow: a quota may refuse that.
    fn grow(&mut self, plan: &Plan, target: &Target) -> Vec<String> {
        let spec = &self.observed.restore.spec;
        let mut small = Vec::new();
        if !self.is_data() {
            return small;
        }
        // No PVC shrinks again, so a size that the user's rule may have chosen is only reported.
        let chosen = spec
            .resource_modifier_rules
            .iter()
            .flat_map(|rule| &rule.patches)
            .any(|patch| patch.path.starts_with("/spec/resources"));
        for saved in plan.contents.of(CLAIM) {
            let there = mapped(&spec.template, namespace(saved));
            let Some(claim) = find(&target.claims, there, name(saved)) else {
                continue;
            };
            let (has, wanted) = (
                claim.capacity(),
                text(&saved["spec"]["resources"]["requests"]["storage"]),
            );
            let is_less = |size| {
                quantity::bytes(size)
                    .zip(quantity::bytes(wanted))
                    .is_some_and(|(size, wanted)| size < wanted)
            };
            if !is_less(has) {
                continue;
            }
            let class = find(&target.storage_classes, "", claim.class());
            if !chosen
                && !self.is_foreign(claim, target)
                && is_less(claim.request())
                && class.is_some_and(|class| class["allowVolumeExpansion"] == true)
            {
                self.out.steps.push(Step::GrowClaim {
                    namespace: there.into(),
                    name: name(claim).into(),
                    size: wanted.into(),
                });
            }
            small.push(format!("PVC {} ({has} of {wanted})", path(claim)));
        }
        small
    }
}

/// Whether a restore of the same sync was the last to create or update an object.
pub fn is_restored_by(restore: &AppRestoreSpec, object: &dyn Object) -> bool {
    series(label(object, velero::BACKUP_NAME)) == series(&restore.backup_source)
}

/// What the names of one sync's backups have in common.
fn series(backup: &str) -> &str {
    backup.rsplit_once('-').map_or(backup, |(series, _)| series)
}
