//! Which objects a capture takes, and where they are stored.

use farshore_common::inventory::Item;
use farshore_ramen_api::kube_objects::Capture;
use farshore_velero::stored::backup_file;

use super::super::Observed;
use super::{last_capture, velero};
use crate::recipe::{Group, Plan, Workflow};

impl Observed {
    /// The last capture of a running primary, if this cluster has made it under the present spec.
    pub fn capture_to_check(&self) -> Option<&Capture> {
        let made_by = &self
            .recorded()
            .kube_object_protection
            .as_ref()?
            .progress
            .captured_plan;
        let is_current = *made_by == self.plan_digest(self.valid_plan()?);
        let runs = (self.is_home() || self.is_preparing()) && !self.is_deleted();
        last_capture(self.recorded()).filter(|_| is_current && runs)
    }

    /// The capture that is being restored.
    pub fn capture_to_restore(&self) -> Option<&Capture> {
        let run = self.run().filter(|it| it.restores)?;
        last_capture(self.recorded()).filter(|it| it.number == run.number)
    }

    /// Whether `kubeObjectProtection` is in effect.
    pub(crate) fn is_captured(&self) -> bool {
        let settings = &self.kube_objects.config.kube_object_protection;
        self.kube_object_protection().is_some() && !settings.disabled
    }

    /// The checksum of its workflows. Empty if it has none.
    pub(in crate::vrg) fn current_plan(&self) -> String {
        let digest = self.valid_plan().map(|it| self.plan_digest(it));
        digest.unwrap_or_default()
    }

    /// Whether the next capture is certain to take an object, and a restore to create it.
    pub(in crate::vrg) fn would_capture(&self, item: &Item) -> bool {
        let takes = |workflow: &Workflow| workflow.groups().any(|it| it.selects(item));
        let excluded = self.excluded_types();
        let names = [item.resource.plural.clone(), item.resource.name()];
        (self.valid_plan()).is_some_and(|it| takes(&it.backup) && takes(&it.restore))
            && !excluded.iter().any(|it| names.contains(it))
            && (item.labels.get("velero.io/exclude-from-backup")).is_none_or(|it| it != "true")
    }

    /// The keys of the archives that a restore takes from a store, each with whether a capture must have it.
    pub fn archives(&self, capture: &Capture, profile: &str) -> Vec<(String, bool)> {
        let Some(plan) = self.valid_plan() else {
            return Vec::new();
        };
        let archive = |group: &Group| {
            let key = self.archive_key(capture.number, group, profile);
            (key, plan.needs(&group.backup))
        };
        let mut all = Vec::from_iter(plan.restore.groups().map(archive));
        all.sort();
        all.dedup();
        all
    }

    pub(crate) fn archive_key(&self, number: i64, group: &Group, profile: &str) -> String {
        let backup = velero::backup_name(self, number, &group.backup, profile);
        backup_file(
            &velero::prefix(self, number),
            &backup,
            &format!("{backup}.tar.gz"),
        )
    }

    /// Whether its captures take only the objects of some labels or kinds.
    pub(in crate::vrg) fn filters_captures(&self) -> bool {
        let filters = |it: &Group| it.selector.is_some() || !it.included.is_empty();
        self.valid_plan()
            .is_some_and(|plan| plan.backup.groups().all(filters))
    }

    /// The types that this cluster neither captures nor restores.
    pub(in crate::vrg) fn excluded_types(&self) -> Vec<String> {
        velero::excluded(self, &Group::default())
    }

    pub(super) fn valid_plan(&self) -> Option<&Plan> {
        self.kube_objects.plan.as_ref()?.as_ref().ok()
    }
}
