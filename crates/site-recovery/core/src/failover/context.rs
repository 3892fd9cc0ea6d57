//! The observed state together with the VMs that the failover covers.

use std::collections::BTreeMap;
use std::ops::Deref;

use farshore_common::words;
use farshore_site_recovery_api::failover_request::FailoverState;
use farshore_site_recovery_api::{ProtectionRequest, VmRef};

use super::observed::Observed;

/// A look at the world together with the failover's VMs. They are fixed when validation is over: a
/// VM that joins the group later was not looked at, and stays where it is; one whose request
/// vanished is still waited for.
pub struct FailoverContext<'a> {
    seen: &'a Observed,
    /// The same look, with the members that take no part.
    pub whole: &'a Observed,
    /// The VMs of this failover.
    pub vms: Vec<Member<'a>>,
}

/// One VM of a failover.
pub struct Member<'a> {
    /// The VM.
    pub vm: VmRef,
    /// Its ProtectionRequest; None when it is gone.
    pub request: Option<&'a ProtectionRequest>,
    /// Whether the group names it still. One that it does not name is carried to the end with the
    /// others once roles change; before that the failover turns back.
    pub in_group: bool,
}

impl<'a> FailoverContext<'a> {
    /// Finds the VMs of the failover in what was seen.
    pub fn new(seen: &'a Observed) -> Self {
        Self::within(seen, seen)
    }

    /// The same for a look that was narrowed to some members.
    pub(super) fn within(seen: &'a Observed, whole: &'a Observed) -> Self {
        use FailoverState::{Blocked, Pending, Validating};
        let stored = seen.request.status.as_ref();
        let fixed =
            stored.filter(|s| !matches!(s.state, None | Some(Pending | Validating | Blocked)));
        let member = |vm, found: Option<(&'a ProtectionRequest, bool)>| Member {
            vm,
            request: found.map(|(request, _)| request),
            in_group: found.is_some_and(|(_, in_group)| in_group),
        };
        let of_group = seen.members.iter().map(|m| (&**m, true));
        let vms = match fixed {
            None => of_group.map(|it| member(it.0.vm(), Some(it))).collect(),
            Some(stored) => {
                let all = seen.former.iter().map(|m| (&**m, false)).chain(of_group);
                let key = |m: &'a ProtectionRequest| (&m.spec.vm_namespace, &m.spec.vm_name);
                let requests = BTreeMap::from_iter(all.map(|it| (key(it.0), it)));
                Vec::from_iter(stored.vm_statuses.iter().map(|vm| {
                    let found = requests.get(&(&vm.vm_namespace, &vm.vm_name));
                    member(VmRef::new(&vm.vm_namespace, &vm.vm_name), found.copied())
                }))
            }
        };
        Self { seen, whole, vms }
    }

    /// What takes part, for a message: `the group`, or `VM shop/db01`.
    pub(super) fn subject(&self) -> String {
        if self.members.len() == self.whole.members.len() {
            return "the group".into();
        }
        format!("VM {}", words::list_by(&self.vms, |it| it.vm.to_string()))
    }

    /// The VMs whose role is not known to be on the target.
    pub fn on_source(&self) -> impl Iterator<Item = &Member<'a>> {
        let vms = self.vms.iter();
        vms.filter(move |m| !m.request.is_some_and(|r| self.flipped(r)))
    }
}

impl Deref for FailoverContext<'_> {
    type Target = Observed;

    fn deref(&self) -> &Observed {
        self.seen
    }
}
