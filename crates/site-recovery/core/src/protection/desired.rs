//! Each side has one desired VM and one desired DRBDResource. Every part of a decision edits those, and each is written by one
//! patch, at the place of its first edit among the steps.
//!
//! An edit sees the earlier ones, as if they had been written. It must not take them for done: whether a step has
//! happened is judged by what was observed. An edit that has to follow other steps waits until those are observed, or
//! asks [`Decision::writes_resource`] first.

use farshore_site_recovery_api::DRBDResource;
use serde::Serialize;
use serde_json::{Value, json};

use super::context::RequestContext;
use super::{Decision, Observed, Step};
use crate::vm;

/// What must be read live before an edit is written. The edited object need not be: its patch carries the resourceVersion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum Basis {
    /// Nothing. A stale read can only delay the edit.
    Caches,
    /// The request and both DRBDResources.
    Pair,
    /// Those, and the standby's VM, instance and node.
    PairAndStandby,
    /// Those, and the source's VM and instance.
    PairAndSourceVm,
    /// All that was observed.
    Everything,
}

impl Basis {
    /// The basis of a write that has both edits.
    fn and(self, other: Self) -> Self {
        match (self.min(other), self.max(other)) {
            (Self::PairAndStandby, Self::PairAndSourceVm) => Self::Everything,
            (_, wider) => wider,
        }
    }
}

impl Decision {
    /// A cluster's VM with the edits so far. None if it was not seen.
    pub(super) fn desired_vm<'a>(
        &'a self,
        ctx: &RequestContext<'a>,
        cluster: &str,
    ) -> Option<&'a Value> {
        let edited = self.steps.iter().find_map(|step| match step {
            Step::PatchVm {
                cluster: of,
                desired,
                ..
            } if of == cluster => Some(desired),
            _ => None,
        });
        edited.or(ctx.side(cluster).vm.present())
    }

    /// Edits a cluster's VM, if that was seen. Returns whether the edit changes anything.
    pub(super) fn edit_vm(
        &mut self,
        ctx: &RequestContext,
        cluster: &str,
        (purpose, basis): (&'static str, Basis),
        edit: impl FnOnce(&mut Value),
    ) -> bool {
        let Some(mut new) = self.desired_vm(ctx, cluster).cloned() else {
            return false;
        };
        edit(&mut new);
        self.set_vm(ctx, cluster, (purpose, basis), new)
    }

    /// The same for an edit that is made already. `new` must come from [`Self::desired_vm`].
    pub(super) fn set_vm(
        &mut self,
        ctx: &RequestContext,
        cluster: &str,
        (purpose, basis): (&'static str, Basis),
        new: Value,
    ) -> bool {
        if self.desired_vm(ctx, cluster).is_none_or(|old| *old == new) {
            return false;
        }
        for step in &mut self.steps {
            if let Step::PatchVm {
                cluster: of,
                purpose: purposes,
                desired,
                basis: so_far,
            } = step
                && of == cluster
            {
                *purposes = format!("{purposes} and {purpose}");
                (*desired, *so_far) = (new, so_far.and(basis));
                return true;
            }
        }
        self.steps.push(Step::PatchVm {
            cluster: cluster.into(),
            purpose: purpose.into(),
            desired: new,
            basis,
        });
        true
    }

    /// Edits the metadata and spec of a cluster's DRBDResource, if that was seen. Returns whether the edit changes anything.
    pub(super) fn edit_resource(
        &mut self,
        ctx: &RequestContext,
        cluster: &str,
        basis: Basis,
        edit: impl FnOnce(&mut DRBDResource),
    ) -> bool {
        for step in &mut self.steps {
            if let Step::PatchResource {
                cluster: of,
                desired,
                basis: so_far,
            } = step
                && of == cluster
            {
                let Some(new) = edited(desired, edit) else {
                    return false;
                };
                (*desired, *so_far) = (new, so_far.and(basis));
                return true;
            }
        }
        let live = ctx.side(cluster).resource.present();
        let Some(desired) = live.and_then(|live| edited(live, edit)) else {
            return false;
        };
        self.steps.push(Step::PatchResource {
            cluster: cluster.into(),
            desired,
            basis,
        });
        true
    }

    /// Whether a cluster's VM has been edited.
    pub(super) fn writes_vm(&self, cluster: &str) -> bool {
        let mut steps = self.steps.iter();
        steps.any(|step| matches!(step, Step::PatchVm { cluster: of, .. } if of == cluster))
    }

    /// Whether a cluster's DRBDResource has been edited.
    pub(super) fn writes_resource(&self, cluster: &str) -> bool {
        let mut steps = self.steps.iter();
        steps.any(|step| matches!(step, Step::PatchResource { cluster: of, .. } if of == cluster))
    }
}

/// The resource without its status, if the edit changes it.
fn edited(old: &DRBDResource, edit: impl FnOnce(&mut DRBDResource)) -> Option<Box<DRBDResource>> {
    let mut new = DRBDResource {
        metadata: old.metadata.clone(),
        spec: old.spec.clone(),
        status: None,
    };
    edit(&mut new);
    (new.metadata != old.metadata || new.spec != old.spec).then(|| Box::new(new))
}

impl Step {
    /// The merge patch from the observed VM or DRBDResource to the desired one. None if the step has no such object, or
    /// its edits cancel out.
    pub fn patch(&self, seen: &Observed) -> Option<Value> {
        match self {
            Self::PatchVm {
                cluster, desired, ..
            } => vm::patch(seen.sides.get(cluster)?.vm.present()?, desired),
            Self::PatchResource {
                cluster, desired, ..
            } => {
                let parts = |it: &DRBDResource| json!({"metadata": it.metadata, "spec": it.spec});
                let live = seen.sides.get(cluster)?.resource.present()?;
                vm::patch(&parts(live), &parts(desired))
            }
            _ => None,
        }
    }
}
