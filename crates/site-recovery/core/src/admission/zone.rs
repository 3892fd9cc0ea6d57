//! ProtectionZones. Asked of whoever serves webhooks before a zone has a manager of its own.
//!
//! | what |
//! | --- |
//! | names and order of the clusters stay, and are unique |
//! | the distribution of a cluster stays; its replication network while VMs are protected |
//! | `ports` only grows |
//! | only feature gates that exist are set |
//! | its namespace is named `dr-<name>` |
//! | no deletion while VMs are protected |
//!
//! Exactly two clusters is the schema's alone. The finalizer waits for the same as the last rule does.

use farshore_common::{Seen, words};
use farshore_site_recovery_api::ProtectionZone;
use farshore_site_recovery_api::zone::{Distribution, ZoneCluster};
use farshore_site_recovery_api::zone_settings::gates::{ADOPT_SITE_GROUPS, HUB_ON_SITE};

use super::{Asked, Change, Denial, Verdict, beside, fixed, known, name, namespace};
use crate::zone::network::Cidr;

/// Gates that the product asks for.
const GATES: [&str; 4] = [
    ADOPT_SITE_GROUPS,
    "CustomReplicationPolicy",
    HUB_ON_SITE,
    "ReplicationProtocolA",
];

/// What the answers depend on: for a deletion and a changed replication network.
#[derive(Clone, Debug)]
pub struct Facts {
    /// Number of ProtectionRequests in the namespace.
    pub requests: Seen<usize>,
}

/// Answers.
pub fn judge(asked: &Asked<ProtectionZone>, facts: &Facts) -> Verdict {
    if asked.passes() {
        return Verdict::default();
    }
    match &asked.change {
        Change::Create { new } => super::verdict(create(new), warnings(&[], new)),
        Change::Update { old, new } => {
            let mut warnings = warnings(&old.spec.clusters, new);
            if old.spec.default_policy != new.spec.default_policy {
                warnings
                    .push("spec.defaultPolicy has no effect once the default DRBDReplicationPolicy exists; edit that policy instead".into());
            }
            super::verdict(update(old, new, facts), warnings)
        }
        Change::Delete { old } => super::verdict(delete(old, facts), Vec::new()),
    }
}

fn create(new: &ProtectionZone) -> Result<(), Denial> {
    let (namespace, zone) = (namespace(&new.metadata), name(&new.metadata));
    if let Some(fault) = crate::zone::namespace_fault(namespace, zone) {
        let message = "a ProtectionZone must be created in a namespace named dr-<name>";
        return Err(Denial::forbidden("metadata.namespace", message)
            .help(format!("{}. Run: {}", fault.advice, fault.command)));
    }
    unique(&new.spec.clusters)?;
    networks(&[], new)?;
    gates(None, new)
}

fn unique(clusters: &[ZoneCluster]) -> Result<(), Denial> {
    for (index, cluster) in clusters.iter().enumerate() {
        if clusters[..index].iter().any(|c| c.name == cluster.name) {
            let field = format!("spec.clusters[{index}].name");
            return Err(Denial::invalid(
                &field,
                "spec.clusters: cluster names must be unique",
            ));
        }
    }
    Ok(())
}

/// Networks that are set anew; one that stands there from another version stays.
fn networks(old: &[ZoneCluster], new: &ProtectionZone) -> Result<(), Denial> {
    for (i, cluster) in new.spec.clusters.iter().enumerate() {
        let before = old.get(i).and_then(|c| c.replication_network.as_ref());
        let set = cluster
            .replication_network
            .as_ref()
            .filter(|n| Some(*n) != before);
        if let Some(Err(why)) = set.map(|network| network.cidr.parse::<Cidr>()) {
            let field = format!("spec.clusters[{i}].replicationNetwork.cidr");
            return Err(Denial::invalid(&field, format!("{field}: {why}")));
        }
    }
    Ok(())
}

/// Gates that are set anew; one that stands there from another version stays.
fn gates(old: Option<&ProtectionZone>, new: &ProtectionZone) -> Result<(), Denial> {
    let stood = |gate: &str| old.is_some_and(|o| o.spec.feature_gates.contains_key(gate));
    let mut all = new.spec.feature_gates.keys();
    match all.find(|g| !GATES.contains(&g.as_str()) && !stood(g)) {
        None => Ok(()),
        Some(gate) => Err(Denial::invalid(
            &format!("spec.featureGates.{gate}"),
            format!(
                "spec.featureGates: there is no feature gate \"{gate}\"; there are {}",
                GATES.join(", ")
            ),
        )),
    }
}

/// What is stored and not relied on, as far as this change brought it.
fn warnings(old: &[ZoneCluster], new: &ProtectionZone) -> Vec<String> {
    let mut warnings = Vec::new();
    for (i, cluster) in new.spec.clusters.iter().enumerate() {
        let before = old.get(i);
        let ten = cluster.distribution_name == Distribution::RhelCoreOs10;
        if ten && before.is_none_or(|b| b.distribution_name != cluster.distribution_name) {
            warnings.push(format!(
                "spec.clusters[{i}].distributionName: nodes with RHEL-CoreOS-10 are not validated; do not rely on them"
            ));
        }
    }
    warnings
}

fn update(old: &ProtectionZone, new: &ProtectionZone, facts: &Facts) -> Result<(), Denial> {
    fixed(
        &old.cluster_names(),
        &new.cluster_names(),
        "spec.clusters",
        "spec.clusters: names and order of clusters are immutable",
    )?;
    for (i, (was, is)) in old.spec.clusters.iter().zip(&new.spec.clusters).enumerate() {
        let field = format!("spec.clusters[{i}].distributionName");
        let message = format!("{field} is immutable");
        fixed(
            &was.distribution_name,
            &is.distribution_name,
            &field,
            &message,
        )?;
        if was.replication_network != is.replication_network {
            let field = format!("spec.clusters[{i}].replicationNetwork");
            let protected = requests(old, facts)?;
            if protected > 0 {
                let message = format!(
                    "{field} cannot be changed while zone {} has {}; unprotect them first",
                    name(&old.metadata),
                    words::count(protected, "ProtectionRequest")
                );
                return Err(Denial::invalid(&field, message));
            }
        }
    }
    let (was, is) = (&old.spec.ports, &new.spec.ports);
    if is.start > was.start || is.end < was.end {
        let message = format!(
            "spec.ports can only be widened: it must include {} to {}",
            was.start, was.end
        );
        return Err(Denial::invalid("spec.ports", message));
    }
    networks(&old.spec.clusters, new)?;
    gates(Some(old), new)
}

fn requests(zone: &ProtectionZone, facts: &Facts) -> Result<usize, Denial> {
    let what = beside(&zone.metadata, "ProtectionRequests");
    Ok(known(&facts.requests, &what)?.copied().unwrap_or(0))
}

fn delete(old: &ProtectionZone, facts: &Facts) -> Result<(), Denial> {
    // One that was never let into its namespace holds nothing there: the requests are another zone's.
    if old.metadata.finalizers.iter().flatten().next().is_none() {
        return Ok(());
    }
    match requests(old, facts)? {
        0 => Ok(()),
        n => {
            let message = format!(
                "zone {} still has {}; unprotect them first",
                name(&old.metadata),
                words::count(n, "ProtectionRequest")
            );
            Err(Denial::conflict("", message).help(format!(
                "Run: kubectl -n {} get protectionrequests",
                namespace(&old.metadata)
            )))
        }
    }
}
