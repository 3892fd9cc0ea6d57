//! The trafficless pods that mount the application's PVCs on the source for a last sync: Velero reads only the volumes of
//! running pods.
//!
//! Each replaces one pod of the application. It has that pod's placement, user and resources, so it is admitted, scheduled
//! and counted by quotas as that pod was, and its restore on the standby works as that pod's did.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::meta;
use farshore_common::object::{Object, has_finished, label, matches, name, namespace, path};
use farshore_common::projection::Claim;
use farshore_common::storage::Quota;
use farshore_common::users::UserRanges;
use farshore_testudo_api::app_restore::{Volume, VolumeState};
use farshore_testudo_api::config::DisasterConfig;
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_api::meta::labels;
use farshore_testudo_api::names;
use serde_json::{Value, json};

use super::skipped_hooks;
use crate::app_restore::scan;
use crate::application::excludes;
use crate::instance::Syncs;
use crate::instance::overlap::Contents;
use crate::sites::Sites;
use crate::sync::last;
use crate::sync::source_pod::{self, EXCLUDED, claims_of, template};
use crate::volumes::LAST_SYNC_POD;

/// Label of a source pod: the UID of the operation that created it.
pub const OPERATION: &str = "testudo.softcdata.com/operation-uid";

/// Start of the name of a pod that only searches the volumes of a source pod.
const SCANNER: &str = "scan-";

/// What the source has in the instance's namespaces.
#[derive(Clone, Debug, Default)]
pub struct Source {
    pub contents: Contents,
    /// The ranges of those namespaces that have any.
    pub user_ranges: Vec<UserRanges>,
    /// The PersistentVolumes of the PVCs that no sync has copied; just before a lossless failover's stop, of all.
    pub volumes: Vec<Value>,
}

/// The pods for a last sync.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    pub pods: Vec<Value>,
    /// The instance's PVCs that none of them mounts, as `namespace/name`.
    pub left_behind: Vec<String>,
}

/// What a plan follows from, beside the source.
#[derive(Clone, Copy)]
pub struct Planner<'a> {
    pub instance: &'a DisasterInstance,
    pub config: Option<&'a DisasterConfig>,
    pub sites: &'a Sites,
    pub syncs: &'a Syncs,
    /// Where the pods run.
    pub cluster: &'a str,
    /// The UID of the operation.
    pub operation: &'a str,
    /// Whether the backup is restored on the standby. That of an undo point is not.
    pub is_restored: bool,
    /// Whether PVCs that no workload names are mounted too. The pods of an operator's stopped database leave no template.
    pub mounts_unused: bool,
}

/// The PVCs whose data a source pod offers to Velero, as `namespace/name`.
pub(super) fn copied_claims(pod: &Value) -> impl Iterator<Item = String> {
    claims_of(pod)
        .filter(|(volume, _)| !excludes(pod, volume))
        .map(|(_, claim)| format!("{}/{claim}", namespace(pod)))
}

/// Whether a source pod replaces no running pod, and so needs room of its own in a quota.
pub(super) fn is_additional(pod: &dyn Object) -> bool {
    name(pod).starts_with(last::IDLE)
}

/// A source pod of a lossless failover, which leaves the search of its volumes to its [`scanner`].
pub(super) fn without_scan(pod: &Value) -> Value {
    let mut pod = pod.clone();
    if let Some(spec) = pod["spec"].as_object_mut() {
        spec.remove("initContainers");
    }
    pod
}

/// A source pod that runs beside the application, on its node.
pub fn early(pod: &Value) -> Value {
    let mut pod = without_scan(pod);
    source_pod::shrink(&mut pod);
    if let Some(node) = source_pod::preferred_node(&pod) {
        let required = json!({"nodeSelectorTerms": [node]});
        pod["spec"]["affinity"]["nodeAffinity"] =
            json!({"requiredDuringSchedulingIgnoredDuringExecution": required});
    }
    for volume in pod["spec"]["volumes"].as_array_mut().into_iter().flatten() {
        // Else the kubelet would change the files' group and SELinux label under the running application.
        if let Some(claim) = volume.get_mut("persistentVolumeClaim") {
            claim["readOnly"] = true.into();
        }
    }
    pod
}

