//! The observed state of a request, resolved into its source and target side, with helpers for its status.

use std::cell::Cell;

use farshore_common::conditions::{self, Truth};
use farshore_common::{Cause, ObjectRef, Problem, meta};
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::drbd::ConnectionState;
use farshore_site_recovery_api::drbd_resource::DRBDVolumeStatusEntry;
use farshore_site_recovery_api::meta::{annotations, labels};
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::{
    DRBDReplicationPolicy, DRBDResource, ProtectionZone, VmRef, names,
};
use jiff::Timestamp;
use kube::ResourceExt;

use super::{Decision, Observed, SETTLED, Side, WAITING, is_half_adopted, zone_refusal};
use crate::activity::{Activities, Activity, Running};
use crate::new_condition::NewCondition;
use crate::run_state::Guest;
use crate::{message, refs};

/// The observed world, seen from its source cluster.
pub(crate) struct RequestContext<'a> {
    pub seen: &'a Observed,
    pub now: Timestamp,
    pub zone: &'a ProtectionZone,
    pub zone_name: &'a str,
    pub request: &'a str,
    pub vm: VmRef,
    /// Name of the DRBDResource.
    pub resource: String,
    /// Cluster that `spec.sourceCluster` names.
    pub source: &'a str,
    /// The other one.
    pub target: &'a str,
    pub s: &'a Side,
    pub t: &'a Side,
    pub policy: Option<&'a DRBDReplicationPolicy>,
    /// Whether [`Self::blocker`] has held something up. The end of a failover does not wake the request by itself.
    pub has_waited: Cell<bool>,
}

/// A side of a pair, named from the request's source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Which {
    Source,
    Target,
}

/// Why nothing can be decided, as the condition `Validated`. That is False if the request itself is wrong, not the moment.
pub(crate) struct ContextError(NewCondition);

impl<'a> RequestContext<'a> {
    pub fn new(seen: &'a Observed, now: Timestamp) -> Result<Self, ContextError> {
        Self::resolve(seen, now, seen.request.volumes().is_empty())
    }

    /// Also while the zone is not validated. Nothing may be created then, so use it only to report.
    pub fn for_report(seen: &'a Observed, now: Timestamp) -> Option<Self> {
        Self::resolve(seen, now, false).ok()
    }

    fn resolve(
        seen: &'a Observed,
        now: Timestamp,
        needs_validated_zone: bool,
    ) -> Result<Self, ContextError> {
        let request = meta::name(&seen.request.metadata);
        if !names::fits_label(request) {
            return Err(ContextError(NewCondition::unmet(
                condition::NAME_TOO_LONG,
                format!(
                    "The name has {} characters, but at most {} fit into the label {}. Nothing was changed. Recreate the request with a shorter name.",
                    request.len(),
                    names::LABEL_LIMIT,
                    labels::PROTECTION_REQUEST
                ),
            )));
        }
        let Some(zone) = &seen.zone else {
            return Err(ContextError(NewCondition::unknown(
                condition::ZONE_NOT_VALIDATED,
                "This namespace has no ProtectionZone. Create one.",
            )));
        };
        if needs_validated_zone && let Some(message) = zone_refusal(zone) {
            return Err(ContextError(NewCondition::unknown(
                condition::ZONE_NOT_VALIDATED,
                message,
            )));
        }
        let zone_name = meta::name(&zone.metadata);
        let source = seen.request.spec.source_cluster.as_str();
        let clusters = zone.cluster_names();
        let target = clusters.iter().find(|c| **c != source).copied();
        let (Some(target), true) = (target, clusters.contains(&source)) else {
            return Err(ContextError(NewCondition::unmet(
                condition::UNKNOWN_CLUSTER,
                format!(
                    "spec.sourceCluster \"{source}\" is not a cluster of ProtectionZone {zone_name}. Set it to {}.",
                    clusters.join(" or ")
                ),
            )));
        };
        let (Some(s), Some(t)) = (seen.sides.get(source), seen.sides.get(target)) else {
            return Err(ContextError(NewCondition::unknown(
                condition::CLUSTER_UNREACHABLE,
                format!("Clusters {source} and {target} were not read."),
            )));
        };
        let vm = seen.request.vm();
        Ok(Self {
            seen,
            now,
            zone,
            zone_name,
            request,
            resource: names::drbd_resource(&seen.zone_namespace_uid, &vm),
            vm,
            source,
            target,
            s,
            t,
            has_waited: Cell::new(false),
            policy: seen.policy(),
        })
    }

