//! What stands in a zone's status, from what was seen and what the steps gave.

mod facts;
mod notes;
mod outcomes;

use std::time::Duration;

use farshore_common::Note;
use farshore_common::conditions::{self, Truth};
use farshore_common::words::{self, Wait};
use farshore_site_recovery_api::conditions::zone as types;
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use farshore_site_recovery_api::names;
use farshore_site_recovery_api::zone::{ProtectionZoneStatus, ZonePhase};
use jiff::Timestamp;
pub use outcomes::{Crds, Outcomes, Policy, Stack};

use super::certificate::{self, Certificate, Service};
use super::{CYCLE, Claim, Fault, Observed, ROLLOUT_LOOK, Site, free_command};

/// What follows from a cycle.
#[derive(Clone, Debug, PartialEq)]
pub struct Conclusion {
    /// The status.
    pub status: ProtectionZoneStatus,
    /// What a person should hear.
    pub notes: Vec<Note>,
    /// When to look again; `None` lets the caller's backoff decide, since the zone is failing for
    /// the reason in the status.
    pub again: Option<Duration>,
}

/// The status of a zone that is neither deleted nor paused.
pub fn conclude(observed: &Observed, outcomes: &Outcomes, now: Timestamp) -> Conclusion {
    Writer::new(observed, outcomes, now).conclude()
}

/// The status of a paused zone: nothing of it was looked at.
pub fn paused(observed: &Observed, now: Timestamp) -> Conclusion {
    let zone = observed.name();
    let namespace = observed.namespace();
    let mut status = observed.zone.status.clone().unwrap_or_default();
    status.observed_generation = observed.zone.metadata.generation;
    let message = format!(
        "ProtectionZone {namespace}/{zone} is not reconciled, not even when it is deleted, because spec.paused is true. It goes on when that is changed: kubectl -n {namespace} patch protectionzone {zone} --type=merge -p '{{\"spec\":{{\"paused\":false}}}}'"
    );
    let before = ready_reason(&status);
    conditions::set(
        &mut status.conditions,
        types::READY,
        Truth::False,
        types::PAUSED,
        message.as_str(),
        status.observed_generation,
        now,
    );
    let notes = if before.as_deref() == Some(types::PAUSED) {
        Vec::new()
    } else {
        vec![Note::normal(types::PAUSED, message)]
    };
    Conclusion {
        status,
        notes,
        again: Some(CYCLE),
    }
}

fn ready_reason(status: &ProtectionZoneStatus) -> Option<String> {
    conditions::get(&status.conditions, types::READY).map(|c| c.reason.clone())
}

/// The status before anything is claimed: it records which clusters are about to be touched, so
/// that a removal later knows them even if this process dies now.
pub fn claiming(observed: &Observed, now: Timestamp) -> ProtectionZoneStatus {
    let mut status = Writer::new(observed, &Outcomes::default(), now).facts();
    if !observed.deployed() {
        status.phase = Some(ZonePhase::Claiming);
    }
    status
}

/// The status of a zone that was never looked at.
pub fn beginning(observed_generation: Option<i64>, cluster_names: &[&str]) -> ProtectionZoneStatus {
    ProtectionZoneStatus {
        phase: Some(ZonePhase::Validating),
        observed_generation,
        cluster_names: Some(cluster_names.join(",")),
        ..ProtectionZoneStatus::default()
    }
}

struct Writer<'a> {
    observed: &'a Observed,
    outcomes: &'a Outcomes,
    now: Timestamp,
    old: ProtectionZoneStatus,
}

/// A condition to be set.
struct NewCondition {
    truth: Truth,
    reason: String,
    message: String,
}

impl NewCondition {
    fn new(truth: Truth, reason: &str, message: impl Into<String>) -> Self {
        Self {
            truth,
            reason: reason.into(),
            message: message.into(),
        }
    }
}

impl<'a> Writer<'a> {
    fn new(observed: &'a Observed, outcomes: &'a Outcomes, now: Timestamp) -> Self {
        Self {
            observed,
            outcomes,
            now,
            old: observed.zone.status.clone().unwrap_or_default(),
        }
    }

