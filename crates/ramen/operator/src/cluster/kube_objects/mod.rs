//! Reads and writes for `kubeObjectProtection`. A failure here is reported by the next decision, and fails no reconcile.

mod hook;
mod restore;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_common::converge::Write;
use farshore_common::object::{items, label, name, namespace, path, phase, text, uid};
use farshore_common::{Cause, Seen, meta};
use farshore_ramen_api::config::CLUSTER;
use farshore_ramen_api::meta::labels::CREATED_BY_RAMEN;
use farshore_ramen_core::kinds::{CONFIG_MAP, JOB, RECIPE, SECRET, VRG};
use farshore_ramen_core::recipe::hook::HOOK_NAME;
use farshore_ramen_core::vrg::kube_objects::{
    Attempt, CREDENTIAL_KEY, Source, Step, Task, credential_secret,
};
use farshore_ramen_core::vrg::{self, Observed};
use farshore_runtime::frame::{Frame, lock};
use farshore_velero::kinds::{BACKUP, BACKUP_STORAGE_LOCATION, RESTORE};
use farshore_velero::location::{credentials_file, is_valid_key};
use farshore_velero::{COMPLETED, stored};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::{Context, NAME};
use crate::shared;

/// Label of the Secrets that this operator has written. Others of the same name are left alone.
const MANAGED_BY: &str = "app.kubernetes.io/managed-by";

/// What is remembered between two reconciles of each VRG. The decision copes with its loss.
pub(super) struct Tasks {
    /// Belongs to no reconcile, so its reads are live.
    frame: Frame,
    by_uid: Mutex<BTreeMap<String, Memory>>,
}

#[derive(Default)]
struct Memory {
    attempt: Arc<Mutex<Option<(String, Attempt)>>>,
    error: Option<String>,
    /// The Recipe under which the running capture began.
    recipe: Option<Value>,
    /// The stored Recipe, likewise. A store that fails must not keep the application quiesced.
    captured_recipe: Option<Value>,
    /// Dropping it stops the hook, so none outlives the process's Lease.
    hook: JoinSet<()>,
}

impl Tasks {
    pub fn new(frame: &Frame) -> Self {
        Self {
            frame: frame.clone(),
            by_uid: Mutex::default(),
        }
    }

    fn of<T>(&self, o: &Observed, access: impl FnOnce(&mut Memory) -> T) -> T {
        let uid = meta::uid(&o.vrg.metadata).to_owned();
        access(lock(&self.by_uid).entry(uid).or_default())
    }
}

/// Fills in [`Observed::kube_objects`].
pub(super) async fn observe(cx: &Context, o: &mut Observed) -> crate::Result<()> {
    if !o.uses_kube_objects() {
        return Ok(());
    }
    let frame = &cx.frame;
    // Before Velero's objects, which must not be older than the task that made them.
    let remembered = cx.state.tasks.of(o, |memory| {
        (lock(&memory.attempt).clone(), memory.error.clone())
    });
    (o.kube_objects.attempt, o.kube_objects.error) = remembered;
    o.kube_objects.config = shared::config(frame, CLUSTER).await?;
    let exclusions = frame
        .local::<Value>(CONFIG_MAP, &o.operator_namespace)
        .get("default-excluded-resources")
        .await?;
    o.kube_objects.excluded =
        exclusions.and_then(|map| map["data"]["resources"].as_str().map(Into::into));
    if let Some((namespace, named)) = o.recipe_to_read() {
        o.kube_objects.recipe = match frame
            .local::<Value>(RECIPE, &namespace)
            .look_if_served("")
            .await
        {
            Seen::Present(all) => all
                .into_iter()
                .find(|recipe| name(recipe) == named)
                .map_or(Seen::Absent, Seen::Present),
            Seen::Absent => Seen::Unknown(
                "the CRD of Recipe is not installed; apply charts/ramen-dr-cluster/crds".into(),
            ),
            Seen::Unknown(cause) => Seen::Unknown(cause),
        };
    }
    let (capturing, live) = (o.is_capturing(), o.kube_objects.recipe.present().cloned());
    let kept = cx.state.tasks.of(o, |memory| {
        if !capturing {
            memory.recipe = live;
        }
        memory.recipe.clone()
    });
    if let Some(recipe) = kept {
        o.kube_objects.recipe = Seen::Present(recipe);
    }
    let remembered = (cx.state.tasks).of(o, |memory| memory.captured_recipe.clone());
    let captured = match remembered {
        Some(recipe) if capturing => Seen::Present(recipe),
        _ => captured_recipe(cx, o).await,
    };
    cx.state.tasks.of(o, |memory| {
        memory.captured_recipe = captured.present().cloned();
    });
    o.kube_objects.captured_recipe = captured;
    o.plan_kube_objects();
    let Some(owned) = o.owned() else {
        return Ok(());
    };
    // Velero writes to a location every minute, and to a request for each few objects.
    let velero = |kind| {
        frame
            .local::<Value>(kind, "")
            .wake_on(&["/spec", "/status/phase"])
    };
    let k = &mut o.kube_objects;
    k.locations = velero(BACKUP_STORAGE_LOCATION).look_if_served(&owned).await;
    if k.locations.present().is_some() {
        match (
            velero(BACKUP).list(&owned).await,
            velero(RESTORE).list(&owned).await,
        ) {
            (Ok(backups), Ok(restores)) => (k.backups, k.restores) = (backups, restores),
            (Err(error), _) | (_, Err(error)) => k.locations = Seen::Unknown(error.into()),
        }
    }
    for (request, profile, key) in o.result_files() {
        if let Ok(Ok(results)) = file(cx, o, &profile, &key)
            .await
            .map(|file| stored::unzip(&file))
        {
            o.kube_objects.results.insert(request, results);
        }
    }
    Ok(())
}