    /// The side of this cluster.
    pub fn side(&self, cluster: &str) -> &'a Side {
        if cluster == self.source {
            self.s
        } else {
            self.t
        }
    }

    /// Cluster and side of this one, then of its peer.
    pub fn sides_from(&self, first: Which) -> [(&'a str, &'a Side); 2] {
        match first {
            Which::Source => [(self.source, self.s), (self.target, self.t)],
            Which::Target => [(self.target, self.t), (self.source, self.s)],
        }
    }

    /// What the source's instance is doing. Use it only where that is known.
    pub fn guest(&self) -> Guest {
        Guest::of(self.s.vmi.present())
    }

    /// Value of the annotation `protected-by` on the VMs of this request.
    pub fn owner(&self) -> String {
        format!("{}/{}", self.zone_name, self.request)
    }

    /// Labels of everything that this request creates.
    pub fn labels(&self) -> std::collections::BTreeMap<String, String> {
        std::collections::BTreeMap::from([
            (labels::ZONE.to_string(), self.zone_name.to_string()),
            (
                labels::PROTECTION_REQUEST.to_string(),
                self.request.to_string(),
            ),
        ])
    }

    /// The first cluster of which something is not known, with why.
    pub fn unknown(&self) -> Option<(&'a str, &'a Cause)> {
        let source = self.s.unknown().map(|why| (self.source, why));
        source.or_else(|| self.t.unknown().map(|why| (self.target, why)))
    }

    /// Whether the request has adopted one cluster's replica, and the other has not been read since.
    pub fn knows_one_side_only(&self) -> bool {
        let is_unread = [self.s, self.t]
            .iter()
            .any(|s| s.resource.unknown().is_some());
        is_unread && is_half_adopted(&self.seen.request)
    }

    /// Whether an unplanned failover answers for this epoch.
    pub fn is_forced(&self, epoch: i64) -> bool {
        super::roles::is_forced(&self.seen.request, epoch)
    }

    /// The cluster whose data a person keeps after a split brain.
    pub fn keeps(&self) -> Option<String> {
        let chosen = self.chosen().cloned();
        chosen.filter(|kept| kept != self.target || !self.follows_in_part())
    }

    /// Whether a DRBDResource already carries the choice of data.
    pub fn choice_is_passed_on(&self) -> bool {
        let mut resources = [self.s, self.t]
            .into_iter()
            .filter_map(|side| side.resource.present());
        self.chosen().is_some()
            && resources
                .any(|r| r.annotations().get(annotations::RESOLVE_SPLIT_BRAIN) == self.chosen())
    }

    fn chosen(&self) -> Option<&String> {
        let all = self.seen.request.metadata.annotations.as_ref();
        all?.get(annotations::RESOLVE_SPLIT_BRAIN)
    }

    /// Whether some disks of the target hold what the source wrote since, while others are in split brain: each replicates
    /// by itself, and one to which only one side had written was not in doubt. The target's own state is not whole then,
    /// and a guest that got half of it would find disks of two histories. Once the target was chosen, its disks
    /// follow one after the other.
    fn follows_in_part(&self) -> bool {
        // The side that finds it first may hang up before the other has.
        (self.s.is_split() || self.t.is_split())
            && !self.choice_is_passed_on()
            && self.t.status().is_some_and(|s| {
                let follows =
                    |v: &DRBDVolumeStatusEntry| v.connection_state == ConnectionState::Connected;
                s.volumes.iter().any(follows) && !s.volumes.iter().all(follows)
            })
    }

    /// Whether a person gives up the last copy of the VM's data.
    pub fn discards_replica(&self) -> bool {
        self.is_told(annotations::GIVE_UP_COPY)
    }

    /// Whether deletion keeps what was made on the standby side.
    pub fn keeps_standby(&self) -> bool {
        self.is_told(annotations::KEEP_STANDBY)
    }

    /// Whether deletion leaves the VM stopped, because its owner is going to delete it.
    pub fn retires(&self) -> bool {
        self.is_told(annotations::RETIRE)
    }

    /// Whether what stands on the standby side is an old copy of the VM, which becomes the standby.
    pub fn reuses_standby(&self) -> bool {
        self.is_told(annotations::REUSE_STANDBY)
    }

    /// What is being done to the VM.
    pub fn activities(&self) -> Activities {
        Activities::on_hub(
            &self.seen.lock,
            &self.seen.request,
            self.s.replica(),
            self.t.replica(),
            self.now,
        )
    }

    /// What keeps an activity that is due from beginning.
    pub fn blocker(&self, wanted: Activity) -> Option<Running> {
        let found = self.activities().blocker(wanted)?;
        self.has_waited.set(true);
        Some(found)
    }

    /// Whether strict mode is lifted for now.
    pub fn allows_single_site(&self) -> bool {
        self.is_told(annotations::ALLOW_SINGLE_SITE)
    }

    fn is_told(&self, annotation: &str) -> bool {
        meta::annotation(&self.seen.request.metadata, annotation) == "true"
    }

    /// Sets a condition of the status.
    pub fn set(
        &self,
        decision: &mut Decision,
        type_: &str,
        truth: Truth,
        reason: &str,
        message: impl Into<String>,
    ) {
        let generation = self.seen.request.metadata.generation;
        let all = &mut decision.status.conditions;
        conditions::set(all, type_, truth, reason, message, generation, self.now);
    }

    /// Sets a condition to a problem.
    pub fn wait(
        &self,
        decision: &mut Decision,
        (type_, truth, reason): (&str, Truth, &str),
        problem: Problem,
    ) {
        let problem = message::with_last_error(problem, self.seen.trouble.as_ref());
        self.set(decision, type_, truth, reason, problem);
    }

    /// Sets `Protected` to False.
    pub fn not_protected(&self, decision: &mut Decision, reason: &str, why: impl Into<String>) {
        self.set(decision, condition::PROTECTED, Truth::False, reason, why);
    }

    /// As [`Self::wait`], for a problem that keeps the VM from being protected.
    pub fn report_problem(&self, decision: &mut Decision, reason: &str, problem: Problem) {
        let problem = message::with_last_error(problem, self.seen.trouble.as_ref());
        self.not_protected(decision, reason, problem);
    }

    /// Sets a condition to a step in progress. Its cause and command are added once it is stuck.
    pub fn progress(
        &self,
        decision: &mut Decision,
        (type_, truth, reason): (&str, Truth, &str),
        step: Problem,
    ) {
        let since = message::since(&decision.status.conditions, type_, truth, self.now);
        let step = match self.seen.sides.iter().find(|(_, side)| side.slow) {
            Some((cluster, _)) => step.advise(format!("The API server of {cluster} is slow")),
            None => step,
        };
        let message = message::progress(step, self.seen.trouble.as_ref(), since, self.now);
        self.set(decision, type_, truth, reason, message);
    }

    /// Namespace of the request.
    pub fn namespace(&self) -> &'a str {
        meta::namespace(&self.seen.request.metadata)
    }

    /// The command that sets an annotation of this request.
    pub fn annotate_command(&self, annotation: &str, value: &str) -> String {
        format!(
            "kubectl -n {} annotate --overwrite protectionrequest {} {annotation}={value}",
            self.namespace(),
            self.request
        )
    }

    /// The DRBDResources of the pair that are seen.
    pub fn resources(&self) -> impl Iterator<Item = &DRBDResource> {
        [self.s.resource.present(), self.t.resource.present()]
            .into_iter()
            .flatten()
    }

    /// A cause that is about the DRBDResource on a cluster.
    pub fn about_resource(&self, cluster: &str, cause: impl Into<Cause>) -> Cause {
        cause
            .into()
            .about(ObjectRef::new("DRBDResource", &self.vm.namespace, &self.resource).on(cluster))
    }

    /// A cause that is about the VM on a cluster.
    pub fn about_vm(&self, cluster: &str, cause: impl Into<Cause>) -> Cause {
        cause.into().about(refs::vm(cluster, &self.vm))
    }

    /// Adds how a split brain ends: what to choose, or what the choice waits for.
    pub fn choose_data(&self, problem: Problem) -> Problem {
        let (source, target) = (self.source, self.target);
        let describe = |cluster| {
            ObjectRef::new("DRBDResource", &self.vm.namespace, &self.resource)
                .on(cluster)
                .describe_command()
        };
        let resolve = |cluster| self.annotate_command(annotations::RESOLVE_SPLIT_BRAIN, cluster);
        let (advice, command) = match self.keeps().as_deref() {
            Some(kept) if kept == source => (
                format!("Keeping the data of {source}, as you chose"),
                describe(target),
            ),
            Some(kept) if kept == target => (
                format!(
                    "Keeping the data of {target}, as you chose. Cluster {source} discards its changes only while the VM is stopped: stop its group with spec.desiredState, and start it again afterwards"
                ),
                describe(source),
            ),
            _ if self.follows_in_part() => (
                format!(
                    "Some disks on {target} have already resynced from {source}, so only the data of {source} is consistent. Keeping it discards what {target} wrote"
                ),
                resolve(source),
            ),
            chosen => {
                let wrong =
                    chosen.map_or(String::new(), |c| format!("The zone has no cluster {c}. "));
                (
                    format!(
                        "{wrong}Replication is stopped until you choose which data to keep, {source} or {target}. This discards what the other cluster wrote"
                    ),
                    resolve("<cluster>"),
                )
            }
        };
        problem.advise(advice).run(command)
    }

    /// The problem of a cluster that could not be read.
    pub fn unreachable(&self, fact: impl Into<String>, cluster: &str, why: &Cause) -> Problem {
        crate::zone::access::unreadable(self.zone, cluster, why).problem(fact)
    }
}

