//! What Testudo and Ramen have put beside a site's Velero, and the Velero that Testudo has installed.
//!
//! Its namespace, its CRDs and its repository password always stay: without the password, no backup in a bucket can be read.

use farshore_common::object::{label, namespace};
use farshore_testudo_api::meta::MANAGER;
use farshore_testudo_api::meta::labels::STORAGE_REPOSITORY;
use farshore_testudo_api::names::{CREDENTIALS_SECRET, VOLUME_POLICY};
use farshore_testudo_core::sync::first_backup::PASSWORD_SECRET;
use farshore_testudo_core::velero_install::manifests::{ACCOUNT, CRD_JOB, PULL_SECRET};
use serde_json::Value;

use super::super::access::{TESTUDO_ACCOUNT, VELERO_NAMESPACE};
use super::objects;
use super::read::{self, CONFIG_MAP, DEPLOYMENT, RBAC, SECRET, Scope};
use super::removal::{Removal, Stage, title};
use super::secrets::{delete_unless_owned, ramen_keys};
use crate::install::component::{Component, RAMEN_SITE};
use crate::install::site::Site;

const VELERO_API: &str = "velero.io/v1";
const MANAGED_BY: &str = "app.kubernetes.io/managed-by";

/// Testudo's part.
pub async fn plan<'a>(
    scope: &Scope<'a>,
    site: &'a Site,
    removal: &mut Removal<'a>,
) -> anyhow::Result<()> {
    // Testudo has a Role in Velero's namespace.
    let roles = read::named(site, (RBAC, "Role"), "", TESTUDO_ACCOUNT.name).await?;
    let is_ours = |it: &&Value| label(*it, farshore_common::crds::LABEL) == "testudo";
    for home in roles.iter().filter(is_ours).map(namespace) {
        for secret in read::named(site, SECRET, home, CREDENTIALS_SECRET).await? {
            delete_unless_owned(site, secret, Component::Testudo, removal);
        }
        for policy in read::named(site, CONFIG_MAP, home, VOLUME_POLICY).await? {
            removal.delete(site, Stage::Objects, policy);
        }
        for secret in read::named(site, SECRET, home, PASSWORD_SECRET).await? {
            removal.keep(
                site,
                format!("{}: the backups cannot be read without it.", title(&secret)),
            );
        }
        plan_installed(scope, site, home, removal).await?;
    }
    Ok(())
}

async fn plan_installed<'a>(
    scope: &Scope<'a>,
    site: &'a Site,
    home: &str,
    removal: &mut Removal<'a>,
) -> anyhow::Result<()> {
    let mut own = Vec::new();
    for (kind, namespace, name) in [
        (DEPLOYMENT, home, "velero"),
        (("apps/v1", "DaemonSet"), home, "node-agent"),
        (("batch/v1", "Job"), home, CRD_JOB),
        (("v1", "ServiceAccount"), home, ACCOUNT),
        (SECRET, home, PULL_SECRET),
        ((RBAC, "ClusterRoleBinding"), "", ACCOUNT),
    ] {
        own.extend(read::named(site, kind, namespace, name).await?);
    }
    own.retain(|it| label(it, MANAGED_BY) == MANAGER);
    if own.is_empty() {
        return Ok(());
    }
    let mut users = read::list(site, (VELERO_API, "BackupStorageLocation"), home, "").await?;
    users.retain(|it| label(it, STORAGE_REPOSITORY).is_empty());
    users.extend(objects::ramendr(site, Component::Ramen).await?);
    let ramen = objects::installation(site, RAMEN_SITE).await?;
    if !scope.components.contains(&Component::Ramen) || ramen.other_installer.is_some() {
        users.extend(read::list(site, DEPLOYMENT, "", &RAMEN_SITE.query()).await?);
    }
    if let Some(user) = users.first() {
        let sentence = format!(
            "The Velero that Testudo installed in namespace {home}: {} may use it.",
            title(user)
        );
        removal.keep(site, sentence);
        return Ok(());
    }
    for object in own {
        removal.delete(site, Stage::Objects, object);
    }
    Ok(())
}

/// The copies of the stores' keys that Ramen's operator writes for Velero. `values` are those of its release.
pub async fn plan_ramen_keys<'a>(
    site: &'a Site,
    values: &Value,
    removal: &mut Removal<'a>,
) -> anyhow::Result<()> {
    let home = values["config"]["kubeObjectProtection"]["veleroNamespaceName"].as_str();
    let home = home.filter(|it| !it.is_empty()).unwrap_or(VELERO_NAMESPACE);
    for key in ramen_keys(values) {
        for secret in read::named(site, SECRET, home, &format!("v{key}")).await? {
            delete_unless_owned(site, secret, Component::Ramen, removal);
        }
    }
    Ok(())
}
