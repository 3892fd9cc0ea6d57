//! The host names of OpenShift's Routes on a standby. Velero alone keeps one in the primary's domain, and OADP's plugin also
//! drops one that you have set. These rules give the same result with both.

use farshore_common::object::text;
use farshore_common::route::{Host, ROUTES};
use farshore_testudo_api::app_restore::AppRestoreSpec;
use farshore_testudo_api::restore_policy::ResourceModifierRule;

use super::plan::{Contents, is_drill, last_patch, only_for};
use crate::modifiers::system::{patch, rule};

const HOST: &str = "/spec/host";

/// They precede the user's rules, which need the backup's host in order to replace it.
pub(super) fn rules(spec: &AppRestoreSpec, contents: &Contents) -> Vec<ResourceModifierRule> {
    let all = contents.resource(ROUTES).iter().filter_map(|route| {
        let host = Host::read(route)?;
        let is_patched = last_patch(spec, ROUTES, route, HOST).is_some();
        // A drill's copy must not take production's host.
        let change = if is_patched || (host != Host::Generated && !is_drill(spec)) {
            patch("add", HOST, text(&route["spec"]["host"]))
        } else {
            patch("remove", HOST, "")
        };
        Some(only_for(route, rule(ROUTES, vec![change])))
    });
    all.collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The operation and the value of the patch for a Route whose host was generated once.
    fn change(spec: &AppRestoreSpec, host: &str) -> String {
        let annotations = json!({"openshift.io/host.generated": "true"});
        let metadata = json!({"namespace": "shop", "name": "web", "annotations": annotations});
        let route = json!({"metadata": metadata, "spec": {"host": host}});
        let mut contents = Contents::default();
        contents.others.insert(ROUTES.into(), vec![route]);
        let only = rules(spec, &contents).remove(0).patches.remove(0);
        format!("{} {}", only.operation, only.value.unwrap_or_default())
    }

    #[test]
    fn a_standby_gets_an_edited_host_and_generates_its_own_otherwise() {
        let mut spec: AppRestoreSpec = crate::typed(
            json!({"cluster": "west", "backupSource": "b", "template": {"includedNamespaces": ["shop"]}}),
        );
        spec.standby = Some(farshore_testudo_api::app_restore::Part::Resources);
        assert_eq!(change(&spec, "web-shop.apps.east"), "remove ");
        assert_eq!(change(&spec, "shop.example"), "add shop.example");

        (spec.template.namespace_mapping).insert("shop".into(), "shop-drill".into());
        assert_eq!(change(&spec, "shop.example"), "remove ");

        let own = rule(ROUTES, vec![patch("replace", HOST, "test.example")]);
        spec.resource_modifier_rules.push(own);
        assert_eq!(
            change(&spec, "web-shop.apps.east"),
            "add web-shop.apps.east"
        );
    }
}
