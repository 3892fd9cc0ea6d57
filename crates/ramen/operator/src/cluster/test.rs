//! The reconciler of VolumeReplicationGroupTests.

use std::io;

use farshore_common::converge::{Decided, Outcome, Reads};
use farshore_common::{meta, serving_certificate};
use farshore_ramen_api::VolumeReplicationGroup;
use farshore_ramen_api::config::CLUSTER;
use farshore_ramen_api::test::{FINALIZER, VolumeReplicationGroupTest};
use farshore_ramen_core::test::site::{self, Done, Step};
use farshore_ramen_core::test::{CapturedObject, Observed, Version};
use farshore_ramen_core::vrg::{self, Reading};
use farshore_runtime::converge;
use farshore_runtime::needs::is_openshift;
use farshore_runtime::reconcile::Requeue;
use farshore_velero::stored::{each_file, pack, resource_at};
use serde_json::Value;

use super::Context;
use crate::{Result, shared};

pub(super) async fn reconcile(cx: &Context, test: VolumeReplicationGroupTest) -> Result<Requeue> {
    let frame = &cx.frame;
    let mut o = observe(cx, test).await?;
    let step = site::next(&o);
    if step != Step::Record {
        frame.confirm().await;
    }
    let outcome = match step {
        Step::Hold => {
            frame.add_finalizer(&mut o.test, FINALIZER).await?;
            return Ok(Requeue::Change);
        }
        Step::Release => {
            frame.remove_finalizer(&mut o.test, FINALIZER).await?;
            return Ok(Requeue::Change);
        }
        Step::Record => Outcome::Done(Done::Nothing),
        Step::Capture => match Box::pin(write_version(cx, &o)).await {
            Ok(done) => Outcome::Done(done),
            Err(why) => Outcome::Waiting(why),
        },
        Step::Clone => Box::pin(run(cx, &o, site::clone)).await,
        Step::Start => Box::pin(run(cx, &o, site::start)).await,
        Step::Remove => match Box::pin(run(cx, &o, site::remove)).await {
            Outcome::Done(()) => Outcome::Done(Done::Removed(delete_version(cx, &o).await)),
            Outcome::Waiting(why) | Outcome::Failed(why) => Outcome::Waiting(why),
        },
    };
    let decision = site::record(&o, step, outcome);
    frame.write_status(&mut o.test, &decision.status).await?;
    frame.publish(&o.test, decision.note.as_slice()).await;
    Ok(decision.requeue.into())
}

async fn observe(cx: &Context, test: VolumeReplicationGroupTest) -> Result<Observed> {
    let frame = &cx.frame;
    let vrgs = frame.own::<VolumeReplicationGroup>(meta::namespace(&test.metadata));
    let vrgs = vrgs.wake_on(&["/spec/replicationState", "/metadata/deletionTimestamp"]);
    let mut vrg = None;
    if let Some(found) = vrgs.get(&test.spec.vrg_name).await? {
        let namespace = &frame.process().namespace;
        let seen = vrg.insert(vrg::Observed::new(found, namespace, cx.config().await?));
        seen.kube_objects.config = shared::config(frame, CLUSTER).await?;
    }
    Ok(Observed {
        status: test.status.clone().unwrap_or_default(),
        test,
        vrg,
        now: frame.now(),
    })
}

/// An error is reported, and ends the test at its deadline.
async fn run<T>(
    cx: &Context,
    o: &Observed,
    sequence: fn(&Observed, &Reads) -> Decided<T>,
) -> Outcome<T> {
    let frame = cx.frame.live();
    let cluster = |kind, namespace: &str| frame.local::<Value>(kind, namespace);
    let outcome = converge::run(&cluster, |reads| sequence(o, reads)).await;
    outcome.unwrap_or_else(|error| Outcome::Waiting(error.to_string()))
}

async fn write_version(cx: &Context, o: &Observed) -> Result<Done, String> {
    let vrg = o.vrg.as_ref().ok_or("the VolumeReplicationGroup is gone")?;
    let (store, own) = (cx.store(&vrg.config), meta::path(&vrg.vrg.metadata));
    let stores = store
        .read(&vrg.vrg.spec.s3_profiles, &own, Reading::Any)
        .await;
    let source = o.source(vrg, &stores)?;
    let profile = &source.capture.s3_profile_name;
    let failed = |why: String| format!("S3 profile {profile}: {why}");
    let (bucket, mut objects) = (store.bucket(profile).await.map_err(failed)?, Vec::new());
    let mut recipe = None;
    if let Some(key) = &source.recipe {
        let file = bucket.get(key).await.map_err(failed)?;
        recipe = file.and_then(|it| serde_json::from_slice(&it).ok());
    }
    for archive in source.archives(vrg, recipe)? {
        let key = &archive.key;
        let packed = match bucket.get(key).await.map_err(failed)? {
            Some(packed) => packed,
            None if archive.is_essential => return Err(failed(format!("it has no {key}"))),
            None => continue,
        };
        let unpacked = each_file(&packed, |path, file| {
            if let Some(resource) = resource_at(path) {
                let object = serde_json::from_str(&io::read_to_string(file)?)?;
                objects.push(archive.object(resource, object));
            }
            Ok(())
        });
        unpacked.map_err(|why| failed(format!("{key} is corrupt ({why})")))?;
    }
    // OpenShift issues its own for the copy's Services.
    let is_issued = |it: &CapturedObject| serving_certificate::owner(&it.object).is_some();
    if objects.iter().any(is_issued) {
        let cluster = cx.frame.home();
        if (is_openshift(&cluster).await).map_err(|why| why.to_string())? {
            objects.retain(|it| !is_issued(it));
        }
    }
    let rules = cx.frame.kind_rules().await;
    let version = Version::new(objects, &rules, &o.status.namespaces);
    let archive = pack(&version.objects).map_err(|why| why.to_string())?;
    bucket.put(&source.target, archive).await.map_err(failed)?;
    Ok(Done::Captured(source, version))
}

/// Returns what is left. A store that was lost with its site must not keep a test forever.
async fn delete_version(cx: &Context, o: &Observed) -> Vec<String> {
    let (config, folder) = (cx.config().await.unwrap_or_default(), o.folder());
    let mut left = Vec::new();
    for profile in o.profiles() {
        if let Err(why) = cx.store(&config).clear(&profile, &folder).await {
            left.push(format!("{folder} in S3 profile {profile} ({why})"));
        }
    }
    left
}
