//! Which disks a restore replaces, and which VMs it leaves out.

use farshore_common::text::shell;
use farshore_common::words;
use farshore_site_recovery_api::{DRBDResource, VmRef, restore};

use super::observed::Observed;
use crate::drbd::restore::{Disk, is_half_restored};
use crate::points::contents::{Contents, Match, RESTORE_FROM};

/// A request and its point.
pub(super) struct Scope<'a> {
    seen: &'a Observed,
    point: &'a Contents,
    name: &'a str,
    /// Empty for all members.
    selected: Vec<VmRef>,
    force: bool,
}

impl<'a> Scope<'a> {
    /// Fails with a clause if the request selects a VM that it cannot restore.
    pub fn new(seen: &'a Observed, point: &'a Contents) -> Result<Self, String> {
        let scope = Self {
            seen,
            point,
            name: seen.request.point().unwrap_or_default(),
            selected: seen.request.restored_vms()?,
            force: seen.request.spec.force,
        };
        for vm in &scope.selected {
            if !point.vms.contains_key(vm) {
                return Err(format!("it does not have VM {vm}"));
            }
            if !scope.is_member(vm) {
                return Err(format!(
                    "VM {vm} is no longer a member of the group. Make it one again, or restore a copy. Run: {} --as NAME",
                    scope.command(vm)
                ));
            }
        }
        Ok(scope)
    }

    /// The same request with or without `force`.
    pub fn with_force(self, force: bool) -> Self {
        Self { force, ..self }
    }

    fn is_member(&self, vm: &VmRef) -> bool {
        let mut members = self.seen.members.iter().map(|it| &it.spec);
        members.any(|it| it.vm_name == vm.name && it.vm_namespace == vm.namespace)
    }

    fn is_selected(&self, vm: &VmRef) -> bool {
        self.selected.is_empty() || self.selected.contains(vm)
    }

    /// Whether a member goes back to the point.
    pub fn restores(&self, vm: &VmRef) -> bool {
        self.is_selected(vm) && self.point.vms.contains_key(vm)
    }

    /// Whether the point lacks a VM that was a member at its time.
    fn is_partial(&self) -> bool {
        let group = self.seen.group.as_ref();
        let listed = group.and_then(|it| restore::find(it, self.name, None).ok());
        listed.is_none_or(|it| it.partial)
    }

    fn command(&self, vm: &VmRef) -> String {
        let (group, point) = (shell(self.seen.group_name()), shell(self.name));
        format!("kubectl dr restore {group} --point {point} --vm {vm}")
    }

    /// The disks of a member that are replaced, or why the request fails.
    pub fn disks(&self, resource: &DRBDResource) -> Result<Vec<Disk>, String> {
        let vm = resource.vm();
        if self.restores(&vm) {
            let node = resource.spec.node_name.as_deref();
            let restorable = self.point.restorable(&vm, node);
            restorable.map_err(|obstacle| obstacle.to_string())?;
            return self.matching_disks(resource);
        }
        if is_half_restored(resource) {
            return Err(format!(
                "VM {vm} would keep its present data, which is half restored"
            ));
        }
        if self.is_selected(&vm) && self.is_partial() && !self.force {
            return Err(format!(
                "it is partial, and lacks VM {vm}. That VM keeps its present data if you select the others (--vm), or with force: true"
            ));
        }
        Ok(Vec::new())
    }

    fn matching_disks(&self, resource: &DRBDResource) -> Result<Vec<Disk>, String> {
        let (point, point_name, force) = (self.point, self.name, self.force);
        let (vm, mut all) = (resource.vm(), Vec::new());
        if !force && let Some(removed) = point.removed(resource).first() {
            return Err(format!(
                "VM {vm} no longer has the disk {removed}. Add a disk of that name. With force: true, the other disks are restored"
            ));
        }
        let may_keep_data = force && !is_half_restored(resource);
        for volume in resource.spec.all_volumes() {
            let (name, claim) = (&volume.name, &volume.pvc_name);
            let consent = format!(
                "To overwrite it, annotate that PVC on {} with {RESTORE_FROM}={point_name}",
                resource.spec.cluster
            );
            match point.find(point_name, &vm, volume) {
                Match::Added | Match::Replaced if may_keep_data => {}
                Match::Replaced => {
                    return Err(format!(
                        "the disk {name} of VM {vm} is now on PVC {claim}, which is not the claim that it had then. {consent}. With force: true, it keeps its present data, unless that is half restored"
                    ));
                }
                Match::Unknown => {
                    return Err(format!(
                        "PVC {claim} of VM {vm} is newer than the point, and {} cannot confirm that it holds the same disk. {consent}",
                        resource.spec.peer_cluster
                    ));
                }
                Match::Added => {
                    return Err(format!(
                        "it lacks the disk {name} of VM {vm}. With force: true, what it lacks keeps its present data, unless that is half restored"
                    ));
                }
                Match::Same(disk) if disk.volume.size_bytes > volume.size_bytes => {
                    return Err(format!(
                        "the disk {name} of VM {vm} is now smaller. Enlarge it to {}",
                        words::bytes(disk.volume.size_bytes)
                    ));
                }
                Match::Same(disk) if disk.volume.volume_mode != volume.volume_mode => {
                    return Err(format!(
                        "the disk {name} of VM {vm} had volumeMode {}. Give it a PVC of that mode",
                        disk.volume.volume_mode
                    ));
                }
                Match::Same(disk) => all.push(Disk::new(resource, volume, &disk.volume)),
            }
        }
        Ok(all)
    }

    /// Sentences that name the VMs which are not restored. Each begins with a space.
    pub fn left_out(&self) -> String {
        let members = self.seen.members.iter().map(|it| it.vm());
        let kept = members.filter(|vm| !self.restores(vm));
        let (later, others): (Vec<_>, Vec<_>) = kept.partition(|vm| self.is_selected(vm));
        let mut text = String::new();
        for (vms, why) in [(later, "not in the point"), (others, "not selected")] {
            if !vms.is_empty() {
                let vms = words::list_by(&vms, VmRef::to_string);
                text += &format!(" VMs that are {why} keep their present data: {vms}.");
            }
        }
        let in_point = self.point.vms.keys();
        let former =
            Vec::from_iter(in_point.filter(|vm| self.is_selected(vm) && !self.is_member(vm)));
        if let Some(first) = former.first() {
            text += &format!(
                " VMs of the point that are no longer members are not restored: {}. You can bring each back. Run: {}",
                words::list_by(&former, ToString::to_string),
                self.command(first)
            );
        }
        text
    }
}
