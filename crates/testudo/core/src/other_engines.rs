//! What Site Recovery or Ramen protects in an instance's namespaces. Testudo neither copies nor stops it.

use farshore_common::object::{Object, find, is_owned_by, namespace};
use farshore_common::projection::{Claim, Pod};
use farshore_common::storage::mark::Engine;

/// The other engine that protects an object.
pub fn protector(object: &dyn Object) -> Option<Engine> {
    Engine::Testudo.other_than(object)
}

/// Whether a pod is another engine's own, or that of a VM on one of its PVCs. Any other pod is part of the instance.
pub fn is_their_pod(pod: &Pod, claims: &[Claim]) -> bool {
    let mut mounted =
        (pod.claims()).filter_map(|(_, it)| find(claims, namespace(pod), &it.claim_name));
    protector(pod).is_some()
        || (is_owned_by(pod, "VirtualMachineInstance")
            && mounted.any(|claim| protector(claim).is_some()))
}
