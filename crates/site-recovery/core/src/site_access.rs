//! The permissions that a site's processes have only in the namespaces of protected VMs.
//!
//! Whoever may create a pod or change a VM in a namespace can mount any Secret there, so the workload chart grants none of
//! this for the whole cluster. The hub creates these Roles, and each site's depend on that site alone.

use std::collections::BTreeSet;

use farshore_common::converge::{Decided, Reads, Write, after};
use farshore_common::kind::{Kind, NAMESPACE, ROLE, ROLE_BINDING};
use farshore_common::object::{is_deleted, items, name, text};
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, labels};
use farshore_site_recovery_api::{DRBDReplicationPolicy, names};
use serde_json::{Value, json};

/// The names of the Roles and of their bindings. The inventory's table of kinds lists them as generated.
pub const AGENT: &str = "site-recovery-agent";
pub const WORKLOAD_MANAGER: &str = "site-recovery-workload-manager";

/// What the processes of a site need in one namespace.
pub struct Access<'a> {
    zone: &'a str,
    namespace: &'a str,
    /// The shared secrets that the agents read.
    secrets: BTreeSet<String>,
}

impl<'a> Access<'a> {
    /// For the DRBDResources with these names. An agent may change their specs, so only the hub's policies can name a Secret.
    pub fn new(
        zone: &'a str,
        namespace: &'a str,
        resources: &[String],
        policies: &[DRBDReplicationPolicy],
    ) -> Self {
        let mut secrets = BTreeSet::from_iter(resources.iter().map(|it| names::shared_secret(it)));
        if !resources.is_empty() {
            let named = policies.iter().map(|it| &it.spec.net.shared_secret_ref);
            secrets.extend(named.flatten().map(|it| it.name.clone()));
        }
        Self {
            zone,
            namespace,
            secrets,
        }
    }

    /// The Roles and their bindings.
    pub fn manifests(&self) -> Vec<(Kind, Value)> {
        self.manifests_with(&self.secrets)
    }

    fn manifests_with(&self, secrets: &BTreeSet<String>) -> Vec<(Kind, Value)> {
        // Anchors, starting and stopping VMs, and the Secrets that a recovery point keeps.
        let rules = json!([
            {"apiGroups": [""], "resources": ["pods"], "verbs": ["create"]},
            {"apiGroups": ["kubevirt.io"], "resources": ["virtualmachines"], "verbs": ["patch"]},
            {"apiGroups": [""], "resources": ["secrets"], "verbs": ["get"]},
        ]);
        let mut all = Vec::from(self.role(WORKLOAD_MANAGER, "workload-control-plane", &rules));
        // A rule without names would allow every Secret.
        if !secrets.is_empty() {
            let rules = json!([{"apiGroups": [""], "resources": ["secrets"], "resourceNames": secrets, "verbs": ["get"]}]);
            all.extend(self.role(AGENT, "drbd-node-agent", &rules));
        }
        all
    }

    fn role(&self, name: &str, account: &str, rules: &Value) -> [(Kind, Value); 2] {
        let labels = json!({labels::ZONE: self.zone, labels::NO_BACKUP: "true"});
        let metadata = json!({"namespace": self.namespace, "name": name, "labels": labels});
        let role = json!({"metadata": metadata, "rules": rules});
        let binding = json!({
            "metadata": metadata,
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": ROLE.kind, "name": name},
            "subjects": [{"kind": "ServiceAccount", "name": account, "namespace": WORKLOAD_NAMESPACE}],
        });
        [(ROLE, role), (ROLE_BINDING, binding)].map(|(kind, it)| (kind, kind.manifest(it)))
    }

    /// Creates or corrects the Roles. A write also covers the DRBDResources that are `expected`, so that many VMs need only one.
    pub fn grant(&self, reads: &Reads, expected: impl Fn() -> Vec<String>) -> Decided<()> {
        let namespace = reads.get::<Value>(NAMESPACE, "", self.namespace)?;
        if namespace.is_none_or(|it| is_deleted(&it)) {
            return Ok(());
        }
        let mut secrets = self.secrets.clone();
        if !secrets.is_empty() {
            let role = reads.get::<Value>(ROLE, self.namespace, AGENT)?;
            let role = role.unwrap_or_default();
            let granted = items(&role["rules"][0]["resourceNames"]).map(|it| text(it).to_owned());
            let granted = BTreeSet::from_iter(granted);
            if secrets.is_subset(&granted) {
                secrets = granted;
            } else {
                secrets.extend(expected().iter().map(|it| names::shared_secret(it)));
            }
        }
        let mut writes = Vec::new();
        for (kind, wanted) in self.manifests_with(&secrets) {
            match reads.get::<Value>(kind, self.namespace, name(&wanted))? {
                None => writes.push(Write::Create(kind, wanted)),
                Some(live)
                    if ["rules", "subjects"]
                        .iter()
                        .all(|at| live[at] == wanted[at]) => {}
                Some(_) => writes.push(Write::Patch(kind, wanted)),
            }
        }
        after(writes)
    }
}

/// Deletes the Roles of a namespace that has no DRBDResource any more.
pub fn revoke(reads: &Reads, namespace: &str) -> Decided<()> {
    let mut writes = Vec::new();
    for kind in [ROLE_BINDING, ROLE] {
        for name in [AGENT, WORKLOAD_MANAGER] {
            let live = reads.get::<Value>(kind, namespace, name)?;
            writes.extend(live.map(|it| Write::delete(kind, &it)));
        }
    }
    after(writes)
}

#[cfg(test)]
mod tests {
    use farshore_common::inventory::Rules;

    use super::*;

    #[test]
    fn the_agent_reads_only_secrets_that_are_named_and_no_role_is_compared_between_the_sites() {
        let mut policy = DRBDReplicationPolicy::new("own", Default::default());
        policy.spec.net.shared_secret_ref = serde_json::from_value(json!({"name": "own"})).ok();
        let (resources, policies) = (["drbd-shop-db-1a2b3c4d".to_owned()], [policy]);
        let all = Access::new("metro", "shop", &resources, &policies).manifests();
        let role = all.iter().find(|(_, it)| name(it) == AGENT).unwrap();
        assert_eq!(
            role.1["rules"][0]["resourceNames"],
            json!(["drbd-secret-1a2b3c4d", "own"])
        );
        for (kind, manifest) in &all {
            let resource = format!("{}.rbac.authorization.k8s.io", kind.plural);
            assert!(
                Rules::built_in()
                    .get(&resource)
                    .is_generated(name(manifest))
            );
        }
        let all = Access::new("metro", "points", &[], &policies).manifests();
        assert!(all.iter().all(|(_, it)| name(it) != AGENT));
    }
}
