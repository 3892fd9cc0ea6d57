//! KubeVirt's snapshots and restores of a protected VM. It runs from local volumes of DRBD, which no CSI driver can snapshot.

use farshore_common::Seen;
use farshore_common::object::namespace;
use farshore_site_recovery_api::DRBDResource;
use serde_json::Value;

use super::virtual_machine::Protection;
use super::{Asked, Change, Denial, Verdict};

/// Namespace and name of the VM that a new VirtualMachineSnapshot or VirtualMachineRestore is about.
pub fn subject(asked: &Asked<Value>) -> Option<(&str, &str)> {
    let Change::Create { new } = &asked.change else {
        return None;
    };
    let named = new["spec"].get("source").or(new["spec"].get("target"))?;
    let name = named["name"].as_str().filter(|name| !name.is_empty())?;
    (named["kind"] == "VirtualMachine").then_some((namespace(new), name))
}

/// Answers, given that VM and its DRBDResource.
pub fn judge(asked: &Asked<Value>, vm: &Seen<Value>, resource: &Seen<DRBDResource>) -> Verdict {
    let (Some((namespace, name)), Change::Create { new }) = (subject(asked), &asked.change) else {
        return Verdict::default();
    };
    let title = format!("VirtualMachine {namespace}/{name}");
    let warning = match Protection::of(vm.present(), resource) {
        Protection::No => return Verdict::default(),
        Protection::Unknown(why) => format!(
            "cannot check whether {title} is protected by Site Recovery ({why}); this is allowed unchecked"
        ),
        Protection::Yes if new["kind"] == "VirtualMachineRestore" => {
            let message = format!(
                "{title} is protected by Site Recovery: a restore would replace its replicated disks. Unprotect it first, or restore to a VM of another name"
            );
            return super::verdict(Err(Denial::forbidden("spec.target", message)), Vec::new());
        }
        Protection::Yes => format!(
            "{title} is protected by Site Recovery: the snapshot holds none of its replicated disks. Back up from inside the guest"
        ),
    };
    super::verdict(Ok(()), vec![warning])
}
