//! Finds the pods and instances that use the PVCs of resources. One task looks for all resources at once: if each resource
//! listed its namespace at each change of a pod, the work would grow with the square of their number.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use farshore_common::kind::POD;
use farshore_common::projection::Pod;
use farshore_runtime::frame::{Frame, Objects, lock};
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::{DRBDResource, names};
use farshore_site_recovery_core::kinds::INSTANCE;
use farshore_site_recovery_core::placement::{
    Mount, NewAnchor, Observed, User, UserKind, origin_claim,
};
use kube::ResourceExt;
use serde::Deserialize;
use serde_json::Value;
use tokio::time::sleep;

use crate::context::Context;
use crate::findings::Key;

/// The pause between a change and its survey grows with the work: by so much for each resource, up to a limit.
const REST_FOR_EACH: Duration = Duration::from_millis(100);
const LONGEST_REST: Duration = Duration::from_secs(2);
const RETRY: Duration = Duration::from_secs(10);
/// How many of the pods with one claim are read for their SELinux settings.
const MOST_SHARING: usize = 3;

type Candidates = BTreeSet<(UserKind, String)>;

/// Wakes a resource whenever the users of its PVCs change. Never ends.
pub async fn follow(cx: &Context) {
    loop {
        let (frame, changed) = cx.following("users of claims");
        match survey(&frame.cached()).await {
            Ok(found) => {
                let before = std::mem::replace(&mut lock(&cx.findings).users, found.clone());
                for ((namespace, name), _) in found
                    .iter()
                    .filter(|(key, users)| before.get(*key) != Some(*users))
                {
                    cx.wake("DRBDResource", namespace, name);
                }
                changed.await;
                let count = u32::try_from(found.len()).unwrap_or(u32::MAX);
                sleep(LONGEST_REST.min(REST_FOR_EACH * count)).await;
            }
            Err(error) => {
                tracing::warn!(%error, "cannot check what uses the backing PVCs");
                sleep(RETRY).await;
            }
        }
    }
}

async fn survey(frame: &Frame) -> Result<BTreeMap<Key, Candidates>, ReconcileError> {
    let resources = frame
        .own("")
        .wake_on(&["/spec/volumes", "/spec/joining"])
        .shared();
    let of = |r: Arc<DRBDResource>| Some(((r.namespace()?, r.name_any()), r));
    let resources: BTreeMap<Key, Arc<DRBDResource>> =
        resources.filter_map("", of).await?.into_iter().collect();
    let mut found = BTreeMap::new();
    let (mut listed, mut uses) = (None, BTreeMap::new());
    for (key, resource) in &resources {
        if listed.replace(&key.0) != Some(&key.0) {
            uses = uses_in(frame, &key.0).await?;
        }
        found.insert(key.clone(), candidates(&uses, resource, &claims(resource)));
    }
    Ok(found)
}

/// The PVCs of a resource that something else could use.
fn claims(resource: &DRBDResource) -> Vec<String> {
    let options = &resource.spec.options;
    let volumes = resource.spec.all_volumes();
    // Any number of VMs may use a read-only origin; it matters only until it is copied.
    let all = volumes.flat_map(|v| {
        [
            Some(v.pvc_name.as_str()),
            origin_claim(options, v).filter(|_| options.staged),
        ]
    });
    all.flatten().map(Into::into).collect()
}

/// The PVCs of its DRBD devices.
fn frontends(resource: &DRBDResource) -> impl Iterator<Item = String> {
    (resource.spec.all_volumes()).map(|v| names::frontend_pvc(&v.pvc_name))
}

/// A pod, read for the PVCs that it uses.
#[derive(Clone, Deserialize)]
#[serde(from = "Pod")]
struct PodUses(Vec<User>);

impl From<Pod> for PodUses {
    fn from(pod: Pod) -> Self {
        Self(User::of_pod(&pod))
    }
}

/// The same for an instance.
#[derive(Clone, Deserialize)]
#[serde(from = "Value")]
struct InstanceUses(Vec<User>);

impl From<Value> for InstanceUses {
    fn from(instance: Value) -> Self {
        Self(User::of_instance(&instance))
    }
}

fn pods(frame: &Frame, namespace: &str) -> Objects<PodUses> {
    frame
        .local(POD, namespace)
        .wake_on(&["/status/phase", "/spec/nodeName"])
}

fn instances(frame: &Frame, namespace: &str) -> Objects<InstanceUses> {
    let fields = &["/status/phase", "/status/nodeName", "/spec/volumes"];
    frame.local(INSTANCE, namespace).wake_on(fields)
}