    fn conclude(self) -> Conclusion {
        let faults = self.faults();
        // Unknown is not absent: an unreachable cluster takes nothing back that was found before.
        let kept = self.observed.validated() && faults.iter().all(Fault::is_unknown);
        let fault = faults
            .iter()
            .min_by_key(|f| (f.is_unknown(), !f.is_certificate()));

        let workloads: Vec<Site> = self
            .observed
            .clusters
            .iter()
            .map(|c| Site::Cluster(c.name.clone()))
            .collect();
        // A zone in a namespace that it cannot use is not looked at any further.
        let parts = if workloads.is_empty() {
            Vec::new()
        } else {
            vec![
                (types::LEASES_HELD, self.leases()),
                (types::CRDS_APPLIED, self.crds()),
                (types::WEBHOOK_CERTIFICATES_READY, self.certificates()),
                (types::MANAGER_DEPLOYED, self.stack(&[Site::Hub])),
                (types::WORKLOADS_DEPLOYED, self.stack(&workloads)),
                (types::DEFAULT_POLICY_READY, self.policy()),
            ]
        };

        let unfinished = parts
            .iter()
            .find(|(_, condition)| condition.truth != Truth::True);
        let complete = fault.is_none() && unfinished.is_none();
        let validated = complete || kept || (self.observed.validated() && fault.is_none());
        let validated_condition = if validated {
            NewCondition::new(Truth::True, types::VALIDATED, self.validated_message())
        } else {
            match (fault, unfinished) {
                (Some(fault), _) => NewCondition::new(
                    Truth::False,
                    &fault.reason,
                    self.fault_message(&faults, fault),
                ),
                (None, Some((type_, condition))) => NewCondition::new(
                    Truth::False,
                    &condition.reason,
                    format!("{type_} is not True yet: {}", condition.message),
                ),
                (None, None) => {
                    NewCondition::new(Truth::True, types::VALIDATED, self.validated_message())
                }
            }
        };
        let ready = match (fault, unfinished) {
            (Some(fault), _) => NewCondition::new(
                Truth::False,
                &fault.reason,
                self.fault_message(&faults, fault),
            ),
            (None, Some((type_, condition))) => NewCondition::new(
                Truth::False,
                &condition.reason,
                format!("{type_} is not True: {}", condition.message),
            ),
            (None, None) => NewCondition::new(
                Truth::True,
                types::READY,
                "both clusters are claimed, provisioned and running",
            ),
        };

        let mut status = self.facts();
        status.phase = Some(
            match (complete, self.observed.deployed(), fault.is_some()) {
                (true, _, _) => ZonePhase::Ready,
                (false, true, false) if !validated => ZonePhase::Deploying,
                (false, true, _) => ZonePhase::Degraded,
                (false, false, true) => ZonePhase::Failed,
                (false, false, false) if self.claims_held() => ZonePhase::Deploying,
                (false, false, false) => ZonePhase::Claiming,
            },
        );
        let mut notes = self.notes(&validated_condition, &ready);
        let all = std::iter::once((types::CLUSTERS_VALIDATED, validated_condition))
            .chain(parts)
            .chain([(types::READY, ready)]);
        for (type_, condition) in all {
            conditions::set(
                &mut status.conditions,
                type_,
                condition.truth,
                condition.reason,
                condition.message,
                status.observed_generation,
                self.now,
            );
        }
        notes.extend(self.reverted());
        notes.extend(self.issued());
        let pending = self
            .outcomes
            .stacks
            .values()
            .any(|s| matches!(s, Stack::Pending(_)));
        let failed = fault.is_some()
            || self
                .outcomes
                .stacks
                .values()
                .any(|s| matches!(s, Stack::Failed(_)))
            || self
                .outcomes
                .crds
                .values()
                .any(|c| matches!(c, Crds::Failed(_)))
            || self
                .outcomes
                .certificates
                .values()
                .any(|c| matches!(c, Certificate::Failed(_)));
        let renewing = self
            .outcomes
            .certificates
            .values()
            .any(|c| matches!(c, Certificate::Renewing { .. }));
        let again = match (complete, failed, pending) {
            (true, _, _) => Some(CYCLE),
            (false, false, true) => Some(ROLLOUT_LOOK),
            (false, false, false) if renewing => Some(certificate::SETTLE),
            _ => None,
        };
        Conclusion {
            status,
            notes,
            again,
        }
    }

