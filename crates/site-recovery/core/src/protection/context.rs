//! What every phase needs to know of the observed world, found once.

use farshore_common::conditions::{self, Truth};
use farshore_common::words::Wait;
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::drbd::ConnectionState;
use farshore_site_recovery_api::drbd_resource::DRBDVolumeStatusEntry;
use farshore_site_recovery_api::meta::{annotations, labels};
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::{
    DRBDReplicationPolicy, DRBDResource, ProtectionZone, VmRef, names,
};
use jiff::Timestamp;

use super::{Decision, Observed, SETTLED, Side, WAITING, policy, since, zone_refusal};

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
}

/// Why nothing can be decided.
pub(crate) struct ContextError {
    reason: &'static str,
    message: String,
    /// The request itself is wrong, not the moment.
    refused: bool,
}

/// Says whose data was chosen in a split brain.
pub(super) fn is_kept(cluster: &str) -> String {
    format!("The data of cluster {cluster} is kept")
}

impl<'a> RequestContext<'a> {
    pub fn new(seen: &'a Observed, now: Timestamp) -> Result<Self, ContextError> {
        let past_validation = seen
            .request
            .status
            .as_ref()
            .is_some_and(|s| !s.volumes.is_empty());
        let request = seen.request.metadata.name.as_deref().unwrap_or_default();
        if !names::fits_label(request) {
            return Err(ContextError {
                reason: condition::NAME_TOO_LONG,
                message: format!(
                    "the name of this ProtectionRequest has {} characters and may have {}: it is the value of the label {} on everything that protection makes. Nothing was changed; delete this request and create it anew with a shorter name",
                    request.len(),
                    names::LABEL_LIMIT,
                    labels::PROTECTION_REQUEST
                ),
                refused: true,
            });
        }
        let Some(zone) = &seen.zone else {
            return Err(ContextError {
                reason: condition::ZONE_NOT_VALIDATED,
                message: "there is no ProtectionZone in this namespace; create one, or wait until it is back".into(),
                refused: false,
            });
        };
        if let Some(message) = zone_refusal(zone).filter(|_| !past_validation) {
            return Err(ContextError {
                reason: condition::ZONE_NOT_VALIDATED,
                message,
                refused: false,
            });
        }
        let zone_name = zone.metadata.name.as_deref().unwrap_or_default();
        let source = seen.request.spec.source_cluster.as_str();
        let clusters: Vec<&str> = zone.spec.clusters.iter().map(|c| c.name.as_str()).collect();
        let target = clusters.iter().find(|c| **c != source).copied();
        let (Some(target), true) = (target, clusters.contains(&source)) else {
            return Err(ContextError {
                reason: condition::UNKNOWN_CLUSTER,
                message: format!(
                    "spec.sourceCluster \"{source}\" is not a cluster of ProtectionZone {zone_name}; set it to {}",
                    clusters.join(" or ")
                ),
                refused: true,
            });
        };
        let (Some(s), Some(t)) = (seen.sides.get(source), seen.sides.get(target)) else {
            return Err(ContextError {
                reason: condition::CLUSTER_UNREACHABLE,
                message: format!("clusters {source} and {target} were not looked at"),
                refused: false,
            });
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
            policy: policy::governing(&seen.policies, zone, &seen.request),
        })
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
    pub fn unknown(&self) -> Option<(&'a str, &'a farshore_common::Cause)> {
        let source = self.s.unknown().map(|why| (self.source, why));
        source.or_else(|| self.t.unknown().map(|why| (self.target, why)))
    }

    /// Whether an unplanned failover answers for this epoch.
    pub fn declared(&self, epoch: i64) -> bool {
        super::roles::declared(&self.seen.request, epoch)
    }

