//! Runs restore hooks outside any reconcile, and keeps their results until the operation has ended.

use std::collections::BTreeSet;

use farshore_common::object::{namespace, path};
use farshore_runtime::exec::Exec;
use farshore_runtime::frame::lock;
use farshore_testudo_api::operation::DisasterOperation;
use farshore_testudo_api::operation::RestoreHook;
use farshore_testudo_api::{DisasterInstance, names};
use farshore_testudo_core::application::Application;
use farshore_testudo_core::operation::restore_hooks::{Command, Observed};
use kube::ResourceExt;
use tokio::time::timeout;

use crate::{Context, Result, served};

fn key(operation: &DisasterOperation) -> String {
    operation.uid().unwrap_or_default()
}

pub(super) async fn observe(
    cx: &Context,
    operation: &DisasterOperation,
    instance: &str,
    target: Option<&Application>,
    recorded: &[RestoreHook],
) -> Result<Observed> {
    let settings = cx.hub::<DisasterInstance>().get(instance).await?;
    let chosen = settings.and_then(|it| it.spec.run_restore_hooks);
    if chosen == Some(false) {
        return Ok(Observed::default());
    }
    let hooked = target.map_or(&[][..], |it| &it.hooked_pods);
    let mut namespaces = BTreeSet::new();
    for hooked in hooked {
        if !recorded.iter().any(|it| it.pod == path(&hooked.pod)) {
            namespaces.insert(namespace(&hooked.pod));
        }
    }
    let cluster = (operation.status.as_ref()).and_then(|it| it.target_cluster.as_deref());
    let remote = cx.cluster(cluster.unwrap_or_default()).await;
    let permission = served::may_exec(&remote, namespaces).await;
    let backup = cx
        .hub()
        .get(&names::data_backup(&names::data_sync(instance)))
        .await?;
    let results = lock(&cx.hooks).get(&key(operation)).cloned();
    Ok(Observed {
        wanted: true,
        is_chosen: chosen.is_some(),
        is_permitted: matches!(permission, Ok(true)),
        unchecked: permission.err(),
        backup,
        results: results.unwrap_or_default(),
    })
}

pub(super) async fn start(cx: &Context, operation: &DisasterOperation, hook: Command) {
    let (operation, pod) = (key(operation), format!("{}/{}", hook.namespace, hook.pod));
    let running = cx.cluster(&hook.cluster).await.exec(Exec {
        namespace: hook.namespace,
        pod: hook.pod,
        container: hook.container,
        command: hook.command,
    });
    let (all, limit) = (cx.hooks.clone(), hook.timeout);
    lock(&all)
        .entry(operation.clone())
        .or_default()
        .insert(pod.clone(), None);
    tokio::spawn(async move {
        let result = timeout(limit, running).await.unwrap_or_else(|_| {
            Err(format!(
                "it timed out after {} s, and may still be running",
                limit.as_secs()
            ))
        });
        if let Some(results) = lock(&all).get_mut(&operation) {
            results.insert(pod, Some(result));
        }
    });
}

pub(super) fn forget(cx: &Context, operation: &DisasterOperation) {
    lock(&cx.hooks).remove(&key(operation));
}
