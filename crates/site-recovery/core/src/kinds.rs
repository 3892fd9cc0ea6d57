//! KubeVirt's kinds, which are handled as JSON.

use farshore_common::kind::Kind;

farshore_common::kinds! {
    VM = "kubevirt.io/v1" "VirtualMachine" "virtualmachines";
    INSTANCE = "kubevirt.io/v1" "VirtualMachineInstance" "virtualmachineinstances";
    MIGRATION = "kubevirt.io/v1" "VirtualMachineInstanceMigration" "virtualmachineinstancemigrations";
}
