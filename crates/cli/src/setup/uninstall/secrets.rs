//! The Secrets of an installation: the hub's credentials for the sites, and the keys of the S3 stores.

use std::collections::BTreeSet;

use farshore_common::object::{finalizers, items, label, name, namespace, owners, text};
use serde_json::Value;

use super::super::access::{
    PLANS_ACCOUNT, PLANS_NAMESPACE, RAMEN_ACCOUNT, TESTUDO_ACCOUNT, secret_name,
};
use super::super::stand_in;
use super::read::{self, SECRET, Scope};
use super::removal::{MARK, Removal, Stage, marked, title};
use crate::install::component::Component;
use crate::install::credentials::{self, Source};
use crate::install::removal::Installation;
use crate::install::site::Site;
use crate::tsrctl::account::ZONE_ACCOUNT;
use crate::tsrctl::{CLUSTER, Kubeconfig};
use crate::zone_state::secret_value;

/// Whether a token's user is a ServiceAccount that is removed with the component.
fn is_account_of(component: Component, user: &str) -> bool {
    let account = user.strip_prefix("system:serviceaccount:");
    let Some((home, name)) = account.and_then(|it| it.split_once(':')) else {
        return false;
    };
    match component {
        Component::SiteRecovery => home == ZONE_ACCOUNT.namespace,
        Component::Testudo => home == TESTUDO_ACCOUNT.namespace,
        Component::Plans => home == PLANS_ACCOUNT.namespace,
        Component::Ramen => stand_in::original_of(name) == RAMEN_ACCOUNT,
        Component::Console => false,
    }
}

/// The kubeconfig in a Secret that has a token of the component.
fn own_kubeconfig(component: Component, secret: &Value) -> Option<Kubeconfig> {
    let keys = secret["data"].as_object()?.keys();
    let mut files = keys.filter_map(|key| secret_value(secret, key).map(Kubeconfig));
    files.find(|it| {
        it.user()
            .is_some_and(|user| is_account_of(component, &user))
    })
}

/// Why a Secret is another tool's.
fn other_owner(secret: &Value) -> Option<String> {
    if let Some(owner) = owners(secret).first() {
        return Some(format!("a {} owns it", owner.kind));
    }
    if let Some(finalizer) = finalizers(secret).first() {
        return Some(format!("it has the finalizer {finalizer}"));
    }
    read::deployer(secret).map(|tool| format!("{tool} manages it"))
}

/// Deletes a Secret that is ours by its name or content, unless another tool has taken it over.
pub fn delete_unless_owned<'a>(
    site: &'a Site,
    secret: Value,
    component: Component,
    removal: &mut Removal<'a>,
) {
    match other_owner(&secret) {
        Some(why) => removal.keep(site, format!("{}: {why}.", title(&secret))),
        None => removal.mark_and_delete(site, Stage::Credentials, secret, component.name()),
    }
}

/// Deletes the kubeconfigs whose accounts are removed. `home` is the operator's namespace, and `objects` are the component's.
pub async fn plan_credentials<'a>(
    scope: &Scope<'a>,
    component: Component,
    home: &str,
    objects: &[&Value],
    removal: &mut Removal<'a>,
) -> anyhow::Result<()> {
    let hub = scope.hub;
    let mut named = BTreeSet::new();
    for object in objects {
        let mut sources = Vec::from_iter(credentials::of_sites(object).into_iter().map(|it| it.1));
        let reference = &object["spec"]["kubeConfigSecretRef"];
        sources.extend(
            reference
                .is_object()
                .then(|| Source::secret(home, reference)),
        );
        for source in sources {
            if let Source::Secret {
                namespace, name, ..
            } = source
            {
                named.insert((namespace, name));
            }
        }
    }
    let mut namespaces = BTreeSet::from_iter(named.iter().map(|(namespace, _)| namespace.as_str()));
    let mut secrets = read::list(hub, SECRET, "", &marked(component.name())).await?;
    match component {
        Component::SiteRecovery => {
            secrets.extend(read::list(hub, SECRET, "", &format!("labelSelector={CLUSTER}")).await?);
        }
        Component::Testudo | Component::Ramen => namespaces.extend([home]),
        Component::Plans => namespaces.extend([PLANS_NAMESPACE]),
        Component::Console => {}
    }
    for namespace in namespaces {
        secrets.extend(read::list(hub, SECRET, namespace, "").await?);
    }
    for secret in secrets {
        let is_named = named.contains(&(namespace(&secret).to_owned(), name(&secret).to_owned()));
        let is_marked = label(&secret, MARK) == component.name();
        match own_kubeconfig(component, &secret) {
            // The object that names a credential has its site checked.
            Some(file)
                if !is_named
                    && !is_marked
                    && !is_for_given_site(scope, component, &secret, &file) =>
            {
                let delete = format!("-n {} delete secret {}", namespace(&secret), name(&secret));
                removal.block_last(format!(
                    "{} has a token for {}, where its account would stay. Add --site for that cluster, or delete the Secret if it is lost for good. {}",
                    title(&secret),
                    file.server().unwrap_or_default(),
                    hub.place.run(&delete)
                ));
            }
            Some(_) => delete_unless_owned(hub, secret, component, removal),
            None if is_marked => delete_unless_owned(hub, secret, component, removal),
            None if is_named => {
                let sentence = format!(
                    "{}: its credential is not of an account of Farshore's.",
                    title(&secret)
                );
                removal.keep(hub, sentence);
            }
            None => {}
        }
    }
    Ok(())
}

