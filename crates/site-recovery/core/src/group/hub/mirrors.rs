//! The mirrors of a group and the record of its replication health.

use std::collections::BTreeMap;

use farshore_common::{Seen, meta};
use farshore_site_recovery_api::meta::{annotations, labels};
use farshore_site_recovery_api::protection_group::{
    DesiredState, GroupMember, ProtectionGroupSpec,
};
use farshore_site_recovery_api::recovery_points::REQUEST;
use farshore_site_recovery_api::replication_group_status::ReplicationGroupStatusSpec;
use farshore_site_recovery_api::zone_settings::annotations::HUB_COPY;
use farshore_site_recovery_api::{
    LocalRef, ProtectionGroup, ProtectionRequest, ReplicationGroupStatus, VmRef, names,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Value, json};

use super::adoption::GROUP_UID;
use super::members::{Division, Member, lock_holder};
use super::{Hub, Step};
use crate::activity::FAILOVER;
use crate::hub_copy::OpenRestore;
use crate::points::request;
use crate::{hub_copy, refs, vm};

/// Seconds between polls of a group's replication.
const POLLING_SECONDS: i32 = 15;

/// A member as a mirror lists it.
pub(super) fn member(member: &Member) -> Option<GroupMember> {
    Some(GroupMember {
        protection_request_ref: None,
        vm_ref: Some(member.request?.vm()),
        start_order: member.spec.start_order,
        start_delay_seconds: member.spec.start_delay_seconds,
    })
}

impl<'a> Hub<'a> {
    /// Brings one mirror in step.
    pub(super) fn mirror(
        &mut self,
        cluster: &str,
        members: &[GroupMember],
        active: Option<&str>,
        division: Option<&Division>,
    ) {
        let free = self.lock.is_none();
        let members_follow = active.is_some() && self.members_follow();
        let mut stopped = Vec::new();
        let due = match active {
            Some(active) if active == cluster => Some(self.seen.group.spec.desired_state),
            Some(_) => Some(DesiredState::Stopped),
            None => division.filter(|_| free).map(|division| {
                let vms = members.iter().filter_map(|m| m.vm_ref.clone());
                stopped.extend(vms.filter(|vm| division.get(vm).is_none_or(|on| on != cluster)));
                if stopped.len() < members.len() {
                    return self.seen.group.spec.desired_state;
                }
                stopped.clear();
                DesiredState::Stopped
            }),
        };
        match self.seen.mirrors.get(cluster) {
            // An empty group cannot be written; without members there is nothing to run either.
            Some(Seen::Present(_)) if members.is_empty() && free => {
                self.decision.steps.push(Step::DeleteMirror {
                    cluster: cluster.into(),
                });
            }
            Some(Seen::Absent) if !members.is_empty() => {
                // Once a failover has begun, only a mirror that says `stopped` is made: on the active side
                // too once the roles move, where the failover then starts it.
                let made = match due {
                    Some(DesiredState::Running) if !members_follow => {
                        self.roles_move().then_some(DesiredState::Stopped)
                    }
                    due => due,
                };
                if let Some(state) = made {
                    let mirror = Box::new(self.new_mirror(cluster, members, state, &stopped));
                    self.decision.steps.push(Step::CreateMirror {
                        cluster: cluster.into(),
                        mirror,
                    });
                }
            }
            Some(Seen::Present(live)) if !members.is_empty() => {
                let state = due.filter(|_| free).map(|due| (due, stopped.as_slice()));
                if let Some(patch) =
                    self.mirror_patch(cluster, live, members, state, members_follow)
                {
                    self.decision.steps.push(Step::PatchMirror {
                        cluster: cluster.into(),
                        patch,
                    });
                }
            }
            _ => {}
        }
    }

    /// Whether the failover that holds the lock is past the role flip.
    fn roles_move(&self) -> bool {
        let holder = self.lock.as_ref().map(|it| it.holder.as_str());
        let mut failovers = self.seen.failovers.iter();
        failovers
            .find(|f| f.metadata.name.as_deref() == holder)
            .and_then(|f| f.status.as_ref()?.state)
            .is_some_and(|s| s.is_past_flip())
    }