/// The pod that searches what a source pod has offered to Velero, and then ends.
pub(super) fn scanner(pod: &Value) -> Option<Value> {
    copied_claims(pod).next()?;
    let mut scanner = without_scan(pod);
    scanner["metadata"]["name"] = names::label(&format!("{SCANNER}{}", name(pod))).into();
    scanner["metadata"]["labels"][EXCLUDED] = "true".into();
    scanner["spec"]["restartPolicy"] = "Never".into();
    scanner["spec"]["containers"] = json!([scan::container(&pod["spec"]["containers"][0])]);
    Some(scanner)
}

pub(super) fn is_scanner(name: &str) -> bool {
    name.starts_with(SCANNER)
}

/// Whether a ResourceQuota allows less than its pods already use. Pods that stop then free no room for others.
pub(super) fn is_overdrawn(quota: &Quota) -> bool {
    quota.limits().any(|limit| {
        let resource = limit.resource.rsplit(['.', '/']).next();
        matches!(
            resource,
            Some("pods" | "cpu" | "memory" | "ephemeral-storage")
        ) && limit.used > limit.hard
    })
}

impl<'a> Planner<'a> {
    /// One pod for each of the application's that has a PVC. The original is the pod itself while it `runs`; then what was
    /// `recorded` of it; and for a PVC without a pod, the template of its workload.
    pub fn plan(self, source: &Source, runs: bool, recorded: &[Value]) -> Plan {
        let Contents {
            workloads,
            pods,
            claims,
            ..
        } = &source.contents;
        let workloads: Vec<_> = workloads.iter().filter(|w| self.selects(w)).collect();
        let claims: Vec<_> = (claims.iter())
            .filter(|claim| self.protects(claim, &workloads))
            .collect();
        let mut open: BTreeSet<String> = (claims.iter())
            .filter(|claim| self.can_copy(claim, &source.volumes))
            .map(path)
            .collect();
        let mut plan = Plan::default();
        let running = pods.iter().filter(|pod| {
            runs && !has_finished(pod)
                && label(pod, labels::TRAFFICLESS) != "true"
                && self.selects(pod)
        });
        for pod in running {
            plan.pods
                .extend(self.replace(source, &pod.json(), true, &mut open));
        }
        for pod in recorded {
            let own: BTreeSet<_> = claims_of(pod)
                .map(|(_, claim)| format!("{}/{claim}", namespace(pod)))
                .collect();
            if own.is_subset(&open) {
                open = &open - &own;
                plan.pods.push(pod.clone());
            }
        }
        let left_behind = &self.syncs.data.status.claims_left_behind;
        for claim in &claims {
            if self.is_restored && source_pod::is_spared(claim, left_behind) {
                open.remove(&path(claim));
            }
        }
        for claim in &claims {
            for template in workloads.iter().filter_map(|w| template(w, claim)) {
                plan.pods
                    .extend(self.replace(source, &template, false, &mut open));
            }
        }
        // Other syncs copy these, so the last one must too.
        for claim in &claims {
            let is_excluded =
                self.state(namespace(claim), name(claim)) == Some(VolumeState::Excluded);
            if self.was_copied_idle(namespace(claim), name(claim))
                || (self.mounts_unused && !is_excluded)
            {
                let original = source_pod::for_unused(claim, pods, &source.contents.workloads);
                plan.pods
                    .extend(self.replace(source, &original, false, &mut open));
            }
        }
        plan.pods.sort_by_key(path);
        let copied: BTreeSet<_> = plan.pods.iter().flat_map(copied_claims).collect();
        plan.left_behind = (claims.iter())
            .filter(|claim| {
                self.state(namespace(claim), name(claim)) != Some(VolumeState::Excluded)
            })
            .map(path)
            .filter(|claim| !copied.contains(claim))
            .collect();
        plan
    }

