//! KubeVirt 1.6: a VirtualMachine that should run gets a VirtualMachineInstance, which finds a node, opens its disks
//! and boots a guest. There are no DataVolume objects, no live migration, and launcher pods only for a moment.

mod admission;
mod disks;
mod instance;
mod instancetypes;
mod launcher;
mod machine;
mod status;

use std::sync::Arc;

use farshore_lab::objects::resource;
use farshore_lab::simulators::crds::{AGE, definition, open, remove_status};
use farshore_lab::simulators::{Sim, SimError, drive};
use kube::api::ApiResource;
use serde_json::json;

use crate::drbd::Drbd;
use crate::guests::Guests;
pub use admission::Webhook;
pub(crate) use disks::{image, state_claim};
use instance::Site;
pub(crate) use instance::{ended, grace_period};
pub(crate) use instancetypes::install as install_instancetypes;
pub(crate) use launcher::launcher;
pub(crate) use machine::run_strategy;
use status::{VM, VMI};

/// The VirtualMachine kind.
pub fn vm_resource() -> ApiResource {
    resource(VM).0
}

/// The VirtualMachineInstance kind.
pub fn vmi_resource() -> ApiResource {
    resource(VMI).0
}

/// Installs KubeVirt's kinds on a site, and starts its controllers.
pub(crate) async fn start(sim: &Arc<Sim>, drbd: &Drbd, guests: &Guests) -> Result<(), SimError> {
    let ready = ("Ready", ".status.conditions[?(@.type=='Ready')].status");
    let phase = ("Phase", ".status.phase");
    let kinds: [(_, _, &[_]); 3] = [
        (
            VM,
            "vm vms",
            &[AGE, ("Status", ".status.printableStatus"), ready],
        ),
        (
            VMI,
            "vmi vmis",
            &[AGE, phase, ("NodeName", ".status.nodeName"), ready],
        ),
        (
            "VirtualMachineInstanceMigration",
            "vmim vmims",
            &[phase, ("VMI", ".spec.vmiName")],
        ),
    ];
    for (kind, short, columns) in kinds {
        let mut crd = definition(
            kind,
            short,
            &json!({ "spec": open(), "status": open() }),
            columns,
        );
        crd["spec"]["names"]["categories"] = json!(["all"]);
        if kind == VMI {
            remove_status(&mut crd);
        }
        sim.install_crd(crd).await?;
    }
    drive(sim, sim.owner_controller(VM, VMI), machine::reconcile);
    let (drbd, guests) = (drbd.clone(), guests.clone());
    drive(sim, sim.controller(VMI), move |sim, vmi| {
        let (drbd, guests) = (drbd.clone(), guests.clone());
        instance::reconcile(Site { sim, drbd, guests }, vmi)
    });
    Ok(())
}
