//! One budget of bandwidth for all syncs of a zone. DRBD limits only each disk, so the hub divides the budget.

use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::drbd::ConnectionState;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use serde::{Deserialize, Serialize};

use super::sync;

/// The policy's budget, and the syncs that compete for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Budget {
    /// KiB per second for all syncs together.
    pub kibps: i64,
    /// The disks of other VMs that are syncing. Counted only while the request itself syncs.
    pub other_disks: usize,
}

/// How many disks of a VM are syncing, or about to begin their first sync.
pub fn syncing_disks(request: &ProtectionRequest) -> usize {
    sync::backlog(request, &request.spec.source_cluster).len()
}

/// The same, as other VMs count them. A VM whose replicas are not connected sends nothing, and may stay so for long.
pub fn competing_disks(request: &ProtectionRequest) -> usize {
    let mut volumes = request.volumes().iter();
    match volumes.any(|it| it.connection_state == Some(ConnectionState::Connected)) {
        true => syncing_disks(request),
        false => 0,
    }
}

impl Budget {
    /// The maximum of each disk of a VM, in KiB per second. `current` is the one that it has.
    pub(crate) fn share(self, request: &ProtectionRequest, current: i64) -> i64 {
        let own = syncing_disks(request);
        if own > 0 {
            return (self.kibps / rounded_up(own + self.other_disks) as i64).max(1);
        }
        // A failover or a witness may be acting on a pair that is not in sync, and a new rate would reconfigure it.
        let phase = request.status.as_ref().and_then(|it| it.phase);
        if phase != Some(ProtectionPhase::Protected) && (1..=self.kibps).contains(&current) {
            return current;
        }
        self.kibps
    }
}

/// To three significant bits. Each new share is a write for every syncing replica, so with many it must change rarely.
/// At most a fifth of the budget stays unused.
fn rounded_up(disks: usize) -> usize {
    disks.next_multiple_of(1 << disks.ilog2().saturating_sub(2))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn request(phase: &str, connection: &str, out_of_sync: i64) -> ProtectionRequest {
        let volume = json!({
            "name": "root", "pvc": "root", "port": 7000, "sizeBytes": 1 << 30,
            "connectionState": connection, "outOfSyncBytes": out_of_sync,
        });
        serde_json::from_value(json!({
            "apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": "ProtectionRequest", "metadata": {},
            "spec": {"vmName": "db", "vmNamespace": "shop", "sourceCluster": "east"},
            "status": {"phase": phase, "volumes": [volume]},
        }))
        .unwrap()
    }

    #[test]
    fn the_shares_never_exceed_the_budget_and_change_rarely() {
        let (syncing, kibps) = (request("Degraded", "Connected", 4096), 1 << 20);
        let mut shares = Vec::new();
        for disks in 1..=1000_usize {
            let other_disks = disks - 1;
            let share = Budget { kibps, other_disks }.share(&syncing, 0);
            let used = share * disks as i64;
            assert!((kibps * 4 / 5..=kibps).contains(&used), "{disks}: {used}");
            shares.push(share);
        }
        shares.dedup();
        assert_eq!(shares.len(), 36);
    }

    #[test]
    fn a_vm_that_waits_for_its_standby_takes_nothing_from_others() {
        let count = |connection| competing_disks(&request("CreatingDRBD", connection, 0));
        assert_eq!(["Connecting", "Connected"].map(count), [0, 1]);
    }

    #[test]
    fn a_disconnected_pair_keeps_its_share_and_one_in_sync_has_the_whole_budget() {
        let budget = Budget {
            kibps: 8000,
            other_disks: 0,
        };
        let lost = request("Degraded", "Connecting", 4096);
        assert_eq!(
            [500, 0, 9000].map(|it| budget.share(&lost, it)),
            [500, 8000, 8000]
        );
        assert_eq!(
            budget.share(&request("Protected", "Connected", 0), 500),
            8000
        );
    }
}
