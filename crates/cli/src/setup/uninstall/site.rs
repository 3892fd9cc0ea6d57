//! What a component has on a site.

use std::collections::BTreeSet;

use farshore_common::crds::LABEL;
use farshore_common::object::{annotation, items, label, name, namespace, text};
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, labels};
use farshore_site_recovery_api::names::zone_namespace;
use farshore_site_recovery_core::site_access::{AGENT, WORKLOAD_MANAGER};
use serde_json::Value;

use super::super::access::{
    PLAN_ACCESS, PLANS_ACCOUNT, RAMEN_ACCOUNT, TESTUDO_ACCESS, TESTUDO_ACCOUNT, VELERO_INSTALLER,
    VELERO_NAMESPACE,
};
use super::super::stand_in;
use super::super::zone::{MONITORING, POINTS};
use super::hub::OnHub;
use super::objects::Level;
use super::read::{self, DEPLOYMENT, NAMESPACE, RBAC, SECRET, Scope};
use super::removal::{Removal, Stage, marked, title};
use super::{namespaces, objects, points, secrets, velero};
use crate::install::component::{Component, RAMEN_SITE};
use crate::install::site::Site;
use crate::tsrctl::account::{self, ZONE_ACCOUNT};

const ACCOUNT: read::Kind<'static> = ("v1", "ServiceAccount");
/// The annotation with the account of a token's Secret.
const TOKEN_OF: &str = "kubernetes.io/service-account.name";

pub async fn plan<'a>(
    scope: &Scope<'a>,
    on_hub: &OnHub,
    site: &'a Site,
    uid: &str,
    removal: &mut Removal<'a>,
) -> anyhow::Result<()> {
    let component = on_hub.component;
    let is_managed = on_hub.manages(site, uid);
    for secret in read::list(site, SECRET, "", &marked(component.name())).await? {
        removal.delete(site, Stage::Credentials, secret);
    }
    match component {
        Component::SiteRecovery => {
            let is_hub = uid == scope.hub_uid;
            site_recovery(scope, site, (is_managed, is_hub), removal).await
        }
        Component::Testudo => {
            let mut manifests: Vec<Value> = serde_saphyr::from_multiple(TESTUDO_ACCESS)?;
            manifests.extend(serde_saphyr::from_multiple::<Value>(VELERO_INSTALLER)?);
            velero::plan(scope, site, removal).await?;
            access(site, &manifests, TESTUDO_ACCOUNT.namespace, removal).await
        }
        Component::Ramen => ramen(site, removal).await,
        Component::Plans => {
            let manifests: Vec<Value> = serde_saphyr::from_multiple(PLAN_ACCESS)?;
            access(site, &manifests, PLANS_ACCOUNT.namespace, removal).await
        }
        Component::Console => Ok(()),
    }
}

/// The zone's deletion removes its chart. This is the rest.
async fn site_recovery<'a>(
    scope: &Scope<'a>,
    site: &'a Site,
    (has_zone, is_hub): (bool, bool),
    removal: &mut Removal<'a>,
) -> anyhow::Result<()> {
    let package = Component::SiteRecovery.package();
    if !is_hub {
        // The site may be the hub of other zones.
        let controllers = read::list(site, DEPLOYMENT, "", &package.query()).await?;
        let user = controllers.first().map(title);
        let mut definitions = objects::definitions(site, package).await?;
        if !has_zone {
            objects::ignore_other_products(&mut definitions, user.as_deref());
        }
        objects::plan_blockers(site, &definitions, Level::Site, removal);
        objects::plan_definitions(site, definitions, user.as_deref(), removal);
    }
    let mut manifests = account::manifests(ZONE_ACCOUNT.name)?;
    for (_, file) in [MONITORING, POINTS] {
        manifests.extend(serde_saphyr::from_multiple::<Value>(file)?);
    }
    if points::plan(site, has_zone, scope.keeps_points, removal).await? {
        manifests.retain(|it| !points::guards(it));
    }
    access(site, &manifests, ZONE_ACCOUNT.namespace, removal).await?;
    let of_zones = format!("labelSelector={}", labels::ZONE);
    for kind in ["Role", "RoleBinding"] {
        for object in read::list(site, (RBAC, kind), "", &of_zones).await? {
            if [AGENT, WORKLOAD_MANAGER].contains(&name(&object)) {
                removal.delete(site, Stage::Objects, object);
            }
        }
    }
    // The namespaces of standby VMs have the label too.
    for found in read::list(site, NAMESPACE, "", &of_zones).await? {
        if name(&found) == zone_namespace(label(&found, labels::ZONE)) {
            removal.delete(site, Stage::Namespaces, found);
        }
    }
    namespaces::plan(site, WORKLOAD_NAMESPACE, removal).await
}

