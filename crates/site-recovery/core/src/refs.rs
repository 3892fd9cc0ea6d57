//! References to the objects that messages name. Kinds are the short names that kubectl accepts.

use farshore_common::{ObjectRef, meta};
use farshore_site_recovery_api::{DRBDResource, VmRef};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};

/// An object by its metadata.
pub fn object(kind: &str, of: &ObjectMeta) -> ObjectRef {
    ObjectRef::new(kind, meta::namespace(of), meta::name(of))
}

/// A VirtualMachine.
pub fn vm(cluster: &str, vm: &VmRef) -> ObjectRef {
    ObjectRef::new("VM", &vm.namespace, &vm.name).on(cluster)
}

/// The VirtualMachineInstance of a VM.
pub fn instance(cluster: &str, vm: &VmRef) -> ObjectRef {
    ObjectRef::new("VMI", &vm.namespace, &vm.name).on(cluster)
}

/// A Node.
pub fn node(cluster: &str, name: &str) -> ObjectRef {
    ObjectRef::new("Node", "", name).on(cluster)
}

/// A DRBDResource, on the cluster that its spec names.
pub fn resource(resource: &DRBDResource) -> ObjectRef {
    object("DRBDResource", &resource.metadata).on(&resource.spec.cluster)
}

/// An owner reference to an object of Site Recovery.
pub fn owner(kind: &str, of: &ObjectMeta) -> OwnerReference {
    use farshore_site_recovery_api::{GROUP, VERSION};
    OwnerReference {
        api_version: format!("{GROUP}/{VERSION}"),
        kind: kind.into(),
        name: meta::name(of).into(),
        uid: of.uid.clone().unwrap_or_default(),
        ..OwnerReference::default()
    }
}

/// As [`owner`], for the controller of an object.
pub fn controller(kind: &str, of: &ObjectMeta) -> OwnerReference {
    OwnerReference {
        controller: Some(true),
        block_owner_deletion: Some(true),
        ..owner(kind, of)
    }
}
