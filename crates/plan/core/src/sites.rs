//! Whether a kubeconfig Secret reaches the site that the plan names it for.
//!
//! The engines know each cluster by the UID of its namespace kube-system, and so does this check.

use farshore_common::kind::{NAMESPACE, SECRET, SELF_ACCESS_REVIEW};
use farshore_common::{Cause, CauseKind, Problem, Seen, meta, pod};
use farshore_plan_api::plan::{Check, CheckResult, RecoveryPlanSpec, Site};
use farshore_ramen_api::DRCluster;
use farshore_site_recovery_api::ProtectionZone;
use farshore_testudo_api::Cluster;
use k8s_openapi::api::authorization::v1::SelfSubjectAccessReview;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::de::DeserializeOwned;

use crate::facts::{CLUSTER, DR_CLUSTER, DRPC, Facts, GROUP, INSTANCE, Key, LEVELS, Query, ZONE};
use crate::validate::workloads;

/// Which cluster a site's Secret reaches.
pub(crate) enum Identity {
    /// The one that an engine knows by this name.
    Confirmed,
    /// No engine knows the site, and nothing speaks against the Secret.
    Unrecorded,
    /// A permission is missing. The Secret is used all the same.
    Denied(Cause),
    Wrong(Cause),
    Unknown(Cause),
}

/// What an engine knows of a cluster.
struct Record {
    name: String,
    uid: String,
    /// Under Open Cluster Management, Ramen's ID may be another than that UID.
    is_exact: bool,
}

/// The records of the engines that the plan uses; of all, if it has no workload. The causes are those of unread lists.
fn records(plan: &RecoveryPlanSpec, facts: &Facts) -> (Vec<Record>, Vec<Cause>) {
    let used = Vec::from_iter(plan.steps.iter().flat_map(workloads).map(|(_, key)| key));
    let uses = |kind| used.is_empty() || used.iter().any(|key| key.kind == kind);
    let (mut all, mut unread) = (Vec::new(), Vec::new());
    let mut add = |name: &str, uid: Option<&str>, is_exact| {
        all.extend(uid.filter(|uid| !uid.is_empty()).map(|uid| Record {
            name: name.into(),
            uid: uid.into(),
            is_exact,
        }));
    };
    if uses(GROUP) {
        let zones = facts.list_shared::<ProtectionZone>(ZONE, "");
        unread.extend(zones.unknown().cloned());
        // Another zone may have other clusters of the same names.
        let is_used = |zone: &&ProtectionZone| {
            let namespace = meta::namespace(&zone.metadata);
            used.is_empty() || used.iter().any(|key| key.namespace == namespace)
        };
        let zones = zones
            .present()
            .into_iter()
            .flat_map(|it| it.iter())
            .filter(is_used);
        for cluster in zones
            .flat_map(|zone| &zone.status)
            .flat_map(|s| &s.clusters)
        {
            add(&cluster.name, cluster.cluster_uid.as_deref(), true);
        }
    }
    if uses(INSTANCE) || uses(LEVELS) {
        let clusters = facts.list_shared::<Cluster>(CLUSTER, "");
        unread.extend(clusters.unknown().cloned());
        for cluster in clusters.present().into_iter().flat_map(|it| it.iter()) {
            let uid = cluster
                .status
                .as_ref()
                .and_then(|s| s.cluster_uid.as_deref());
            add(meta::name(&cluster.metadata), uid, true);
        }
    }
    if uses(DRPC) {
        let clusters = facts.list_shared::<DRCluster>(DR_CLUSTER, "");
        unread.extend(clusters.unknown().cloned());
        for cluster in clusters.present().into_iter().flat_map(|it| it.iter()) {
            let id = cluster.status.as_ref().map(|s| s.cluster_id.as_str());
            add(meta::name(&cluster.metadata), id, false);
        }
    }
    (all, unread)
}

fn uid(site: &Site, facts: &Facts) -> Result<String, Cause> {
    let key = Key::on(site, NAMESPACE, "", "kube-system");
    let found = key.map_or(Seen::Absent, |key| {
        facts.ask::<ObjectMeta>(Query::Metadata(key))
    });
    match found {
        Seen::Present(system) => Ok(system.uid.unwrap_or_default()),
        Seen::Absent => Err("it has no namespace kube-system".into()),
        Seen::Unknown(cause) => Err(cause),
    }
}

/// Whether the kubeconfig of one site has the other's name as its context.
fn is_named_for(site: &Site, other: &Site, facts: &Facts) -> bool {
    let Some(key) = Key::on(site, SECRET, "", "") else {
        return false;
    };
    facts.ask::<String>(Query::Context(key)).present() == Some(&other.name)
}

