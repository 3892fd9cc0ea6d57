//! Provisioning of a ProtectionZone: probe both clusters, claim them, install what runs on
//! them, and only then call them validated.
//!
//! A zone's status tells what this very cycle did, so the decision comes in two halves: [`plan()`]
//! says from what was seen which steps are to be taken, [`conclude()`] says from what the steps gave
//! what stands in the status. [`removal`] is the way back.

pub mod access;
pub mod certificate;
pub mod conclude;
pub mod hand_over;
pub mod lvms;
pub mod network;
pub mod nodes;
pub mod permissions;
pub mod plan;
pub mod probe;
pub mod removal;
pub mod replication_tls;
pub mod rollout;
pub mod settings;
#[cfg(test)]
mod tests;
pub mod toolkit;

use std::collections::BTreeMap;
use std::time::Duration;

pub use conclude::{Conclusion, conclude};
use farshore_common::{Cause, CauseKind, Note, Problem, meta};
use farshore_site_recovery_api::conditions::zone as conditions;
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, annotations};
use farshore_site_recovery_api::zone::{ProtectionZoneStatus, ZoneCluster, ZonePhase};
use farshore_site_recovery_api::zone_settings::gates;
use farshore_site_recovery_api::{ProtectionRequest, ProtectionZone, VmRef, names};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
pub use plan::plan;
pub use probe::Facts;
pub use removal::remove;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::new_condition::NewCondition;

/// After this time without a response to a read, a workload cluster is unreachable.
pub const READ_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);
/// How often a healthy zone is looked at: manual changes to what it owns last no longer.
pub const CYCLE: Duration = Duration::from_secs(60);
/// How often a roll-out that is waited for is looked at.
pub const ROLLOUT_LOOK: Duration = Duration::from_secs(5);
/// First and last pause of a zone that fails; the pause doubles in between.
const BACKOFF: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(300));

/// Pause before the next try of something that has been failing for so long: as long again, which
/// doubles it from try to try, within 10 s and 5 min.
pub fn backoff(failing_for: Duration) -> Duration {
    failing_for.clamp(BACKOFF.0, BACKOFF.1)
}

/// How many VMs these requests protect, or have protected until a trouble that is told: one that failed or
/// is still being copied for the first time protects nothing.
pub fn protected_vms<'a>(requests: impl IntoIterator<Item = &'a ProtectionRequest>) -> usize {
    requests
        .into_iter()
        .filter(|r| crate::is_replicated(r))
        .count()
}

/// Where something of the zone runs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Site {
    /// The cluster of the zone controller.
    Hub,
    /// A workload cluster, by its name in the zone.
    Cluster(String),
}

impl std::fmt::Display for Site {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Hub => f.write_str("the hub"),
            Self::Cluster(name) => write!(f, "cluster {name}"),
        }
    }
}

impl Site {
    /// `kubectl` for this site, in commands for the reader.
    pub fn kubectl(&self) -> String {
        match self {
            Self::Hub => "kubectl".into(),
            Self::Cluster(name) => format!("kubectl --context {name}"),
        }
    }
}

/// Whose the exclusivity claim on a workload cluster is: two annotations on the product's
/// namespace there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum Claim {
    /// Nobody's.
    Free,
    /// Ours.
    Held,
    /// Somebody else's.
    Foreign {
        /// Zone that the annotation names.
        zone: String,
        /// UID of that zone's namespace; empty when the annotation is missing.
        namespace_uid: String,
    },
    /// The namespace is being deleted: nothing can be claimed until it is gone.
    Terminating,
}

/// Reads the claim off the annotations of the product's namespace. The namespace UID decides;
/// a zone name without one is somebody's all the same.
pub fn claim(
    namespace_annotations: &BTreeMap<String, String>,
    terminating: bool,
    namespace_uid: &str,
) -> Claim {
    let value = |key: &str| {
        namespace_annotations
            .get(key)
            .map(String::as_str)
            .unwrap_or_default()
    };
    let (zone, uid) = (
        value(annotations::OWNER_ZONE),
        value(annotations::OWNER_ZONE_NAMESPACE_UID),
    );
    match (uid, zone) {
        ("", "") if terminating => Claim::Terminating,
        ("", "") => Claim::Free,
        (uid, _) if uid == namespace_uid && terminating => Claim::Terminating,
        (uid, _) if uid == namespace_uid => Claim::Held,
        (uid, zone) => Claim::Foreign {
            zone: zone.into(),
            namespace_uid: uid.into(),
        },
    }
}