impl ContextError {
    /// Puts it in the status. A request that is past validation keeps its phase.
    pub fn report(
        self,
        decision: &mut Decision,
        phase: ProtectionPhase,
        seen: &Observed,
        now: Timestamp,
    ) {
        let Self(found) = self;
        let refused = found.truth == Truth::False;
        let generation = seen.request.metadata.generation;
        let all = &mut decision.status.conditions;
        if seen.request.metadata.deletion_timestamp.is_some() {
            let message = format!("The request cannot be deleted yet. {}", found.message);
            let blocked = NewCondition::unmet(&found.reason, message);
            blocked.set(all, condition::UNPROTECTED, generation, now);
        }
        found.set(all, condition::VALIDATED, generation, now);
        // Even a request that is refused at once is seen to pass through Validating; one that only
        // waits has not failed.
        decision.status.phase = Some(match phase {
            ProtectionPhase::Pending if refused => ProtectionPhase::Validating,
            ProtectionPhase::Validating if refused => ProtectionPhase::Failed,
            ProtectionPhase::Failed if !refused => ProtectionPhase::Validating,
            phase => phase,
        });
        not_protected(decision, generation, now);
        decision.requeue = Some(if refused { SETTLED } else { WAITING });
    }
}

/// Says that a request of which nothing is created yet protects nothing, in the words of its phase.
pub(crate) fn not_protected(decision: &mut Decision, generation: Option<i64>, now: Timestamp) {
    let (reason, message) = match decision.status.phase {
        Some(ProtectionPhase::Pending | ProtectionPhase::Validating) => (
            "Validating",
            "Validating the VM. See the condition Validated.",
        ),
        Some(ProtectionPhase::Failed) => (
            "ValidationFailed",
            "The VM cannot be protected. See the condition Validated.",
        ),
        Some(ProtectionPhase::CreatingDRBD) => (
            "InProgress",
            "Setting up replication. See the condition DRBDCreated.",
        ),
        _ => return,
    };
    let all = &mut decision.status.conditions;
    NewCondition::unmet(reason, message).set(all, condition::PROTECTED, generation, now);
}
