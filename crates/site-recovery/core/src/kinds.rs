//! The kinds that are read as JSON or as projections.

use farshore_common::kind::Kind;

farshore_common::kinds! {
    VM = "kubevirt.io/v1" "VirtualMachine" "virtualmachines";
    INSTANCE = "kubevirt.io/v1" "VirtualMachineInstance" "virtualmachineinstances";
    MIGRATION = "kubevirt.io/v1" "VirtualMachineInstanceMigration" "virtualmachineinstancemigrations";
    DRBD_RESOURCE = "siterecovery.trilio.io/v1alpha1" "DRBDResource" "drbdresources";
    POLICY = "siterecovery.trilio.io/v1alpha1" "DRBDReplicationPolicy" "drbdreplicationpolicies";
}