/// What is wrong with a cluster or with the zone: a [`Problem`] without its fact, which depends on who suffers from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    /// Reason of the condition.
    pub reason: String,
    /// Why.
    pub cause: Cause,
    /// What to know before running the command; may be empty.
    pub advice: String,
    /// What to run next.
    pub command: String,
}

impl Fault {
    /// A fault without advice.
    pub fn new(reason: &str, cause: impl Into<Cause>, command: String) -> Self {
        Self {
            reason: reason.into(),
            cause: cause.into(),
            advice: String::new(),
            command,
        }
    }

    /// Sets the advice.
    #[must_use]
    pub fn advise(self, advice: impl Into<String>) -> Self {
        Self {
            advice: advice.into(),
            ..self
        }
    }

    /// The problem that it causes.
    pub fn problem(&self, fact: impl Into<String>) -> Problem {
        Problem::new(fact, &self.cause)
            .advise(&self.advice)
            .run(&self.command)
    }

    /// Whether the site may be lost. One that rejects a credential or a certificate is not.
    pub fn may_be_lost_site(&self) -> bool {
        self.reason == conditions::CLUSTER_UNREACHABLE
            && matches!(self.cause.kind, CauseKind::Unreachable | CauseKind::Other)
    }

    /// Whether nothing is known of the cluster, as opposed to knowing that it is not usable. A rejected certificate
    /// counts as unknown: it may be that of a load balancer in front of a lost site, and must not block the failover.
    pub fn is_unknown(&self) -> bool {
        self.reason == conditions::CLUSTER_UNREACHABLE || self.is_certificate()
    }

    /// Whether the cluster responds with a certificate error.
    pub fn is_certificate(&self) -> bool {
        self.reason == farshore_common::conditions::CERTIFICATE_INVALID
    }
}

/// A workload cluster as it was seen.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Cluster {
    /// Name in the zone.
    pub name: String,
    /// resourceVersion of the Secret that was read.
    pub secret_resource_version: Option<String>,
    /// When its credential expires, where that can be told.
    pub not_after: Option<Time>,
    /// The user that its credential is of, where that can be told.
    pub user: Option<String>,
    /// UID of its kube-system namespace, its identity, where it was told.
    pub uid: Option<String>,
    /// What the probes found, or why they did not pass.
    pub probe: Result<Facts, Fault>,
    /// What else was seen there. Empty unless the probes passed.
    #[serde(skip)]
    pub details: Details,
}

impl Cluster {
    /// Whose the claim on it is, if its probes passed.
    pub fn claim(&self) -> Option<&Claim> {
        self.probe.as_ref().ok().map(|facts| &facts.claim)
    }

    /// Whether nothing is known of it. A rebuilt hub has no credential for a site that is lost.
    pub(crate) fn is_out_of_reach(&self) -> bool {
        let fault = self.probe.as_ref().err();
        fault.is_some_and(|f| f.is_unknown() || f.reason == conditions::KUBECONFIG_SECRET_NOT_FOUND)
    }
}

/// What no probe of a cluster depends on.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Details {
    /// What is recorded with the claim.
    pub record: hand_over::Record,
    /// Its `replicationNetwork.cidr`, if that stays without effect until you set it again.
    pub inactive_network: Option<String>,
    /// The permissions of `charts/zone-access.yaml` that the credential lacks.
    pub lacking: Vec<permissions::Permission>,
    /// Its nodes, by name.
    pub nodes: Vec<nodes::Node>,
    /// Namespace and name of the zone's DRBDResources.
    pub replicas: Vec<(String, String)>,
    /// The Prometheus Operator's kinds that it serves, if the credential may create the site's alerts.
    pub monitoring_apis: Vec<String>,
    /// The toolkits that OpenShift lists for its nodes, if its module loader needs them and they could be read.
    pub driver_toolkit: Option<String>,
    /// Its LVMClusters, if it has LVMS.
    pub lvm_clusters: Option<farshore_common::Seen<Vec<Value>>>,
}