    /// All that is wrong, the zone itself first, then the clusters in their order.
    fn faults(&self) -> Vec<Fault> {
        if let Some(fault) = self.observed.zone_fault() {
            return vec![fault];
        }
        let mut faults = Vec::new();
        for cluster in &self.observed.clusters {
            match (&cluster.probe, self.claim(&cluster.name)) {
                (Err(fault), _) => faults.push(fault.clone()),
                (
                    Ok(_),
                    Some(Claim::Foreign {
                        zone,
                        namespace_uid,
                    }),
                ) => {
                    faults.push(claimed(&cluster.name, &zone, &namespace_uid));
                }
                (Ok(_), _) => {}
            }
        }
        faults
    }

    /// The claim on a cluster as last seen in this cycle.
    fn claim(&self, cluster: &str) -> Option<Claim> {
        if let Some(Ok(claim)) = self.outcomes.claims.get(cluster) {
            return Some(claim.clone());
        }
        let seen = self.observed.clusters.iter().find(|c| c.name == cluster)?;
        seen.probe.as_ref().ok().map(|facts| facts.claim.clone())
    }

    fn claims_held(&self) -> bool {
        self.observed
            .clusters
            .iter()
            .all(|c| self.claim(&c.name) == Some(Claim::Held))
    }

    fn leases(&self) -> NewCondition {
        for cluster in &self.observed.clusters {
            let name = &cluster.name;
            if let Some(Err(why)) = self.outcomes.claims.get(name) {
                return NewCondition::new(
                    Truth::False,
                    "ClaimFailed",
                    format!(
                        "the claim on cluster {name} was not written: {why}. It is tried again"
                    ),
                );
            }
            match self.claim(name) {
                Some(Claim::Held) => {}
                Some(Claim::Free) => {
                    return NewCondition::new(
                        Truth::False,
                        "NotClaimed",
                        format!("cluster {name} is not claimed yet"),
                    );
                }
                Some(Claim::Terminating) => {
                    return NewCondition::new(
                        Truth::False,
                        "NamespaceTerminating",
                        format!(
                            "cluster {name} cannot be claimed while its Namespace {WORKLOAD_NAMESPACE} is being deleted. It is looked at again within 5 min. Look with: kubectl --context {name} get namespace {WORKLOAD_NAMESPACE} -o yaml"
                        ),
                    );
                }
                Some(Claim::Foreign { zone, .. }) => {
                    return NewCondition::new(
                        Truth::False,
                        types::CLUSTER_ALREADY_CLAIMED,
                        format!("cluster {name} is claimed by ProtectionZone {zone}"),
                    );
                }
                None => return self.unseen(name),
            }
        }
        NewCondition::new(
            Truth::True,
            "Held",
            format!("Namespace {WORKLOAD_NAMESPACE} of both clusters carries this zone's claim"),
        )
    }

    /// Nothing is known of a cluster in this cycle.
    fn unseen(&self, cluster: &str) -> NewCondition {
        let fault = self
            .observed
            .clusters
            .iter()
            .find(|c| c.name == cluster)
            .and_then(|c| c.probe.as_ref().err());
        let reason = fault.map_or(types::CLUSTER_UNREACHABLE, |f| f.reason.as_str());
        NewCondition::new(
            Truth::Unknown,
            reason,
            format!("cluster {cluster} could not be looked at; whatever runs there was left alone"),
        )
    }

    /// The hub, then the clusters in their order.
    fn sites(&self) -> Vec<Site> {
        let clusters = self.observed.clusters.iter();
        std::iter::once(Site::Hub)
            .chain(clusters.map(|c| Site::Cluster(c.name.clone())))
            .collect()
    }

