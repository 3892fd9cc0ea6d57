//! Names of what the product creates: pure functions of their owner's names.

use farshore_common::names::{NAME_LIMIT, cut, derived};
use sha2::{Digest, Sha256};

use crate::VmRef;

pub use farshore_common::LABEL_LIMIT;
const FRONTEND_SUFFIX: &str = "-drbd";
/// The longest name of a PVC that the name of its frontend contains in full.
pub const BACKING_LIMIT: usize = NAME_LIMIT - FRONTEND_SUFFIX.len();

/// Whether a name can be the value of a label.
pub fn fits_label(name: &str) -> bool {
    name.len() <= LABEL_LIMIT
}

/// First eight hex digits of SHA-256 over `<zone-namespace-uid>/<vm-namespace>/<vm-name>`.
pub fn hash8(zone_namespace_uid: &str, vm: &VmRef) -> String {
    let digest = Sha256::digest(format!("{zone_namespace_uid}/{}/{}", vm.namespace, vm.name));
    digest.iter().take(4).map(|b| format!("{b:02x}")).collect()
}

/// `drbd-<namespace>-<vm>-<hash8>`, its middle cut so that the whole has at most 63
/// characters; the hash keeps it unique.
pub fn drbd_resource(zone_namespace_uid: &str, vm: &VmRef) -> String {
    let hash = hash8(zone_namespace_uid, vm);
    let middle = format!("{}-{}", vm.namespace, vm.name);
    let middle = cut(&middle, LABEL_LIMIT - "drbd-".len() - 1 - hash.len());
    format!("drbd-{middle}-{hash}")
}

/// The `<hash8>` at the end of a DRBDResource's name.
pub fn hash_of_resource(drbd_resource: &str) -> &str {
    drbd_resource.rsplit('-').next().unwrap_or(drbd_resource)
}

/// PVC that the VM uses in place of `pvc`.
pub fn frontend_pvc(pvc: &str) -> String {
    derived(pvc, FRONTEND_SUFFIX, NAME_LIMIT)
}

/// PV behind a frontend PVC: cluster-scoped, so it carries the namespace's share in the hash.
pub fn frontend_pv(drbd_resource: &str, index: i32) -> String {
    format!("drbd-{}-{index}", hash_of_resource(drbd_resource))
}

/// PVC of a volume's DRBD metadata.
pub fn metadata_pvc(drbd_resource: &str, index: i32) -> String {
    format!("drbdmd-{}-{index}", hash_of_resource(drbd_resource))
}

/// Pod that keeps a VM's volumes attached to its node.
pub fn anchor_pod(drbd_resource: &str) -> String {
    format!("drbd-anchor-{}", hash_of_resource(drbd_resource))
}

/// Pod that does so for one volume that was added later.
pub fn added_anchor_pod(drbd_resource: &str, index: i32) -> String {
    format!("{}-{index}", anchor_pod(drbd_resource))
}

/// Secret with the shared secret of a pair's peers, beside the DRBDResource.
pub fn shared_secret(drbd_resource: &str) -> String {
    format!("drbd-secret-{}", hash_of_resource(drbd_resource))
}

/// DRBDVolume of a volume.
pub fn drbd_volume(drbd_resource: &str, index: i32) -> String {
    format!("{drbd_resource}-v{index}")
}

/// DRBD's own name of a volume's resource: DRBD connects each volume over its own port, so each is
/// a resource of its own in the `.res` file.
pub fn kernel_resource(drbd_resource: &str, index: i32) -> String {
    if index == 0 {
        drbd_resource.to_string()
    } else {
        format!("{drbd_resource}-v{index}")
    }
}

/// The index of a volume by DRBD's own name of its resource; none if that is another DRBDResource's.
pub fn index_in_kernel(drbd_resource: &str, kernel_resource: &str) -> Option<i32> {
    let rest = kernel_resource.strip_prefix(drbd_resource)?;
    let index = rest.strip_prefix("-v").and_then(|index| index.parse().ok());
    index.or(rest.is_empty().then_some(0))
}

/// DRBD minor number of a volume: one for each port, so unique on a node.
pub fn minor(port: i32) -> i32 {
    port - 6000
}

/// ReplicationGroupStatus of a group.
pub fn replication_status(group: &str) -> String {
    format!("{group}-replication")
}

/// Lease that locks a group for a failover.
pub fn failover_lock(group: &str) -> String {
    format!("failover-lock-{group}")
}

