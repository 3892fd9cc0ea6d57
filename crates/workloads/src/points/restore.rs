//! The request that restores a point, and the choice between Site Recovery's two kinds.

use farshore_common::points::Point;
use farshore_common::text::is_name;
use farshore_common::{meta, words};
use farshore_site_recovery_api::failover_request::FailoverType;
use farshore_site_recovery_api::failover_request::plan::WHOLE;
use farshore_site_recovery_api::restore_request::{
    CopyTarget, RestoreRequestSpec, reasons, refusal,
};
use farshore_site_recovery_api::{
    FailoverRequest, ProtectionRequest, RestoreRequest, VmRef, restore,
};
use farshore_testudo_api::points::restore_spec;
use farshore_testudo_api::{DisasterInstance, DisasterOperation};
use serde_json::{Value, json};

use super::workload::{Group, RAMEN, Workload, manifest};
use crate::board::operations::CHANGE_CAUSE;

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
    /// The manifest of the engine's request, or why the engine has no such request. `metadata` names it.
    pub fn restore(
        &self,
        asked: Restore,
        way: Way,
        metadata: Value,
    ) -> Result<Value, &'static str> {
        match (self, way) {
            (Self::ProtectionGroup(own), Way::Replace) => Ok(own.failover_request(asked, metadata)),
            (Self::ProtectionGroup(own), Way::Create) => Ok(own.restore_request(asked, metadata)),
            (Self::DisasterInstance(own), Way::Replace)
                if asked.vms.is_empty() && asked.copy.is_none() =>
            {
                operation(own, asked, metadata)
            }
            (Self::DisasterInstance(_), _) => {
                Err("Testudo restores a whole instance. For a copy, test the point.")
            }
            (Self::Application, _) => Err(RAMEN),
        }
    }
}

impl Group {
    /// The RestoreRequest whose dry run shows whether the VMs are gone. None if only that kind can do what was asked.
    pub fn probe(&self, asked: Restore, requests: &[ProtectionRequest]) -> Option<Value> {
        if asked.copy.is_some() || self.object.is_none() {
            return None;
        }
        let vms = self.scope(asked, requests);
        Some(self.restore_request(
            Restore { vms: &vms, ..asked },
            json!({ "generateName": "preview-" }),
        ))
    }

    /// A whole group means its members. An empty list would also recreate a VM that was retired since the point.
    fn scope(&self, asked: Restore, requests: &[ProtectionRequest]) -> Vec<VmRef> {
        if !asked.vms.is_empty() {
            return asked.vms.to_vec();
        }
        let members = requests.iter().filter(|it| self.has_member(it));
        members
            .map(ProtectionRequest::vm)
            .filter(|vm| self.may_have(&asked.point.name, vm))
            .collect()
    }

    /// `lines` answer [`Self::probe`] from live reads of both sites. The hub's objects, which may lag, decide only if there is no
    /// answer, or if it is that some of the VMs are gone and others are not.
    ///
    /// A probe that waits means [`Way::Create`]. If the VMs then turn out to have replicas, that request fails and changes nothing.
    pub fn route(&self, asked: Restore, requests: &[ProtectionRequest], lines: &[String]) -> Route {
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

    fn restore_request(&self, asked: Restore, mut metadata: Value) -> Value {
        let mut spec = RestoreRequestSpec::new(&self.name, &asked.point.name, &asked.point.site);
        spec.vms = asked.vms.to_vec();
        spec.copy = asked.copy.cloned();
        spec.unplanned = !asked.planned;
        spec.allow_new_state = asked.force;
        spec.skip_undo_point = asked.skip_undo_point;
        if let Some(reason) = asked.reason {
            metadata["annotations"][CHANGE_CAUSE] = json!(reason);
        }
        manifest::<RestoreRequest>(&self.namespace, metadata, json!(spec))
    }

    fn failover_request(&self, asked: Restore, mut metadata: Value) -> Value {
        let kind = match asked.planned {
            true => FailoverType::Planned,
            false => FailoverType::Unplanned,
        };
        let mut spec = json!({
            "protectionGroupRef": { "name": self.name }, "targetCluster": asked.point.site, "failoverType": kind,
            "force": asked.force, "reason": asked.reason, "point": asked.point.name,
        });
        // An unplanned restore has no site to return to.
        if asked.planned || asked.stay {
            spec["failBack"] = json!(!asked.stay);
        }
        // The annotations repeat the fields. A zone's manager is upgraded after its CRDs, and must never take this for a failover.
        let annotations = &mut metadata["annotations"];
        annotations[restore::POINT] = json!(asked.point.name);
        if !asked.vms.is_empty() {
            spec["vms"] = json!(asked.vms);
            let vms = Vec::from_iter(asked.vms.iter().map(ToString::to_string));
            annotations[restore::RESTORE_VMS] = json!(vms.join(","));
        }
        if asked.skip_undo_point {
            spec["skipUndoPoint"] = json!(true);
            annotations[restore::SKIP_UNDO_POINT] = json!("true");
        }
        manifest::<FailoverRequest>(&self.namespace, metadata, spec)
    }
}

fn operation(
    instance: &DisasterInstance,
    asked: Restore,
    metadata: Value,
) -> Result<Value, &'static str> {
    if asked.reason.is_some() {
        return Err("A restore of Testudo takes no reason.");
    }
    let (namespace, name) = meta::namespace_and_name(&instance.metadata);
    let mut spec = restore_spec(name, &asked.point.name);
    spec["force"] = json!(!asked.planned);
    if asked.force {
        spec["allowIncompleteStandby"] = true.into();
    }
    if asked.skip_undo_point {
        spec["skipFinalSync"] = true.into();
    }
    if asked.returns(instance) {
        spec["failBack"] = true.into();
    }
    Ok(manifest::<DisasterOperation>(namespace, metadata, spec))
}