fn is_for_given_site(
    scope: &Scope<'_>,
    component: Component,
    secret: &Value,
    file: &Kubeconfig,
) -> bool {
    scope.sites.iter().any(|(site, _)| {
        let own = &site.place.name;
        name(secret) == secret_name(component, own)
            || label(secret, CLUSTER) == own
            || file
                .server()
                .is_some_and(|it| it.trim_end_matches('/') == site.cluster.server())
    })
}

/// The Secrets with the keys of Ramen's stores, as the values of a release name them.
pub fn ramen_keys(values: &Value) -> impl Iterator<Item = &str> {
    items(&values["config"]["s3StoreProfiles"]).filter_map(|it| it["s3SecretRef"]["name"].as_str())
}

/// Deletes the keys that the component's stores name, unless a `user` that stays needs them. The user has created these
/// Secrets, so they count as the installation's only in the namespace that is the component's alone. The backups do not depend
/// on a key: the store can issue another.
pub async fn plan_keys<'a>(
    site: &'a Site,
    component: Component,
    found: &Installation,
    objects: &[&Value],
    user: Option<&str>,
    removal: &mut Removal<'a>,
) -> anyhow::Result<()> {
    let mut keys =
        BTreeSet::from_iter(ramen_keys(&found.values).map(|it| (found.namespace.as_str(), it)));
    for store in objects
        .iter()
        .filter(|it| it["kind"] == "StorageRepository")
    {
        for field in ["credentialSecretRef", "caSecretRef"] {
            keys.insert((namespace(*store), text(&store["spec"][field]["name"])));
        }
    }
    for (home, name) in keys.into_iter().filter(|(_, name)| !name.is_empty()) {
        for secret in read::named(site, SECRET, home, name).await? {
            let title = title(&secret);
            if let Some(user) = user {
                removal.keep(site, format!("{title}: {user} may need it."));
            } else if home == component.package().namespace {
                delete_unless_owned(site, secret, component, removal);
            } else {
                removal.keep(
                    site,
                    format!("{title}: you created it, in a namespace that others may use."),
                );
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_token_of_the_components_own_account_makes_a_secret_its_own() {
        let is_own = |component, account: &str| {
            is_account_of(component, &format!("system:serviceaccount:{account}"))
        };
        assert!(is_own(Component::Plans, "farshore-access:plans"));
        assert!(is_own(Component::Ramen, "ops:ramen-hub-access-renewal"));
        assert!(!is_own(Component::Testudo, "farshore-access:plans"));
        assert!(!is_own(Component::Ramen, "ramen-system:admin"));
        assert!(!is_account_of(
            Component::SiteRecovery,
            "site-recovery-access:admin"
        ));
    }

    #[test]
    fn a_secret_of_another_tool_stays() {
        let owner = json!({"apiVersion": "bitnami.com/v1alpha1", "kind": "SealedSecret", "name": "keys", "uid": "1"});
        for metadata in [
            json!({"ownerReferences": [owner]}),
            json!({"finalizers": ["drpolicies.ramendr.openshift.io/policy-protection"]}),
            json!({"labels": {"kustomize.toolkit.fluxcd.io/name": "apps"}}),
        ] {
            assert!(
                other_owner(&json!({"metadata": metadata})).is_some(),
                "{metadata}"
            );
        }
        assert_eq!(other_owner(&json!({"metadata": {"name": "keys"}})), None);
    }
}