/// The Recipe that was stored with the last capture. It is absent only if every store has answered.
async fn captured_recipe(cx: &Context, o: &Observed) -> Seen<Value> {
    let Some((profiles, key)) = o.captured_recipe_key() else {
        return Seen::Absent;
    };
    let mut seen = Seen::Absent;
    for profile in &profiles {
        match optional_file(cx, o, profile, &key).await {
            Ok(None) => {}
            Ok(Some(bytes)) => match parse(&bytes, profile, &key) {
                Ok(recipe) => return Seen::Present(recipe),
                Err(why) => seen = Seen::Unknown(why.into()),
            },
            Err(why) => seen = Seen::Unknown(why.into()),
        }
    }
    seen
}

/// Carries out the steps. One that fails does not keep the others from being tried.
pub(super) async fn act(cx: &Context, o: &Observed, steps: &[vrg::Step]) {
    if !o.uses_kube_objects() {
        return;
    }
    let mut error = None;
    for step in steps {
        let vrg::Step::KubeObjects(step) = step else {
            continue;
        };
        cx.frame.confirm().await;
        error = error.or(take(cx, o, step).await.err().map(String::from));
    }
    if steps.contains(&vrg::Step::RemoveFinalizer) {
        lock(&cx.state.tasks.by_uid).remove(meta::uid(&o.vrg.metadata));
    } else if cx.state.tasks.of(o, |memory| {
        std::mem::replace(&mut memory.error, error.clone())
    }) != error
    {
        let (namespace, name) = meta::namespace_and_name(&o.vrg.metadata);
        cx.frame.wake(VRG.kind, namespace, name);
    }
}

async fn take(cx: &Context, o: &Observed, step: &Step) -> Result<(), Cause> {
    match step {
        // It was just found missing, so one that exists is somebody else's.
        Step::Write(Write::Create(kind, object)) => {
            let objects = cx.frame.local::<Value>(*kind, namespace(object));
            objects.create_new(object).await?;
        }
        // Velero writes to its objects all the time, and the next decision sees that.
        Step::Write(write) => match shared::write(&cx.frame, write).await {
            Err(error) if error.is_conflict() => {}
            written => written?,
        },
        Step::Credential(profile) => credential(cx, o, profile).await?,
        Step::CopyRecipe {
            profiles,
            key,
            metadata,
        } => copy_recipe(cx, o, profiles, key, metadata).await?,
        Step::Start(key, task) => start(cx, o, key, task).await,
    }
    Ok(())
}

