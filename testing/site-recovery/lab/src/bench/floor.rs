//! The least that a planned failover can take with these agents and simulators: a bare client sends five writes for each VM.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result};
use farshore_lab::objects::{Objects, condition, name_of, namespace_of, text};
use farshore_lab::topology::CLUSTERS;
use farshore_lab::wait::{TIMEOUT, eventually};
use futures::channel::mpsc;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use kube::runtime::watcher::Event;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::user::User;

/// Requests at a time, in each stage.
const AT_ONCE: usize = 32;

/// Removes the zone controller, the manager, the workload managers and their webhooks. Returns the cluster, kind and name of each.
pub(super) async fn remove_managers(
    user: &User<'_>,
) -> Result<Vec<(&'static str, &'static str, String)>> {
    let (lab, mut removed) = (user.lab, Vec::new());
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
                removed.push((cluster, kind, name_of(object).into()));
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
    Ok(removed)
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

pub(super) fn vm_of(resource: &Value) -> String {
    text(&resource["spec"]["vmRef"]["name"]).into()
}

/// Each VM's name when it changes, and whether it is done.
type Reports = BoxStream<'static, (String, bool)>;

/// A client that is ready to fail the VMs of the namespace `shop` over. As the managers do, it watches before it is asked.
pub(super) struct Floor<'a> {
    user: &'a User<'a>,
    source: &'a str,
    target: &'a str,
    /// For each VM, the name of its DRBDResources and their next epoch.
    pairs: BTreeMap<String, (String, i64)>,
    stopped: Reports,
    demoted: Reports,
    promoted: Reports,
    running: Reports,
}

/// A watch that has brought the objects that exist.
async fn changes_after_list(objects: Objects) -> impl futures::Stream<Item = (Value, bool)> {
    let mut events = objects.events();
    while !matches!(events.next().await, Some(Event::InitDone) | None) {}
    events.filter_map(async |event| match event {
        Event::Apply(object) | Event::InitApply(object) => Some((object, false)),
        Event::Delete(object) => Some((object, true)),
        Event::Init | Event::InitDone => None,
    })
}

impl<'a> Floor<'a> {
    pub async fn watch(user: &'a User<'a>, source: &'a str, target: &'a str) -> Result<Self> {
        let objects = |cluster, kind| user.lab.objects(cluster, kind, "shop");
        let resources = objects(source, "DRBDResource").list("").await?;
        let pairs = BTreeMap::from_iter(resources.iter().map(|resource| {
            let epoch = resource["spec"]["roleEpoch"].as_i64().unwrap_or_default() + 1;
            (vm_of(resource), (name_of(resource).to_owned(), epoch))
        }));
        let in_role = async |cluster, role: &'static str| {
            let changes = changes_after_list(objects(cluster, "DRBDResource")).await;
            let has_role = move |(resource, _): (Value, bool)| {
                (vm_of(&resource), resource["status"]["role"] == role)
            };
            changes.map(has_role).boxed()
        };
        let instances = |cluster| changes_after_list(objects(cluster, "VirtualMachineInstance"));
        let stopped = instances(source).await;
        let stopped = stopped.map(|(instance, gone)| (name_of(&instance).to_owned(), gone));
        let running = instances(target).await.map(|(instance, _)| {
            let is_ready = condition(&instance, "Ready")["status"] == "True";
            (name_of(&instance).to_owned(), is_ready)
        });
        Ok(Self {
            user,
            source,
            target,
            pairs,
            stopped: stopped.boxed(),
            demoted: in_role(source, "Secondary").await,
            promoted: in_role(target, "Primary").await,
            running: running.boxed(),
        })
    }

    /// Stops all VMs. From there, each is demoted, promoted and started by itself.
    pub async fn run(self) -> Result<()> {
        let (user, source, target) = (self.user, self.source, self.target);
        let (pairs, count) = (&self.pairs, self.pairs.len());
        let objects = |cluster, kind| user.lab.objects(cluster, kind, "shop");
        let run = async |cluster, vm: String, strategy: &str| {
            let patch = json!({"spec": {"runStrategy": strategy}});
            objects(cluster, "VirtualMachine").patch(&vm, patch).await?;
            anyhow::Ok(())
        };
        let ask = async |cluster, vm: String, role: &str| {
            let (name, epoch) = &pairs[&vm];
            let patch = json!({"spec": {"role": role, "roleEpoch": epoch}});
            objects(cluster, "DRBDResource").patch(name, patch).await?;
            anyhow::Ok(())
        };
        let every_vm = || stream::iter(pairs.keys().cloned().map(Ok));
        futures::try_join!(
            every_vm().try_for_each_concurrent(AT_ONCE, |vm| run(source, vm, "Halted")),
            all(self.stopped, count, |_| {})
        )?;

        let (demoted, to_promote) = mpsc::unbounded();
        let (promoted, to_start) = mpsc::unbounded();
        let promote = async |vm: String| {
            let patch = json!({"spec": {"sourceCluster": target}});
            user.hub("ProtectionRequest").patch(&vm, patch).await?;
            ask(target, vm, "Primary").await
        };
        futures::try_join!(
            every_vm().try_for_each_concurrent(AT_ONCE, |vm| ask(source, vm, "Secondary")),
            all(self.demoted, count, move |vm| drop(
                demoted.unbounded_send(Ok(vm))
            )),
            to_promote
                .take(count)
                .try_for_each_concurrent(AT_ONCE, &promote),
            all(self.promoted, count, move |vm| drop(
                promoted.unbounded_send(Ok(vm))
            )),
            to_start
                .take(count)
                .try_for_each_concurrent(AT_ONCE, |vm| run(target, vm, "Always")),
            all(self.running, count, |_| {}),
        )?;
        Ok(())
    }
}
