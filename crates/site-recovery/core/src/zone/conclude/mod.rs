//! The status of a zone, from what was observed and the outcomes of the steps.

mod facts;
mod link;
mod notes;
mod outcomes;
mod warnings;

use std::time::Duration;

use farshore_common::Note;
use farshore_common::conditions::{self, Truth};
use farshore_common::words::{self};
use farshore_site_recovery_api::conditions::zone as types;
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use farshore_site_recovery_api::zone::{ProtectionZoneStatus, ZonePhase};
use farshore_site_recovery_api::zone_settings::annotations::TAKE_OVER;
use farshore_site_recovery_api::{ProtectionZone, names};
use jiff::Timestamp;
pub use outcomes::{Crds, Outcomes, Policy, Stack};

use super::certificate::{self, Certificate, Service};
use super::{CYCLE, Claim, Fault, Observed, ROLLOUT_LOOK, Site, free_command, hand_over};
use crate::new_condition::NewCondition;

const VALIDATED: &str = "Both clusters are probed and claimed. The control planes and the default policy are installed.";

/// How soon a zone that waits for its agents' reports is looked at again: their Leases change too often to wake it.
const REPORT_LOOK: Duration = crate::drbd::node_report::RENEW_INTERVAL;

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
        "The zone is paused by spec.paused and is not reconciled, even if you delete it. Resume it when you are ready. Run: kubectl -n {namespace} patch protectionzone {zone} --type=merge -p '{{\"spec\":{{\"paused\":false}}}}'"
    );
    let notes = super::not_ready(&mut status, Note::normal(types::PAUSED, message), now);
    Conclusion {
        status,
        notes,
        again: Some(CYCLE),
    }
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
pub fn beginning(zone: &ProtectionZone) -> ProtectionZoneStatus {
    ProtectionZoneStatus {
        phase: Some(ZonePhase::Validating),
        observed_generation: zone.metadata.generation,
        cluster_names: Some(zone.cluster_names().join(",")),
        ..zone.status.clone().unwrap_or_default()
    }
}

