//! Reads what [`farshore_ramen_core::vrg::needs`] judges. A failure here is reported, and fails no reconcile.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_common::inventory::{Id, Inventory, Rules};
use farshore_common::projection::Pod;
use farshore_common::{Cause, meta};
use farshore_ramen_api::kube_objects::Capture;
use farshore_ramen_core::kinds::{DEFINITION, IMAGE_STREAM, POD, SECRET, SELF_ACCESS_REVIEW, VRG};
use farshore_ramen_core::permission::Permission;
use farshore_ramen_core::vrg::Observed;
use farshore_ramen_core::vrg::needs::{Captured, image, reference};
use farshore_runtime::frame::{Frame, lock};
use farshore_runtime::needs::{lacks, unserved};
use farshore_velero::stored::{each_file, resource_at};
use futures::future::join_all;
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::Context;

/// The last capture of each VRG, by its UID and whether it is being restored, so that each is downloaded once.
pub(super) type Captures = Mutex<BTreeMap<(String, bool), (Capture, Arc<Captured>)>>;

/// The longest that a reconcile waits for the inventory. One slow webhook must not delay every failover.
const INVENTORY_WAIT: Duration = Duration::from_secs(2);

/// The reads of the inventory. Each outlasts its reconcile, so that a slow one ends too.
pub(super) struct Readings {
    /// Belongs to no reconcile.
    frame: Frame,
    running: Mutex<JoinSet<()>>,
}

impl Readings {
    pub fn new(frame: &Frame) -> Self {
        Self {
            frame: frame.clone(),
            running: Mutex::default(),
        }
    }

    /// If the receiver is dropped, the VRG is woken when the read ends.
    fn start(&self, o: &Observed) -> oneshot::Receiver<Result<Arc<Inventory>, Cause>> {
        let (frame, vrg, since) = (
            self.frame.clone(),
            o.vrg.metadata.clone(),
            o.inventory_since(),
        );
        let namespaces = Vec::from_iter(o.namespaces().into_iter().map(String::from));
        let (sender, receiver) = oneshot::channel();
        let mut running = lock(&self.running);
        while running.try_join_next().is_some() {}
        running.spawn(async move {
            let (cluster, names) = (
                frame.home(),
                Vec::from_iter(namespaces.iter().map(String::as_str)),
            );
            let read = frame.inventory(&cluster, &names, since).await;
            if sender.send(read).is_err() {
                frame.wake(VRG.kind, meta::namespace(&vrg), meta::name(&vrg));
            }
        });
        receiver
    }
}

/// Fills in [`Observed::needs`], once the PVCs and the stores are read.
pub(super) async fn observe(cx: &Context, o: &mut Observed) -> Result<(), Cause> {
    // Velero may well read a capture that this process cannot.
    o.needs.restoring = captured(cx, o, true).await.unwrap_or_default();
    for namespace in o.partly_protected() {
        let pods = cx.frame.cached().local::<Pod>(POD, &namespace);
        o.needs
            .pods
            .extend(pods.wake_on(&["/spec/volumes"]).list("").await?);
    }
    o.needs.captured = captured(cx, o, false).await?;
    if let Some(needs) = o.asked_needs() {
        let cluster = cx.frame.home();
        o.needs.unserved = unserved(&cluster, &needs.apis).await?;
        let objects = Vec::from_iter(needs.objects.iter().filter_map(reference));
        for object in objects {
            if lacks(&cluster, &object).await? {
                o.needs.absent.insert(object);
            }
        }
        let images = Vec::from_iter(needs.objects.iter().filter_map(image));
        for wanted in images {
            let streams = cluster.json(IMAGE_STREAM, &wanted.namespace);
            let stream = streams.get_if_served(&wanted.stream).await?;
            if stream.is_none_or(|stream| !wanted.is_in(&stream)) {
                o.needs.absent_images.insert(wanted);
            }
        }
    }
    Ok(())
}

/// Fills in [`Observed::inventory`], once the needs are read.
pub(super) async fn compare(cx: &Context, o: &mut Observed) {
    let (frame, cluster) = (&cx.frame, cx.frame.home());
    let reads_inventory = o.reads_inventory(frame.now());
    if reads_inventory || o.needs.restoring.is_some() {
        o.inventory.rules = frame.kind_rules().await;
    }
    if reads_inventory {
        match timeout(INVENTORY_WAIT, cx.state.readings.start(o)).await {
            Ok(Ok(Ok(objects))) => o.inventory.objects = Some(objects),
            Ok(Ok(Err(why))) => o.inventory.error = Some(why),
            _ => o.inventory.is_pending = true,
        }
    }
    // A standby's last verdict then stays.
    if let Err(why) = read_details(&frame.unwatched().live(), o).await
        && reads_inventory
    {
        (o.inventory.objects, o.inventory.error) = (None, Some(why));
    }
    let found = o.differences();
    if !found.is_empty() {
        let rechecked = timeout(INVENTORY_WAIT, frame.recheck(&cluster, found.clone())).await;
        o.inventory.differences = rechecked.unwrap_or(found);
    }
}

