//! Pods and VM instances that use a resource's PVCs: below DRBD, or above it beside the VM.

use std::fmt;

use farshore_common::kubevirt::Vmi;
use farshore_common::object::{self, Object};
use farshore_common::projection::Pod;
use farshore_common::{Cause, Problem};
use farshore_site_recovery_api::conditions::resource::{
    BACKING_READY, DEVICE_HELD, FRONTEND_IN_USE,
};
use farshore_site_recovery_api::names;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;

use super::{NewCondition, Observed, User, UserKind, local, previous, reasons, vm};

impl User {
    /// The uses by a pod.
    pub fn of_pod(pod: &Pod) -> Vec<Self> {
        let kind = match object::label(pod, "kubevirt.io") {
            "virt-launcher" | "hotplug-disk" => UserKind::KubeVirtPod,
            _ => UserKind::Pod,
        };
        let claims = pod
            .claims()
            .map(|(_, it)| (&*it.claim_name, it.read_only != Some(true)));
        Self::all(pod, kind, &pod.spec.node_name, claims)
    }

    /// The uses by a VirtualMachineInstance.
    pub fn of_instance(instance: &Value) -> Vec<Self> {
        let volumes = Vmi(instance).volumes();
        let claims = volumes.filter_map(|it| Some((it.claim()?, !it.is_read_only())));
        Self::all(
            instance,
            UserKind::Instance,
            Vmi(instance).node().unwrap_or_default(),
            claims,
        )
    }

    /// `claims` are the names of its PVCs, each with whether it may write.
    fn all<'a>(
        user: &dyn Object,
        kind: UserKind,
        node: &str,
        claims: impl Iterator<Item = (&'a str, bool)>,
    ) -> Vec<Self> {
        let of = |(claim, writes): (&str, bool)| Self {
            claim: claim.into(),
            kind,
            name: object::name(user).into(),
            node: Some(node).filter(|n| !n.is_empty()).map(Into::into),
            writes,
            terminating: object::is_deleted(user),
        };
        claims
            .filter(|_| !object::has_finished(user))
            .map(of)
            .collect()
    }

    pub(super) fn kind_name(&self) -> &'static str {
        match self.kind {
            UserKind::Instance => "VMI",
            UserKind::Pod | UserKind::KubeVirtPod => "Pod",
        }
    }
}

impl UserKind {
    /// Whether a user of this name is still there when this VM has stopped. KubeVirt's pods count through their instance.
    pub fn outlasts(self, name: &str, vm: &str) -> bool {
        self == Self::Pod || self == Self::Instance && name != vm
    }
}

impl fmt::Display for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind_name(), self.name)
    }
}

/// Name of the VM that a launcher pod runs. The label `vm.kubevirt.io/name` is the guest's host name, which can differ.
pub fn vm_of_launcher(pod: &ObjectMeta) -> Option<&str> {
    let mut owners = pod.owner_references.iter().flatten();
    let owner = owners.find(|o| o.kind == "VirtualMachineInstance");
    let annotated = || pod.annotations.as_ref()?.get("kubevirt.io/domain");
    owner
        .map(|o| &o.name)
        .or_else(annotated)
        .map(String::as_str)
}

/// The condition `FrontendInUse`. DRBD neither demotes nor takes down a device that is open.
pub(super) fn frontend_in_use(seen: &Observed) -> Option<NewCondition> {
    let Some(users) = &seen.users else {
        let before = previous(seen, FRONTEND_IN_USE)?;
        return Some(NewCondition::met(DEVICE_HELD, &before.message));
    };
    let spec = &seen.resource.spec;
    let user = users.iter().find(|user| {
        user.kind.outlasts(&user.name, &spec.vm_ref.name)
            && (spec.all_volumes()).any(|v| names::frontend_pvc(&v.pvc_name) == user.claim)
    })?;
    let cause = Cause::of(
        local(seen, user.kind_name(), &user.name),
        format!("uses PVC {}", user.claim),
    );
    let problem = Problem::new("A replicated disk is in use", cause).advise(format!("Stop {user}"));
    Some(NewCondition::met(DEVICE_HELD, problem))
}

/// The verdict on the data PVCs, if something can write to one without DRBD.
pub(super) fn bypass(seen: &Observed) -> Option<NewCondition> {
    let in_use = |message: String| NewCondition::unmet(reasons::VOLUME_IN_USE, message);
    if seen.users.is_none() {
        let before = previous(seen, BACKING_READY).filter(|c| c.reason == reasons::VOLUME_IN_USE);
        return before.map(|c| in_use(c.message.clone()));
    }
    let spec = &seen.resource.spec;
    let bypasses = |user: &&User| match user.kind {
        UserKind::Instance => user.name != spec.vm_ref.name || !seen.is_staged_source(),
        UserKind::Pod => true,
        UserKind::KubeVirtPod => false,
    };
    let users = spec.volumes.iter().flat_map(|v| seen.users_of(&v.pvc_name));
    let user = users.filter(|u| u.writes).find(bypasses)?;
    let cause = Cause::of(
        local(seen, user.kind_name(), &user.name),
        format!("uses PVC {} directly, bypassing DRBD", user.claim),
    );
    let problem = match seen.is_blank() {
        true => Problem::new(
            format!("A disk of VM {} cannot be replicated", vm(seen)),
            cause,
        )
        .advise("Stop it"),
        false => Problem::new(format!("The replicas of VM {} may differ", vm(seen)), cause)
            .advise("Stop it. If it has written to the PVC, unprotect the VM and protect it again"),
    };
    Some(in_use(problem.into()))
}