    fn crds(&self) -> NewCondition {
        for site in &self.sites() {
            match self.outcomes.crds.get(site) {
                Some(Crds::Applied(_)) => {}
                Some(Crds::Failed(why)) => {
                    return NewCondition::new(
                        Truth::False,
                        "ApplyFailed",
                        format!(
                            "CustomResourceDefinitions of {site}: {why}. They are applied again"
                        ),
                    );
                }
                None => return self.untried(site),
            }
        }
        NewCondition::new(
            Truth::True,
            "Applied",
            "the CustomResourceDefinitions of all three clusters are as this version ships them",
        )
    }

    fn certificates(&self) -> NewCondition {
        let mut first: Option<(Timestamp, Site)> = None;
        let mut renewing = None;
        for site in self.sites() {
            match self.outcomes.certificates.get(&site) {
                Some(Certificate::Good { until, .. }) => {
                    if first.as_ref().is_none_or(|(earlier, _)| until < earlier) {
                        first = Some((*until, site));
                    }
                }
                Some(Certificate::Renewing { until, .. }) => {
                    renewing = renewing.or(Some((*until, site)));
                }
                Some(Certificate::Failed(why)) => {
                    return NewCondition::new(
                        Truth::False,
                        types::ISSUE_FAILED,
                        format!(
                            "the webhook certificate of {site} is not known to be good: {why}. It is tried again; all but the admission webhooks of {site} goes on meanwhile. Look with: {}",
                            self.look_at_certificate(&site)
                        ),
                    );
                }
                None => return self.untried(&site),
            }
        }
        match (renewing, first) {
            (Some((until, site)), _) => NewCondition::new(
                Truth::False,
                types::RENEWING,
                format!(
                    "the webhook certificate of {site} is being renewed: the next one is served once ValidatingWebhookConfiguration {} has trusted it for {} s; the current one is served until then and ends at {}. It is looked at again every {} s. Look with: {}",
                    certificate::configuration(&site, self.observed.name()),
                    certificate::SETTLE.as_secs(),
                    words::moment(until),
                    certificate::SETTLE.as_secs(),
                    self.look_at_certificate(&site)
                ),
            ),
            (None, Some((until, site))) => NewCondition::new(
                Truth::True,
                "Issued",
                format!(
                    "the webhook certificates of all three stacks are good; the first to end is that of {site}, at {}, and it is renewed 30 days before",
                    words::moment(until)
                ),
            ),
            (None, None) => self.untried(&Site::Hub),
        }
    }

    fn look_at_certificate(&self, site: &Site) -> String {
        // What it prints has no key in it.
        let namespace = Service::of(site, self.observed.namespace()).namespace;
        format!(
            "{} -n {namespace} describe secret {}",
            site.kubectl(),
            certificate::SECRET
        )
    }

    fn untried(&self, site: &Site) -> NewCondition {
        match site {
            Site::Cluster(name)
                if self
                    .observed
                    .clusters
                    .iter()
                    .any(|c| c.name == *name && c.probe.is_err()) =>
            {
                self.unseen(name)
            }
            Site::Cluster(_) => NewCondition::new(
                Truth::False,
                "Waiting",
                format!(
                    "nothing was done on {site}: it must be usable and claimed by this zone first"
                ),
            ),
            Site::Hub => NewCondition::new(
                Truth::False,
                "Waiting",
                "nothing was done on the hub: both clusters must be usable and claimed first",
            ),
        }
    }