    /// A pod without volumes that ends at once, to see before the stop that the image can be pulled where this one will run.
    pub fn probe(self, pod: &Value) -> Value {
        let mut probe = without_scan(pod);
        let instance = meta::name(&self.instance.metadata);
        probe["metadata"]["name"] = names::label(&format!("last-sync-probe-{instance}")).into();
        probe["metadata"]["labels"][EXCLUDED] = "true".into();
        let spec = &mut probe["spec"];
        spec["restartPolicy"] = "Never".into();
        spec["volumes"] = json!([]);
        let container = &mut spec["containers"][0];
        container["command"] = json!(["true"]);
        container["volumeMounts"] = json!([]);
        source_pod::shrink(&mut probe);
        probe
    }

    /// Whether a last sync can do without a source pod, as every other sync does.
    pub(super) fn is_dispensable(self, pod: &Value) -> bool {
        is_additional(pod)
            && !claims_of(pod).any(|(_, claim)| self.was_copied(namespace(pod), claim))
    }

    /// Whether the last restore had data for a PVC.
    pub fn was_copied(self, namespace: &str, claim: &str) -> bool {
        self.state(namespace, claim)
            .is_some_and(VolumeState::is_carried)
    }

    fn was_copied_idle(self, namespace: &str, claim: &str) -> bool {
        (self.volume(namespace, claim)).is_some_and(|v| v.state.is_carried() && last::was_idle(v))
    }

    fn volume(self, namespace: &str, claim: &str) -> Option<&'a Volume> {
        let mut volumes = self.syncs.data.status.volumes.iter();
        volumes.find(|v| v.namespace == namespace && v.pvc == claim && v.state != VolumeState::Gone)
    }

    fn state(self, namespace: &str, claim: &str) -> Option<VolumeState> {
        self.volume(namespace, claim).map(|volume| volume.state)
    }

    fn selects(self, object: &dyn Object) -> bool {
        let selector = self.instance.spec.label_selector.as_ref();
        label(object, EXCLUDED) != "true" && selector.is_none_or(|own| matches(own, object))
    }

    fn protects(self, claim: &Claim, workloads: &[&Value]) -> bool {
        let is_needed = |w: &&Value| template(w, claim).is_some();
        source_pod::holds_data(claim)
            && (self.selects(claim)
                || self.volume(namespace(claim), name(claim)).is_some()
                || workloads.iter().any(is_needed))
    }

    fn can_copy(self, claim: &Claim, volumes: &[Value]) -> bool {
        let known = self.volume(namespace(claim), name(claim));
        source_pod::can_copy(claim, known, volumes)
    }

    /// The source pod for those of a pod's PVCs that are still `open`, if there are any.
    fn replace(
        self,
        source: &Source,
        original: &Value,
        runs: bool,
        open: &mut BTreeSet<String>,
    ) -> Option<Value> {
        let namespace = namespace(original);
        let mut taken = BTreeMap::new();
        for (volume, claim) in claims_of(original) {
            // Another pod offers the data of a PVC that this one excludes.
            let elsewhere = excludes(original, volume) && self.was_copied(namespace, claim);
            if !elsewhere && open.remove(&format!("{namespace}/{claim}")) {
                taken.insert(volume, claim);
            }
        }
        let first = taken.values().next()?;
        let is_idle = taken
            .values()
            .any(|claim| match self.state(namespace, claim) {
                Some(VolumeState::NotMounted) => true,
                Some(_) => !runs && self.was_copied_idle(namespace, claim),
                None => !runs,
            });
        let prefix = if is_idle { last::IDLE } else { LAST_SYNC_POD };
        let trafficless = self.sites.trafficless(
            self.cluster,
            self.syncs.trafficless.as_ref(),
            self.config.map(|config| &config.spec),
            self.instance.spec.restore_policy.as_ref(),
        );
        let mut pod = source_pod::manifest(
            original,
            &taken,
            &format!("{prefix}{first}"),
            meta::name(&self.instance.metadata),
            Some(&trafficless),
            &source.user_ranges,
        );
        pod["metadata"]["labels"][OPERATION] = self.operation.into();
        skipped_hooks::mark(&mut pod, original, self.instance.spec.velero_hooks.as_ref());
        Some(pod)
    }
}