impl Details {
    /// The operating system of each node.
    pub fn os_images(&self) -> Vec<&str> {
        Vec::from_iter(self.nodes.iter().map(|node| node.os_image.as_str()))
    }
}

/// All that the decision needs.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The zone.
    pub zone: ProtectionZone,
    /// UID of its namespace.
    pub namespace_uid: String,
    /// The annotation `zone-identity` of its namespace.
    pub noted_identity: Option<String>,
    /// The VMs of all ProtectionRequests.
    pub requested: Vec<VmRef>,
    /// UID of the hub's kube-system namespace.
    pub hub_uid: String,
    /// The hub's epoch, which all engines share.
    pub hub_epoch: i64,
    /// VMs of the namespace that are protected, as [`protected_vms`] counts them.
    pub protected_vms: usize,
    /// DRBD ports that they take.
    pub ports: usize,
    /// The specs of the namespace's policies, by name.
    pub policies: BTreeMap<String, Value>,
    /// False once every policy has `spec.tls: false`, and no VM uses TLS.
    pub uses_tls: bool,
    /// The values of the controller's chart that decide what it installs.
    pub controller: Value,
    /// The clusters in the order of the spec.
    pub clusters: Vec<Cluster>,
}

impl Observed {
    /// A zone of which nothing else was seen.
    pub fn of(zone: ProtectionZone) -> Self {
        Self {
            zone,
            namespace_uid: String::new(),
            noted_identity: None,
            requested: Vec::new(),
            hub_uid: String::new(),
            hub_epoch: 0,
            protected_vms: 0,
            ports: 0,
            policies: BTreeMap::new(),
            uses_tls: false,
            controller: Value::Null,
            clusters: Vec::new(),
        }
    }

    /// The spec of a cluster.
    pub(crate) fn spec(&self, cluster: &Cluster) -> Option<&ZoneCluster> {
        self.zone.cluster(&cluster.name)
    }

    /// The `replicationNetwork.cidr` of a cluster, as it is stored.
    pub(crate) fn cidr(&self, cluster: &Cluster) -> Option<&str> {
        Some(&self.spec(cluster)?.replication_network.as_ref()?.cidr)
    }

    pub(crate) fn name(&self) -> &str {
        meta::name(&self.zone.metadata)
    }

    pub(crate) fn namespace(&self) -> &str {
        meta::namespace(&self.zone.metadata)
    }

    /// Whether stacks of this zone may be running: from here on it is degraded, not failed, by
    /// trouble, and what works is kept working.
    pub fn deployed(&self) -> bool {
        self.validated()
            || self.lost_from_the_start().is_some()
            || self
                .zone
                .status
                .as_ref()
                .and_then(|s| s.phase)
                .is_some_and(|phase| {
                    matches!(
                        phase,
                        ZonePhase::Deploying | ZonePhase::Ready | ZonePhase::Degraded
                    )
                })
    }

    /// The cluster that this zone has never reached, if the other holds replicas of an earlier one. Those can fail over.
    pub(crate) fn lost_from_the_start(&self) -> Option<&Cluster> {
        let [lost, other] = self.clusters.as_slice() else {
            return None;
        };
        let (lost, other) = match lost.is_out_of_reach() {
            true => (lost, other),
            false => (other, lost),
        };
        let mut known = self.zone.status.iter().flat_map(|s| &s.clusters);
        let was_reached = known.any(|c| c.name == lost.name && c.cluster_uid.is_some());
        let has_replicas =
            other.claim() == Some(&Claim::Held) && !other.details.replicas.is_empty();
        (lost.is_out_of_reach() && !was_reached && has_replicas).then_some(lost)
    }

    /// Whether a cluster is the hub too.
    pub(crate) fn hosts_hub(&self, cluster: &Cluster) -> bool {
        cluster.uid.as_ref() == Some(&self.hub_uid)
    }

    /// Whether the zone was called validated before.
    pub(crate) fn validated(&self) -> bool {
        self.zone.status.as_ref().is_some_and(|s| {
            farshore_common::conditions::is_true(&s.conditions, conditions::CLUSTERS_VALIDATED)
        })
    }

