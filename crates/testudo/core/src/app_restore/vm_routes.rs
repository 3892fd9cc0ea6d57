//! What a restore does with the [`VmRoutes`] in its backup. Velero cannot leave an object out by its name, so a rule makes
//! each equal to what the standby has.

use std::collections::BTreeSet;

use farshore_common::external_dns::{self, CONTROLLER, SITE_RECOVERY_STANDBY};
use farshore_common::inventory::Resource;
use farshore_common::object::{annotation, find, name, namespace, path, text};
use farshore_common::words;
use farshore_testudo_api::app_restore::{AppRestoreSpec, Part};
use farshore_testudo_api::meta::annotations::ORIGINAL_FIELDS;
use farshore_testudo_api::restore_policy::ResourceModifierRule;
use serde_json::{Value, json};

use super::Target;
use super::plan::{Contents, is_drill, only_for, takes_resource};
use crate::modifiers::system::{annotate, patch, rule};
use crate::other_engines::{SERVICES, VMS, VmRoutes, kind_of};

/// An instance's selector may take a Service without its VM, whose standby is on the target.
fn routes(contents: &Contents, target: &Target) -> VmRoutes {
    let vms = contents.resource(VMS).iter().chain(&target.vms);
    VmRoutes::new(vms, contents.resource(SERVICES))
}

/// Those that a sync restores, each with its resource.
pub(super) fn restored<'a>(
    spec: &AppRestoreSpec,
    contents: &'a Contents,
    target: &Target,
) -> Vec<(String, &'a Value)> {
    if spec.standby != Some(Part::Resources) || is_drill(spec) {
        return Vec::new();
    }
    let routes = routes(contents, target);
    let is_restored = |(resource, object): &(String, &Value)| {
        routes.has(&target.table, resource, object)
            && takes_resource(&spec.template, resource, object)
    };
    contents.all().filter(is_restored).collect()
}

/// The kinds and namespaces of [`Target::vm_routes`].
pub fn to_read(
    spec: &AppRestoreSpec,
    contents: &Contents,
    target: &Target,
) -> BTreeSet<(Resource, String)> {
    let all = restored(spec, contents, target).into_iter();
    all.map(|(resource, object)| (kind_of(&resource, object), namespace(object).into()))
        .collect()
}

/// The rule that leaves the standby's object as it is. A new one arrives held for Site Recovery, as does one that Testudo
/// has held before the VM was protected.
pub(super) fn keep(resource: &str, object: &Value, target: &Target) -> ResourceModifierRule {
    let all = target.vm_routes.get(resource);
    let there = all.and_then(|all| find(all, namespace(object), name(object)));
    let mut patches = Vec::new();
    if let Some(there) = there.filter(|it| annotation(*it, ORIGINAL_FIELDS).is_empty()) {
        for path in ["/metadata/labels", "/metadata/annotations", "/spec"] {
            let value = there.pointer(path).cloned().unwrap_or_else(|| json!({}));
            patches.push(patch("add", path, &value.to_string()));
        }
    } else if external_dns::may_hold(object, SITE_RECOVERY_STANDBY) {
        patches.push(annotate(CONTROLLER, SITE_RECOVERY_STANDBY));
    }
    only_for(object, rule(resource, patches))
}

/// The sentence about the routes that the application shares with a VM.
pub(super) fn shared(
    spec: &AppRestoreSpec,
    contents: &Contents,
    target: &Target,
) -> Option<String> {
    let routes = routes(contents, target);
    let mut names = Vec::new();
    for (resource, object) in restored(spec, contents, target) {
        if routes.is_shared(&target.table, &resource, object) {
            names.push(format!("{} {}", text(&object["kind"]), path(object)));
        }
    }
    (!names.is_empty()).then(|| {
        format!(
            "A failover leaves the host names of {} with a VM that Site Recovery protects. Give the application routes of its own.",
            words::list(&names)
        )
    })
}
