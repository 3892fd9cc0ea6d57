//! Creates a Restore, and does before and after it what Velero cannot.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::Cause;
use farshore_common::object::{name, namespace, path, text, uid};
use farshore_common::words::list;
use farshore_ramen_core::kinds::{CONFIG_MAP, SECRET, SERVICE_ACCOUNT};
use farshore_ramen_core::permission::Permission;
use farshore_ramen_core::vrg::Observed;
use farshore_ramen_core::vrg::contents::OwnedSecret;
use farshore_ramen_core::vrg::kube_objects::{Account, Deletion, Dependent, Restore};
use farshore_runtime::frame::Frame;
use farshore_velero::kinds::RESTORE;
use serde_json::{Value, json};

use super::super::needs::may;
use super::Context;

/// The permissions that one task has asked for.
#[derive(Default)]
struct Reviews(BTreeMap<Permission, bool>);

impl Reviews {
    /// If the review fails, the request itself shows it.
    async fn denies(&mut self, frame: &Frame, permission: &Permission) -> bool {
        if !self.0.contains_key(permission) {
            let is_allowed = may(frame, permission).await.unwrap_or(true);
            self.0.insert(permission.clone(), is_allowed);
        }
        !self.0[permission]
    }
}

/// A success may have a warning: the application must start even if a leftover stays.
pub(super) async fn start(cx: &Context, request: &Restore) -> Result<Option<String>, String> {
    let (frame, mut warnings) = (cx.frame.unwatched().live(), Vec::new());
    let (mut reviews, mut kept) = (Reviews::default(), BTreeSet::new());
    for deletion in &request.deletions {
        let deleted = match deletion.stays_with(&kept) {
            true => Err("its owner stays".into()),
            false => delete(&frame, &mut reviews, deletion).await,
        };
        if let Err(why) = deleted {
            kept.insert(deletion.object.uid.as_str());
            let object = deletion.object.id();
            warnings.push(format!("the leftover {object} was not deleted ({why})"));
        }
    }
    for account in &request.accounts {
        if let Err(why) = update(&frame, account).await {
            let name = path(&account.captured);
            warnings.push(format!("ServiceAccount {name} was not updated ({why})"));
        }
    }
    for secret in &request.secrets {
        // The API server's error may quote the Secret.
        if create(&frame, secret).await.is_none() {
            let name = path(&secret.manifest);
            warnings.push(format!("Secret {name} was restored without its owner"));
        }
    }
    let mut manifest = request.manifest.clone();
    if let Some(modifiers) = &request.modifiers {
        let maps = frame.local::<Value>(CONFIG_MAP, namespace(modifiers));
        match maps.create(modifiers).await {
            Ok(_) => {
                manifest["spec"]["resourceModifier"] =
                    json!({"kind": CONFIG_MAP.kind, "name": name(modifiers)});
            }
            Err(why) => warnings.push(format!(
                "Routes may have other hosts, and DeploymentConfigs no replicas ({why})"
            )),
        }
    }
    let restores = cx
        .frame
        .local::<Value>(RESTORE, namespace(&request.manifest));
    (restores.create_new(&manifest).await).map_err(|why| why.to_string())?;
    Ok((!warnings.is_empty()).then(|| list(&warnings)))
}

async fn delete(frame: &Frame, reviews: &mut Reviews, deletion: &Deletion) -> Result<(), Cause> {
    let (object, resource) = (&deletion.object, deletion.object.resource());
    let permission = Permission::new("delete", &resource, &object.namespace);
    if reviews.denies(frame, &permission).await {
        return Err(format!("the operator may not delete {}", resource.name()).into());
    }
    let objects = frame.home().of_kind(&resource, &object.namespace);
    if deletion.is_checked() {
        let live = objects.look_metadata(&object.name).await.known()?;
        if let Some(why) = live.and_then(|it| deletion.objection(&it)) {
            return Err(why.into());
        }
    } else if deletion.is_dependent {
        // A Secret is not read, so only this conflict shows that its controller has recreated it.
        let uid = Some(object.uid.clone());
        return Ok(objects.delete_exactly(&object.name, uid, None).await?);
    }
    match deletion.cascades {
        true => objects.delete_uid(&object.name, &object.uid).await?,
        false => objects.delete_orphaning(&object.name, &object.uid).await?,
    }
    Ok(())
}

async fn update(frame: &Frame, account: &Account) -> crate::Result<()> {
    let accounts = frame.local::<Value>(SERVICE_ACCOUNT, namespace(&account.captured));
    let leftover = accounts.get(name(&account.captured)).await?;
    match leftover.and_then(|it| account.patch(&it)) {
        Some(patch) => accounts.merge(name(&account.captured), &patch).await,
        None => Ok(()),
    }
}

/// Returns a warning for the objects that may lack their owners. The application runs without them.
pub(super) async fn give_owners(cx: &Context, o: &Observed, all: &[Dependent]) -> Vec<String> {
    let (frame, mut reviews) = (cx.frame.unwatched().live(), Reviews::default());
    let (mut failed, mut skipped, mut lacking) = (Vec::new(), Vec::new(), BTreeSet::new());
    for dependent in all {
        let mut denied = Vec::new();
        for permission in dependent.permissions() {
            if reviews.denies(&frame, &permission).await {
                denied.push(permission);
            }
        }
        if dependent.may_succeed_without(&denied) {
            let Err(why) = link(&frame, dependent).await else {
                continue;
            };
            if denied.is_empty() {
                failed.push(format!("{} did not get its owner ({why})", dependent.id));
                continue;
            }
        }
        skipped.push(dependent.id.to_string());
        lacking.extend(denied);
    }
    let mut warnings = Vec::from_iter((!failed.is_empty()).then(|| list(&failed)));
    if !skipped.is_empty() {
        warnings.push(format!(
            "{} may lack an owner, because the operator lacks a permission. To grant it for the next failover, run: {}",
            list(&skipped),
            o.grant_command(&lacking)
        ));
    }
    warnings
}

async fn link(frame: &Frame, dependent: &Dependent) -> Result<(), Cause> {
    let (cluster, id) = (frame.home(), &dependent.id);
    let objects = cluster.of_kind(&dependent.resource, &id.namespace);
    let Some(live) = objects.look_metadata(&id.name).await.known()? else {
        return Ok(());
    };
    let mut owners = Vec::new();
    for (kind, reference) in &dependent.owners {
        let all = cluster.of_kind(kind, &id.namespace);
        owners.push(all.look_metadata(&reference.name).await.known()?);
    }
    let Some(patch) = dependent.patch(&live, &owners) else {
        return Ok(());
    };
    match objects.merge(&id.name, &patch).await {
        // The API server's error may quote the Secret.
        Err(_) if dependent.resource.is_secret() => Err("the patch failed".into()),
        merged => Ok(merged?),
    }
}

/// A Secret that exists is a leftover with its owner, or its controller was faster.
async fn create(frame: &Frame, secret: &OwnedSecret) -> Option<()> {
    let (home, mut manifest) = (namespace(&secret.manifest), secret.manifest.clone());
    let reference = &mut manifest["metadata"]["ownerReferences"][0];
    let owners = frame.home().of_kind(&secret.owner, home);
    let owner = owners.get(text(&reference["name"])).await.ok()??;
    reference["uid"] = json!(uid(&owner));
    let secrets = frame.local::<Value>(SECRET, home);
    secrets.create(&manifest).await.ok().map(drop)
}
