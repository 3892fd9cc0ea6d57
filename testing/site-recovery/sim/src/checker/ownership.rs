//! Invariant 12: the owner's choices survive protection, failover and unprotection.

use farshore_lab::objects::annotation;
use farshore_simulation::model::{key, text};
use serde_json::Value;

use super::model::vm_of;
use super::{Inner, of_a_test};
use crate::schedule::{COPY_PREFIX, OWNER_PREFIX};

const RULE: &str = "owners-choices";
/// The maps in which the owner has keys, and the prefix of those.
const OWNED: [(&str, &str); 4] = [
    ("/metadata/labels", OWNER_PREFIX),
    ("/metadata/annotations", OWNER_PREFIX),
    ("/spec/template/metadata/labels", "vm"),
    ("/spec/template/spec/nodeSelector", "kubernetes.io/os"),
];

/// Whether protection has given a backing claim this label of its VM, for backups. Unprotecting takes it off again.
fn is_from_its_vm(object: &Value, label: &str) -> bool {
    let mut added = annotation(object, "siterecovery.trilio.io/backup-labels").split(',');
    added.any(|it| it.split_once('=').is_some_and(|(key, _)| key == label))
}

impl Inner {
    /// No label, annotation or node selector of the owner changes or goes.
    pub(super) fn owners_keys_stay(&mut self, cluster: &str, before: &Value, after: &Value) {
        for (map, prefix) in OWNED {
            let mut keys = before
                .pointer(map)
                .and_then(Value::as_object)
                .into_iter()
                .flatten();
            let lost = keys.find(|(name, value)| {
                name.starts_with(prefix)
                    && !is_from_its_vm(before, name)
                    && after.pointer(map).and_then(|all| all.get(name)) != Some(value)
            });
            if let Some((name, _)) = lost.filter(|_| !of_a_test(after)) {
                let what = format!(
                    "{} {} on {cluster} loses {name} in {map}",
                    text(after, "/kind"),
                    key(after)
                );
                self.broken(RULE, &what);
            }
        }
    }

    /// A copy of a protected VM is not started, stopped or changed with its original, whatever marks it has inherited.
    pub(super) fn copies_stay(&mut self, cluster: &str, before: &Value, after: &Value) {
        let is_copy = text(after, "/metadata/name").starts_with(COPY_PREFIX);
        if is_copy && before["spec"] != after["spec"] {
            let what = format!("the spec of VM {} on {cluster} changes", key(after));
            self.broken(RULE, &what);
        }
    }

    /// A VM that its owner keeps off runs nowhere.
    pub(super) fn off_stays_off(&mut self) {
        let running = self
            .off
            .iter()
            .find_map(|vm| Some((vm, self.guests.places(vm).pop()?)));
        if let Some((vm, cluster)) = running {
            let what = format!("VM {vm} runs on {cluster}, although its owner keeps it off");
            self.broken(RULE, &what);
        }
    }

    /// At rest, a VM has its owner's run strategy and placement on the cluster that it is on.
    pub(super) fn vms_are_as_chosen(&mut self) {
        let mut differences = Vec::new();
        for group in &self.groups {
            for vm in group.machines() {
                let mut requests = self.model.all("hub", "ProtectionRequest");
                let request = requests.find(|request| vm_of(request) == vm.key());
                let source = request.map(|request| text(request, "/spec/sourceCluster").to_owned());
                let Some(cluster) = source.or_else(|| self.guests.places(&vm.key()).pop()) else {
                    continue;
                };
                let (Some(is), Some(was)) = (
                    self.model.get(&cluster, "VirtualMachine", &vm.key()),
                    group.manifests(&vm).pop(),
                ) else {
                    continue;
                };
                // Protection pins a VM to the node of its disks.
                let placement: &[&str] = match request {
                    Some(_) => &["/spec/template/spec/nodeSelector/kubernetes.io~1os"],
                    None => &[
                        "/spec/template/spec/nodeSelector",
                        "/spec/template/spec/affinity",
                    ],
                };
                let fields = ["/spec/runStrategy", "/metadata/labels/owner.example~1team"];
                let changed = fields
                    .iter()
                    .chain(placement)
                    .filter(|field| is.pointer(field) != was.pointer(field));
                differences.extend(changed.map(|field| {
                    let now = is.pointer(field).unwrap_or(&Value::Null);
                    format!("{field} of VM {} on {cluster} has become {now}", vm.key())
                }));
            }
        }
        if let Some(what) = differences.first() {
            self.broken(RULE, what);
        }
    }
}