async fn ramen<'a>(site: &'a Site, removal: &mut Removal<'a>) -> anyhow::Result<()> {
    let found = objects::installation(site, RAMEN_SITE).await?;
    let user = objects::remaining_user(site, Component::Ramen, &found).await?;
    let mut definitions = objects::definitions(site, RAMEN_SITE).await?;
    if !found.has_operator {
        objects::ignore_other_products(&mut definitions, user.as_deref());
    }
    objects::plan_blockers(site, &definitions, Level::Site, removal);
    secrets::plan_keys(
        site,
        Component::Ramen,
        &found,
        &[],
        user.as_deref(),
        removal,
    )
    .await?;
    if user.is_none() {
        velero::plan_ramen_keys(site, &found.values, removal).await?;
    }
    for secret in read::list(site, SECRET, &found.namespace, "").await? {
        if stand_in::original_of(annotation(&secret, TOKEN_OF)) == RAMEN_ACCOUNT {
            removal.delete(site, Stage::Objects, secret);
        }
    }
    objects::plan_release(site, RAMEN_SITE, &found, removal).await?;
    objects::plan_definitions(site, definitions, user.as_deref(), removal);
    Ok(())
}

/// Deletes the objects of access files, and the accounts and tokens in their namespace `home`.
async fn access<'a>(
    site: &'a Site,
    manifests: &[Value],
    home: &str,
    removal: &mut Removal<'a>,
) -> anyhow::Result<()> {
    for manifest in manifests {
        let kind = (text(&manifest["apiVersion"]), text(&manifest["kind"]));
        // The Roles are where Velero is.
        let scope = match namespace(manifest) {
            VELERO_NAMESPACE => "",
            own => own,
        };
        for live in read::named(site, kind, scope, name(manifest)).await? {
            if label(&live, LABEL) != label(manifest, LABEL) {
                continue;
            }
            let stage = if kind == NAMESPACE {
                Stage::Namespaces
            } else {
                Stage::Permissions
            };
            removal.delete(site, stage, live);
        }
    }
    // `tsrctl` and `renew` create further accounts, and bind them to the same roles.
    let is_in_files = |wanted: &str| manifests.iter().any(|it| name(it) == wanted);
    let mut accounts = BTreeSet::from_iter(
        manifests
            .iter()
            .filter(|it| it["kind"] == ACCOUNT.1)
            .map(|it| name(it).to_owned()),
    );
    for kind in ["ClusterRoleBinding", "RoleBinding"] {
        for binding in read::list(site, (RBAC, kind), "", "").await? {
            let role = text(&binding["roleRef"]["name"]);
            let has_our_role = is_in_files(role) || is_rotation_role(role, &accounts);
            match bound_accounts(&binding, home) {
                Bound::Only if has_our_role => {
                    accounts
                        .extend(items(&binding["subjects"]).map(|it| text(&it["name"]).to_owned()));
                    removal.delete(site, Stage::Bindings, binding);
                }
                Bound::Only | Bound::Among if !is_in_files(name(&binding)) => {
                    let sentence = format!(
                        "{}: it names a removed account, but Farshore did not create it.",
                        title(&binding)
                    );
                    removal.keep(site, sentence);
                }
                _ => {}
            }
        }
    }
    let is_ours = |account: &str| accounts.contains(stand_in::original_of(account));
    for account in read::list(site, ACCOUNT, home, "").await? {
        if is_ours(name(&account)) {
            removal.delete(site, Stage::Permissions, account);
        }
    }
    for secret in read::list(site, SECRET, home, "").await? {
        // The manual's tokens are bound to an empty Secret.
        let is_of_manual =
            secret["data"].is_null() && name(&secret).strip_suffix("-token").is_some_and(is_ours);
        if is_of_manual || is_ours(annotation(&secret, TOKEN_OF)) {
            removal.delete(site, Stage::Objects, secret);
        }
    }
    for role in read::list(site, (RBAC, "Role"), home, "").await? {
        if is_rotation_role(name(&role), &accounts) {
            removal.delete(site, Stage::Permissions, role);
        }
    }
    Ok(())
}

/// Whether it is the Role with which one of these accounts of a zone renews its own token.
fn is_rotation_role(role: &str, accounts: &BTreeSet<String>) -> bool {
    role.strip_suffix("-rotate")
        .is_some_and(|account| accounts.contains(account))
}

/// How a binding names the accounts of a namespace.
#[derive(Debug, PartialEq, Eq)]
enum Bound {
    None,
    /// Beside other subjects, or by the user name, as the roles that `check` proposes do.
    Among,
    /// As `tsrctl` and `renew` bind an account.
    Only,
}

fn bound_accounts(binding: &Value, home: &str) -> Bound {
    let is_account = |it: &Value| it["kind"] == "ServiceAccount" && it["namespace"] == home;
    let user = format!("system:serviceaccount:{home}:");
    let subjects = || items(&binding["subjects"]);
    if !subjects().any(|it| is_account(it) || text(&it["name"]).starts_with(&user)) {
        Bound::None
    } else if subjects().all(is_account) {
        Bound::Only
    } else {
        Bound::Among
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_binding_that_serves_anybody_else_stays() {
        let account = |home| json!({"kind": "ServiceAccount", "namespace": home, "name": "a"});
        let user = json!({"kind": "User", "name": "system:serviceaccount:ours:a"});
        let bound = |subjects| bound_accounts(&json!({"subjects": subjects}), "ours");
        assert_eq!(bound(json!([account("ours")])), Bound::Only);
        assert_eq!(
            bound(json!([account("ours"), account("theirs")])),
            Bound::Among
        );
        assert_eq!(bound(json!([user])), Bound::Among);
        assert_eq!(bound(json!([account("theirs")])), Bound::None);
        assert_eq!(bound(json!(null)), Bound::None);
    }
}
