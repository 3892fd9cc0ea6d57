//! What a sync or a drill does not restore, whatever its instance says. This is decided from each backup, so it also holds for
//! objects that appear later, and for recovery points.

use std::collections::BTreeSet;

use farshore_common::external_dns::TARGET_GROUP_BINDINGS;
use farshore_common::inventory::Class;
use farshore_common::isolation::RECORDS;
use farshore_common::object::{Object, is_owned_by, label, labels, path, text};
use farshore_common::words;
use farshore_testudo_api::app_restore::{AppRestoreSpec, Part};
use farshore_testudo_api::velero::RestoreSpec;

use super::plan::{Contents, fits, is_drill, last_patch, takes_resource};
use crate::application::FurtherKinds;
use crate::kinds::{AUTOSCALER, group_resource};
use crate::other_engines::{VMS, protector};
use crate::selectors::require_in_restore;
use crate::served::Table;

const DISKS: &str = "datavolumes.cdi.kubevirt.io";

/// Resources whose copy would start a VM, or promote another engine's replica, while the original runs.
const RUNS_TWICE: [&str; 9] = [
    VMS,
    DISKS,
    "virtualmachineinstance*s.kubevirt.io",
    "*.pool.kubevirt.io",
    "*.clone.kubevirt.io",
    "*.snapshot.kubevirt.io",
    "*.siterecovery.trilio.io",
    "*.ramendr.openshift.io",
    "*.replication.storage.openshift.io",
];

/// Derived resources of which only some objects are: `held` and `endpoints` sort them.
const PARTLY_DERIVED: [&str; 4] = [
    "pods",
    "replicasets.apps",
    "endpoints",
    "endpointslices.discovery.k8s.io",
];

/// The label of the autoscalers that KEDA creates. Its webhook refuses a ScaledObject whose autoscaler has lost its owner.
const OF_KEDA: (&str, &str) = ("app.kubernetes.io/managed-by", "keda-operator");

/// Whether a resource is restored only if `holdKinds` keeps it stopped.
pub(crate) fn could_run_twice(resource: &str) -> bool {
    RUNS_TWICE.iter().any(|pattern| fits(pattern, resource))
}

/// Whether all objects of a resource are left to their controllers. A copy of a request would repeat it.
pub(crate) fn is_derived(table: &Table, resource: &str) -> bool {
    table.get(resource).class == Class::Derived && !PARTLY_DERIVED.contains(&resource)
}

/// Whether it is an object that KEDA has created, and recreates.
pub(crate) fn is_of_keda(object: &dyn Object) -> bool {
    label(object, OF_KEDA.0) == OF_KEDA.1
}

/// Keeps a resource out of a Velero Restore.
pub(crate) fn exclude(template: &mut RestoreSpec, resource: &str) {
    // Velero refuses a resource that is in both lists, and takes an empty list for all.
    if template.included_resources.len() > 1 {
        template.included_resources.retain(|it| it != resource);
    }
    template.excluded_resources.push(resource.into());
}

