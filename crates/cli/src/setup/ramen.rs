//! The values of Ramen's chart that follow from the site.

use farshore_chart::overlay;
use farshore_common::platform;
use kube::Client;
use serde_json::{Value, json};

use crate::install::velero;
use crate::rest;

/// Where the site's Velero is or, on OpenShift, where OADP is going to put it.
pub async fn velero_namespace(client: &Client) -> kube::Result<String> {
    if let Some(found) = velero::find_namespace(client).await? {
        return Ok(found);
    }
    if platform::is_openshift(&rest::get(client, "/apis").await?) {
        return Ok(velero::OADP_NAMESPACE.into());
    }
    Ok(velero::DEFAULT_NAMESPACE.into())
}

/// Keeps a namespace that the values name already. The chart's default is not stored, so that a later Velero is found.
pub fn set_velero_namespace(values: &mut Value, namespace: &str) {
    let named = &values["config"]["kubeObjectProtection"]["veleroNamespaceName"];
    if named.is_null() && namespace != velero::DEFAULT_NAMESPACE {
        let protection = json!({ "veleroNamespaceName": namespace });
        overlay(
            values,
            &json!({ "config": { "kubeObjectProtection": protection } }),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn velero_in_another_namespace_is_set_unless_the_user_has_named_one() {
        let after = |mut values: Value, namespace: &str| {
            set_velero_namespace(&mut values, namespace);
            values
        };
        let naming = |namespace: &str| json!({"config": {"ramenOpsNamespace": "ops", "kubeObjectProtection": {"veleroNamespaceName": namespace}}});
        let plain = json!({"config": {"ramenOpsNamespace": "ops"}});
        assert_eq!(
            after(plain.clone(), "openshift-adp"),
            naming("openshift-adp")
        );
        assert_eq!(after(naming("own"), "openshift-adp"), naming("own"));
        assert_eq!(after(plain.clone(), "velero"), plain);
    }
}
