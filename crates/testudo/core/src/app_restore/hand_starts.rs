//! A sync's part in [`starts`]: it reads the notes of the standby's PVCs before it changes anything, and renews them at its end.

use farshore_common::projection::Claim;
use farshore_common::storage::mark::{Engine, Mark, Role};

use super::plan::is_drill;
use super::{Pass, Step, Target};
use crate::application::starts::{self, Listed};
use crate::claim_marks;

fn workloads(target: &Target) -> Vec<Listed<'_>> {
    Vec::from_iter(target.workloads.iter().map(|(kind, it)| (*kind, it)))
}

impl Pass<'_> {
    /// The PVCs there that are a standby, each with its instance.
    fn standby_claims<'t>(&self, target: &'t Target) -> Vec<(&'t Claim, &'t str)> {
        let spec = &self.observed.restore.spec;
        if spec.standby.is_none() || is_drill(spec) {
            return Vec::new();
        }
        let with_instance = |claim: &'t Claim| {
            let mark = Mark::read(claim)?;
            (mark.owner.engine == Engine::Testudo && mark.role == Role::Standby)
                .then_some((claim, mark.owner.identity))
        };
        target.claims.iter().filter_map(with_instance).collect()
    }

    /// Makes a primary of each PVC on which the application may have run. Returns whether there is any.
    pub(super) fn mark_started(&mut self, target: &Target) -> bool {
        let (workloads, before) = (workloads(target), self.out.steps.len());
        for (claim, instance) in self.standby_claims(target) {
            if starts::was_started(claim, &workloads) {
                let patch = claim_marks::to_primary(claim, instance);
                self.out.steps.extend(patch.map(Step::MarkClaim));
            }
        }
        self.out.steps.len() > before
    }

    /// A note that shows a start stays.
    pub(super) fn note_stopped(&mut self, target: &Target) {
        let workloads = workloads(target);
        for (claim, _) in self.standby_claims(target) {
            if !starts::was_started(claim, &workloads)
                && let Some(note) = starts::note(claim, &workloads)
            {
                self.out.steps.push(Step::LabelClaim {
                    namespace: note.namespace,
                    name: note.name,
                    patch: note.patch,
                });
            }
        }
    }
}
