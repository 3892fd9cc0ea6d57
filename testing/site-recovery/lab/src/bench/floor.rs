//! The least that a planned failover can take with these agents and simulators: a bare client sends five writes for each VM.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result};
use farshore_lab::objects::{Objects, condition, name_of, namespace_of, text};
use farshore_lab::topology::CLUSTERS;
use farshore_lab::wait::{TIMEOUT, eventually};
use futures::channel::mpsc;
use futures::{StreamExt, TryStreamExt, stream};
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};

use crate::user::User;

/// Requests at a time, in each stage.
const AT_ONCE: usize = 32;

/// Waits until all pairs are in sync.
pub(super) async fn resynced(user: &User<'_>, count: usize) -> Result<()> {
    let requests = user.hub("ProtectionRequest").changes();
    let protected = requests.map(|(request, _)| {
        (
            name_of(&request).to_owned(),
            request["status"]["phase"] == "Protected",
        )
    });
    all(protected, count, |_| {})
        .await
        .context("waiting for the lost site's resync")
}

/// Removes the zone controller, the manager, the workload managers and their webhooks.
pub(super) async fn prepare(user: &User<'_>) -> Result<()> {
    let lab = user.lab;
    for cluster in CLUSTERS {
        for (kind, has_pods) in [
            ("Deployment", true),
            ("ValidatingWebhookConfiguration", false),
            ("MutatingWebhookConfiguration", false),
        ] {
            let mut found = lab.objects(cluster, kind, "").list("").await?;
            // The zone controller first: it would recreate the others.
            found.sort_by_key(|object| namespace_of(object) != crate::lab::SYSTEM_NAMESPACE);
            for object in &found {
                let objects = lab.objects(cluster, kind, namespace_of(object));
                objects.delete(name_of(object)).await?;
                if has_pods {
                    pods_are_gone(
                        &lab.objects(cluster, "Pod", namespace_of(object)),
                        name_of(object),
                    )
                    .await?;
                }
            }
        }
    }
    Ok(())
}

async fn pods_are_gone(pods: &Objects, deployment: &str) -> Result<()> {
    eventually(&format!("the end of {deployment}"), async || {
        let all = pods.list("").await?;
        Ok(all
            .iter()
            .all(|pod| !name_of(pod).starts_with(deployment))
            .then_some(()))
    })
    .await
}

/// Calls `first` for each VM when it is first reported as done, and returns when `count` are.
async fn all(
    mut changes: impl futures::Stream<Item = (String, bool)> + Unpin,
    count: usize,
    mut first: impl FnMut(String),
) -> Result<()> {
    let mut done = BTreeSet::new();
    while done.len() < count {
        let next = timeout(TIMEOUT, changes.next()).await.ok().flatten();
        let (vm, is_done) =
            next.with_context(|| format!("timed out after {} of {count} VMs", done.len()))?;
        if is_done && done.insert(vm.clone()) {
            first(vm);
        }
    }
    Ok(())
}

/// Stops all VMs of the namespace `shop`. From there, each is demoted, promoted and started by itself.
pub(super) async fn run(user: &User<'_>, source: &str, target: &str) -> Result<Duration> {
    let objects = |cluster, kind| user.lab.objects(cluster, kind, "shop");
    let vm_of = |resource: &Value| text(&resource["spec"]["vmRef"]["name"]).to_owned();
    let resources = objects(source, "DRBDResource").list("").await?;
    let pairs = BTreeMap::from_iter(resources.iter().map(|resource| {
        let epoch = resource["spec"]["roleEpoch"].as_i64().unwrap_or_default() + 1;
        (vm_of(resource), (name_of(resource), epoch))
    }));
    let (pairs, count) = (&pairs, pairs.len());
    let run = async |cluster, vm: String, strategy: &str| {
        let patch = json!({"spec": {"runStrategy": strategy}});
        objects(cluster, "VirtualMachine").patch(&vm, patch).await?;
        anyhow::Ok(())
    };
    let ask = async |cluster, vm: String, role: &str| {
        let (name, epoch) = pairs[&vm];
        let patch = json!({"spec": {"role": role, "roleEpoch": epoch}});
        objects(cluster, "DRBDResource").patch(name, patch).await?;
        anyhow::Ok(())
    };
    let have = |cluster, role: &'static str| {
        let changes = objects(cluster, "DRBDResource").changes();
        changes.map(move |(resource, _)| (vm_of(&resource), resource["status"]["role"] == role))
    };
    let every_vm = || stream::iter(pairs.keys().cloned().map(Ok));

    // A watch must be open before an instance can be seen to go.
    let mut instances = objects(source, "VirtualMachineInstance").changes();
    instances.by_ref().take(count).count().await;
    let start = Instant::now();
    let gone = instances.map(|(instance, gone)| (name_of(&instance).to_owned(), gone));
    futures::try_join!(
        every_vm().try_for_each_concurrent(AT_ONCE, |vm| run(source, vm, "Halted")),
        all(gone, count, |_| {})
    )?;

    let (demoted, to_promote) = mpsc::unbounded();
    let (promoted, to_start) = mpsc::unbounded();
    let promote = async |vm: String| {
        let patch = json!({"spec": {"sourceCluster": target}});
        user.hub("ProtectionRequest").patch(&vm, patch).await?;
        ask(target, vm, "Primary").await
    };
    let running = objects(target, "VirtualMachineInstance").changes();
    let running = running.map(|(instance, _)| {
        (
            name_of(&instance).to_owned(),
            condition(&instance, "Ready")["status"] == "True",
        )
    });
    futures::try_join!(
        every_vm().try_for_each_concurrent(AT_ONCE, |vm| ask(source, vm, "Secondary")),
        all(have(source, "Secondary"), count, move |vm| drop(
            demoted.unbounded_send(Ok(vm))
        )),
        to_promote
            .take(count)
            .try_for_each_concurrent(AT_ONCE, &promote),
        all(have(target, "Primary"), count, move |vm| drop(
            promoted.unbounded_send(Ok(vm))
        )),
        to_start
            .take(count)
            .try_for_each_concurrent(AT_ONCE, |vm| run(target, vm, "Always")),
        all(running, count, |_| {}),
    )?;
    Ok(start.elapsed())
}
