//! A chart on one cluster: its release, its CRDs and their objects.

use std::collections::BTreeMap;

use farshore_common::crds::{LABEL, is_managed_by_olm};
use farshore_common::object::{items, label, name, namespace, text};
use farshore_common::words;
use serde_json::Value;

use super::kinds::{self, Role};
use super::read::{self, DEPLOYMENT, SECRET};
use super::removal::{Item, Removal, Stage, title};
use crate::install::component::{Component, Package};
use crate::install::removal::Installation;
use crate::install::site::Site;
use crate::rest;

/// A CRD that the cluster has.
pub struct Definition {
    crd: Value,
    /// Whether it has our label, and OLM does not manage it.
    is_ours: bool,
    /// Empty for a kind whose objects go with the CRD.
    pub objects: Vec<Value>,
}

/// The objects that would be lost with a CRD.
pub async fn worth_keeping(site: &Site, crd: &Value) -> anyhow::Result<Vec<Value>> {
    let (spec, kind) = (&crd["spec"], text(&crd["spec"]["names"]["kind"]));
    let version = items(&spec["versions"]).find(|it| it["served"] == true);
    let (Some(version), false) = (version, kinds::role(kind) == Role::Derived) else {
        return Ok(Vec::new());
    };
    let api = format!("{}/{}", text(&spec["group"]), text(&version["name"]));
    read::list(site, (&api, kind), "", "").await
}

pub async fn definitions(site: &Site, package: Package) -> anyhow::Result<Vec<Definition>> {
    let mut all = Vec::new();
    for wanted in items(&(package.crds)()) {
        if let Some(crd) = read::get(site, &rest::path_of(wanted)).await? {
            all.push(Definition {
                is_ours: label(&crd, LABEL) == label(wanted, LABEL) && !is_managed_by_olm(&crd),
                objects: worth_keeping(site, &crd).await?,
                crd,
            });
        }
    }
    Ok(all)
}

/// Without our operator, objects are another product's if their CRD is, or if a `user` such as RamenDR is there.
pub fn ignore_other_products(definitions: &mut [Definition], user: Option<&str>) {
    for definition in definitions {
        if !definition.is_ours || user.is_some() {
            definition.objects.clear();
        }
    }
}

/// A site's objects usually follow from the hub's.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Level {
    Hub,
    Site,
}

/// Blocks for what is protected or runs.
pub fn plan_blockers(
    site: &Site,
    definitions: &[Definition],
    level: Level,
    removal: &mut Removal<'_>,
) {
    for Definition { crd, objects, .. } in definitions {
        let mut found = BTreeMap::<_, Vec<&Value>>::new();
        for object in objects {
            let role = kinds::role_of(object);
            if matches!(role, Role::Protection | Role::Part) || kinds::is_running(object) {
                let key = (role == Role::Part, namespace(object));
                found.entry(key).or_default().push(object);
            }
        }
        for ((is_part, _), objects) in found {
            let sentence = kinds::blocker(&objects, name(crd), &site.place);
            if is_part || level == Level::Site {
                removal.block_last(sentence);
            } else {
                removal.block(sentence);
            }
        }
    }
}

/// RamenDR's operator, if the cluster has one. It needs Ramen's CRDs and keys, also while it is scaled down.
pub async fn ramendr(site: &Site, component: Component) -> anyhow::Result<Option<Value>> {
    if component != Component::Ramen {
        return Ok(None);
    }
    let mut found = read::named(site, DEPLOYMENT, "", "ramen-hub-operator").await?;
    found.extend(read::named(site, DEPLOYMENT, "", "ramen-dr-cluster-operator").await?);
    Ok(found.pop())
}

/// Deletes the CRDs that are ours, unless a `user` that stays needs them.
pub fn plan_definitions<'a>(
    site: &'a Site,
    definitions: Vec<Definition>,
    user: Option<&str>,
    removal: &mut Removal<'a>,
) {
    let mut others = Vec::new();
    for Definition {
        crd,
        is_ours,
        objects,
    } in definitions
    {
        if user.is_some() || !is_ours {
            others.push(name(&crd).to_owned());
        } else if objects.iter().any(|it| kinds::role_of(it) == Role::Users) {
            removal.keep(site, in_use(&crd, &objects));
        } else {
            removal.delete(site, Stage::Definitions, crd);
        }
    }
    if !others.is_empty() {
        let why = user.map_or("Farshore did not install them".into(), |it| {
            format!("{it} needs them")
        });
        removal.keep(site, format!("The CRDs {}: {why}.", words::list(&others)));
    }
}

/// Why a CRD stays.
pub fn in_use(crd: &Value, objects: &[Value]) -> String {
    format!(
        "CRD {}: it still has {}.",
        name(crd),
        words::list_by(objects, title)
    )
}

pub async fn installation(site: &Site, package: Package) -> anyhow::Result<Installation> {
    let found = Box::pin(Installation::read(&site.cluster.client, package)).await;
    found.map_err(|error| site.cluster.failed(error))
}

/// Deletes a chart's release, and its namespace if that is the usual one.
pub async fn plan_release<'a>(
    site: &'a Site,
    package: Package,
    found: &Installation,
    removal: &mut Removal<'a>,
) -> anyhow::Result<()> {
    if let Some(why) = &found.other_installer {
        removal.keep(site, format!("The operator {}: {why}.", package.chart));
        return Ok(());
    }
    for object in &found.objects {
        let (Some(path), Some(live)) = (&object.path, &object.live) else {
            continue;
        };
        let stage = match text(&live["kind"]) {
            "ValidatingWebhookConfiguration" | "MutatingWebhookConfiguration" => Stage::Webhooks,
            "Deployment" => Stage::Operators,
            _ => Stage::Objects,
        };
        removal.add(Item {
            site,
            stage,
            path: path.clone(),
            object: live.clone(),
            mark: None,
        });
    }
    // After the operator's permissions, so that a pod that is still ending cannot create them again.
    for secret in package.generated_secrets {
        for live in read::named(site, SECRET, &found.namespace, secret).await? {
            removal.delete(site, Stage::Credentials, live);
        }
    }
    for record in &found.records {
        if let Some(live) = read::get(site, &rest::path_of(record)).await? {
            removal.delete(site, Stage::ReleaseRecords, live);
        }
    }
    for role in &found.roles {
        removal.delete(site, Stage::ReleaseRoles, role.clone());
    }
    if found.namespace == package.namespace {
        super::namespaces::plan(site, package.namespace, removal).await?;
    }
    Ok(())
}

/// What keeps needing a chart's CRDs and keys on a cluster.
pub async fn remaining_user(
    site: &Site,
    component: Component,
    found: &Installation,
) -> anyhow::Result<Option<String>> {
    if found.other_installer.is_some() {
        return Ok(Some("the operator".into()));
    }
    let ramendr = ramendr(site, component).await?;
    Ok(ramendr.map(|it| format!("RamenDR's {}", title(&it))))
}
