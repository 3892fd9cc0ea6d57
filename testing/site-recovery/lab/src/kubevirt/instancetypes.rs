//! Instance types and preferences. A VM keeps the revision that it first saw of each.

use farshore_lab::objects::{name_of, resource, text, uid_of};
use farshore_lab::simulators::crds::{definition, open, remove_status};
use farshore_lab::simulators::{Sim, SimError, present_is_fine};
use farshore_lab::wait::eventually;
use kube::api::DynamicObject;
use kube::{Resource, ResourceExt};
use serde_json::{Value, json};

use super::status::VM;

/// A field of a VM's spec, with its namespaced kind and its default kind.
pub(super) const MATCHERS: [(&str, [&str; 2]); 2] = [
    (
        "instancetype",
        [
            "VirtualMachineInstancetype",
            "VirtualMachineClusterInstancetype",
        ],
    ),
    (
        "preference",
        [
            "VirtualMachinePreference",
            "VirtualMachineClusterPreference",
        ],
    ),
];

/// Serves the four kinds. Where they are not served, a VM's references to them are ignored.
pub(crate) async fn install(sim: &Sim) -> anyhow::Result<()> {
    for kind in MATCHERS.into_iter().flat_map(|(_, kinds)| kinds) {
        let mut crd = definition(kind, "", &json!({ "spec": open() }), &[]);
        remove_status(&mut crd);
        sim.install_crd(crd).await?;
        let objects = sim.objects(kind, "");
        eventually(kind, || async { Ok(Some(objects.list("").await?)) }).await?;
    }
    Ok(())
}

/// The revision of an instance type or a preference that a VM uses.
pub(super) struct Revision {
    field: &'static str,
    /// For the VM's status.
    pub reference: Value,
    spec: Value,
}

impl Revision {
    pub fn status_field(&self) -> String {
        format!("{}Ref", self.field)
    }

    /// Fills in what an instance's spec leaves out.
    pub fn apply(&self, instance: &mut Value) {
        for (from, to) in [
            ("/cpu/guest", "domain.cpu.sockets"),
            ("/memory/guest", "domain.memory.guest"),
            ("/memory/hugepages", "domain.memory.hugepages"),
            ("/nodeSelector", "nodeSelector"),
            ("/devices/preferredTPM", "domain.devices.tpm"),
            ("/firmware/preferredEfi", "domain.firmware.bootloader.efi"),
            (
                "/preferredTerminationGracePeriodSeconds",
                "terminationGracePeriodSeconds",
            ),
        ] {
            let Some(value) = self.spec.pointer(from) else {
                continue;
            };
            let field = to
                .split('.')
                .fold(&mut *instance, |object, key| &mut object[key]);
            if field.is_null() {
                *field = value.clone();
            }
        }
    }
}

/// The object that a field of a VM's spec names, or that it is missing. `None` if there is nothing to look for.
pub(super) async fn find(
    sim: &Sim,
    namespace: &str,
    matcher: &Value,
    kinds: [&'static str; 2],
) -> Result<Option<Result<Value, String>>, SimError> {
    let Some(name) = matcher["name"].as_str() else {
        return Ok(None);
    };
    let objects = sim.objects(kind_of(matcher, kinds), namespace);
    let found = objects.get(name).await?;
    if found.is_object() {
        return Ok(Some(Ok(found)));
    }
    let served = farshore_lab::simulators::absent_is_fine(objects.list("").await)?;
    let of = objects.resource();
    Ok(served.map(|_| Err(format!("{}.{} {name:?} not found", of.plural, of.group))))
}

fn kind_of(matcher: &Value, [namespaced, default]: [&'static str; 2]) -> &'static str {
    let named = text(&matcher["kind"]).trim_end_matches('s');
    if named.eq_ignore_ascii_case(namespaced) {
        namespaced
    } else {
        default
    }
}

/// The revisions of a VM, stored if they are new, or why one is missing.
pub(super) async fn revisions(
    sim: &Sim,
    vm: &DynamicObject,
) -> Result<Result<Vec<Revision>, String>, SimError> {
    let (stored, mut all) = (sim.beside(vm, "ControllerRevision"), Vec::new());
    let namespace = vm.namespace().unwrap_or_default();
    for (field, kinds) in MATCHERS {
        let (matcher, known) = (
            &vm.data["spec"][field],
            &vm.data["status"][format!("{field}Ref")],
        );
        let kind = kind_of(matcher, kinds);
        let unchanged = known["name"] == matcher["name"] && known["kind"] == kind;
        let kept = known["controllerRevisionRef"]["name"]
            .as_str()
            .filter(|_| unchanged);
        let revision = match matcher["revisionName"].as_str().or(kept) {
            Some(name) => match stored.get(name).await? {
                Value::Null => {
                    return Ok(Err(format!("controllerrevisions.apps {name:?} not found")));
                }
                revision => revision,
            },
            None => match find(sim, &namespace, matcher, kinds).await? {
                None => continue,
                Some(Err(why)) => return Ok(Err(why)),
                Some(Ok(object)) => {
                    let revision = revision_of(vm, &object);
                    present_is_fine(stored.create(revision.clone()).await)?;
                    revision
                }
            },
        };
        all.push(Revision {
            field,
            reference: json!({ "name": matcher["name"], "kind": kind, "controllerRevisionRef": { "name": name_of(&revision) } }),
            spec: revision["data"]["spec"].clone(),
        });
    }
    Ok(Ok(all))
}

fn revision_of(vm: &DynamicObject, object: &Value) -> Value {
    let (name, uid, generation) = (
        name_of(object),
        uid_of(object),
        &object["metadata"]["generation"],
    );
    let label = |key: &str| format!("instancetype.kubevirt.io/object-{key}");
    json!({
        "metadata": {
            "name": format!("{}-{name}-v1beta1-{uid}-{generation}", vm.name_any()),
            "ownerReferences": [vm.controller_owner_ref(&resource(VM).0)],
            "labels": {
                label("name"): name, label("kind"): object["kind"], label("uid"): uid,
                label("generation"): generation.to_string(), label("version"): "v1beta1",
            },
        },
        "revision": 0,
        "data": {
            "apiVersion": object["apiVersion"], "kind": object["kind"], "spec": object["spec"],
            "metadata": { "name": name, "uid": uid, "generation": generation },
        },
    })
}