struct Writer<'a> {
    observed: &'a Observed,
    outcomes: &'a Outcomes,
    now: Timestamp,
    old: ProtectionZoneStatus,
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

        let sites = self.sites();
        let (hub, workloads) = sites.split_at(1);
        // A zone in a namespace that it cannot use is not looked at any further.
        let parts = if workloads.is_empty() {
            Vec::new()
        } else {
            vec![
                (types::LEASES_HELD, self.leases()),
                (types::CRDS_APPLIED, self.crds()),
                (types::WEBHOOK_CERTIFICATES_READY, self.certificates()),
                (types::MANAGER_DEPLOYED, self.stack(hub)),
                (types::WORKLOADS_DEPLOYED, self.stack(workloads)),
                (types::DEFAULT_POLICY_READY, self.policy()),
            ]
        };

        let unfinished = parts
            .iter()
            .find(|(_, condition)| condition.truth != Truth::True);
        let obstacle = match fault {
            Some(fault) => Some(NewCondition::unmet(
                &fault.reason,
                fault_message(&faults, fault),
            )),
            None => unfinished.map(|(_, part)| NewCondition::unmet(&part.reason, &part.message)),
        };
        let complete = obstacle.is_none();
        let manager = self.outcomes.stacks.get(&Site::Hub);
        let has_manager = matches!(manager, Some(Stack::Running | Stack::Pending(_)));
        let lost = self.observed.lost_from_the_start();
        let lost = lost.filter(|_| has_manager || self.observed.validated());
        let validated =
            complete || kept || lost.is_some() || (self.observed.validated() && fault.is_none());
        let validated_condition = if let Some(lost) = lost {
            let message = format!(
                "The zone has adopted the installation on one cluster. It has not reached cluster {} yet; unplanned failovers away from it are possible.",
                lost.name
            );
            NewCondition::met(types::VALIDATED, message)
        } else {
            let obstacle = obstacle.clone().filter(|_| !validated);
            obstacle.unwrap_or_else(|| NewCondition::met(types::VALIDATED, VALIDATED))
        };
        let no_module = self.a_cluster_has_no_module();
        let ready = match obstacle {
            Some(obstacle) => obstacle,
            None if no_module => self.modules(),
            None => NewCondition::met(types::READY, "The zone is ready."),
        };

        let mut status = self.facts();
        status.phase = Some(
            match (complete, self.observed.deployed(), fault.is_some()) {
                (true, _, _) if no_module => ZonePhase::Degraded,
                (true, _, _) => ZonePhase::Ready,
                (false, true, false) if !validated => ZonePhase::Deploying,
                (false, true, _) => ZonePhase::Degraded,
                (false, false, true) => ZonePhase::Failed,
                (false, false, false) if self.claims_held() => ZonePhase::Deploying,
                (false, false, false) => ZonePhase::Claiming,
            },
        );
        status.link_round_trip_millis = self.round_trip().ok().map(u64::cast_signed);
        let mut warnings = Vec::new();
        for (type_, condition) in self.warnings() {
            match condition {
                Some(condition) => warnings.push((type_, condition)),
                None => conditions::remove(&mut status.conditions, type_),
            }
        }
        let measuring = warnings.iter().any(|(_, c)| c.reason == types::MEASURING);
        let mut notes = self.notes(&validated_condition, &ready, &warnings);
        let all = std::iter::once((types::CLUSTERS_VALIDATED, validated_condition))
            .chain(parts)
            .chain([(types::READY, ready)])
            .chain(warnings);
        let generation = status.observed_generation;
        for (type_, condition) in all {
            condition.set(&mut status.conditions, type_, generation, self.now);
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
            (true, _, _) if measuring || no_module => Some(REPORT_LOOK),
            (true, _, _) => Some(CYCLE),
            (false, false, true) => Some(ROLLOUT_LOOK),
            (false, _, true) if lost.is_some() => Some(ROLLOUT_LOOK),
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
                    let fault = claimed(&cluster.name, &zone, &namespace_uid);
                    faults.push(self.offer_hand_over(fault));
                }
                (Ok(_), _) => {}
            }
        }
        faults
    }

    /// Another hub's claim for this very zone can be handed over.
    fn offer_hand_over(&self, fault: Fault) -> Fault {
        let Some(needed) = hand_over::needed(self.observed) else {
            return fault;
        };
        let command = format!("kubectl dr zone take-over {}", self.observed.name());
        if let Some(newer) =
            hand_over::successor(self.observed).filter(|_| self.observed.deployed())
        {
            return Fault { command, ..fault }.advise(format!(
                "Another hub has taken this zone over, at hub epoch {}. This hub changes nothing on either cluster. Delete namespace {} here. To manage the zone from this hub again, stop the other hub first",
                newer.epoch,
                self.observed.namespace()
            ));
        }
        Fault { command, ..fault }.advise(format!(
            "That is this zone on another hub, or in an earlier namespace. If that hub is lost, `kubectl dr recover --from SITE` restores its objects here and takes the clusters over. A hand-over stops that hub from managing the clusters, and needs both to be usable unless you add --without CLUSTER for a site that is lost. To confirm it by hand, annotate this zone with {TAKE_OVER}={needed}"
        ))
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
                return NewCondition::unmet(
                    "ClaimFailed",
                    format!("Cannot claim cluster {name}: {why}. Retrying."),
                );
            }
            match self.claim(name) {
                Some(Claim::Held) => {}
                Some(Claim::Free) => {
                    return NewCondition::unmet(
                        "NotClaimed",
                        format!("Cluster {name} is not claimed yet."),
                    );
                }
                Some(Claim::Terminating) => {
                    return NewCondition::unmet(
                        "NamespaceTerminating",
                        format!(
                            "Cannot claim cluster {name}: Namespace {WORKLOAD_NAMESPACE} is being deleted. Run: kubectl --context {name} get namespace {WORKLOAD_NAMESPACE} -o yaml"
                        ),
                    );
                }
                Some(Claim::Foreign { zone, .. }) => {
                    return NewCondition::unmet(
                        types::CLUSTER_ALREADY_CLAIMED,
                        format!("Cluster {name} is claimed by ProtectionZone {zone}."),
                    );
                }
                None => return self.unseen(name),
            }
        }
        NewCondition::met("Held", "This zone has claimed both clusters.")
    }

    fn failed_probe(&self, cluster: &str) -> Option<&Fault> {
        let mut named = self.observed.clusters.iter().filter(|c| c.name == cluster);
        named.find_map(|c| c.probe.as_ref().err())
    }

    /// Nothing is known of a cluster in this cycle.
    fn unseen(&self, cluster: &str) -> NewCondition {
        let fault = self.failed_probe(cluster);
        let reason = fault.map_or(types::CLUSTER_UNREACHABLE, |f| f.reason.as_str());
        NewCondition::unknown(
            reason,
            format!("Cluster {cluster} failed its probe. Nothing was changed there."),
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
                    return NewCondition::unmet(
                        "ApplyFailed",
                        format!("Cannot apply the CRDs on {site}: {why}. Retrying."),
                    );
                }
                None => return self.untried(site),
            }
        }
        NewCondition::met("Applied", "The CRDs on all three clusters are up to date.")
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
                    return NewCondition::unmet(
                        types::ISSUE_FAILED,
                        format!(
                            "Cannot verify the webhook certificate of {site}: {why}. Only its admission webhooks are affected. Retrying. Run: {}",
                            self.look_at_certificate(&site)
                        ),
                    );
                }
                None => return self.untried(&site),
            }
        }
        match (renewing, first) {
            (Some((until, site)), _) => NewCondition::unmet(
                types::RENEWING,
                format!(
                    "Renewing the webhook certificate of {site}. The new one is served once ValidatingWebhookConfiguration {} has trusted it for {} s. The current one expires at {}. Run: {}",
                    certificate::configuration(&site, self.observed.name()),
                    certificate::SETTLE.as_secs(),
                    words::moment(until),
                    self.look_at_certificate(&site)
                ),
            ),
            (None, Some((until, site))) => NewCondition::met(
                "Issued",
                format!(
                    "All three webhook certificates are valid. That of {site} expires first, at {}, and is renewed 30 days before.",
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
            Site::Cluster(name) if self.failed_probe(name).is_some() => self.unseen(name),
            Site::Cluster(_) => NewCondition::unmet(
                "Waiting",
                format!("Waiting until {site} is usable and claimed."),
            ),
            Site::Hub => NewCondition::unmet(
                "Waiting",
                "Waiting until both clusters are usable and claimed.",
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
                    return NewCondition::unmet(
                        types::HELM_INSTALL_FAILED,
                        format!("Cannot install the control plane on {site}: {why}. Retrying."),
                    );
                }
                None => return self.untried(site),
            }
        }
        if waiting.is_empty() {
            return NewCondition::met("Deployed", "Installed and running.");
        }
        let first = sites
            .iter()
            .find(|site| matches!(self.outcomes.stacks.get(site), Some(Stack::Pending(_))));
        let command = first.map(|site| {
            let namespace = Service::of(site, self.observed.namespace()).namespace;
            format!(
                "{} -n {namespace} get deployments,daemonsets,pods",
                site.kubectl()
            )
        });
        NewCondition::unmet(
            types::ROLLOUT_PENDING,
            format!(
                "Waiting for the rollout: {}. Run: {}",
                words::list(&waiting),
                command.unwrap_or_default()
            ),
        )
    }

    fn policy(&self) -> NewCondition {
        let name = names::default_policy(self.observed.name());
        let namespace = self.observed.namespace();
        match &self.outcomes.policy {
            Some(Policy::Ready) => NewCondition::met(
                "Ready",
                format!("DRBDReplicationPolicy {name} is the default."),
            ),
            Some(Policy::NotDefault) => NewCondition::unmet(
                "NotDefault",
                format!(
                    "New ProtectionRequests have no policy: DRBDReplicationPolicy {namespace}/{name} has isDefault false. Run: kubectl -n {namespace} patch drbdreplicationpolicy {name} --type=merge -p '{{\"spec\":{{\"isDefault\":true}}}}'"
                ),
            ),
            Some(Policy::Failed(why)) => NewCondition::unmet(
                "CreateFailed",
                format!("Cannot create DRBDReplicationPolicy {namespace}/{name}: {why}. Retrying."),
            ),
            None => self.untried(&Site::Hub),
        }
    }
}

fn claimed(cluster: &str, zone: &str, namespace_uid: &str) -> Fault {
    let owner = match (zone, namespace_uid) {
        ("", uid) => format!("a zone whose namespace has the UID {uid}"),
        (zone, "") => format!("ProtectionZone {zone} (no namespace UID recorded)"),
        (zone, uid) => format!("ProtectionZone {zone} (namespace UID {uid})"),
    };
    let command = format!("kubectl --context {cluster} get namespace {WORKLOAD_NAMESPACE} -o yaml");
    Fault::new(
        types::CLUSTER_ALREADY_CLAIMED,
        format!("cluster {cluster} is claimed by {owner}"),
        command,
    )
    .advise(format!(
        "A claim is never taken over. Delete that zone on its hub. Only if that hub is permanently lost, remove the claim with `{}`",
        free_command(cluster)
    ))
}

/// The first fault with its command, and the causes of the others.
fn fault_message(faults: &[Fault], first: &Fault) -> String {
    let others = faults.iter().filter(|f| *f != first);
    others
        .fold(first.problem("The zone is not ready"), |problem, other| {
            problem.advise(format!("Also, {}", other.cause))
        })
        .into()
}
