//! The rules for [serving certificates](farshore_common::serving_certificate) on OpenShift.

use farshore_testudo_api::restore_policy::ResourceModifierRule;
use serde_json::json;

use super::plan::{Contents, only_for};
use crate::kinds::SECRET;
use crate::modifiers::system::{patch, rule};

pub(super) fn rules(contents: &Contents) -> Vec<ResourceModifierRule> {
    let all = contents.serving_certificates.iter().map(|(secret, owner)| {
        let owners = json!([owner]).to_string();
        let owned = patch("add", "/metadata/ownerReferences", &owners);
        only_for(secret, rule(SECRET.plural, vec![owned]))
    });
    all.collect()
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn only_a_secret_of_the_service_ca_gets_the_service_of_its_source_as_owner() {
        let issued = json!({
            "service.beta.openshift.io/originating-service-name": "web",
            "service.beta.openshift.io/originating-service-uid": "east-1",
        });
        let mut contents = Contents::default();
        for (name, annotations) in [("tls", issued), ("password", json!({}))] {
            let metadata = json!({"namespace": "shop", "name": name, "annotations": annotations});
            let file = SECRET.manifest(json!({"metadata": metadata})).to_string();
            let path = format!("resources/secrets/namespaces/shop/{name}.json");
            contents.add(&path, file.as_bytes()).unwrap();
        }
        let all = rules(&contents);
        assert_eq!(all.len(), 1);
        let only = &all[0];
        assert_eq!(
            only.conditions.resource_name_regex.as_deref(),
            Some("^tls$")
        );
        let owners = only.patches[0].value.as_deref().unwrap();
        assert_eq!(
            serde_json::from_str::<Value>(owners).unwrap(),
            json!([{"apiVersion": "v1", "kind": "Service", "name": "web", "uid": "east-1"}])
        );
    }
}