    fn mirror_spec(
        &self,
        members: &[GroupMember],
        state: DesiredState,
        stopped: &[VmRef],
    ) -> ProtectionGroupSpec {
        let spec = &self.seen.group.spec;
        ProtectionGroupSpec {
            desired_state: state,
            stopped_vms: stopped.to_vec(),
            sla: spec.sla.clone(),
            members: members.to_vec(),
            // The hub alone runs hooks.
            hooks: None,
            failover: spec.failover.clone(),
            // The sites get these in the hub's copy.
            recovery_points: None,
            rule: None,
            witness: None,
            node_failover: None,
        }
    }

    fn zone_name(&self) -> &'a str {
        let zone = self.seen.zone.as_ref();
        zone.map_or("", |z| meta::name(&z.metadata))
    }

    fn new_mirror(
        &self,
        cluster: &str,
        members: &[GroupMember],
        state: DesiredState,
        stopped: &[VmRef],
    ) -> ProtectionGroup {
        let mut mirror = ProtectionGroup::new(self.name, self.mirror_spec(members, state, stopped));
        mirror.metadata.namespace = Some(names::zone_namespace(self.zone_name()));
        mirror.metadata.labels = Some(BTreeMap::from([
            (labels::MIRROR.into(), "true".into()),
            (labels::ZONE.into(), self.zone_name().into()),
            (labels::PROTECTION_GROUP.into(), self.name.into()),
        ]));
        let group = &self.seen.group;

        let notes = [
            (annotations::ROLE_EPOCH, self.stamp()),
            (FAILOVER, self.locked_by()),
            (GROUP_UID, self.seen.group.metadata.uid.clone()),
            (HUB_COPY, self.with_restore(hub_copy::of_group(group))),
        ];
        let status = &self.decision.status;
        let request = request::ANNOTATIONS.map(|key| match &status.requested_point {
            Some(it) if !it.has_ended() && key == REQUEST => {
                (key, Some(request::name_on(cluster, status, &it.name)))
            }
            Some(it) if !it.has_ended() => (
                key,
                meta::entry(&group.metadata.annotations, key).map(String::from),
            ),
            _ => (key, None),
        });
        let notes = notes
            .into_iter()
            .chain(request)
            .filter_map(|(key, value)| Some((key.into(), value?)));
        mirror.metadata.annotations = Some(notes.collect());
        mirror
    }

    /// Adds the restore that holds the lock to the group's copy. One that has left the group stopped stays there.
    fn with_restore(&self, copy: Option<String>) -> Option<String> {
        let seen = self.seen;
        let mut restore = lock_holder(seen.lease.as_ref(), &seen.failovers, self.now)
            .and_then(OpenRestore::from_request);
        if restore.is_none()
            && meta::annotation(&seen.group.metadata, annotations::INTERRUPTED) == "restore"
        {
            restore = seen
                .mirrors
                .values()
                .filter_map(Seen::present)
                .find_map(OpenRestore::from_mirror);
        }
        restore.map(|it| it.add_to(copy.as_deref())).or(copy)
    }

    /// What the mirrors are written for: see [`annotations::ROLE_EPOCH`].
    fn stamp(&self) -> Option<String> {
        let epoch = |r: &ProtectionRequest| {
            let epoch = r.status.as_ref()?.role_epoch?;
            Some((epoch, r.metadata.uid.clone()?))
        };
        let (epoch, uid) = self.seen.requests.iter().filter_map(|r| epoch(r)).max()?;
        Some(format!("{uid}:{epoch}"))
    }

    /// A cluster whose mirror was written for later roles than this hub knows of.
    pub(super) fn overtaken_by(&self) -> Option<&'a str> {
        let is_later = |mirror: &ProtectionGroup| {
            let notes = mirror.metadata.annotations.as_ref()?;
            let (uid, epoch) = notes.get(annotations::ROLE_EPOCH)?.split_once(':')?;
            let mut all = self.seen.requests.iter();
            let request = all.find(|r| r.metadata.uid.as_deref() == Some(uid))?;
            let known = request.status.as_ref()?.role_epoch?;
            Some(epoch.parse::<i64>().ok()? > known)
        };
        let mut all = self.seen.mirrors.iter();
        let later = all.find(|(_, mirror)| mirror.present().and_then(is_later) == Some(true));
        later.map(|(cluster, _)| cluster.as_str())
    }

    /// What differs between a mirror and what it shall be; `state` only where it may be touched. Unless
    /// `members_follow`, no member joins, for it would be started or stopped by the state that stands there,
    /// and none leaves, for it would be left down on both sides.
    fn mirror_patch(
        &self,
        cluster: &str,
        live: &ProtectionGroup,
        members: &[GroupMember],
        state: Option<(DesiredState, &[VmRef])>,
        members_follow: bool,
    ) -> Option<Value> {
        let wanted = match state {
            Some((state, stopped)) => self.new_mirror(cluster, members, state, stopped),
            None => {
                let by_vm = BTreeMap::from_iter(members.iter().rev().map(|m| (&m.vm_ref, m)));
                let now = |old: &GroupMember| by_vm.get(&old.vm_ref).map_or(old, |m| m).clone();
                let stay: Vec<GroupMember> = live.spec.members.iter().map(now).collect();
                let listed = if members_follow { members } else { &stay };
                let mut same = self.new_mirror(
                    cluster,
                    listed,
                    live.spec.desired_state,
                    &live.spec.stopped_vms,
                );
                let notes = same.metadata.annotations.get_or_insert_default();
                notes.remove(annotations::ROLE_EPOCH);
                same
            }
        };
        type Marks = BTreeMap<String, String>;
        let part = |g: &ProtectionGroup, (labels, notes): (Marks, Marks)| {
            json!({
                "metadata": {"labels": labels, "annotations": notes, "resourceVersion": live.metadata.resource_version},
                // The members of a large group take megabytes as JSON.
                "spec": (live.spec != wanted.spec).then_some(&g.spec),
            })
        };
        let marks = |g: &ProtectionGroup| {
            let (labels, notes) = (g.metadata.labels.clone(), g.metadata.annotations.clone());
            (labels.unwrap_or_default(), notes.unwrap_or_default())
        };
        let (old, mut new) = (marks(live), marks(live));
        let (labels, notes) = marks(&wanted);
        new.0.extend(labels);
        new.1.remove(FAILOVER);
        new.1.remove(HUB_COPY);
        new.1
            .retain(|key, _| !request::ANNOTATIONS.contains(&key.as_str()));
        new.1.extend(notes);
        vm::patch(&part(live, old), &part(&wanted, new))
    }

    pub(super) fn replication_status(&mut self) {
        let objective = self.seen.group.spec.sla.rpo_target_seconds;
        match &self.seen.replication {
            None => {
                let mut status = ReplicationGroupStatus::new(
                    &names::replication_status(self.name),
                    ReplicationGroupStatusSpec {
                        protection_group_ref: LocalRef {
                            name: self.name.into(),
                        },
                        polling_interval_seconds: POLLING_SECONDS,
                        rpo_objective_seconds: objective,
                        at_risk_percent: 80,
                    },
                );
                status.metadata = ObjectMeta {
                    namespace: self.seen.group.metadata.namespace.clone(),
                    labels: Some(BTreeMap::from([
                        (labels::ZONE.into(), self.zone_name().into()),
                        (labels::PROTECTION_GROUP.into(), self.name.into()),
                    ])),
                    owner_references: Some(vec![refs::controller(
                        "ProtectionGroup",
                        &self.seen.group.metadata,
                    )]),
                    ..status.metadata
                };
                let status = Box::new(status);
                self.decision
                    .steps
                    .push(Step::CreateReplicationStatus { status });
            }
            Some(live) if live.spec.rpo_objective_seconds != objective => {
                let patch = json!({"spec": {"rpoObjectiveSeconds": objective}});
                self.decision
                    .steps
                    .push(Step::PatchReplicationStatus { patch });
            }
            Some(_) => {}
        }
    }
}
