//! The objects of a restored VM, from its record in the point.

use std::collections::BTreeMap;

use farshore_common::inventory::Inventory;
use farshore_common::kind::{NAMESPACE, PERSISTENT_VOLUME_CLAIM};
use farshore_common::kubevirt::{Vm, Volume};
use farshore_common::names::{NAME_LIMIT, derived};
use farshore_common::object::name;
use farshore_common::{isolation, meta, object};
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::restore_request::{RESTORED_BY, RestoreRequestSpec, StateRestore};
use farshore_site_recovery_api::{RestoreRequest, VmRef, names};
use serde_json::{Value, json};

use crate::drbd::options::Origin;
use crate::kinds::VM;
use crate::points::rebind::DISK_SINCE;
use crate::points::record::{Disk, VmRecord};
use crate::protection::STATE_LABEL;
use crate::protection::manifest::blueprint::{MATCHERS, OUR_PREFIX};
use crate::protection::manifest::{disks, volumes};
use crate::run_state::{self, Guest};
use crate::{test_failover, vm};

/// With this annotation, a DataVolume of the claim's name adopts it and imports nothing.
const POPULATED_FOR: &str = "cdi.kubevirt.io/storage.populatedFor";

/// The name that a VM of the point gets.
pub fn target(spec: &RestoreRequestSpec, vm: &VmRef) -> VmRef {
    match &spec.copy {
        Some(copy) => VmRef::new(copy.namespace.as_ref().unwrap_or(&vm.namespace), &copy.name),
        None => vm.clone(),
    }
}

/// One VM of a request.
pub struct Manifests<'a> {
    pub(super) request: &'a RestoreRequest,
    pub(super) identity: &'a str,
    /// What the point has of it.
    pub record: &'a VmRecord,
}

pub(super) fn is_state(disk: &Disk) -> bool {
    matches!(disk.options.origin, Some(Origin::State { .. }))
}

/// The labels or annotations without those that have one of these prefixes.
fn without(map: &Value, prefixes: &[&str]) -> Value {
    let mut all = map.as_object().cloned().unwrap_or_default();
    all.retain(|key, _| key == DISK_SINCE || !prefixes.iter().any(|it| key.starts_with(it)));
    all.into()
}