/// Judges the Secret of the site with this name.
pub(crate) fn identity(plan: &RecoveryPlanSpec, name: &str, facts: &Facts) -> Identity {
    let (site, other) = plan.pair(name);
    let unverified = |cause: Cause| match cause.kind {
        CauseKind::Forbidden => Identity::Denied(cause),
        _ => Identity::Unknown(cause),
    };
    let wrong = |what: String| {
        let secret = site.kubeconfig_secret_ref.as_ref();
        let secret = secret.map_or("", |secret| &secret.name);
        let text = format!("the kubeconfig in Secret {secret} {what}");
        Identity::Wrong(Cause::new(CauseKind::Kubeconfig, text))
    };
    let (records, unread) = records(plan, facts);
    let found = match uid(site, facts) {
        Ok(found) => found,
        Err(cause) => return unverified(cause),
    };
    let own = || records.iter().filter(|record| record.name == name);
    if own().any(|record| record.uid == found) {
        return Identity::Confirmed;
    }
    // A plan without workloads may have names of its own for the sites.
    let mut others = records.iter().filter(|record| record.uid == found);
    if let Some(record) = others.find(|r| r.name == other.name || own().next().is_some()) {
        return wrong(format!("reaches cluster {}, not {name}", record.name));
    }
    if let Some(Record { uid, .. }) = own().find(|record| record.is_exact) {
        return wrong(format!(
            "reaches another cluster than {name} (namespace kube-system has UID {found}, not {uid})"
        ));
    }
    if is_named_for(site, other, facts) {
        return wrong(format!("is for context {}, not {name}", other.name));
    }
    if uid(other, facts) == Ok(found) && !is_named_for(other, site, facts) {
        return wrong(format!(
            "reaches the same cluster as that of {}",
            other.name
        ));
    }
    unread
        .into_iter()
        .next()
        .map_or(Identity::Unrecorded, unverified)
}

/// Reads an object. What a wrong Secret reaches is unknown, so nothing is written there.
pub fn get<T: DeserializeOwned>(plan: &RecoveryPlanSpec, key: &Key, facts: &Facts) -> Seen<T> {
    match key
        .site
        .as_ref()
        .map(|(site, _)| identity(plan, site, facts))
    {
        Some(Identity::Wrong(cause) | Identity::Unknown(cause)) => Seen::Unknown(cause),
        _ => facts.get(key),
    }
}

/// The message about a wrong Secret.
pub(crate) fn misdirected(site: &str, cause: Cause) -> String {
    Problem::new(format!("The plan has no access to {site}"), cause)
        .advise("Correct the Secret, or the site's kubeconfigSecretRef")
        .into()
}

/// The sentence that ends a message about a missing permission.
pub(crate) fn grant(site: Option<&str>) -> String {
    match site {
        Some(site) => format!("Run: kubectl --context {site} apply -f charts/plan-access.yaml"),
        None => "Restore the roles of the chart plan-operator.".into(),
    }
}

/// Whether the credential for the cluster and namespace of `place` may do this with pods.
pub(crate) fn may_use_pods(verb: &str, place: &Key, facts: &Facts) -> Seen<bool> {
    let review = pod::access_review(verb, &place.namespace).to_string();
    let key = place.beside(SELF_ACCESS_REVIEW, "", "");
    let answer = facts.ask::<SelfSubjectAccessReview>(Query::DryRun(key, review));
    answer.map_into(|review| review.status.is_some_and(|status| status.allowed))
}

/// What there is to say about the plan's credentials. None of it blocks a run: a step that needs one has its own check.
pub(crate) fn checks(plan: &RecoveryPlanSpec, target: &Site, facts: &Facts) -> Vec<Check> {
    let mut all = Vec::new();
    let sites = [&plan.recovery, &plan.primary].into_iter();
    for Site { name, .. } in sites.filter(|site| site.kubeconfig_secret_ref.is_some()) {
        let unverified = |why: &str| {
            let message = format!("Not verified that the Secret for {name} reaches it: {why}.");
            (CheckResult::Passed, message)
        };
        let (result, message) = match identity(plan, name, facts) {
            Identity::Wrong(cause) => (CheckResult::Warning, misdirected(name, cause)),
            Identity::Unrecorded => unverified("no engine knows its UID"),
            Identity::Denied(cause) => unverified(&cause.to_string()),
            // The condition Copied reports a site that cannot be read.
            Identity::Confirmed | Identity::Unknown(_) => continue,
        };
        all.push(Check::new("", "Site", result, message));
    }
    // Ramen does not report an application's pods, so a run reads them itself.
    let has_drpcs = (plan.steps.iter()).any(|step| !step.dr_placement_controls.is_empty());
    if has_drpcs && target.kubeconfig_secret_ref.is_none() {
        let message = format!(
            "A run cannot verify that Ramen's applications start on {}: the site has no kubeconfigSecretRef.",
            target.name
        );
        all.push(Check::new("", "Pods", CheckResult::Passed, message));
    }
    all
}
