//! Reads what [`farshore_ramen_core::vrg::needs`] judges. A failure here is reported, and fails no reconcile.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};

use farshore_common::projection::Pod;
use farshore_common::{Cause, meta};
use farshore_ramen_api::added::Capture;
use farshore_ramen_core::kinds::POD;
use farshore_ramen_core::vrg::Observed;
use farshore_ramen_core::vrg::needs::{Captured, reference};
use farshore_runtime::frame::lock;
use farshore_runtime::needs::{lacks, unserved};
use farshore_velero::stored::{each_file, resource_at};
use serde_json::Value;

use super::Context;

/// The last capture of each VRG, by its UID, so that each is downloaded once.
pub(super) type Captures = Mutex<BTreeMap<String, (Capture, Arc<Captured>)>>;

/// Fills in [`Observed::needs`], once the PVCs and the stores are read.
pub(super) async fn observe(cx: &Context, o: &mut Observed) -> Result<(), Cause> {
    for namespace in o.partly_protected() {
        let pods = cx.frame.cached().local::<Pod>(POD, &namespace);
        o.needs
            .pods
            .extend(pods.wake_on(&["/spec/volumes"]).list("").await?);
    }
    o.needs.captured = captured(cx, o).await?;
    if let Some(needs) = o.asked_needs() {
        let cluster = cx.frame.home();
        o.needs.unserved = unserved(&cluster, &needs.apis).await?;
        let objects = Vec::from_iter(needs.objects.iter().filter_map(reference));
        for object in objects {
            if lacks(&cluster, &object).await? {
                o.needs.absent.insert(object);
            }
        }
    }
    Ok(())
}

async fn captured(cx: &Context, o: &Observed) -> Result<Option<Arc<Captured>>, Cause> {
    let (all, uid) = (&cx.state.captures, meta::uid(&o.vrg.metadata));
    let Some(capture) = o.capture_to_check() else {
        lock(all).remove(uid);
        return Ok(None);
    };
    let known = lock(all).get(uid).cloned();
    if let Some((_, captured)) = known.filter(|(of, _)| of == capture) {
        return Ok(Some(captured));
    }
    // Other conditions report a store that is down.
    let mut outcome = Ok(None);
    for (profile, seen) in &o.stores {
        if seen.present().is_none() {
            continue;
        }
        match download(cx, o, capture, profile).await {
            Ok(mut captured) => {
                for object in captured.of_cluster() {
                    if lacks(&cx.frame.home(), &object).await? {
                        captured.note_absent(&object);
                    }
                }
                let captured = Arc::new(captured);
                lock(all).insert(uid.into(), (capture.clone(), captured.clone()));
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
) -> Result<Captured, String> {
    let bucket = cx.store(&o.config).bucket(profile).await?;
    let mut captured = Captured::default();
    for (key, is_essential) in o.archives(capture, profile) {
        match bucket.get(&key).await? {
            Some(archive) => unpack(&archive, &mut captured)
                .map_err(|why| format!("{key} is corrupt ({why})"))?,
            None if is_essential => return Err(format!("it has no {key}")),
            None => {}
        }
    }
    Ok(captured)
}

fn unpack(archive: &[u8], captured: &mut Captured) -> io::Result<()> {
    each_file(archive, |path, file| {
        if let Some(resource) = resource_at(path) {
            let object: Value = serde_json::from_str(&io::read_to_string(file)?)?;
            captured.add(resource, &object);
        }
        Ok(())
    })
}
