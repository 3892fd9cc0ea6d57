//! The spec that restores a point, and the choice between Site Recovery's two kinds.

use farshore_common::points::Point;
use farshore_common::text::is_name;
use farshore_common::{meta, words};
use farshore_site_recovery_api::failover_request::plan::WHOLE;
use farshore_site_recovery_api::failover_request::{FailoverRequestSpec, FailoverType};
use farshore_site_recovery_api::restore_request::{
    CopyTarget, RestoreRequestSpec, reasons, refusal,
};
use farshore_site_recovery_api::{ProtectionRequest, VmRef};
use farshore_testudo_api::DisasterInstance;
use farshore_testudo_api::operation::DisasterOperationSpec;

use super::workload::{Group, RAMEN, Workload};

/// A restore, as the user has asked for it.
#[derive(Clone, Copy)]
pub struct Restore<'a> {
    pub point: &'a Point,
    /// Whether it needs both sites.
    pub planned: bool,
    /// Whether it overrides the checks of the target, and accepts a partial point.
    pub force: bool,
    pub skip_undo_point: bool,
    /// Whether production stays on the point's site, although it ran on the other.
    pub stay: bool,
    /// Only Site Recovery has this field and the following.
    pub reason: Option<&'a str>,
    /// Empty for the whole group.
    pub vms: &'a [VmRef],
    pub copy: Option<&'a CopyTarget>,
}

impl Restore<'_> {
    /// Whether an instance returns to the site that it ran on. The way back overwrites that site, so it needs the undo point.
    pub(crate) fn returns(self, instance: &DisasterInstance) -> bool {
        self.planned && !self.stay && !self.skip_undo_point && !instance.standby_locked()
    }
}

/// How a point is restored.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Way {
    /// Stops the workload, and replaces its data.
    Replace,
    /// Creates deleted VMs or a copy, and stops nothing.
    Create,
}

/// The request of a restore, of the kind that its engine has for it.
pub enum RestoreSpec {
    Failover(Box<FailoverRequestSpec>),
    NewVms(Box<RestoreRequestSpec>),
    Operation(Box<DisasterOperationSpec>),
}

/// What a restore turns out to be.
#[derive(Debug)]
pub struct Route {
    pub way: Way,
    /// They replace [`Restore::vms`].
    pub vms: Vec<VmRef>,
    /// Names the VMs of the point that are left out.
    pub warning: Option<String>,
}

impl Route {
    /// For exactly the VMs that were asked for.
    pub fn new(way: Way, asked: Restore) -> Self {
        Self {
            way,
            vms: asked.vms.to_vec(),
            warning: None,
        }
    }
}

/// Reads `NAMESPACE/NAME`.
pub fn parse_vm(text: &str) -> Result<VmRef, String> {
    match text.split_once('/') {
        Some((namespace, name)) if is_name(namespace) && is_name(name) => {
            Ok(VmRef::new(namespace, name))
        }
        _ => Err("expected NAMESPACE/NAME, such as shop/db01".into()),
    }
}

/// Reads `NAME` or `NAMESPACE/NAME`.
pub fn parse_copy(text: &str) -> Result<CopyTarget, String> {
    match parse_vm(text) {
        Ok(vm) => Ok(CopyTarget::new(&vm.name, Some(&vm.namespace))),
        Err(_) if is_name(text) => Ok(CopyTarget::new(text, None)),
        Err(_) => Err("expected NAME or NAMESPACE/NAME, such as db01-copy".into()),
    }
}

impl Workload {
    /// The engine's request, or the input for which it has none, and why.
    pub fn restore(
        &self,
        asked: Restore,
        way: Way,
    ) -> Result<RestoreSpec, (&'static str, &'static str)> {
        const WHOLE_INSTANCE: &str =
            "Testudo restores a whole instance. For a copy, test the point.";
        match self {
            Self::ProtectionGroup(group) if way == Way::Replace => Ok(RestoreSpec::Failover(
                Box::new(group.failover_request(asked)),
            )),
            Self::ProtectionGroup(group) => {
                Ok(RestoreSpec::NewVms(Box::new(group.restore_request(asked))))
            }
            Self::DisasterInstance(_) if asked.copy.is_some() => Err(("copy", WHOLE_INSTANCE)),
            Self::DisasterInstance(_) if !asked.vms.is_empty() => Err(("vms", WHOLE_INSTANCE)),
            Self::DisasterInstance(_) if asked.reason.is_some() => {
                Err(("reason", "A restore of Testudo takes no reason."))
            }
            Self::DisasterInstance(instance) => {
                Ok(RestoreSpec::Operation(Box::new(operation(instance, asked))))
            }
            Self::Application => Err(("kind", RAMEN)),
        }
    }
}