/// The pods on a new anchor's node that have one of its Filesystem claims. Those that run come first, because they have
/// the mount. They are read live: the cache has no containers.
pub async fn sharing_mounts(
    frame: &Frame,
    namespace: &str,
    new: &NewAnchor,
) -> Result<Vec<Value>, ReconcileError> {
    let is_filesystem = |mount: &Mount| *mount != Mount::ReadOnlyBlock;
    if !new.mounts.values().any(is_filesystem) {
        return Ok(Vec::new());
    }
    let shares = |user: &User| {
        new.mounts.get(&user.claim).is_some_and(is_filesystem)
            && user.node.as_ref().is_none_or(|node| *node == new.node)
    };
    let frame = frame.unwatched();
    let cached = pods(&frame.cached(), namespace).shared();
    let sharing = |pod: Arc<PodUses>| {
        Some(Vec::from_iter(
            pod.0.iter().filter(|it| shares(it)).cloned(),
        ))
    };
    let users = cached.filter_map("", sharing).await?.concat();
    let mut names = BTreeSet::new();
    for claim in new.mounts.keys() {
        // Any number of VMs may share a read-only disk.
        let of_claim = users.iter().filter(|user| user.claim == *claim);
        names.extend(of_claim.take(MOST_SHARING).map(|user| user.name.clone()));
    }
    let live = frame.live().local::<Value>(POD, namespace);
    let mut found: Vec<Value> = Vec::new();
    for name in names {
        found.extend(live.get(&name).await?);
    }
    found.sort_by_key(|pod| pod["status"]["phase"] != "Running");
    Ok(found)
}

/// The users of each PVC in a namespace.
async fn uses_in(
    frame: &Frame,
    namespace: &str,
) -> Result<BTreeMap<String, Candidates>, ReconcileError> {
    let of_pods = pods(frame, namespace)
        .filter_map("", |pod| Some(pod.0))
        .await?;
    let of_instances = instances(frame, namespace)
        .filter_map_if_served("", |vmi| Some(vmi.0))
        .await?;
    let mut all: BTreeMap<String, Candidates> = BTreeMap::new();
    for user in of_pods.into_iter().chain(of_instances).flatten() {
        all.entry(user.claim)
            .or_default()
            .insert((user.kind, user.name));
    }
    Ok(all)
}

fn candidates(
    uses: &BTreeMap<String, Candidates>,
    resource: &DRBDResource,
    claims: &[String],
) -> Candidates {
    let anchor = names::anchor_pod(&resource.name_any());
    // Not the VM itself, whose every start would wake the resource.
    let above = frontends(resource).filter_map(|claim| uses.get(&claim));
    let above =
        (above.flatten()).filter(|(kind, name)| kind.outlasts(name, &resource.spec.vm_ref.name));
    let all = claims.iter().filter_map(|claim| uses.get(claim)).flatten();
    all.chain(above)
        .filter(|(kind, name)| *kind != UserKind::Pod || !name.starts_with(&anchor))
        .cloned()
        .collect()
}

/// What uses the PVCs of a resource now; none before the first survey. A survey only names the objects to read.
pub async fn observe(cx: &Context, seen: &Observed) -> Result<Option<Vec<User>>, ReconcileError> {
    let key = (
        seen.resource.namespace().unwrap_or_default(),
        seen.resource.name_any(),
    );
    let (namespace, mut found) = (&key.0, lock(&cx.findings).users.get(&key).cloned());
    let mut claims = claims(&seen.resource);
    let (options, anchors) = (seen.resource.spec.options.clone(), || {
        seen.anchor.iter().chain(seen.added.values())
    });
    let mut contested = Vec::new();
    for (volume, existing) in seen.resource.spec.all_volumes().zip(&seen.volumes) {
        let names = [
            Some(volume.pvc_name.as_str()),
            origin_claim(&options, volume),
        ];
        for (name, claim) in names.into_iter().zip([&existing.backing, &existing.origin]) {
            let exclusive = name.filter(|_| claim.as_ref().is_some_and(|c| c.is_exclusive()));
            contested.extend(
                exclusive
                    .filter(|name| !anchors().any(|a| a.has(name)))
                    .map(String::from),
            );
        }
    }
    if !contested.is_empty() {
        // An anchor pod is about to take a claim that only one pod can have, so a survey may be too old.
        let uses = uses_in(&cx.unwatched(), namespace).await?;
        claims.extend(contested);
        found = Some(candidates(&uses, &seen.resource, &claims));
    }
    let Some(found) = found else {
        return Ok(None);
    };
    claims.extend(frontends(&seen.resource));
    let mut users = Vec::new();
    for (kind, name) in found {
        let uses = match kind {
            UserKind::Instance => instances(cx, namespace)
                .get_if_served(&name)
                .await?
                .map(|it| it.0),
            _ => pods(cx, namespace).get(&name).await?.map(|it| it.0),
        };
        users.extend(
            uses.into_iter()
                .flatten()
                .filter(|u| claims.contains(&u.claim)),
        );
    }
    Ok(Some(users))
}