/// Reads what an inventory does not show.
async fn read_details(frame: &Frame, o: &mut Observed) -> Result<(), Cause> {
    for entry in o.copies_to_read() {
        let objects = frame.home().of_kind(&entry.resource(), &entry.namespace);
        let copy = objects.get_if_served(&entry.name).await?;
        o.inventory.copies.insert(entry.id(), copy);
    }
    let mut checks = Vec::new();
    for id in o.secrets_to_check() {
        checks.push(absent_secret(frame, id));
    }
    let absent = join_all(checks).await;
    o.inventory.absent_secrets = absent.into_iter().flatten().collect();
    for name in o.definitions_to_read() {
        let definition = frame.local::<Value>(DEFINITION, "").get(&name).await?;
        o.inventory.definitions.extend(definition);
    }
    for permission in o.permissions_to_review() {
        if may(frame, &permission).await? {
            o.inventory.permissions.insert(permission);
        }
    }
    Ok(())
}

/// The Secret, if it is known not to exist. The operator may create Secrets, and not read them. Only a dry run that is
/// admitted in time proves the name to be free.
async fn absent_secret(frame: &Frame, id: Id) -> Option<Id> {
    let metadata = json!({"namespace": id.namespace, "name": id.name});
    let empty =
        json!({"apiVersion": SECRET.api_version, "kind": SECRET.kind, "metadata": metadata});
    let secrets = frame.local::<Value>(SECRET, &id.namespace);
    let answer = timeout(INVENTORY_WAIT, secrets.dry_run_admitted(&empty)).await;
    matches!(answer, Ok(Ok(Some(_)))).then_some(id)
}

/// Whether the operator has a permission.
pub(super) async fn may(frame: &Frame, permission: &Permission) -> Result<bool, Cause> {
    let reviews = frame.local::<Value>(SELF_ACCESS_REVIEW, "");
    let answer = reviews.dry_run_admitted(&permission.review()).await?;
    Ok(answer.is_some_and(|it| it["status"]["allowed"] == true))
}

async fn captured(
    cx: &Context,
    o: &Observed,
    restores: bool,
) -> Result<Option<Arc<Captured>>, Cause> {
    let (all, key) = (
        &cx.state.captures,
        (meta::uid(&o.vrg.metadata).to_owned(), restores),
    );
    let wanted = match restores {
        true => o.capture_to_restore(),
        false => o.capture_to_check(),
    };
    let Some(capture) = wanted else {
        lock(all).remove(&key);
        return Ok(None);
    };
    let known = lock(all).get(&key).cloned();
    if let Some((_, captured)) = known.filter(|(of, _)| of == capture) {
        return Ok(Some(captured));
    }
    // Other conditions report a store that is down.
    let mut outcome = Ok(None);
    for (profile, seen) in &o.stores {
        if seen.present().is_none() {
            continue;
        }
        match download(cx, o, capture, profile, restores).await {
            Ok(mut captured) => {
                for object in captured.of_cluster() {
                    if !restores && lacks(&cx.frame.home(), &object).await? {
                        captured.note_absent(&object);
                    }
                }
                let captured = Arc::new(captured);
                lock(all).insert(key, (capture.clone(), captured.clone()));
                return Ok(Some(captured));
            }
            Err(why) => outcome = Err(Cause::from(format!("reading S3 profile {profile}: {why}"))),
        }
    }
    outcome
}

async fn download(
    cx: &Context,
    o: &Observed,
    capture: &Capture,
    profile: &str,
    restores: bool,
) -> Result<Captured, String> {
    let bucket = cx.store(&o.config).bucket(profile).await?;
    let (rules, mut captured) = (cx.frame.kind_rules().await, Captured::default());
    for (key, is_essential) in o.archives(capture, profile) {
        match bucket.get(&key).await? {
            Some(archive) => unpack(&archive, &rules, restores, &mut captured)
                .map_err(|why| format!("{key} is corrupt ({why})"))?,
            None if is_essential => return Err(format!("it has no {key}")),
            None => {}
        }
    }
    Ok(captured)
}

fn unpack(
    archive: &[u8],
    rules: &Rules,
    restores: bool,
    captured: &mut Captured,
) -> io::Result<()> {
    each_file(archive, |path, file| {
        if let Some(resource) = resource_at(path) {
            let object: Value = serde_json::from_str(&io::read_to_string(file)?)?;
            captured.add(resource, &object);
            captured.contents.add(rules, resource, &object);
            if restores {
                captured.contents.keep_for_restore(resource, object);
            }
        }
        Ok(())
    })
}
