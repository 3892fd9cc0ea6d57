//! Whether syncs can run between the two clusters of a DisasterConfig.

use farshore_common::{Cause, Note, Problem, credential, words};
use farshore_testudo_api::config::{ConfigPhase, DisasterConfig, DisasterConfigStatus};
use farshore_testudo_api::{Cluster, StorageRepository};
use jiff::Timestamp;

use super::readiness::{Fault, Report, deletion_blocked};

/// Why a config is not Ready.
pub type Unready = (ConfigPhase, Fault);

/// Checks what a config names; each is None if it does not exist.
pub fn check(
    config: &DisasterConfig,
    [source, target]: [Option<&Cluster>; 2],
    repository: Option<&StorageRepository>,
) -> Result<(), Unready> {
    let spec = &config.spec;
    let missing = |reason, kind: &str, name: &str| {
        (
            ConfigPhase::Error,
            Fault::new(reason, format!("{kind} {name} does not exist. Create it.")),
        )
    };
    let source =
        source.ok_or_else(|| missing("SourceClusterNotFound", "Cluster", &spec.source_cluster))?;
    let target =
        target.ok_or_else(|| missing("TargetClusterNotFound", "Cluster", &spec.target_cluster))?;
    let repository = repository.ok_or_else(|| {
        missing(
            "StorageRepositoryNotFound",
            "StorageRepository",
            spec.repository(),
        )
    })?;
    let uid = |cluster: &Cluster| cluster.status.as_ref().and_then(|s| s.cluster_uid.clone());
    if uid(source).is_some() && uid(source) == uid(target) {
        let message = format!(
            "The kubeconfigs of {} and {} point to the same cluster. Correct one of them.",
            spec.source_cluster, spec.target_cluster
        );
        return Err((ConfigPhase::Error, Fault::new("SameCluster", message)));
    }
    let unready = |reason, what: String, why: Option<&String>| match why {
        Some(why) => (
            ConfigPhase::NotReady,
            Fault::new(reason, format!("{what} is not ready. {why}")),
        ),
        None => (
            ConfigPhase::Pending,
            Fault::new(reason, format!("{what} is being probed.")),
        ),
    };
    for (name, cluster) in [
        (&spec.source_cluster, source),
        (&spec.target_cluster, target),
    ] {
        if !cluster.is_ready() {
            let why = cluster.status.as_ref().and_then(|s| s.message.as_ref());
            return Err(unready("ClusterNotReady", format!("Cluster {name}"), why));
        }
    }
    if !repository.is_available() {
        let why = repository.status.as_ref().and_then(|s| s.message.as_ref());
        return Err(unready(
            "StorageUnavailable",
            format!("StorageRepository {}", spec.repository()),
            why,
        ));
    }
    Ok(())
}

/// A cluster's Velero cannot use the repository, for this reason.
pub fn without_location(cluster: &str, namespace: &str, why: Cause) -> Unready {
    let command = words::kubectl(cluster, namespace, "describe backupstoragelocations");
    let fact = format!("Velero on {cluster} cannot use the bucket");
    let message = Problem::new(fact, why).run(command).to_string();
    (
        ConfigPhase::NotReady,
        Fault::new("ApplyStorageRepositoryFailed", message),
    )
}

/// The status of a config. `users` keep it from being deleted.
pub fn decide(
    config: &DisasterConfig,
    clusters: [Option<&Cluster>; 2],
    unready: Option<Unready>,
    users: &[String],
    now: Timestamp,
) -> (DisasterConfigStatus, Vec<Note>) {
    let mut status = config.status.clone().unwrap_or_default();
    let replaced = |cluster: &Cluster| {
        cluster
            .metadata
            .name
            .clone()
            .zip(cluster.status.as_ref()?.replaced_time.clone())
    };
    status
        .replaced_clusters
        .extend(clusters.into_iter().flatten().filter_map(replaced));
    let (phase, fault) = unready.unzip();
    let mut report = Report::new(&mut status.conditions, &config.metadata, now);
    report.ready(
        fault.as_ref(),
        "Both clusters run Velero and can read the bucket.",
    );
    if fault.is_some() && !config.is_ready() {
        // A new config passes through several reasons in its first seconds; none is worth a warning.
        report.notes.clear();
    }
    report.warn("DeletionBlocked", deletion_blocked(users));
    // For users who may not read Clusters, which can hold credentials.
    let names = [&config.spec.source_cluster, &config.spec.target_cluster];
    for (name, cluster) in names.into_iter().zip(clusters) {
        let type_ = format!("ClusterReady.{name}");
        match cluster.and_then(|c| Some((c.is_ready(), c.status.as_ref()?))) {
            Some((ready, probed)) => {
                let reason = probed.reason.as_deref().unwrap_or("Ready");
                let message = probed.message.as_deref().unwrap_or_default();
                report.set(&type_, ready, reason, message);
            }
            None => report.warn(&type_, None),
        }
    }
    let notes = report.notes;
    for (name, cluster) in names.into_iter().zip(clusters) {
        let mut all = cluster
            .iter()
            .flat_map(|it| &it.status)
            .flat_map(|it| &it.conditions);
        let found = all.find(|it| it.type_ == credential::CONDITION);
        let problem = found.map(|it| (it.reason.as_str(), it.message.clone()));
        let (type_, generation) = (credential::condition_for(name), config.metadata.generation);
        credential::report(&mut status.conditions, &type_, problem, generation, now);
    }
    status.status = phase.or(Some(ConfigPhase::Ready));
    (status.reason, status.message) = fault.map(|f| (f.reason.into(), f.cause.into())).unzip();
    (status, notes)
}
