//! Whether another hub manages a site. A hub that `recover` has replaced still has objects that name its sites, so only what
//! the site itself records counts.

use farshore_common::hub::Slot;
use farshore_common::object::{annotation, uid};
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, annotations};
use farshore_site_recovery_api::names::zone_namespace;
use serde_json::Value;

use super::super::access::PLANS_ACCOUNT;
use super::read::{self, CONFIG_MAP, NAMESPACE, Scope};
use super::removal::title;
use crate::install::component::RAMEN_SITE;
use crate::install::site::Site;

/// What shows it, for any engine or for plans. The hubs share the site's accounts, so nothing there may be removed then.
pub async fn evidence(scope: &Scope<'_>, site: &Site) -> anyhow::Result<Option<String>> {
    for claimed in read::named(site, NAMESPACE, "", WORKLOAD_NAMESPACE).await? {
        let zone = annotation(&claimed, annotations::OWNER_ZONE);
        let holder = annotation(&claimed, annotations::OWNER_ZONE_NAMESPACE_UID);
        if !zone.is_empty() {
            let own = read::named(scope.hub, NAMESPACE, "", &zone_namespace(zone)).await?;
            if own.iter().all(|namespace| uid(namespace) != holder) {
                return Ok(Some(format!("its zone {zone} has claimed the cluster")));
            }
        }
    }
    let of_testudo = format!(
        "fieldSelector=metadata.name%3D{}",
        farshore_testudo_api::hub_copy::INDEX
    );
    let of_plans = format!("labelSelector={}", farshore_plan_api::COPY);
    let config = (RAMEN_SITE.api, "DRClusterConfig");
    for (slot, kind, namespace, query) in [
        (
            farshore_testudo_api::hub_copy::SLOT,
            CONFIG_MAP,
            "",
            of_testudo.as_str(),
        ),
        (farshore_ramen_api::hub_copy::SLOT, config, "", ""),
        (
            farshore_plan_core::copies::SLOT,
            CONFIG_MAP,
            PLANS_ACCOUNT.namespace,
            of_plans.as_str(),
        ),
    ] {
        let copies = read::list(site, kind, namespace, query).await?;
        if let Some(copy) = copies
            .iter()
            .find(|copy| is_foreign(slot, copy, &scope.hub_uid))
        {
            return Ok(Some(format!("it has written {}", title(copy))));
        }
    }
    Ok(None)
}

/// Whether an object has a copy that does not name this hub as its writer.
fn is_foreign(slot: Slot, object: &Value, hub: &str) -> bool {
    slot.read(object)
        .is_some_and(|copy| copy.writer.uid.as_deref() != Some(hub))
}

#[cfg(test)]
mod tests {
    use farshore_testudo_api::hub_copy::SLOT;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_site_is_another_hubs_unless_its_copy_names_this_one() {
        let is_others =
            |copy: Value| is_foreign(SLOT, &json!({"data": {"copy": copy.to_string()}}), "old");
        assert!(!is_others(json!({"hub": "old"})));
        assert!(is_others(json!({"hub": "new", "epoch": 7})));
        assert!(is_others(json!({})));
        assert!(!is_foreign(SLOT, &json!({}), "old"));
    }
}
