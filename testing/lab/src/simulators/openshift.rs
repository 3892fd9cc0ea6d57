//! OpenShift's policy controller: it gives each namespace a block of user IDs, and the SELinux level of that block.
//!
//! It goes by its own count, and never looks at other namespaces. So it also hands out a block that was copied into one
//! from another cluster, as the real controller does until its repair, which comes every eight hours.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kube::ResourceExt;
use kube::api::DynamicObject;
use serde_json::json;

use super::{Requeue, Sim, absent_is_fine, drive};
use crate::topology::first_block;

/// The SecurityContextConstraints with their CRD, and who may use them.
pub(crate) const MANIFESTS: &str = include_str!("openshift.yaml");
/// The permissions with which the simulated controllers create pods, also on OpenShift's own API server.
pub(crate) const CONTROLLERS_ROLE: &str = include_str!("openshift-controllers.yaml");

const USERS: &str = "openshift.io/sa.scc.uid-range";
const GROUPS: &str = "openshift.io/sa.scc.supplemental-groups";
const LEVEL: &str = "openshift.io/sa.scc.mcs";
const FIRST_USER: u64 = 1_000_000_000;
const BLOCK_SIZE: u64 = 10_000;
const LEVELS_PER_BLOCK: u64 = 5;

/// Starts the controller.
pub(crate) fn start(sim: &Arc<Sim>) {
    let next_block = Arc::new(AtomicU64::new(first_block(&sim.cluster)));
    drive(sim, sim.controller("Namespace"), move |sim, namespace| {
        allocate(sim, namespace, next_block.clone())
    });
}

async fn allocate(
    sim: Arc<Sim>,
    namespace: Arc<DynamicObject>,
    next_block: Arc<AtomicU64>,
) -> Requeue {
    if namespace.annotations().contains_key(USERS) {
        return Ok(None);
    }
    let block = next_block.fetch_add(1, Ordering::Relaxed);
    let users = format!("{}/{BLOCK_SIZE}", FIRST_USER + block * BLOCK_SIZE);
    let level = (namespace.annotations().get(LEVEL).cloned()).unwrap_or_else(|| level_of(block));
    let patch = json!({ "metadata": {
        "resourceVersion": namespace.resource_version(), "annotations": { USERS: users, GROUPS: users, LEVEL: level },
    } });
    let namespaces = sim.objects("Namespace", "");
    absent_is_fine(namespaces.patch(&namespace.name_any(), patch).await)?;
    Ok(None)
}

/// A level is a pair of categories. The pairs are counted as c1,c0 c2,c0 c2,c1 c3,c0 and so on.
fn level_of(block: u64) -> String {
    let (mut high, mut low) = (1, block * LEVELS_PER_BLOCK);
    while low >= high {
        low -= high;
        high += 1;
    }
    format!("s0:c{high},c{low}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_has_the_level_that_openshift_gives_it() {
        assert_eq!([0, 68].map(level_of), ["s0:c1,c0", "s0:c26,c15"]);
    }
}