async fn start(cx: &Context, o: &Observed, key: &str, task: &Task) {
    let tasks = &cx.state.tasks;
    let (frame, slot) = (
        tasks.frame.clone(),
        tasks.of(o, |memory| memory.attempt.clone()),
    );
    let (vrg, own_key) = (o.vrg.metadata.clone(), key.to_owned());
    let finish = move |result| {
        let done = Some((own_key, Attempt::Done(result)));
        // The same failure again waits for the next poll.
        if std::mem::replace(&mut *lock(&slot), done.clone()) != done {
            frame.wake(VRG.kind, meta::namespace(&vrg), meta::name(&vrg));
        }
    };
    let done = match task {
        Task::Hook(name, operation, purpose) => {
            tracing::info!(
                vrg = meta::path(&o.vrg.metadata),
                hook = name,
                "running a hook"
            );
            let running = hook::run(
                tasks.frame.clone(),
                o.vrg.metadata.clone(),
                key.into(),
                (**operation).clone(),
                *purpose,
            );
            return tasks.of(o, |memory| {
                *lock(&memory.attempt) = Some((key.into(), Attempt::Running));
                memory.hook = JoinSet::new();
                memory
                    .hook
                    .spawn(async move { finish(Box::pin(running).await) });
            });
        }
        Task::Clear {
            checks,
            profiles,
            prefix,
            recipe,
        } => match hook::may_read(&tasks.frame, checks).await {
            Ok(()) => clear(cx, o, profiles, prefix, recipe.as_ref()).await,
            refused => refused,
        },
        Task::Restore(request) => return finish(Box::pin(restore::start(cx, request)).await),
        Task::Owners {
            dependents,
            warning,
        } => {
            let own = Box::pin(restore::give_owners(cx, o, dependents)).await;
            let all = Vec::from_iter(warning.iter().cloned().chain(own));
            return finish(Ok((!all.is_empty()).then(|| all.join("; "))));
        }
        Task::Backups(manifests) => {
            let (objects, mut done) = (
                cx.frame.local::<Value>(BACKUP, o.kube_objects.namespace()),
                Ok(()),
            );
            let mut manifests = manifests.clone();
            if let Err(error) = exclude_jobs(&tasks.frame, &mut manifests).await {
                return finish(Err(error.to_string()));
            }
            for manifest in &manifests {
                done = done.and(objects.create_new(manifest).await.map(drop));
            }
            done.map_err(|error| error.to_string())
        }
        Task::Import(sources) => import(cx, o, sources).await,
        Task::Release { profiles, prefix } => {
            let released = release(&cx.frame.unwatched(), o)
                .await
                .map_err(|error| error.to_string());
            clear(cx, o, profiles, prefix, None).await.and(released)
        }
    };
    finish(done.map(|()| None));
}

/// For the Backups of one group, which have the same namespaces.
async fn exclude_jobs(frame: &Frame, backups: &mut [Value]) -> crate::Result<()> {
    let mut jobs = Vec::new();
    let first = backups.first().unwrap_or(&Value::Null);
    let namespaces = Vec::from_iter(items(&first["spec"]["includedNamespaces"]).map(text));
    for within in namespaces {
        jobs.extend(frame.local::<Value>(JOB, within).list("").await?);
    }
    for write in vrg::kube_objects::exclude_jobs(backups, &jobs) {
        // A Job that is gone, or whose label is refused, must not cost the application its capture.
        if let Err(error) = shared::write(frame, &write).await {
            tracing::warn!(%error, "a Job could not be excluded from a capture");
        }
    }
    Ok(())
}

async fn optional_file(
    cx: &Context,
    o: &Observed,
    profile: &str,
    key: &str,
) -> Result<Option<Vec<u8>>, String> {
    let read = async { cx.store(&o.config).bucket(profile).await?.get(key).await };
    match read.await {
        Ok(found) => Ok(found.map(Into::into)),
        Err(why) => Err(format!("S3 profile {profile} cannot be read: {why}")),
    }
}

async fn file(cx: &Context, o: &Observed, profile: &str, key: &str) -> Result<Vec<u8>, String> {
    let found = optional_file(cx, o, profile, key).await?;
    found.ok_or_else(|| format!("S3 profile {profile} has no {key}"))
}

async fn json_file(cx: &Context, o: &Observed, profile: &str, key: &str) -> Result<Value, String> {
    parse(&file(cx, o, profile, key).await?, profile, key)
}

fn parse(bytes: &[u8], profile: &str, key: &str) -> Result<Value, String> {
    serde_json::from_slice::<serde_json::Map<_, _>>(bytes)
        .map(Into::into)
        .map_err(|_| format!("{key} in S3 profile {profile} is corrupt"))
}

async fn clear(
    cx: &Context,
    o: &Observed,
    profiles: &[String],
    prefix: &str,
    recipe: Option<&(String, Value)>,
) -> Result<(), String> {
    for profile in profiles {
        let cleared = async {
            let store = cx.store(&o.config);
            store.clear(profile, prefix).await?;
            let bucket = store.bucket(profile).await?;
            match recipe {
                Some((key, spec)) => {
                    bucket
                        .put(key, json!({"spec": spec}).to_string().into_bytes())
                        .await
                }
                None => Ok(()),
            }
        };
        cleared
            .await
            .map_err(|why| format!("emptying {prefix} in S3 profile {profile}: {why}"))?;
    }
    Ok(())
}

