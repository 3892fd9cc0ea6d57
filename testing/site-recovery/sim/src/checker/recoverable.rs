//! Invariant 11: Protected means recoverable.

use std::collections::BTreeMap;

use farshore_lab::objects::{is_deleting, items, label};
use farshore_lab::topology::peer_of;
use farshore_simulation::model::{key, text};
use farshore_site_recovery_api::conditions::request::{PROTECTED, RECOVERABLE};
use farshore_site_recovery_lab::persistent_state;
use jiff::SignedDuration;
use serde_json::Value;

use super::Inner;
use super::model::{has_condition, vm_of};

/// The time for a fact to reach the request: 5 s for each of two objects.
const REPORT_DELAY: SignedDuration = SignedDuration::from_secs(10);
/// The same for an agent, which is missed only after 35 s and is looked for every few.
const AGENT_DELAY: SignedDuration = SignedDuration::from_secs(55);

impl Inner {
    /// A request that reports Protected, and nothing against it, has a standby that would start with its data. That is
    /// judged in calm times alone: who cannot look or write cannot report.
    pub(super) fn protected_is_recoverable(&mut self) {
        let (now, mut still, mut late) = (self.clock.now(), BTreeMap::new(), None);
        for request in self.model.all("hub", "ProtectionRequest") {
            if !has_condition(request, PROTECTED, "True")
                || has_condition(request, RECOVERABLE, "False")
            {
                continue;
            }
            let standby = peer_of(text(request, "/spec/sourceCluster"));
            let dead = self.dead_agents.contains(standby);
            let dead = dead.then(|| (format!("the agents on {standby} are dead"), AGENT_DELAY));
            let Some((lack, delay)) = self
                .lack_of_standby(request)
                .map(|lack| (lack, REPORT_DELAY))
                .or(dead)
            else {
                continue;
            };
            let since = *self.unrecoverable.get(&key(request)).unwrap_or(&now);
            still.insert(key(request), since);
            if self.calm && now > since + delay {
                late = Some(format!(
                    "{} reports Protected, but since {since} {lack}",
                    key(request)
                ));
            }
        }
        self.unrecoverable = still;
        if let Some(late) = late {
            self.broken("protected-is-recoverable", &late);
        }
    }

    /// What a VM would lack after a failover.
    fn lack_of_standby(&self, request: &Value) -> Option<String> {
        let (vm, source) = (vm_of(request), text(request, "/spec/sourceCluster"));
        let namespace = text(request, "/spec/vmNamespace");
        let named = |cluster, kind, name: &str| {
            self.model
                .get(cluster, kind, &format!("{namespace}/{name}"))
        };
        let is_replicated = |cluster, claim: &Value| {
            let volume = format!("/{}", text(claim, "/spec/volumeName"));
            let volume = self.model.get(cluster, "PersistentVolume", &volume);
            !is_deleting(claim)
                && volume.is_some_and(|v| text(v, "/spec/local/path").starts_with("/dev/drbd"))
        };
        for cluster in [source, peer_of(source)] {
            let Some(machine) = self.model.get(cluster, "VirtualMachine", &vm) else {
                return Some(format!("there is no VM {vm} on {cluster}"));
            };
            let spec = &machine["spec"]["template"]["spec"];
            for volume in items(&spec["volumes"]) {
                if let Some(claim) = volume["persistentVolumeClaim"]["claimName"].as_str()
                    && !named(cluster, "PersistentVolumeClaim", claim)
                        .is_some_and(|c| is_replicated(cluster, c))
                {
                    return Some(format!("claim {claim} on {cluster} is no DRBD device"));
                }
                if let Some(secret) = volume["secret"]["secretName"].as_str()
                    && named(source, "Secret", secret).is_some()
                    && named(cluster, "Secret", secret).is_none()
                {
                    return Some(format!("there is no Secret {secret} on {cluster}"));
                }
            }
            let mut states = self
                .model
                .all(cluster, "PersistentVolumeClaim")
                .filter(|claim| {
                    format!(
                        "{}/{}",
                        text(claim, "/metadata/namespace"),
                        label(claim, persistent_state::LABEL)
                    ) == vm
                });
            let only = states.next().filter(|_| states.next().is_none());
            if spec["domain"]["devices"]["tpm"]["persistent"] == true
                && !only.is_some_and(|c| is_replicated(cluster, c))
            {
                return Some(format!(
                    "the TPM state on {cluster} is not on one DRBD device"
                ));
            }
        }
        None
    }
}
