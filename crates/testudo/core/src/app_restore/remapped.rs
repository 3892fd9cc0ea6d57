//! Replaces a standby's PVC that never got a volume, after its class was mapped to another. A PVC's class cannot change.

use farshore_common::object::{find, is_deleted, name, namespace, path, uid};
use farshore_common::storage::mark::{Mark, Role};
use farshore_testudo_api::app_restore::reason;

use super::plan::{mapped, mapped_class};
use super::{Pass, Plan, Step, Target, proof};
use crate::kinds::PERSISTENT_VOLUME_CLAIM as CLAIM;
use crate::readiness::Fault;
use crate::volumes::entry;

impl Pass<'_> {
    /// Deletes such PVCs, and waits until they are gone. The restore then creates them.
    pub(super) fn delete_remapped(&mut self, plan: &Plan, target: &Target) -> Result<(), Fault> {
        let observed = self.observed;
        let spec = &observed.restore.spec;
        if observed.record.is_none() {
            return Ok(());
        }
        let unused_standby = Mark {
            owner: proof::owner(observed),
            role: Role::Standby,
            volume: None,
        };
        let mut first = None;
        for saved in plan.contents.of(CLAIM) {
            let there = mapped(&spec.template, namespace(saved));
            let (Some(live), Some(volume), Some(class)) = (
                find(&target.claims, there, name(saved)),
                entry(&plan.volumes, there, name(saved)),
                mapped_class(spec, saved),
            ) else {
                continue;
            };
            let may_have_volume = !live.spec.volume_name.is_empty()
                || target
                    .volumes
                    .iter()
                    .any(|pv| pv.spec.claim_ref.names(there, name(live)));
            // Admission may change the class of a new PVC, and would do so again.
            if live.class() == class
                || may_have_volume
                || Mark::read(live) != Some(unused_standby)
                || self.has_created(volume, target)
            {
                continue;
            }
            first.get_or_insert((live, class));
            if !is_deleted(live) {
                self.out.steps.push(Step::DeleteOutdated {
                    kind: CLAIM,
                    namespace: there.into(),
                    name: name(live).into(),
                    uid: uid(live).into(),
                    orphan: false,
                });
            }
        }
        let Some((live, class)) = first else {
            return Ok(());
        };
        self.poll_pods();
        let why = format!(
            "deleting PVC {}, which was never bound, to recreate it with StorageClass {class}",
            path(live)
        );
        Err(Fault::new(reason::TIMEOUT_EXCEEDED, why))
    }
}