impl Manifests<'_> {
    /// The name that it gets.
    pub fn target(&self) -> VmRef {
        target(&self.request.spec, &self.record.vm)
    }

    pub(super) fn is_copy(&self) -> bool {
        self.request.spec.copy.is_some()
    }

    pub(super) fn uid(&self) -> &str {
        meta::uid(&self.request.metadata)
    }

    /// Puts an object into the VM's namespace, as one that this request has created.
    pub(super) fn place(&self, mut object: Value) -> Value {
        object["metadata"]["namespace"] = json!(self.target().namespace);
        vm::label(&mut object, RESTORED_BY, Some(self.uid()));
        object
    }

    pub(super) fn namespace(&self) -> Value {
        let mut labels = self.record.namespace_labels.clone();
        if self.target().namespace != self.record.vm.namespace {
            // Others could make it a part of production, for NetworkPolicies or GitOps.
            labels.retain(|key, _| key.starts_with("pod-security.kubernetes.io/"));
        }
        labels.insert(RESTORED_BY.into(), self.uid().into());
        NAMESPACE.manifest(json!({"metadata": {"name": self.target().namespace, "labels": labels}}))
    }

    /// Each disk that is restored, with its new claim.
    pub fn claims(&self, state: Option<StateRestore>) -> Vec<(&Disk, Value)> {
        let all = self.record.disks.iter();
        all.filter_map(|disk| Some((disk, self.claim(disk, state)?)))
            .collect()
    }

    fn claim(&self, disk: &Disk, state: Option<StateRestore>) -> Option<Value> {
        let (to, old, volume) = (self.target(), &disk.claim, &disk.volume);
        let bytes = disk.data.as_ref().map_or(volume.size_bytes, |it| it.bytes);
        let mut spec = json!({
            "accessModes": ["ReadWriteOnce"], "volumeMode": volume.volume_mode, "storageClassName": volume.storage_class,
            "resources": {"requests": {"storage": bytes.to_string()}},
        });
        let metadata = match (&disk.options.origin, state) {
            (Some(Origin::State { claim, .. }), Some(StateRestore::Claim)) => {
                spec["volumeMode"] = json!("Filesystem");
                let since = &old["metadata"]["annotations"][DISK_SINCE];
                json!({"name": claim, "labels": {STATE_LABEL: to.name}, "annotations": {DISK_SINCE: since.as_str().unwrap_or_default()}})
            }
            (Some(Origin::State { .. }), Some(StateRestore::Replica)) => json!({
                "name": volumes::state_backing(&names::drbd_resource(self.identity, &to)),
                "annotations": without(&old["metadata"]["annotations"], &[OUR_PREFIX]),
            }),
            (Some(Origin::State { .. }), _) => return None,
            _ if self.is_copy() => {
                json!({"name": derived(&to.name, &format!("-{}", volume.name), NAME_LIMIT)})
            }
            _ => {
                for field in ["accessModes", "resources"] {
                    if let Some(recorded) = old["spec"].get(field) {
                        spec[field] = recorded.clone();
                    }
                }
                // CDI's annotations, like a data source, would have the image imported over the data.
                let mut annotations = without(
                    &old["metadata"]["annotations"],
                    &[OUR_PREFIX, "cdi.kubevirt.io/", "k8s.io/Clone"],
                );
                annotations[POPULATED_FOR] = json!(volume.pvc_name);
                json!({"name": volume.pvc_name, "labels": without(&old["metadata"]["labels"], &[OUR_PREFIX]), "annotations": annotations})
            }
        };
        Some(
            self.place(
                PERSISTENT_VOLUME_CLAIM.manifest(json!({"metadata": metadata, "spec": spec})),
            ),
        )
    }

    /// The volumes on claims that the point does not have. The restored VM goes without them.
    pub(super) fn lost_volumes(&self) -> Vec<&str> {
        let on_claims = Vm(&self.record.manifest)
            .volumes()
            .filter(|it| it.claim().is_some());
        let is_lost = |name: &&str| self.record.disks.iter().all(|it| it.volume.name != *name);
        on_claims.map(|it| it.name()).filter(is_lost).collect()
    }

    /// The VM. It is halted, and remembers its run strategy.
    pub fn machine(&self) -> Value {
        let claims = self.claims(None).into_iter();
        let claims = claims
            .map(|(disk, claim)| (disk.volume.name.clone(), name(&claim).to_owned()))
            .collect();
        let mut machine = if self.is_copy() {
            self.copy(&claims)
        } else {
            self.original(&claims)
        };
        for volume in self.lost_volumes() {
            machine = disks::without_disk(&machine, &Value::Null, volume);
        }
        if !vm::is_halted(&machine) {
            run_state::hold(&mut machine, Guest::Alive);
        }
        machine["metadata"]["name"] = json!(self.target().name);
        self.place(machine)
    }

    fn original(&self, claims: &BTreeMap<String, String>) -> Value {
        let old = &self.record.manifest;
        let notes = without(
            &old["metadata"]["annotations"],
            &[
                "kubemacpool.io/",
                annotations::RESTART,
                annotations::PINNED_IDENTITY,
            ],
        );
        let mut machine = VM.manifest(json!({"metadata": {"labels": old["metadata"]["labels"], "annotations": notes}, "spec": old["spec"]}));
        // Without their record, the MAC addresses and the UUID stay. With it, they later survive GitOps.
        disks::restore(&mut machine);
        vm::annotate(
            &mut machine,
            annotations::PINNED_IDENTITY,
            vm::annotation(old, annotations::PINNED_IDENTITY),
        );
        let all = machine.pointer_mut("/spec/template/spec/volumes");
        for volume in all.and_then(Value::as_array_mut).into_iter().flatten() {
            if let Some(claim) = claims.get(Volume(volume).name()) {
                *volume = Volume(volume).on_claim(claim);
            }
        }
        vm::remove(&mut machine, &["spec", "dataVolumeTemplates"]);
        for matcher in MATCHERS {
            vm::remove(&mut machine, &["spec", matcher, "revisionName"]);
        }
        machine
    }

    /// As a test VM, but it may share production's namespace. So it also loses all that a Service could select it by.
    fn copy(&self, claims: &BTreeMap<String, String>) -> Value {
        let mut copy = disks::detached(&self.record.manifest, claims);
        test_failover::set_apart(&mut copy, &BTreeMap::new());
        copy["metadata"] = json!({});
        copy["spec"]["runStrategy"] = json!("Always");
        let template = &mut copy["spec"]["template"];
        template["metadata"]["labels"] = json!({RESTORED_BY: self.uid()});
        for path in [
            &["hostname"][..],
            &["subdomain"],
            &["affinity", "podAffinity"],
            &["affinity", "podAntiAffinity"],
        ] {
            vm::remove(&mut template["spec"], path);
        }
        if self.target().name != self.record.vm.name {
            vm::remove(template, &["spec", "domain", "firmware", "uuid"]);
        }
        copy
    }

    /// Cuts a copy off in both directions. Files are fetched through the API server, which checks the user's permissions.
    pub(super) fn policy(&self) -> Value {
        let own = json!({"matchLabels": {RESTORED_BY: self.uid()}});
        let mut policy = isolation::policy("", &json!({}), &json!({"podSelector": own}));
        policy["metadata"]["name"] = json!(format!(
            "{}-{}",
            self.target().name,
            names::test_mark(self.uid())
        ));
        let kubevirt = json!({"key": "kubernetes.io/metadata.name", "operator": "In", "values": KUBEVIRT_NAMESPACES});
        policy["spec"]["ingress"] = json!([{"from": [{
            "namespaceSelector": {"matchExpressions": [kubevirt]},
            "podSelector": {"matchLabels": {"kubevirt.io": "virt-api"}},
        }]}]);
        policy["spec"]["podSelector"] = own;
        self.place(policy)
    }

    /// Whether this network policy of a copy's namespace would allow it more connections. Policies add up.
    pub fn is_opened_by(&self, policy: &Value) -> bool {
        let allows = |direction: &str| !policy["spec"][direction][0].is_null();
        // A selector that cannot be read, such as Calico's, may select it.
        let may_select = Inventory::selector(policy).is_none()
            || Inventory::selects(policy, VM.kind, &self.machine());
        self.is_copy()
            && object::label(policy, RESTORED_BY) != self.uid()
            && (allows("ingress") || allows("egress") || policy["specs"].is_array())
            && may_select
    }
}

/// Where KubeVirt and its distributions run virt-api, which connects to the guest for `virtctl ssh` and `scp`.
const KUBEVIRT_NAMESPACES: [&str; 4] = [
    "kubevirt",
    "kubevirt-hyperconverged",
    "openshift-cnv",
    "harvester-system",
];
