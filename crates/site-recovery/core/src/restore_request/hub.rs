//! Gives each restored VM a ProtectionRequest and a group whose source is the point's site.
//!
//! A group has one source. So VMs whose siblings are on the other site get a group of their own: moving either half would
//! restart it at a time that its owner has not chosen.

use farshore_common::converge::Write;
use farshore_common::kind::Kind;
use farshore_common::meta;
use farshore_common::names::cut;
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::protection_group::{DesiredState, GroupMember};
use farshore_site_recovery_api::restore_request::{RESTORED_BY, RestorePhase};
use farshore_site_recovery_api::{ProtectionGroup, VmRef, names};
use serde_json::{Value, json};

use super::{Observed, leftovers, phase};
use crate::by_member::ByMember;
use crate::points::record::{self, Record};
use crate::protection::ONE_TIME;

farshore_common::kinds! {
    REQUEST = "siterecovery.trilio.io/v1alpha1" "ProtectionRequest" "protectionrequests";
    GROUP = "siterecovery.trilio.io/v1alpha1" "ProtectionGroup" "protectiongroups";
}

/// The changes of the hub's objects for some VMs.
pub struct Repair<'a> {
    seen: &'a Observed,
    /// Each VM with the name of its request.
    vms: Vec<(VmRef, String)>,
    /// The group that the VMs belong to, or belonged to.
    home: String,
    /// The group that takes those which cannot stay in theirs.
    pub group: String,
}

/// A name with a suffix that fits into a label.
fn suffixed(name: &str, suffix: &str) -> String {
    format!(
        "{}-{suffix}",
        cut(name, names::LABEL_LIMIT - 1 - suffix.len())
    )
}

fn request_name(seen: &Observed, vm: &VmRef) -> String {
    if let Some(left) = seen.protection(vm) {
        return meta::name(&left.metadata).into();
    }
    let recorded = seen.manifests(vm).and_then(|it| it.record.request.clone());
    let is_free = |name: &String| {
        seen.requests
            .iter()
            .all(|it| meta::name(&it.metadata) != name)
    };
    recorded
        .filter(is_free)
        .unwrap_or_else(|| suffixed(&vm.name, &names::hash8(&seen.identity, vm)))
}

fn is_member(member: &GroupMember, (vm, request): &(VmRef, String)) -> bool {
    member.vm_ref.as_ref() == Some(vm) || member.protection_request_ref.as_ref() == Some(request)
}

impl<'a> Repair<'a> {
    /// For these VMs of the point.
    pub fn new(seen: &'a Observed, vms: &[VmRef]) -> Self {
        let vms = vms
            .iter()
            .map(|vm| (vm.clone(), request_name(seen, vm)))
            .collect();
        let home = seen.request.spec.protection_group_ref.name.clone();
        let mut repair = Self {
            seen,
            vms,
            group: home.clone(),
            home,
        };
        if let Some(present) = repair.present_groups().first() {
            repair.home = meta::name(&present.metadata).into();
        }
        let unique = suffixed(
            &repair.home,
            &names::test_mark(meta::uid(&seen.request.metadata)),
        );
        let mut names = [repair.home.clone(), suffixed(&repair.home, "restored")].into_iter();
        repair.group = names
            .find(|it| repair.named(it).is_none_or(|it| repair.fits(it)))
            .unwrap_or(unique);
        repair
    }

    /// The repair that comes before the first VM is created. Afterwards the requests and groups are their owners' again.
    pub fn due(seen: &'a Observed) -> Option<Self> {
        let all = &seen.request.status.as_ref()?.vms;
        let has_begun = all.iter().any(|it| {
            it.finished >= Some(RestorePhase::Restoring) || seen.created(&it.vm).is_some()
        });
        if has_begun
            || seen.request.spec.copy.is_some()
            || phase(&seen.request) != RestorePhase::Restoring
        {
            return None;
        }
        Some(Self::new(
            seen,
            &Vec::from_iter(all.iter().map(|it| it.vm.clone())),
        ))
    }

    /// The names of the groups that it may change.
    pub fn groups(&self) -> Vec<String> {
        let present = self
            .present_groups()
            .into_iter()
            .map(|it| meta::name(&it.metadata).to_owned());
        present
            .filter(|it| *it != self.group)
            .chain([self.group.clone()])
            .collect()
    }

