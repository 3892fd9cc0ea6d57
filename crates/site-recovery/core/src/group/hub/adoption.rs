//! A group that was restored from manifests finds the mirrors of its predecessor. Its spec may be older than they are, so
//! it takes them over only when that starts and stops nothing.

use farshore_common::conditions;
use farshore_common::{Note, Problem, Seen, words};
use farshore_site_recovery_api::ProtectionGroup;
use farshore_site_recovery_api::conditions::group as condition;
use farshore_site_recovery_api::protection_group::{DesiredState, GroupMember};
use kube::ResourceExt;
use serde_json::json;

use super::members::{Division, Member};
use super::{Hub, Step, WAITING};
use crate::migrate;
use crate::new_condition::NewCondition;

/// On a mirror: UID of the hub's group that wrote it.
pub const GROUP_UID: &str = "siterecovery.trilio.io/group-uid";

/// Why the mirrors are left as they are.
pub(super) enum Obstacle {
    /// Another condition names what is missing.
    Waits,
    Differs(Problem),
}

/// VMs that `these` lists and `others` does not.
fn only_in(these: &[GroupMember], others: &[GroupMember]) -> Vec<String> {
    let extra = these
        .iter()
        .filter(|m| others.iter().all(|o| o.vm_ref != m.vm_ref));
    extra
        .filter_map(|m| Some(m.vm_ref.as_ref()?.to_string()))
        .collect()
}