    /// What stops the zone as a whole: its namespace, or clusters that are one and the same.
    pub(crate) fn zone_fault(&self) -> Option<Fault> {
        namespace_fault(self.namespace(), self.name()).or_else(|| self.same_cluster())
    }

    /// The command that gives a cluster another kubeconfig.
    fn new_kubeconfig_command(&self, cluster: &str) -> String {
        let secret = self.zone.cluster(cluster).map(|c| &c.kubeconfig_secret_ref);
        let (name, key) = secret.map_or(("", "kubeconfig"), |s| (&s.name, &s.key));
        let (name, key) = (
            farshore_common::text::shell(name),
            farshore_common::text::shell(key),
        );
        format!(
            "kubectl -n {} create secret generic {name} --from-file={key}=<file> --dry-run=client -o yaml | kubectl apply -f -",
            self.namespace()
        )
    }

    fn same_cluster(&self) -> Option<Fault> {
        const HUB: &str = "the hub";
        let may_host = self.zone.has_gate(gates::HUB_ON_SITE);
        let mut seen = Vec::from_iter((!may_host).then(|| (HUB.to_owned(), self.hub_uid.as_str())));
        for cluster in &self.clusters {
            let Some(uid) = &cluster.uid else { continue };
            if let Some((other, _)) = seen.iter().find(|(_, other)| other == uid) {
                let cause = format!(
                    "cluster {} and {other} are the same cluster (kube-system UID {uid})",
                    cluster.name
                );
                let fault = Fault::new(
                    conditions::SAME_CLUSTER,
                    cause,
                    self.new_kubeconfig_command(&cluster.name),
                );
                const ADVICE: &str = "Store the kubeconfig of a different cluster in its Secret";
                return Some(match other == HUB {
                    true => fault.advise(format!(
                        "To let a site host the hub, set the feature gate {}. Otherwise: {ADVICE}",
                        gates::HUB_ON_SITE
                    )),
                    false => fault.advise(ADVICE),
                });
            }
            seen.push((format!("cluster {}", cluster.name), uid));
        }
        None
    }
}

/// A zone lives in a namespace that is named after it, `dr-<name>`, on the hub and on its clusters.
pub fn namespace_fault(namespace: &str, zone: &str) -> Option<Fault> {
    let own = names::zone_namespace(zone);
    let cause = format!(
        "a ProtectionZone must be created in a namespace named dr-<name>, here {own}, not in {namespace}"
    );
    let fault = Fault::new(
        conditions::NAMESPACE_NOT_USABLE,
        cause,
        format!("kubectl create namespace {own}"),
    );
    (namespace != own).then(|| fault.advise("Create that namespace, then the zone in it"))
}

/// Sets `Ready` to False for the reason of this note. Returns the note if that reason is new.
fn not_ready(status: &mut ProtectionZoneStatus, note: Note, now: Timestamp) -> Vec<Note> {
    let (all, generation) = (&mut status.conditions, status.observed_generation);
    let before = farshore_common::conditions::get(all, conditions::READY);
    let is_new = before.is_none_or(|c| c.reason != note.reason);
    NewCondition::unmet(&note.reason, &note.message).set(all, conditions::READY, generation, now);
    Vec::from_iter(is_new.then_some(note))
}

/// The command that frees a cluster from a claim whose owner is gone for good.
pub(crate) fn free_command(cluster: &str) -> String {
    format!(
        "kubectl --context {cluster} annotate namespace {WORKLOAD_NAMESPACE} {}- {}-",
        annotations::OWNER_ZONE,
        annotations::OWNER_ZONE_NAMESPACE_UID
    )
}

/// A step towards a provisioned zone. Steps are taken in order; each may be repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Step {
    /// Claim these clusters, one after the other; when one turns out to be taken, give back those
    /// claimed in this step.
    Claim(Vec<String>),
    /// Give back our claim on a cluster.
    GiveBack(String),
    /// Leave our claim on a cluster to the newer hub that has taken the other.
    Yield(String),
    /// Apply the CustomResourceDefinitions.
    ApplyCrds(Site),
    /// See to the certificate of the site's webhooks.
    Certify(Site),
    /// Install or update the site's stack and look how far it has come.
    Deploy(Site),
    /// Create the default policy, if there is none.
    CreatePolicy,
}