    fn named(&self, name: &str) -> Option<&'a ProtectionGroup> {
        self.seen
            .groups
            .iter()
            .find(|it| meta::name(&it.metadata) == name)
    }

    fn is_restored(&self, member: &GroupMember) -> bool {
        self.vms.iter().any(|it| is_member(member, it))
    }

    fn present_groups(&self) -> Vec<&'a ProtectionGroup> {
        let all = self
            .seen
            .groups
            .iter()
            .filter(|it| it.metadata.deletion_timestamp.is_none());
        all.filter(|it| {
            it.spec
                .members
                .iter()
                .any(|member| self.is_restored(member))
        })
        .collect()
    }

    /// Whether all its other members are on the point's site.
    fn fits(&self, group: &ProtectionGroup) -> bool {
        let requests = ByMember::new(&self.seen.requests);
        let others = group.spec.members.iter().filter(|it| !self.is_restored(it));
        group.metadata.deletion_timestamp.is_none()
            && others
                .filter_map(|it| requests.get(it))
                .all(|it| it.spec.source_cluster == self.seen.site())
    }

    fn namespace(&self) -> &str {
        meta::namespace(&self.seen.request.metadata)
    }

    /// The writes that are still due. Admission accepts them only in this order.
    pub fn writes(&self) -> Vec<Write> {
        let set_members = |group: &ProtectionGroup, members: Vec<GroupMember>| {
            Write::patch(
                GROUP,
                &json!({"metadata": group.metadata}),
                json!({"spec": {"members": members}}),
            )
        };
        let (staying, leaving): (Vec<&ProtectionGroup>, Vec<&ProtectionGroup>) = self
            .present_groups()
            .into_iter()
            .partition(|it| self.fits(it));
        let mut writes = Vec::new();
        for &group in &leaving {
            writes.push(set_members(
                group,
                group
                    .spec
                    .members
                    .iter()
                    .filter(|it| !self.is_restored(it))
                    .cloned()
                    .collect(),
            ));
        }
        writes.extend(
            self.vms
                .iter()
                .filter_map(|(vm, name)| self.request(vm, name)),
        );
        let entry = |groups: &[&ProtectionGroup], vm: &(VmRef, String)| {
            groups
                .iter()
                .flat_map(|it| &it.spec.members)
                .find(|it| is_member(it, vm))
                .cloned()
        };
        let joining = Vec::from_iter(
            self.vms
                .iter()
                .filter(|vm| entry(&staying, vm).is_none())
                .map(|vm| {
                    entry(&leaving, vm).unwrap_or_else(|| GroupMember {
                        protection_request_ref: Some(vm.1.clone()),
                        ..GroupMember::default()
                    })
                }),
        );
        match self.named(&self.group) {
            _ if joining.is_empty() => {}
            Some(group) => writes.push(set_members(
                group,
                [group.spec.members.clone(), joining].concat(),
            )),
            None => {
                let mut spec = json!({"members": joining});
                if let Some(points) = self.point_settings() {
                    spec["recoveryPoints"] = points;
                }
                let metadata = json!({"namespace": self.namespace(), "name": self.group});
                writes.push(Write::Create(
                    GROUP,
                    GROUP.manifest(json!({"metadata": metadata, "spec": spec})),
                ));
            }
        }
        writes
    }

    fn point_settings(&self) -> Option<Value> {
        if let Some(home) = self.named(&self.home) {
            return home.spec.recovery_points.as_ref().map(|it| json!(it));
        }
        let point = record::read::<Record>(&self.seen.point.present()?.config_map)?;
        point.group_copy["spec"].get("recoveryPoints").cloned()
    }

    fn request(&self, vm: &VmRef, name: &str) -> Option<Write> {
        let uid = meta::uid(&self.seen.request.metadata);
        let mut fields = json!({"metadata": {"annotations": {RESTORED_BY: uid}}, "spec": {"sourceCluster": self.seen.site()}});
        if let Some(left) = self.seen.protection(vm) {
            // These choices were made for the earlier replicas.
            for key in ONE_TIME.into_iter().chain([
                annotations::REUSE_STANDBY,
                annotations::FORCE_PRIMARY,
                annotations::CONSISTENT_ONLY,
                farshore_site_recovery_api::witness::TERM,
            ]) {
                fields["metadata"]["annotations"][key] = Value::Null;
            }
            if leftovers::may_reuse_standby(self.seen, vm) {
                fields["metadata"]["annotations"][annotations::REUSE_STANDBY] = json!("true");
            }
            let is_due = meta::annotation(&left.metadata, RESTORED_BY) != uid
                || left.spec.source_cluster != self.seen.site();
            return is_due
                .then(|| Write::patch(REQUEST, &json!({"metadata": left.metadata}), fields));
        }
        let copy = &self.seen.manifests(vm)?.record.request_copy;
        for field in [
            "copyDependencies",
            "copyNetworking",
            "replicationPolicyRef",
            "syncMode",
        ] {
            if let Some(value) = copy["spec"].get(field) {
                fields["spec"][field] = value.clone();
            }
        }
        (fields["spec"]["vmNamespace"], fields["spec"]["vmName"]) =
            (json!(vm.namespace), json!(vm.name));
        (fields["metadata"]["namespace"], fields["metadata"]["name"]) =
            (json!(self.namespace()), json!(name));
        fields["metadata"]["labels"] = copy["labels"].clone();
        Some(Write::Create(REQUEST, REQUEST.manifest(fields)))
    }

    /// What the user has to know about the group.
    pub(super) fn warnings(&self) -> Vec<String> {
        let (home, group, namespace, peer) = (
            &self.home,
            &self.group,
            self.namespace(),
            self.seen.other_site(),
        );
        let mut all = Vec::new();
        if home != group
            && self
                .named(home)
                .is_some_and(|it| it.metadata.deletion_timestamp.is_none())
        {
            all.push(format!(
                "The other members of ProtectionGroup {home} are on {peer}, so the restored VMs join {group}. To reunite them, fail {group} over when it is protected, delete it, and add its members to {home}. Run: kubectl dr failover pg/{group} -n {namespace}"
            ));
        }
        match self.named(group) {
            None => {
                let points = if self.point_settings().is_some() {
                    ""
                } else {
                    ", and takes no recovery points"
                };
                all.push(format!(
                    "The new ProtectionGroup {group} has no hooks and the default SLA{points}."
                ));
            }
            Some(found) if found.spec.desired_state == DesiredState::Stopped => {
                all.push(format!("ProtectionGroup {group} is stopped, so the restored VMs stay off until you start it."));
            }
            Some(_) => {}
        }
        all
    }
}
