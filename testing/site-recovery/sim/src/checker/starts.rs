//! Groups and VMs start only where their disks are Primary, and on one side.

use serde_json::Value;

use super::model::has_condition;
use super::{Inner, key, number, peer_of, text};

fn is_vm(reference: &Value, vm: &str) -> bool {
    vm.split_once('/') == Some((text(reference, "/namespace"), text(reference, "/name")))
}

/// Whether a mirror keeps this VM stopped, whatever the others do.
pub(super) fn stops(mirror: &Value, vm: &str) -> bool {
    let mut all = mirror["spec"]["stoppedVMs"]
        .as_array()
        .into_iter()
        .flatten();
    all.any(|it| is_vm(it, vm))
}

fn lists(mirror: &Value, vm: &str) -> bool {
    let mut all = mirror["spec"]["members"].as_array().into_iter().flatten();
    all.any(|it| is_vm(&it["vmRef"], vm))
}

impl Inner {
    /// A failover tells a group to run only after a promotion there, which ends the rollback without a restart. A VM is
    /// never told to run on both sides.
    pub(super) fn starts_when_primary(&mut self, cluster: &str, before: &Value, after: &Value) {
        let told = |o| text(o, "/spec/desiredState");
        if told(after) != "running" || told(before) == "running" {
            return;
        }
        let (namespace, group) = (
            text(after, "/metadata/namespace"),
            text(after, "/metadata/name"),
        );
        let peer = peer_of(cluster);
        let there = self.model.get(peer, "ProtectionGroup", &key(after));
        let holder = self.model.holder(namespace, group);
        let is_unplanned_restore = self.restoring.as_ref().is_some_and(|it| it.group == group)
            && self
                .model
                .all("hub", "RestoreRequest")
                .any(|it| it["spec"]["unplanned"] == true);
        let unplanned = is_unplanned_restore
            || holder.is_none() && self.has_left_without_a_stop(group, cluster)
            || holder.is_some_and(|f| text(f, "/spec/failoverType") == "unplanned");
        // A group on both sides runs each VM on one.
        let runs_too = |there: &Value| {
            let is_own = |vm: &String| stops(there, vm) || stops(after, vm) || !lists(after, vm);
            let is_divided = there["spec"]["stoppedVMs"][0].is_object()
                && self.members(group).iter().all(is_own);
            text(there, "/spec/desiredState") == "running" && !is_divided
        };
        if there.is_some_and(runs_too) && !unplanned {
            let what = format!("group {group} is set to run on {cluster} and on {peer}");
            self.broken("start-on-one-side", &what);
        }
        let by_failover = self
            .model
            .holder(namespace, group)
            .is_some_and(|f| text(f, "/spec/targetCluster") == cluster);
        if !by_failover {
            return;
        }
        let members = self.members(group);
        if !members.iter().any(|vm| self.was_seen_primary(cluster, vm)) {
            let what = format!(
                "group {group} is started on {cluster} before any of its disks was seen Primary there"
            );
            self.broken("start-after-primary", &what);
        }
    }

    /// Whether the group's last failover has brought it here without reaching its source, whose mirror is then out of date.
    /// A group that was stopped at that time is told to run only after the failover.
    fn has_left_without_a_stop(&self, group: &str, cluster: &str) -> bool {
        let all = self.model.all("hub", "FailoverRequest");
        let completed = all.filter(|it| {
            text(it, "/spec/protectionGroupRef/name") == group
                && text(it, "/status/state") == "Completed"
        });
        let last = completed.max_by_key(|it| text(it, "/status/completionTime").to_owned());
        last.is_some_and(|it| {
            text(it, "/spec/targetCluster") == cluster
                && has_condition(it, "SourceStopped", "Unknown")
        })
    }

    /// In a failover, each VM is started only where its own disks were seen Primary.
    pub(super) fn vm_starts_when_primary(&mut self, cluster: &str, before: &Value, after: &Value) {
        let halted =
            |vm: &Value| vm["spec"]["runStrategy"] == "Halted" || vm["spec"]["running"] == false;
        let vm = key(after);
        let Some((group, _)) = self
            .vms
            .get(&vm)
            .filter(|_| halted(before) && !halted(after))
        else {
            return;
        };
        let by_failover = self.model.all("hub", "FailoverRequest").any(|f| {
            matches!(
                text(f, "/status/state"),
                "PromotingTarget" | "StartingOnTarget"
            ) && text(f, "/spec/protectionGroupRef/name") == group
                && text(f, "/spec/targetCluster") == cluster
        });
        if by_failover && !self.by_hand && !self.was_seen_primary(cluster, &vm) {
            let what =
                format!("{vm} is started on {cluster} before its disks were seen Primary there");
            self.broken("start-after-primary", &what);
        }
    }

    fn was_seen_primary(&self, cluster: &str, vm: &str) -> bool {
        let (of, name) = vm.split_once('/').unwrap_or_default();
        self.model.resource(cluster, of, name).is_some_and(|r| {
            let epoch = number(r, "/spec/roleEpoch");
            let seen = (cluster.to_owned(), key(r), "Primary".to_owned(), epoch);
            text(r, "/spec/role") == "Primary" && self.reported.contains(&seen)
        })
    }
}
