//! The record of replicas: what a failover starts.

use std::collections::BTreeMap;

/// The record after a backup with these workloads. A source that was stopped or emptied says nothing of what the
/// application needs.
pub fn updated(
    mut before: BTreeMap<String, i32>,
    mut backup: BTreeMap<String, i32>,
) -> BTreeMap<String, i32> {
    if backup.is_empty() {
        // A Job that has ended is in no backup's record, and must not run again.
        before.retain(|key, _| key.split('/').nth(1) != Some("jobs"));
        return before;
    }
    let scales = |key: &str| {
        !matches!(
            key.split('/').nth(1),
            Some("daemonsets" | "cronjobs" | "jobs")
        )
    };
    if backup.iter().all(|(key, n)| !scales(key) || *n == 0) {
        for (key, n) in backup.iter_mut().filter(|(key, _)| scales(key)) {
            *n = before.get(key).copied().unwrap_or(0);
        }
    }
    backup
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stopped_source_keeps_its_replicas_but_not_its_deleted_workloads() {
        let web = |n| BTreeMap::from([("shop/deployments/web".to_owned(), n)]);
        let mut before = web(3);
        before.insert("shop/cronjobs/invoices".into(), 1);
        assert_eq!(updated(before.clone(), web(0)), web(3));
        assert_eq!(updated(before.clone(), web(2)), web(2));
        let mut with_job = before.clone();
        with_job.insert("shop/jobs/import".into(), 1);
        assert_eq!(updated(with_job, BTreeMap::new()), before);
    }
}
