//! Finds the ProtectionRequest that a member names: by its own name, or by that of its VM.

use std::borrow::Borrow;
use std::collections::BTreeMap;

use farshore_common::meta;
use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::protection_group::GroupMember;

pub(crate) struct ByMember<'a, R> {
    by_name: BTreeMap<&'a str, &'a R>,
    by_vm: BTreeMap<(&'a str, &'a str), &'a R>,
}

impl<'a, R: Borrow<ProtectionRequest>> ByMember<'a, R> {
    /// Of several requests for one VM, the first counts.
    pub fn new(requests: &'a [R]) -> Self {
        let all = || requests.iter().rev().map(|r| (r.borrow(), r));
        let vm = |r: &'a ProtectionRequest| (&*r.spec.vm_namespace, &*r.spec.vm_name);
        Self {
            by_name: all().map(|(r, it)| (meta::name(&r.metadata), it)).collect(),
            by_vm: all().map(|(r, it)| (vm(r), it)).collect(),
        }
    }

    pub fn get(&self, member: &'a GroupMember) -> Option<&'a R> {
        let found = match (&member.protection_request_ref, &member.vm_ref) {
            (Some(name), _) => self.by_name.get(name.as_str()),
            (None, Some(vm)) => self.by_vm.get(&(&*vm.namespace, &*vm.name)),
            (None, None) => None,
        };
        found.copied()
    }
}

/// A member as it stands in the spec, for messages.
pub(crate) fn title(member: &GroupMember) -> String {
    match (&member.protection_request_ref, &member.vm_ref) {
        (Some(name), _) => format!("ProtectionRequest {name}"),
        (None, Some(vm)) => format!("VirtualMachine {vm}"),
        (None, None) => "a member without a name".into(),
    }
}