/// Narrows the template of a restore. Returns the sentences that name what it no longer takes.
pub(super) fn narrow(
    spec: &mut AppRestoreSpec,
    contents: &Contents,
    kinds: &FurtherKinds,
    table: &Table,
) -> Option<String> {
    if spec.standby != Some(Part::Resources) {
        return None;
    }
    let (drill, asked) = (is_drill(spec), spec.template.clone());
    let is_held = |resource: &str| {
        let resource = if resource == DISKS { VMS } else { resource };
        let mut objects =
            (contents.resource(resource).iter()).filter(|it| takes_resource(&asked, resource, it));
        let kind = (kinds.usable.iter()).find(|it| group_resource(it.api()) == resource);
        kind.is_some_and(|kind| objects.all(|it| kind.holds(it) && protector(it).is_none()))
    };
    let (mut twice, mut deployers, mut records) = (Vec::new(), Vec::new(), BTreeSet::new());
    let mut bindings = Vec::new();
    for (resource, objects) in &contents.others {
        let taken = (objects.iter()).filter(|it| takes_resource(&asked, resource, it));
        let names = taken.map(|it| (it, format!("{} {}", text(&it["kind"]), path(it))));
        if could_run_twice(resource) && !is_held(resource) {
            exclude(&mut spec.template, resource);
            // Only the first few are shown, and the VMs matter most.
            let at = if resource == VMS { 0 } else { twice.len() };
            // A VM creates these again.
            let names = names.filter(|(it, _)| !is_owned_by(*it, "VirtualMachine"));
            twice.splice(at..at, names.map(|(_, name)| name));
        } else if is_derived(table, resource) {
            exclude(&mut spec.template, resource);
        } else if !drill && resource == TARGET_GROUP_BINDINGS {
            // Nothing holds one. Its controller would replace production's targets with the standby's, which are none.
            let shared = names
                .filter(|(it, _)| last_patch(spec, resource, it, "/spec/targetGroupARN").is_none());
            bindings.extend(shared.map(|(_, name)| name));
        } else if *resource == group_resource(AUTOSCALER) {
            if objects.iter().any(|it| is_of_keda(it)) {
                records.insert(OF_KEDA);
            }
        } else if drill && table.get(resource).class == Class::Deployer {
            exclude(&mut spec.template, resource);
            deployers.extend(names.map(|(_, name)| name));
        } else if drill && matches!(resource.as_str(), "secrets" | "configmaps") {
            for (object, name) in names {
                let marks = |(key, value): &(&str, &str)| {
                    labels(object).get(*key).is_some_and(|it| it == value)
                };
                if let Some(mark) = RECORDS.into_iter().find(marks) {
                    records.insert(mark);
                    deployers.push(name);
                }
            }
        }
    }
    for (key, value) in records {
        require_in_restore(&mut spec.template, key, "NotIn", &[value]);
    }
    let mut sentences = Vec::new();
    if !twice.is_empty() {
        sentences.push(format!(
            "Not restored on cluster {}, because a workload would run twice: {}. Protect VMs with Site Recovery, and leave them out of the instance with a labelSelector. Check that cluster for existing copies.",
            spec.cluster,
            words::list(&twice)
        ));
    }
    if !bindings.is_empty() {
        exclude(&mut spec.template, TARGET_GROUP_BINDINGS);
        sentences.push(format!(
            "No TargetGroupBinding is restored on cluster {}, because a copy would take over production's target group: {}. Set /spec/targetGroupARN of each with a modifier rule. Or create the standby's own, and label both velero.io/exclude-from-backup=true.",
            spec.cluster,
            words::list(&bindings)
        ));
    }
    if !deployers.is_empty() {
        sentences.push(format!(
            "Left out, because a copy could change or uninstall the original: {}.",
            words::list(&deployers)
        ));
    }
    (!sentences.is_empty()).then(|| sentences.join(" "))
}

/// Why a drill cannot be restored. A rule for one route brings all of its kind, and the others keep production's host names.
pub(super) fn unchanged_routes(
    spec: &AppRestoreSpec,
    contents: &Contents,
    table: &Table,
) -> Option<String> {
    if spec.standby != Some(Part::Resources) || !is_drill(spec) {
        return None;
    }
    let mut names = Vec::new();
    for (resource, objects) in &contents.others {
        for object in objects {
            if table.get(resource).class == Class::Route
                && takes_resource(&spec.template, resource, object)
                && last_patch(spec, resource, object, "/spec").is_none()
            {
                names.push(format!("{} {}", text(&object["kind"]), path(object)));
            }
        }
    }
    (!names.is_empty()).then(|| {
        format!(
            "the copy of {} would attract production's clients. A drill restores all routes of a kind or none, so change the spec of each with a modifier rule",
            words::list(&names)
        )
    })
}
