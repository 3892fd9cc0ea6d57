//! What a restore does with the [`VmRoutes`] in its backup. Velero cannot leave an object out by its name, so a rule makes
//! one that is not Testudo's to update equal to what the standby has.

use std::collections::BTreeSet;

use farshore_common::external_dns::{self, CONTROLLER, SITE_RECOVERY_STANDBY};
use farshore_common::inventory::Resource;
use farshore_common::object::{annotation, find, label, name, namespace, path, text};
use farshore_common::words;
use farshore_testudo_api::app_restore::{AppRestoreSpec, Part};
use farshore_testudo_api::meta::annotations::ORIGINAL_FIELDS;
use farshore_testudo_api::restore_policy::ResourceModifierRule;
use serde_json::{Value, json};

use super::Target;
use super::left_out::exclude;
use super::plan::{Contents, is_drill, only_for, takes_resource};
use crate::modifiers::system::{annotate, patch, rule};
use crate::other_engines::{SERVICES, VMS, VmRoutes, kind_of};
use crate::served::grant_resource;

/// The label of the copies that Site Recovery makes, and keeps equal to their originals.
const COPY_LABEL: &str = "siterecovery.trilio.io/zone";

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

/// Leaves out the kinds that could not be read: Velero would overwrite a route that serves a VM. Returns the sentences about that.
pub(super) fn leave_out_forbidden(spec: &mut AppRestoreSpec, target: &Target) -> Option<String> {
    let first = target.vm_routes_forbidden.first()?;
    let all = Vec::from_iter(target.vm_routes_forbidden.iter().map(String::as_str));
    for resource in &all {
        exclude(&mut spec.template, resource);
    }
    Some(format!(
        "Testudo does not restore {} on cluster {}: one leads to a VM that Site Recovery protects, and the credential may not list them. Grant each kind. Run: {}",
        words::list(&all),
        spec.cluster,
        grant_resource(
            &spec.cluster,
            &format!("testudo-{first}"),
            "get,list,patch",
            first
        )
    ))
}

/// Whether the standby's object follows the backup. One that is not held may be serving the VM.
fn is_updated(object: &Value, there: &Value) -> bool {
    let is_carried = !label(object, COPY_LABEL).is_empty() || !label(there, COPY_LABEL).is_empty();
    !annotation(there, ORIGINAL_FIELDS).is_empty()
        || (annotation(there, CONTROLLER) == SITE_RECOVERY_STANDBY && !is_carried)
}

/// The rule that leaves the standby's object as it is. A new one arrives held for Site Recovery, as does one that
/// [`is_updated`].
pub(super) fn keep(resource: &str, object: &Value, target: &Target) -> ResourceModifierRule {
    let all = target.vm_routes.get(resource);
    let there = all.and_then(|all| find(all, namespace(object), name(object)));
    let mut patches = Vec::new();
    if let Some(there) = there.filter(|it| !is_updated(object, it)) {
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

#[cfg(test)]
mod tests {
    use super::*;

    fn service(is_copy: bool, hold: &str) -> Value {
        let zone = if is_copy { "metro" } else { "" };
        let metadata = json!({"namespace": "shop", "name": "ledger", "labels": {COPY_LABEL: zone}, "annotations": {CONTROLLER: hold}});
        json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {}})
    }

    #[test]
    fn a_kind_that_may_not_be_listed_is_left_out_and_named() {
        let mut spec: AppRestoreSpec = crate::typed(
            json!({"cluster": "west", "backupSource": "b", "template": {"includedNamespaces": ["shop"]}}),
        );
        let (mut target, object) = (Target::default(), service(false, ""));
        assert_eq!(leave_out_forbidden(&mut spec, &target), None);
        assert!(takes_resource(&spec.template, SERVICES, &object));
        target.vm_routes_forbidden.insert(SERVICES.into());
        let said = leave_out_forbidden(&mut spec, &target).unwrap();
        assert!(said.contains("--resource=services"), "{said}");
        assert!(!takes_resource(&spec.template, SERVICES, &object));
    }

    #[test]
    fn only_a_held_service_that_site_recovery_does_not_carry_is_updated() {
        let held = SITE_RECOVERY_STANDBY;
        for (object, there, is_frozen) in [
            (service(false, ""), service(false, held), false),
            (service(false, ""), service(true, held), true),
            (service(true, ""), service(false, held), true),
            (service(false, held), service(false, ""), true),
        ] {
            let mut target = Target::default();
            target.vm_routes.insert(SERVICES.into(), vec![there]);
            let patches = keep(SERVICES, &object, &target).patches;
            assert_eq!(
                patches.iter().any(|it| it.path == "/spec"),
                is_frozen,
                "{object}"
            );
        }
    }
}