impl Group {
    /// The RestoreRequest whose dry run shows whether the VMs are gone. None if only that kind can do what was asked.
    pub fn probe(
        &self,
        asked: Restore,
        requests: &[&ProtectionRequest],
    ) -> Option<RestoreRequestSpec> {
        if asked.copy.is_some() || self.object.is_none() {
            return None;
        }
        let vms = self.scope(asked, requests);
        Some(self.restore_request(Restore { vms: &vms, ..asked }))
    }

    /// A whole group means its members. An empty list would also recreate a VM that was retired since the point.
    fn scope(&self, asked: Restore, requests: &[&ProtectionRequest]) -> Vec<VmRef> {
        if !asked.vms.is_empty() {
            return asked.vms.to_vec();
        }
        let members = requests.iter().filter(|it| self.has_member(it));
        members
            .map(|member| member.vm())
            .filter(|vm| self.may_have(&asked.point.name, vm))
            .collect()
    }

    /// `lines` answer [`Self::probe`] from live reads of both sites. The hub's objects, which may lag, decide only if there is no
    /// answer, or if it is that some of the VMs are gone and others are not.
    ///
    /// A probe that waits means [`Way::Create`]. If the VMs then turn out to have replicas, that request fails and changes nothing.
    pub fn route(
        &self,
        asked: Restore,
        requests: &[&ProtectionRequest],
        lines: &[String],
    ) -> Route {
        let mut vms = self.scope(asked, requests);
        let mut left_out = Vec::new();
        if refusal(lines) == Some(reasons::STILL_REPLICATED) {
            return Route::new(Way::Replace, asked);
        }
        let is_answered = lines.iter().any(|it| it == WHOLE);
        if refusal(lines) == Some(reasons::INVALID) || !is_answered {
            let exists = |vm: &VmRef| requests.iter().any(|it| it.vm() == *vm && !it.is_vm_gone());
            if !vms.iter().all(exists) || !self.orphaned.is_empty() {
                (left_out, vms) = vms.into_iter().partition(exists);
            } else if !is_answered {
                return Route::new(Way::Replace, asked);
            }
        }
        if !asked.vms.is_empty() || vms.is_empty() {
            return Route::new(Way::Create, asked);
        }
        if let Some(details) = self.details(&asked.point.name) {
            left_out.extend(
                details
                    .former_members
                    .iter()
                    .filter(|it| !vms.contains(it))
                    .cloned(),
            );
        }
        let warning = (!left_out.is_empty()).then(|| {
            let names = words::list_by(&left_out, ToString::to_string);
            format!("Only the deleted members are restored. VM {names} stays as it is, unless you select it in another restore.")
        });
        Route {
            way: Way::Create,
            vms,
            warning,
        }
    }

    fn restore_request(&self, asked: Restore) -> RestoreRequestSpec {
        let mut spec = RestoreRequestSpec::new(&self.name, &asked.point.name, &asked.point.site);
        spec.vms = asked.vms.to_vec();
        spec.copy = asked.copy.cloned();
        spec.unplanned = !asked.planned;
        spec.allow_new_state = asked.force;
        spec.skip_undo_point = asked.skip_undo_point;
        spec
    }

    fn failover_request(&self, asked: Restore) -> FailoverRequestSpec {
        let kind = if asked.planned {
            FailoverType::Planned
        } else {
            FailoverType::Unplanned
        };
        let mut spec = FailoverRequestSpec::new(&self.name, &asked.point.site, kind);
        spec.point = Some(asked.point.name.clone());
        spec.force = asked.force;
        spec.reason = asked.reason.map(String::from);
        // An unplanned restore has no site to return to.
        if asked.planned || asked.stay {
            spec.fail_back = Some(!asked.stay);
        }
        if !asked.vms.is_empty() {
            spec.vms = Some(asked.vms.to_vec());
        }
        spec.skip_undo_point = asked.skip_undo_point.then_some(true);
        spec
    }
}

fn operation(instance: &DisasterInstance, asked: Restore) -> DisasterOperationSpec {
    DisasterOperationSpec {
        force: !asked.planned,
        allow_incomplete_standby: asked.force,
        skip_final_sync: asked.skip_undo_point,
        fail_back: asked.returns(instance).then_some(true),
        ..DisasterOperationSpec::restore(meta::name(&instance.metadata), &asked.point.name)
    }
}
