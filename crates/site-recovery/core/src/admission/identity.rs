//! The product's own identities, which admission treats differently from users.

use std::collections::BTreeSet;

use farshore_common::admission::Requester;
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, components};
use serde::{Deserialize, Serialize};

/// Users and groups that stand for one part of the product.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Subjects {
    /// Names of users.
    pub users: BTreeSet<String>,
    /// Names of groups.
    pub groups: BTreeSet<String>,
}

/// The product's own identities on the cluster whose webhook is asked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OwnIdentities {
    /// The zone's manager. On the hub it is a ServiceAccount; on a workload cluster it is whoever the
    /// kubeconfig of the zone authenticates as, which only the zone can tell. A kubeconfig that people
    /// share makes the manager of them all.
    pub manager: Subjects,
    /// The processes of this very cluster: the zone controller on the hub; on a workload cluster its
    /// control plane and the agents.
    pub local: Subjects,
}

impl OwnIdentities {
    /// On the hub: a zone's manager, and the zone controller with the namespace that it runs in.
    pub fn on_hub(zone_namespace: &str, controller_namespace: &str) -> Self {
        Self {
            manager: Subjects::account(zone_namespace, &[components::MANAGER_CONTROL_PLANE]),
            local: Subjects::account(
                controller_namespace,
                &[components::PROTECTIONZONE_CONTROLLER],
            ),
        }
    }

    /// On a workload cluster: whoever the zone's kubeconfig authenticates as, and the stack there.
    pub fn on_workload(manager: Subjects) -> Self {
        let stack = [
            components::WORKLOAD_CONTROL_PLANE,
            components::DRBD_NODE_AGENT,
        ];
        Self {
            manager,
            local: Subjects::account(WORKLOAD_NAMESPACE, &stack),
        }
    }

    /// Whether this is any part of the product.
    pub fn has(&self, who: &Requester) -> bool {
        self.manager.has(who) || self.local.has(who)
    }
}

impl Subjects {
    /// ServiceAccounts of a namespace. The charts name each as its component.
    fn account(namespace: &str, names: &[&str]) -> Self {
        let user = |name: &&str| format!("system:serviceaccount:{namespace}:{name}");
        Self {
            users: names.iter().map(user).collect(),
            groups: BTreeSet::new(),
        }
    }

    /// Whether this requester is one of them.
    pub fn has(&self, who: &Requester) -> bool {
        self.users.contains(&who.username) || who.groups.iter().any(|g| self.groups.contains(g))
    }
}
