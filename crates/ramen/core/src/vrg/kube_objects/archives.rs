//! Where the objects of the last capture are stored.

use farshore_ramen_api::added::Capture;
use farshore_velero::stored::backup_file;

use super::super::Observed;
use super::{last_capture, velero};
use crate::recipe::{Action, Group, Plan, Workflow};

fn groups(workflow: &Workflow) -> impl Iterator<Item = &Group> {
    workflow.steps.iter().filter_map(|step| match &step.action {
        Action::Group(group) => Some(&**group),
        Action::Hook(_) => None,
    })
}

impl Observed {
    /// The last capture of a running primary, if this cluster has made it under the present spec.
    pub fn capture_to_check(&self) -> Option<&Capture> {
        let made_by = &self
            .added
            .kube_object_protection
            .as_ref()?
            .progress
            .captured_plan;
        let is_current = *made_by == self.plan_digest(self.valid_plan()?);
        last_capture(&self.added).filter(|_| is_current && self.is_home() && !self.is_deleted())
    }

    /// The keys of the archives that a restore takes from a store, each with whether a capture must have it.
    pub fn archives(&self, capture: &Capture, profile: &str) -> Vec<(String, bool)> {
        let Some(plan) = self.valid_plan() else {
            return Vec::new();
        };
        let prefix = velero::prefix(self, capture.number);
        let archive = |group: &Group| {
            let backup = velero::backup_name(self, capture.number, &group.backup, profile);
            let key = backup_file(&prefix, &backup, &format!("{backup}.tar.gz"));
            (key, plan.needs(&group.backup))
        };
        let mut all = Vec::from_iter(groups(&plan.restore).map(archive));
        all.sort();
        all.dedup();
        all
    }

    /// Whether its captures take only the objects of some labels or kinds.
    pub(in crate::vrg) fn filters_captures(&self) -> bool {
        let filters = |it: &Group| it.selector.is_some() || !it.included.is_empty();
        self.valid_plan()
            .is_some_and(|plan| groups(&plan.backup).all(filters))
    }

    fn valid_plan(&self) -> Option<&Plan> {
        self.kube_objects.plan.as_ref()?.as_ref().ok()
    }
}