    /// The cluster whose data a person keeps after a split brain.
    pub fn keeps(&self) -> Option<String> {
        let chosen = self.chosen().cloned();
        chosen.filter(|kept| kept != self.target || !self.follows_in_part())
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
        let sides = [self.s, self.t].map(|side| side.resource.present());
        let is_told = |r: &DRBDResource| {
            let notes = r.metadata.annotations.as_ref();
            notes.and_then(|a| a.get(annotations::RESOLVE_SPLIT_BRAIN)) == self.chosen()
        };
        let told = self.chosen().is_some() && sides.into_iter().flatten().any(is_told);
        let status = sides[1].and_then(|r| r.status.as_ref());
        // The side that finds it first may hang up before the other has.
        let mut statuses = sides.into_iter().filter_map(|r| r?.status.as_ref());
        !told
            && statuses.any(|s| s.split_brain == Some(true))
            && status.is_some_and(|s| {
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

    /// Whether what stands on the standby side is an old copy of the VM, which becomes the standby.
    pub fn reuses_standby(&self) -> bool {
        self.is_told(annotations::REUSE_STANDBY)
    }

    fn is_told(&self, annotation: &str) -> bool {
        let all = self.seen.request.metadata.annotations.as_ref();
        all.and_then(|a| a.get(annotation))
            .is_some_and(|v| v == "true")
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

    /// Sets a condition to a wait that is told in five parts.
    pub fn wait(
        &self,
        decision: &mut Decision,
        (type_, truth, reason): (&str, Truth, &str),
        mut told: Wait,
    ) {
        told.since = Some(since(&decision.status.conditions, type_, truth, self.now));
        let message = told.after(self.seen.trouble.as_deref());
        self.set(decision, type_, truth, reason, message);
    }

    /// Namespace of the request.
    pub fn namespace(&self) -> &'a str {
        let namespace = &self.seen.request.metadata.namespace;
        namespace.as_deref().unwrap_or_default()
    }

    /// Command that shows this request.
    pub fn look(&self) -> String {
        let namespace = self.namespace();
        format!(
            "kubectl -n {namespace} describe protectionrequest {}",
            self.request
        )
    }

    /// Command that shows the DRBDResource of a cluster.
    pub fn look_at_resource(&self, cluster: &str) -> String {
        format!(
            "kubectl --context {cluster} -n {} describe drbdresource {}",
            self.vm.namespace, self.resource
        )
    }

    /// Command that shows the VM of a cluster.
    pub fn look_at_vm(&self, cluster: &str) -> String {
        format!(
            "kubectl --context {cluster} -n {} get vm,vmi {}",
            self.vm.namespace, self.vm.name
        )
    }

    /// How a split brain ends: what a person is to choose, or what their choice waits for.
    pub fn choose_data(&self) -> String {
        let (source, target) = (self.source, self.target);
        match self.keeps().as_deref() {
            Some(kept) if kept == source => format!(
                "{}, as was chosen. Look with: {}",
                is_kept(kept),
                self.look_at_resource(target)
            ),
            Some(kept) if kept == target => format!(
                "{}, as was chosen, when cluster {source} has given up its own: the VM must not run there for that. Stop its group with spec.desiredState, and start it again when this has ended. Look with: {}",
                is_kept(kept),
                self.look_at_resource(source)
            ),
            _ if self.follows_in_part() => format!(
                "Some disks on cluster {target} follow those of cluster {source} again already, so only the data of cluster {source} is whole. Keep that: kubectl -n {} annotate --overwrite protectionrequest {} {}={source}",
                self.namespace(),
                self.request,
                annotations::RESOLVE_SPLIT_BRAIN
            ),
            chosen => {
                let wrong = chosen.map_or(String::new(), |c| {
                    format!("There is no cluster {c} in the zone. ")
                });
                format!(
                    "{wrong}Name the cluster whose data is kept, {source} or {target}: kubectl -n {} annotate --overwrite protectionrequest {} {}=<cluster>",
                    self.namespace(),
                    self.request,
                    annotations::RESOLVE_SPLIT_BRAIN
                )
            }
        }
    }

    /// The wait for a cluster that does not answer.
    pub fn unreachable(
        &self,
        what: String,
        cluster: &str,
        why: &farshore_common::Cause,
    ) -> Wait<'static> {
        let (by, command) = crate::zone::access::describe(self.zone, cluster, why);
        Wait {
            what,
            by,
            since: None,
            next: "It goes on as soon as the cluster answers; nothing there is taken for gone meanwhile",
            command,
        }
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
        let truth = if self.refused {
            Truth::False
        } else {
            Truth::Unknown
        };
        let generation = seen.request.metadata.generation;
        let all = &mut decision.status.conditions;
        if seen.request.metadata.deletion_timestamp.is_some() {
            let message = format!("the removal of this request stands still: {}", self.message);
            conditions::set(
                all,
                condition::UNPROTECTED,
                Truth::False,
                self.reason,
                message,
                generation,
                now,
            );
        }
        conditions::set(
            all,
            condition::VALIDATED,
            truth,
            self.reason,
            self.message,
            generation,
            now,
        );
        // Even a request that is refused at once is seen to pass through Validating; one that only
        // waits has not failed.
        decision.status.phase = Some(match phase {
            ProtectionPhase::Pending if self.refused => ProtectionPhase::Validating,
            ProtectionPhase::Validating if self.refused => ProtectionPhase::Failed,
            ProtectionPhase::Failed if !self.refused => ProtectionPhase::Validating,
            phase => phase,
        });
        not_protected(decision, generation, now);
        decision.requeue = Some(if self.refused { SETTLED } else { WAITING });
    }
}

/// Says that a request of which nothing is created yet protects nothing, in the words of its phase.
pub(crate) fn not_protected(decision: &mut Decision, generation: Option<i64>, now: Timestamp) {
    let (reason, message) = match decision.status.phase {
        Some(ProtectionPhase::Pending | ProtectionPhase::Validating) => (
            "Validating",
            "it has not been checked yet whether the VM can be protected; the condition Validated says why",
        ),
        Some(ProtectionPhase::Failed) => (
            "ValidationFailed",
            "the VM cannot be protected like this; the condition Validated says why",
        ),
        Some(ProtectionPhase::CreatingDRBD) => (
            "InProgress",
            "its disks are about to be replicated; the condition DRBDCreated says how far that is",
        ),
        _ => return,
    };
    conditions::set(
        &mut decision.status.conditions,
        condition::PROTECTED,
        Truth::False,
        reason,
        message,
        generation,
        now,
    );
}