    fn stack(&self, sites: &[Site]) -> NewCondition {
        let mut waiting = Vec::new();
        for site in sites {
            match self.outcomes.stacks.get(site) {
                Some(Stack::Running) => {}
                Some(Stack::Pending(what)) => {
                    waiting.extend(what.iter().map(|w| format!("{w} ({site})")))
                }
                Some(Stack::Failed(why)) => {
                    return NewCondition::new(
                        Truth::False,
                        types::HELM_INSTALL_FAILED,
                        format!("the stack of {site} is not installed: {why}. It is tried again"),
                    );
                }
                None => return self.untried(site),
            }
        }
        if waiting.is_empty() {
            return NewCondition::new(Truth::True, "Deployed", "installed and running");
        }
        let first = sites
            .iter()
            .find(|site| matches!(self.outcomes.stacks.get(site), Some(Stack::Pending(_))));
        let command = first.map(|site| {
            let namespace = if *site == Site::Hub {
                self.observed.namespace()
            } else {
                WORKLOAD_NAMESPACE
            };
            format!(
                "{} -n {namespace} get deployments,daemonsets,pods",
                site.kubectl()
            )
        });
        NewCondition::new(
            Truth::False,
            types::ROLLOUT_PENDING,
            format!(
                "the roll-out is waited for: {}. It is looked at again every {} s. Look with: {}",
                words::list(&waiting),
                ROLLOUT_LOOK.as_secs(),
                command.unwrap_or_default()
            ),
        )
    }

    fn policy(&self) -> NewCondition {
        let name = names::default_policy(self.observed.name());
        let namespace = self.observed.namespace();
        match &self.outcomes.policy {
            Some(Policy::Ready) => NewCondition::new(
                Truth::True,
                "Ready",
                format!("DRBDReplicationPolicy {name} is the default"),
            ),
            Some(Policy::NotDefault) => NewCondition::new(
                Truth::False,
                "NotDefault",
                format!(
                    "DRBDReplicationPolicy {namespace}/{name} has isDefault false, so nothing governs new ProtectionRequests. It is looked at again within 5 min. Change it with: kubectl -n {namespace} patch drbdreplicationpolicy {name} --type=merge -p '{{\"spec\":{{\"isDefault\":true}}}}'"
                ),
            ),
            Some(Policy::Failed(why)) => NewCondition::new(
                Truth::False,
                "CreateFailed",
                format!(
                    "DRBDReplicationPolicy {namespace}/{name} was not created: {why}. It is tried again"
                ),
            ),
            None => self.untried(&Site::Hub),
        }
    }

    fn validated_message(&self) -> String {
        "both clusters passed all probes and are claimed, the stacks are installed and the default policy is there".into()
    }

    fn fault_message(&self, faults: &[Fault], first: &Fault) -> String {
        let zone = self.observed.name();
        let known: Vec<&str> = std::iter::once(first)
            .chain(faults.iter().filter(|f| *f != first))
            .map(|f| f.by.as_str())
            .collect();
        let since =
            conditions::get(&self.old.conditions, types::READY).filter(|c| c.status == "False");
        let since = words::moment(since.map_or(self.now, |c| c.last_transition_time.0));
        Wait {
            // The moment stands here: behind a list of causes it would seem to belong to the last.
            what: format!("ProtectionZone {}/{zone} is not ready since {since}", self.observed.namespace()),
            by: known.join("; "),
            since: None,
            next: "It is tried again within 5 min, and at once when the zone, its kubeconfig Secrets or the claim change; nothing is taken down",
            command: first.command.clone(),
        }
        .to_string()
    }
}

fn claimed(cluster: &str, zone: &str, namespace_uid: &str) -> Fault {
    let owner = match (zone, namespace_uid) {
        ("", uid) => format!("a zone whose namespace has the UID {uid}"),
        (zone, "") => format!("ProtectionZone {zone}, which left no namespace UID"),
        (zone, uid) => format!("ProtectionZone {zone} (its namespace has the UID {uid})"),
    };
    Fault {
        reason: types::CLUSTER_ALREADY_CLAIMED.into(),
        by: format!(
            "cluster {cluster} is claimed by {owner}; a claim is never taken over. Delete that zone on its hub or, when it is gone for good, remove the claim: {}",
            free_command(cluster)
        ),
        command: format!("kubectl --context {cluster} get namespace {WORKLOAD_NAMESPACE} -o yaml"),
    }
}

fn second(now: Timestamp) -> Timestamp {
    Timestamp::from_second(now.as_second()).unwrap_or(now)
}
