//! A run marks the PVCs that it backs up as primary. No other engine then takes them, and no other instance writes to them.

use farshore_common::object::{is_owned_by, label, name, namespace};
use farshore_common::projection::{Claim, Pod};
use farshore_testudo_api::instance::DisasterInstance;

use super::start::selects;
use super::{Decision, Inventory, Observed, last, source_pod};
use crate::application::excludes;
use crate::claim_marks::{self, ClaimPatch};
use crate::other_engines;

impl Observed {
    /// The source and the patches of its PVCs, if this decision begins a run with a backup.
    pub fn source_marks<'d>(&self, decision: &'d Decision) -> Option<(&'d str, Vec<ClaimPatch>)> {
        let run = decision.status.run.as_ref()?;
        let inventory = self.inventory.as_ref()?.as_ref().ok()?;
        let (instance, name) = (self.instance.as_ref()?, &self.sync.instance);
        let (own, others): (Vec<_>, Vec<_>) =
            (inventory.claims.iter()).partition(|claim| inventory.protects(instance, claim));
        let mut patches = claim_marks::removals(others, name);
        patches.extend((own.into_iter()).filter_map(|claim| claim_marks::to_primary(claim, name)));
        Some((&run.source_cluster, patches))
    }
}

impl Inventory {
    /// A pod shares the PVC of another instance by excluding it.
    fn protects(&self, instance: &DisasterInstance, claim: &Claim) -> bool {
        let offers = |pod: &Pod| {
            namespace(pod) == namespace(claim)
                && (pod.claims())
                    .any(|(volume, it)| it.claim_name == name(claim) && !excludes(pod, volume))
        };
        let own = name(&instance.metadata);
        let is_own = |pod: &Pod| selects(instance, pod) || last::is_source_pod(pod, own);
        // Its pod may be gone for the moment.
        let was_brought_by_pod =
            claim_marks::own_mark(claim, own).is_some() && !self.pods.iter().any(offers);
        label(claim, source_pod::EXCLUDED) != "true"
            && !is_owned_by(claim, "Pod")
            && other_engines::protector(claim).is_none()
            && (selects(instance, claim)
                || was_brought_by_pod
                || (self.pods.iter()).any(|pod| offers(pod) && is_own(pod)))
    }
}
