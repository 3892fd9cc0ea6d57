//! What a site lacks for the points of VMs. Testudo's points are its syncs, and need nothing more.

use farshore_common::Seen;
use farshore_common::text::shell;

/// What was read on one of a zone's clusters.
pub struct SiteSetup {
    pub cluster: String,
    /// The namespace of the points, which comes with the permissions to take them.
    pub access: Seen<()>,
    /// The number of its VolumeSnapshotClasses. Absent if it has no snapshot API.
    pub snapshot_classes: Seen<usize>,
}

impl SiteSetup {
    /// Only the standby takes points, but a failover swaps the roles. So this applies to both sites.
    pub fn warnings(&self) -> Vec<String> {
        let (cluster, context) = (&self.cluster, shell(&self.cluster));
        let mut all = Vec::new();
        if self.access == Seen::Absent {
            all.push(format!(
                "Cluster {cluster} lacks the permissions to take points. Run: kubectl --context {context} apply -f charts/zone-points-access.yaml"
            ));
        }
        if matches!(self.snapshot_classes, Seen::Absent | Seen::Present(0)) {
            all.push(format!(
                "Cluster {cluster} has no VolumeSnapshotClass, so it takes no points. Create one for the driver of the replicas."
            ));
        }
        if let Some(cause) = self.access.unknown().or(self.snapshot_classes.unknown()) {
            all.push(format!(
                "Cannot confirm that cluster {cluster} can take points: {cause}."
            ));
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_missing_is_named_and_an_unread_site_is_unknown() {
        let warnings = |access: Seen<()>, snapshot_classes: Seen<usize>| {
            let site = SiteSetup {
                cluster: "west".into(),
                access,
                snapshot_classes,
            };
            site.warnings()
        };
        assert!(warnings(Seen::Present(()), Seen::Present(1)).is_empty());
        let bare = warnings(Seen::Absent, Seen::Present(0));
        assert!(bare[0].ends_with("--context west apply -f charts/zone-points-access.yaml"));
        assert!(bare[1].contains("no VolumeSnapshotClass"));
        let unread = warnings(
            Seen::Unknown("refused".into()),
            Seen::Unknown("refused".into()),
        );
        assert_eq!(unread.len(), 1);
        assert!(unread[0].starts_with("Cannot confirm"));
    }
}
