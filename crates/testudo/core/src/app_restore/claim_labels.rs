//! The labels of the standby's PVCs follow the source's. Backups and policies select PVCs by them.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::object::{annotation, find, labels, name, namespace};
use farshore_testudo_api::meta::annotations::SYNCED_LABELS;
use serde_json::json;

use super::plan::{last_patch, mapped};
use super::{Pass, Plan, Step, Target};
use crate::assigned::is_assigned;
use crate::kinds::PERSISTENT_VOLUME_CLAIM as CLAIM;

impl Pass<'_> {
    /// Removes only a label that a sync has set, in either direction: the standby's storage may have its own.
    pub(super) fn label_claims(&mut self, plan: &Plan, target: &Target) {
        let spec = &self.observed.restore.spec;
        if !target.labels_follow {
            return;
        }
        for saved in plan.contents.of(CLAIM) {
            let there = mapped(&spec.template, namespace(saved));
            let Some(claim) = find(&target.claims, there, name(saved)) else {
                continue;
            };
            if last_patch(spec, CLAIM.plural, saved, "/metadata/labels").is_some()
                || self.is_foreign(claim, target)
            {
                continue;
            }
            let (wanted, has) = (labels(saved), labels(claim));
            let records = [
                annotation(claim, SYNCED_LABELS),
                annotation(saved, SYNCED_LABELS),
            ];
            let mut synced =
                BTreeSet::from_iter(records.iter().flat_map(|it| it.split_terminator(',')));
            let keys = wanted
                .keys()
                .map(String::as_str)
                .chain(synced.iter().copied());
            let differing =
                keys.filter(|key| !is_assigned(key) && wanted.get(*key) != has.get(*key));
            let changes = BTreeMap::from_iter(differing.map(|key| (key, wanted.get(key))));
            if changes.is_empty() {
                continue;
            }
            synced.extend(changes.keys().copied());
            synced.retain(|key| wanted.contains_key(*key));
            let record = (!synced.is_empty()).then(|| Vec::from_iter(synced).join(","));
            self.out.steps.push(Step::LabelClaim {
                namespace: there.into(),
                name: name(saved).into(),
                patch: json!({"metadata": {"labels": changes, "annotations": {SYNCED_LABELS: record}}}),
            });
        }
    }
}
