//! The admission webhooks that some clusters have for VMs. A lab has none of them until it is told to.

use std::sync::Arc;

use farshore_lab::objects::{items, label, name_of, namespace_of, text};
use farshore_lab::simulators::webhooks::{self, Admit, Verdict};
use farshore_lab::simulators::{Sim, SimError};
use futures::FutureExt;
use serde_json::{Value, json};

use super::instancetypes::{MATCHERS, find};
use super::status::{VM, mac, uuid};

const MAC_POOL: &str = "mutatevirtualmachines.kubemacpool.io";
const INTERFACES: &str = "/spec/template/spec/domain/devices/interfaces";

/// A webhook for VirtualMachines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Webhook {
    /// kubemacpool gives each interface an address, and refuses one that another VM has.
    MacPool,
    /// KubeVirt from 1.6 gives a new VM a random firmware UUID.
    RandomFirmwareUuid,
    /// KubeVirt up to 1.5 refuses a VM whose instance type or preference is missing.
    InstancetypeRequired,
}

impl Webhook {
    pub(crate) async fn install(self, sim: &Arc<Sim>) -> anyhow::Result<()> {
        let (name, admit): (_, Admit) = match self {
            Self::MacPool => (MAC_POOL, |sim, request| mac_pool(sim, request).boxed()),
            Self::RandomFirmwareUuid => ("virtualmachines-mutator.kubevirt.io", |_, request| {
                futures::future::ok(Ok(with_uuid(request))).boxed()
            }),
            Self::InstancetypeRequired => {
                ("virtualmachine-validator.kubevirt.io", |sim, request| {
                    instancetype_required(sim, request).boxed()
                })
            }
        };
        webhooks::install(sim, name, VM, admit).await
    }
}

async fn mac_pool(sim: Arc<Sim>, mut request: Value) -> Result<Verdict, SimError> {
    let (mut vm, namespace) = (request["object"].take(), text(&request["namespace"]));
    let namespaces = sim.objects("Namespace", "").list("").await?;
    let opted_out = |name: &str| {
        namespaces
            .iter()
            .any(|n| name_of(n) == name && label(n, MAC_POOL) == "ignore")
    };
    if opted_out(namespace) {
        return Ok(Ok(vm));
    }
    let (name, mut others) = (name_of(&vm).to_owned(), sim.objects(VM, "").list("").await?);
    others.retain(|other| {
        (namespace_of(other), name_of(other)) != (namespace, &name)
            && !opted_out(namespace_of(other))
    });
    let taken = others
        .iter()
        .filter_map(|other| other.pointer(INTERFACES))
        .flat_map(items);
    let taken =
        Vec::from_iter(taken.map(|interface| text(&interface["macAddress"]).to_ascii_lowercase()));
    let before = request["oldObject"]
        .pointer(INTERFACES)
        .unwrap_or(&Value::Null);
    for interface in vm
        .pointer_mut(INTERFACES)
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten()
    {
        let old = items(before).find(|old| old["name"] == interface["name"]);
        let old = old.and_then(|old| old["macAddress"].as_str());
        match interface["macAddress"].as_str() {
            Some(asked) if Some(asked) != old && taken.contains(&asked.to_ascii_lowercase()) => {
                return Ok(Err("Failed to allocate mac to the vm object: failed to allocate requested mac address".into()));
            }
            Some(_) => {}
            None => {
                let new = mac(&format!(
                    "{} {namespace}/{name} {}",
                    sim.cluster, interface["name"]
                ));
                interface["macAddress"] = json!(old.unwrap_or(&new));
            }
        }
    }
    Ok(Ok(vm))
}

fn with_uuid(mut request: Value) -> Value {
    let mut vm = request["object"].take();
    let stated = vm
        .pointer("/spec/template/spec/domain/firmware/uuid")
        .is_some();
    if request["operation"] == "CREATE" && !stated {
        vm["spec"]["template"]["spec"]["domain"]["firmware"]["uuid"] =
            json!(uuid(text(&request["uid"])));
    }
    vm
}

async fn instancetype_required(sim: Arc<Sim>, mut request: Value) -> Result<Verdict, SimError> {
    let vm = request["object"].take();
    for (field, kinds) in MATCHERS {
        let matcher = &vm["spec"][field];
        if matcher["revisionName"].is_null()
            && let Some(Err(why)) = find(&sim, text(&request["namespace"]), matcher, kinds).await?
        {
            return Ok(Err(format!("Failure to find {field}: {why}")));
        }
    }
    Ok(Ok(vm))
}