/// Lease that a node's agent renews, in the product's namespace on its cluster.
pub fn agent_lease(node: &str) -> String {
    const PREFIX: &str = "drbd-node-agent-";
    if PREFIX.len() + node.len() <= NAME_LIMIT {
        return format!("{PREFIX}{node}");
    }
    let digest = Sha256::digest(node);
    let hash: String = digest.iter().take(16).map(|b| format!("{b:02x}")).collect();
    format!("{PREFIX}{hash}")
}

/// Default policy of a zone.
pub fn default_policy(zone: &str) -> String {
    format!("{zone}-default")
}

/// Namespace of a zone's mirrors on the workload clusters.
pub fn zone_namespace(zone: &str) -> String {
    format!("{}{zone}", crate::meta::ZONE_NAMESPACE_PREFIX)
}

/// First hex digits of SHA-256 over the UID of a TestFailover, in the names of what it makes: a test that is made
/// again under its name makes everything anew.
pub fn test_mark(uid: &str) -> String {
    let digest = Sha256::digest(uid);
    digest.iter().take(4).map(|b| format!("{b:02x}")).collect()
}

/// `site-recovery-<protection-group>-<random>`: the namespace of a test's copies, its random part taken from
/// the test's UID so that a restarted process finds it again.
pub fn test_namespace(group: &str, uid: &str) -> String {
    let mark: String = test_mark(uid).chars().take(5).collect();
    format!("site-recovery-{}-{mark}", cut(group, 43).replace('.', "-"))
}

/// The part of a hook's Job name that tells the request from another of its name.
pub fn hook_mark(failover_request: &str, uid: &str) -> String {
    let digest = Sha256::digest(format!("{failover_request}\n{uid}"));
    digest.iter().take(4).map(|b| format!("{b:02x}")).collect()
}

/// Job of a hook: `stage` is `pre` or `post`. The request's UID is in it, so that a request made again
/// under the same name does not take the Jobs of the former one for its own. A Job's name is a label of
/// its pods: a long name of the request is cut.
pub fn hook_job(failover_request: &str, uid: &str, stage: &str, index: usize) -> String {
    let hash = hook_mark(failover_request, uid);
    format!("{}-{hash}-{stage}-{index}", cut(failover_request, 41))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn vm(namespace: &str, name: &str) -> VmRef {
        VmRef {
            namespace: namespace.into(),
            name: name.into(),
        }
    }

    #[test]
    fn every_pvc_has_a_frontend_of_its_own() {
        let fitting = "c".repeat(248);
        assert_eq!(frontend_pvc(&fitting), format!("{fitting}-drbd"));
        let [one, two] = ["1", "2"].map(|end| frontend_pvc(&format!("{fitting}{end}")));
        assert!(one.len() <= 253 && one.ends_with("-drbd"), "{one}");
        assert_ne!(one, two);
    }

    #[test]
    fn a_resource_is_named_after_namespace_vm_and_hash() {
        let name = drbd_resource("uid", &vm("shop", "db01"));
        assert!(name.starts_with("drbd-shop-db01-"), "{name}");
        assert_eq!(hash_of_resource(&name), hash8("uid", &vm("shop", "db01")));
    }

    #[test]
    fn long_names_are_cut_to_63_and_stay_distinct() {
        let a = drbd_resource("uid", &vm(&"n".repeat(63), &"v".repeat(63)));
        let b = drbd_resource("uid", &vm(&"n".repeat(63), &"w".repeat(63)));
        assert!(a.len() <= 63 && b.len() <= 63);
        assert_ne!(a, b);
    }

    #[test]
    fn every_failover_has_hooks_of_its_own() {
        let long = |end: &str| format!("{}.-{end}", "f".repeat(40));
        let a = hook_job(&long("monday-morning"), "u1", "post", 12);
        let b = hook_job(&long("monday-evening"), "u2", "post", 12);
        assert_ne!(a, b);
        assert!(a.len() <= LABEL_LIMIT && !a.contains(".-"), "{a}");
        let again = ["u1", "u2"].map(|uid| hook_job("shop-1", uid, "pre", 0));
        assert_ne!(again[0], again[1], "one name, made anew");
        assert!(again[0].starts_with("shop-1-") && again[0].ends_with("-pre-0"));
    }

    #[test]
    fn two_zones_with_the_same_vm_get_different_names() {
        assert_ne!(
            drbd_resource("a", &vm("shop", "db01")),
            drbd_resource("b", &vm("shop", "db01"))
        );
    }
}