async fn import(cx: &Context, o: &Observed, sources: &[Source]) -> Result<(), String> {
    let mut errors = Vec::new();
    for Source {
        profile,
        key,
        metadata,
        location,
    } in sources
    {
        match json_file(cx, o, profile, key).await {
            // Velero completes a Backup even if it cannot update this file. The stored VRG shows that it did.
            Ok(found)
                if [COMPLETED, "Finalizing"].contains(&phase(&found))
                    && found["spec"].is_object() =>
            {
                let mut backup = stored::import(&found, location);
                backup["metadata"] = metadata.clone();
                backup["status"]["phase"] = json!(COMPLETED);
                // Velero would delete an expired one, with its files.
                backup["status"]["expiration"] = Value::Null;
                let backups = cx.frame.local::<Value>(BACKUP, namespace(&backup));
                // The other cluster's Velero may be newer, with fields that this one lacks.
                return match backups
                    .create_pruned(&backup)
                    .await
                    .map_err(|error| error.to_string())?
                {
                    Some(_) => Ok(()),
                    None => Err(format!(
                        "Backup {} exists, but does not belong to this VRG",
                        path(&backup)
                    )),
                };
            }
            Ok(_) => errors.push(format!(
                "{key} in S3 profile {profile} is not of a complete backup"
            )),
            Err(why) => errors.push(why),
        }
    }
    Err(errors.join("; "))
}

async fn copy_recipe(
    cx: &Context,
    o: &Observed,
    profiles: &[String],
    key: &str,
    metadata: &Value,
) -> Result<(), Cause> {
    let mut errors = Vec::new();
    for profile in profiles {
        match json_file(cx, o, profile, key).await {
            Ok(found) => {
                let recipe = json!({"apiVersion": RECIPE.api_version, "kind": RECIPE.kind, "metadata": metadata, "spec": found["spec"]});
                let recipes = cx.frame.local::<Value>(RECIPE, namespace(&recipe));
                recipes.create_pruned(&recipe).await?;
                return Ok(());
            }
            Err(why) => errors.push(why),
        }
    }
    Err(errors.join("; ").into())
}

async fn credential(cx: &Context, o: &Observed, profile: &str) -> Result<(), Cause> {
    let Some(profile) = o.config.profile(profile) else {
        return Ok(());
    };
    let (secrets, name) = (
        cx.frame.local::<Value>(SECRET, o.kube_objects.namespace()),
        credential_secret(profile),
    );
    let live = secrets.get(&name).await?;
    if live
        .as_ref()
        .is_some_and(|live| label(live, MANAGED_BY) != NAME)
    {
        return Ok(());
    }
    let source = &profile.s3_secret_ref.name;
    let keys = cx
        .frame
        .secret(source, ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"])
        .await?;
    let keys = keys.map(|key| String::from_utf8_lossy(&key).trim().to_owned());
    if !keys.iter().all(|key| is_valid_key(key)) {
        return Err(Cause::from(format!(
            "a key in Secret {}/{source} is empty or contains a line break",
            o.operator_namespace
        )));
    }
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "labels": {MANAGED_BY: NAME, CREATED_BY_RAMEN: "true"}},
        "data": {CREDENTIAL_KEY: BASE64_STANDARD.encode(credentials_file(&keys))},
    });
    let written = match live {
        None => secrets.create(&secret).await.map(drop),
        Some(live) if live["data"] != secret["data"] => secrets.merge(&name, &secret).await,
        Some(_) => Ok(()),
    };
    Ok(written?)
}

/// Deletes the VRG's Jobs and copies of Recipes, and the credentials that no location uses any more.
async fn release(frame: &Frame, o: &Observed) -> crate::Result<()> {
    let Some(owned) = o.owned() else {
        return Ok(());
    };
    for (kind, selector) in [(JOB, format!("{owned},{HOOK_NAME}")), (RECIPE, owned)] {
        for object in frame
            .local::<Value>(kind, "")
            .list_if_served(&selector)
            .await?
        {
            shared::write(frame, &Write::Delete(kind, object)).await?;
        }
    }
    let velero = o.kube_objects.namespace();
    let locations = frame
        .local::<Value>(BACKUP_STORAGE_LOCATION, velero)
        .list_if_served("")
        .await?;
    let secrets = frame.local::<Value>(SECRET, velero);
    for unused in o.config.s3_store_profiles.iter().map(credential_secret) {
        if locations
            .iter()
            .all(|location| location["spec"]["credential"]["name"] != unused)
            && let Some(secret) = secrets
                .get(&unused)
                .await?
                .filter(|secret| label(secret, MANAGED_BY) == NAME)
        {
            secrets.delete_uid(&unused, uid(&secret)).await?;
        }
    }
    Ok(())
}