impl Hub<'_> {
    fn is_inherited(&self, mirror: &ProtectionGroup) -> bool {
        let group = &self.seen.group;
        match mirror.annotations().get(GROUP_UID) {
            Some(uid) => group.metadata.uid.as_ref() != Some(uid),
            None => migrate::group::inherits_unmarked_mirror(group),
        }
    }

    /// What keeps this group from writing its mirrors. `wanted` is what they would list.
    pub(super) fn adopt(
        &mut self,
        members: &[Member],
        wanted: &[GroupMember],
        active: Option<&str>,
    ) -> Option<Obstacle> {
        let mirrors = &self.seen.mirrors;
        let inherited =
            |m: &Seen<ProtectionGroup>| m.present().is_some_and(|m| self.is_inherited(m));
        let (active, live) = match active.and_then(|a| Some((a, mirrors.get(a)?))) {
            Some((active, Seen::Present(live))) if self.is_inherited(live) => (active, live),
            Some((_, Seen::Present(_) | Seen::Absent)) => return None,
            _ => return mirrors.values().any(inherited).then_some(Obstacle::Waits),
        };
        if members.iter().any(Member::is_pending) {
            return Some(Obstacle::Waits);
        }
        if let Some(problem) = self.difference(active, live, wanted) {
            return Some(Obstacle::Differs(problem));
        }
        if self.members_follow() {
            let dropped = only_in(&live.spec.members, wanted);
            self.decision.notes.push(match dropped.is_empty() {
                true => Note::normal("MirrorsAdopted", "The group has adopted its existing mirrors."),
                false => Note::warning(
                    "MembersDropped",
                    format!(
                        "The restored group does not list {}, which its mirrors did. They are not started or stopped, and no longer fail over with the group. Add them to spec.members to keep them in it.",
                        words::list(&dropped)
                    ),
                ),
            });
        }
        None
    }

    /// The same for a group that is on both clusters. Each inherited mirror must do with its own VMs what the group says.
    pub(super) fn adopt_divided(
        &self,
        members: &[Member],
        division: &Division,
    ) -> Option<Obstacle> {
        let runs = self.seen.group.spec.desired_state == DesiredState::Running;
        let differs = |(cluster, mirror): (&String, &Seen<ProtectionGroup>)| {
            let Some(live) = mirror.present().filter(|it| self.is_inherited(it)) else {
                return false;
            };
            let mut own = division.iter().filter(|(_, on)| *on == cluster);
            members.iter().any(Member::is_pending) || own.any(|(vm, _)| live.runs(vm) != runs)
        };
        (self.seen.mirrors.iter().any(differs)).then_some(Obstacle::Waits)
    }

    fn difference(
        &self,
        active: &str,
        live: &ProtectionGroup,
        wanted: &[GroupMember],
    ) -> Option<Problem> {
        const FACT: &str = "The restored group has not adopted its mirrors";
        let (namespace, name) = (self.namespace(), self.name);
        let (state, due) = (live.spec.desired_state, self.seen.group.spec.desired_state);
        let runs = |m: &ProtectionGroup| m.spec.desired_state == DesiredState::Running;
        let running = self
            .seen
            .mirrors
            .iter()
            .find(|(_, m)| m.present().is_some_and(runs));
        if let Some((other, _)) = running.filter(|_| !runs(live)) {
            let cause = format!(
                "the group is running on {other}, but its requests name {active} as their source"
            );
            return Some(
                Problem::new(FACT, cause)
                    .advise("No VM is started or stopped until they agree")
                    .run(format!(
                        "kubectl -n {namespace} describe protectionrequests"
                    )),
            );
        }
        if state != due {
            let cause = format!("spec.desiredState is {due}, but the group is {state} on {active}");
            return Some(
                Problem::new(FACT, cause)
                    .advise(format!("No VM is started or stopped. Set it to {state}; after that you can change it again"))
                    .run(format!(
                        "kubectl -n {namespace} patch protectiongroup {name} --type=merge -p '{{\"spec\":{{\"desiredState\":\"{state}\"}}}}'"
                    )),
            );
        }
        let joining = only_in(wanted, &live.spec.members);
        (state == DesiredState::Stopped && !joining.is_empty()).then(|| {
            let cause = format!(
                "spec.members would add {} to a stopped group",
                words::list(&joining)
            );
            Problem::new(FACT, cause)
                .advise("No VM is stopped. Remove them; after that you can add them again")
                .run(format!(
                    "kubectl -n {namespace} edit protectiongroup {name}"
                ))
        })
    }

    /// Takes members that are being unprotected out of the inherited mirrors: unprotecting waits for that.
    pub(super) fn release_leaving(&mut self, members: &[Member]) {
        if self.lock.is_some() {
            return;
        }
        let leaving = members.iter().filter(|m| m.leaves());
        let leaving = Vec::from_iter(leaving.filter_map(|m| Some(m.request?.vm())));
        for (cluster, mirror) in &self.seen.mirrors {
            let Some(live) = mirror.present() else {
                continue;
            };
            let mut stay = live.spec.members.clone();
            stay.retain(|m| !m.vm_ref.as_ref().is_some_and(|vm| leaving.contains(vm)));
            let cluster = cluster.clone();
            if stay.is_empty() {
                self.decision.steps.push(Step::DeleteMirror { cluster });
            } else if stay != live.spec.members {
                let version = &live.metadata.resource_version;
                let patch =
                    json!({"metadata": {"resourceVersion": version}, "spec": {"members": stay}});
                self.decision
                    .steps
                    .push(Step::PatchMirror { cluster, patch });
            }
        }
    }

    pub(super) fn report_adoption(&mut self, obstacle: Option<&Obstacle>) {
        let (reason, message) = match obstacle {
            None if self.is_adopting() => ("Adopting", "Adopting the existing mirrors.".into()),
            None => return conditions::remove(&mut self.decision.status.conditions, condition::ADOPTED),
            Some(Obstacle::Waits) => (
                "Waiting",
                "The restored group adopts its mirrors when every member is protected and the active cluster is reachable. No VM is started or stopped until then.".into(),
            ),
            Some(Obstacle::Differs(problem)) => (condition::SPEC_DIFFERS, problem.to_string()),
        };
        self.decision.requeue = Some(WAITING);
        self.set(condition::ADOPTED, NewCondition::unmet(reason, message));
    }

    fn is_adopting(&self) -> bool {
        let mut present = self.seen.mirrors.values().filter_map(Seen::present);
        present.any(|mirror| self.is_inherited(mirror))
    }
}
