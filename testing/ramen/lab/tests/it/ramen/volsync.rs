//! Applications on storage that has snapshots and no replication, which VolSync copies.

use std::fmt::{Debug, Write};
use std::slice::from_ref;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use farshore_lab::objects::{has_finalizer, label, name_of, text};
use farshore_lab::topology::CLUSTERS;
use farshore_lab::wait::eventually;
use farshore_ramen_lab::classes::{self, SNAPSHOTS, SNAPSHOTS_LOCAL, VOLUME};
use farshore_ramen_lab::{App, DESTINATION, DRPC, NAMESPACE, PV, PVC, SITES, SNAPSHOT};
use farshore_ramen_lab::{SOURCE, Transport, VR, VRG, marks, peer_of};
use jiff::Timestamp;
use serde_json::{Value, json};
use tracing::span;

use super::steps::*;
use super::{CheckedUser, pass};

on_both_transports!(a_mirrored_and_a_copied_pvc_move_together_and_are_released_in_virtual_time);

const ACCEPT: &str = "ramendr.openshift.io/accept-data-loss";
const ENABLE: &str = "ramendr.openshift.io/enable-volsync";
const FORCE: &str = "drplacementcontrol.ramendr.openshift.io/use-volsync-for-pvc-protection";
const FINALIZER: &str = "volumereplicationgroups.ramendr.openshift.io/pvc-volsync-protection";
const UNREPLICATED: &str = "ramendr.openshift.io/unreplicated-data";
const KEY: &str = "ramen-volsync-key";

pub(super) async fn with_volsync(transport: Transport) -> Result<CheckedUser> {
    let user = registered(transport).await?;
    user.add_volsync(&SITES).await?;
    Ok(user)
}

/// A protected application with the one PVC `shop-0`.
async fn protected(class: &str) -> Result<(CheckedUser, App)> {
    let (user, app) = (
        with_volsync(Transport::Direct).await?,
        App::of("shop", class),
    );
    user.protect(from_ref(&app)).await?;
    Ok((user, app))
}

impl CheckedUser {
    /// Waits until a transfer to this site has begun.
    pub async fn until_torn(&self, site: &str) -> Result<()> {
        let is_torn = || async { Ok(self.ramen.array.has_torn_volume(site).then_some(())) };
        eventually("a transfer", is_torn).await
    }

    async fn names(&self, site: &str, kind: &str, app: &App) -> Result<Vec<String>> {
        let all = self.objects(site, kind, &app.namespace).list("").await?;
        Ok(all.iter().map(|it| name_of(it).to_owned()).collect())
    }

    /// The handle of the volume that a claim has.
    async fn handle_of(&self, site: &str, app: &App, claim: &str) -> Result<String> {
        let claim = self.objects(site, PVC, &app.namespace).get(claim).await?;
        let volumes = self.objects(site, PV, "");
        let volume = volumes.get(text(&claim["spec"]["volumeName"])).await?;
        Ok(text(&volume["spec"]["csi"]["volumeHandle"]).into())
    }

    /// `shop-0` is copied from this site to the other, which has one pinned and ready snapshot.
    async fn copies_from(&self, site: &str, app: &App) -> Result<()> {
        let peer = peer_of(site);
        let images = self.objects(peer, SNAPSHOT, &app.namespace);
        let is_kept = |image: &Value| {
            image["status"]["readyToUse"] == true
                && !label(image, "volsync.backube/do-not-delete").is_empty()
        };
        eventually("one pinned snapshot", || async {
            let all = images.list(&format!("!{UNREPLICATED}")).await?;
            Ok((all.len() == 1 && is_kept(&all[0])).then_some(()))
        })
        .await?;
        assert!(has_finalizer(&self.claim(site, app).await?, FINALIZER));
        assert_eq!(self.names(site, SOURCE, app).await?, ["shop-0"]);
        assert_eq!(self.names(site, DESTINATION, app).await?, [""; 0]);
        assert_eq!(self.names(peer, SOURCE, app).await?, [""; 0]);
        assert_eq!(self.names(peer, DESTINATION, app).await?, ["shop-0"]);
        assert_eq!(self.names(peer, PVC, app).await?, ["shop-0-vs-replica"]);
        Ok(())
    }

    /// The last start of `shop-0` was on this site. Returns how many acknowledged records it lacked.
    #[track_caller]
    fn lost_on(&self, site: &str) -> u64 {
        let mut starts = self.ramen.array.starts(0).into_iter();
        let last = starts.rfind(|start| start.claim == "shop-0").unwrap();
        assert!(last.site == site && last.found.count() > 0, "{last:?}");
        last.acknowledged.missing_in(&last.found)
    }

    /// Cuts the power of east, and fails over. Returns the seconds of writes that were lost, which the DRPC had admitted.
    async fn lose_east(&self, app: &App) -> Result<u64> {
        let reported: Timestamp =
            text(&self.drpc(app).await?["status"]["lastGroupSyncTime"]).parse()?;
        let admitted = self
            .clock
            .now()
            .duration_since(reported)
            .as_secs()
            .unsigned_abs();
        self.fault("east down").await?;
        self.fail_over(from_ref(app), "west").await?;
        let lost = self.lost_on("west");
        assert!(lost <= admitted + 1, "lost {lost} s, reported {admitted} s");
        Ok(lost)
    }
}

/// Keeps what Farshore logs on this thread.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<String>>);

impl tracing::field::Visit for Log {
    fn record_debug(&mut self, _: &tracing::field::Field, value: &dyn Debug) {
        writeln!(self.0.lock().unwrap(), "{value:?}").unwrap();
    }
}

impl tracing::Subscriber for Log {
    fn enabled(&self, about: &tracing::Metadata<'_>) -> bool {
        ["farshore_ramen", "farshore_runtime", "farshore_operator"]
            .iter()
            .any(|it| about.target().starts_with(it))
    }

    fn event(&self, event: &tracing::Event<'_>) {
        event.record(&mut self.clone());
    }

    fn new_span(&self, span: &span::Attributes<'_>) -> span::Id {
        span.record(&mut self.clone());
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

/// Each value of the shared key and of the derived ones, as it is stored and decoded.
async fn keys(user: &CheckedUser, app: &App) -> Result<Vec<String>> {
    let mut secrets = Vec::new();
    for cluster in CLUSTERS {
        secrets.push(user.objects(cluster, "Secret", NAMESPACE).get(KEY).await?);
        assert_eq!(secrets.last().unwrap()["data"], secrets[0]["data"]);
    }
    for site in SITES {
        secrets.extend(
            user.objects(site, "Secret", &app.namespace)
                .list("")
                .await?,
        );
    }
    let mut keys = Vec::new();
    for secret in &secrets {
        for stored in secret["data"].as_object().unwrap().values().map(text) {
            let decoded = decode(stored);
            keys.extend([stored, decoded.rsplit(':').next().unwrap().trim()].map(String::from));
        }
    }
    Ok(keys)
}

fn decode(base64: &str) -> String {
    const DIGITS: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let digits = Vec::from_iter(base64.chars().filter_map(|digit| DIGITS.find(digit)));
    let byte = |n: usize| (digits[n * 8 / 6] * 64 + digits[n * 8 / 6 + 1]) >> (4 - n * 8 % 6);
    (0..digits.len() * 6 / 8)
        .map(|n| char::from(byte(n) as u8))
        .collect()
}

async fn a_mirrored_and_a_copied_pvc_move_together_and_are_released_in_virtual_time(
    transport: Transport,
) -> Result<()> {
    let log = Log::default();
    // A log that was asked for stays visible.
    let _logging = std::env::var_os("FARSHORE_LOG")
        .is_none()
        .then(|| tracing::subscriber::set_default(log.clone()));
    let user = with_volsync(transport).await?;
    let apps = [App::of("shop", SNAPSHOTS).and_claim(VOLUME)];
    let app = &apps[0];
    user.protect(&apps).await?;
    user.copies_from("east", app).await?;
    assert_eq!(user.names("east", VR, app).await?, ["shop-1"]);
    let (stored, volume) = (user.keys("west").join(" "), user.volume("east", app).await?);
    assert!(
        stored.contains("shop-1") && !stored.contains("shop-0"),
        "{stored}"
    );
    assert!(!stored.contains(name_of(&volume)), "{stored}");
    let keys = keys(&user, app).await?;

    // The target's replica becomes the application's volume, and the source's volume the replica.
    let own = user.handle_of("east", app, "shop-0").await?;
    let replica = user.handle_of("west", app, "shop-0-vs-replica").await?;
    user.relocate(&apps, "west").await?;
    assert_eq!(user.lost_on("west"), 0);
    user.lost_nothing(app, "west");
    user.copies_from("west", app).await?;
    assert_eq!(user.handle(app), Some(replica));
    assert_eq!(user.handle_of("east", app, "shop-0-vs-replica").await?, own);

    user.fault("west down").await?;
    user.fail_over(&apps, "east").await?;
    user.lost_on("east");
    user.fault("west up").await?;
    user.settled(&apps, "FailedOver").await?;
    user.copies_from("east", app).await?;

    let mut visible = log.0.lock().unwrap().clone();
    for cluster in CLUSTERS {
        for kind in [
            DRPC,
            VRG,
            SOURCE,
            DESTINATION,
            "DRCluster",
            "DRClusterConfig",
            "ManagedClusterView",
            "Event",
        ] {
            let all = user.objects(cluster, kind, "").list("").await;
            visible += &json!(all.unwrap_or_default()).to_string();
        }
    }
    assert!(!keys.iter().any(|key| visible.contains(key)));

    user.disable(&apps).await?;
    // What the failover has lost of each PVC is the user's to delete.
    let snapshots = user.objects("west", SNAPSHOT, &app.namespace);
    let saved = snapshots.list(UNREPLICATED).await?;
    assert_eq!(saved.len(), 2);
    for snapshot in &saved {
        snapshots.delete(name_of(snapshot)).await?;
    }
    pass(15).await;
    user.are_clean(&SITES).await?;
    user.are_released(&apps, "east").await?;
    assert_eq!(marks(&user.claim("east", app).await?), [""; 0]);
    for site in SITES {
        for kind in [SOURCE, DESTINATION, SNAPSHOT, "Secret"] {
            assert_eq!(
                user.names(site, kind, app).await?,
                [""; 0],
                "{kind} on {site}"
            );
        }
    }
    assert_eq!(user.names("east", PVC, app).await?, ["shop-0", "shop-1"]);
    assert_eq!(user.names("west", PVC, app).await?, [""; 0]);
    assert_eq!(user.names("east", PV, app).await?.len(), 2);
    let left = user.objects("west", PV, "").list("").await?;
    assert!(
        !left
            .iter()
            .any(|it| it["spec"]["storageClassName"] == SNAPSHOTS),
        "{left:?}"
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_power_cut_during_a_transfer_fails_over_to_the_last_snapshot_and_back_in_virtual_time()
-> Result<()> {
    let (user, app) = protected(SNAPSHOTS_LOCAL).await?;
    let own = user.handle_of("east", &app, "shop-0").await?;
    user.until_torn("west").await?;

    // Between two syncs there is nothing to write, even for operators that know nothing.
    pass(90).await;
    let marks = CLUSTERS.map(|cluster| user.cluster(cluster).server.mark());
    user.fault("restart ramen-hub").await?;
    user.fault("restart ramen-dr-cluster").await?;
    pass(150).await;
    for (cluster, mark) in CLUSTERS.into_iter().zip(marks) {
        let mut writes = user.cluster(cluster).server.writes_since(mark);
        let harmless = ["leases", "selfsubjectrulesreviews"];
        writes.retain(|it| it.user.contains(NAMESPACE) && !harmless.contains(&&*it.resource));
        assert!(writes.is_empty(), "{cluster}: {writes:?}");
    }

    user.until_torn("west").await?;
    let lost = user.lose_east(&app).await?;
    assert!((290..320).contains(&lost), "{lost}");
    assert_eq!(user.names("west", DESTINATION, &app).await?, [""; 0]);

    user.fault("east up").await?;
    user.settled(from_ref(&app), "FailedOver").await?;
    user.copies_from("west", &app).await?;
    assert_eq!(
        user.handle_of("east", &app, "shop-0-vs-replica").await?,
        own
    );
    user.relocate(from_ref(&app), "east").await?;
    assert_eq!(user.lost_on("east"), 0);
    user.copies_from("east", &app).await
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_that_is_not_ready_counts_for_neither_the_sync_time_nor_a_failover_in_virtual_time()
-> Result<()> {
    let (user, app) = protected(SNAPSHOTS).await?;
    user.ramen
        .set(|knobs| knobs.stuck_snapshots = ["west".into()].into());
    for _ in 0..2 {
        user.until_torn("west").await?;
        pass(60).await;
    }
    assert!(user.lose_east(&app).await? > 360);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_relocation_loses_nothing_when_it_meets_a_sync_or_is_cancelled_or_times_out_in_virtual_time()
-> Result<()> {
    let (user, app) = protected(SNAPSHOTS).await?;
    let apps = from_ref(&app);
    user.ramen
        .set(|knobs| knobs.transfer_per_gib = Duration::from_secs(30));
    user.until_torn("west").await?;
    user.relocate(apps, "west").await?;
    assert_eq!(user.lost_on("west"), 0);

    let own = user.handle_of("west", &app, "shop-0").await?;
    let sources = user.objects("west", SOURCE, &app.namespace);
    for is_cancelled in [true, false] {
        user.ask(&app, "Relocate", "east").await?;
        let is_final = |it: &Value| it["spec"]["trigger"]["manual"] == "vrg-final-sync";
        user.until(sources.clone(), "shop-0", is_final).await?;
        user.until_torn("east").await?;
        assert_eq!(user.places(&app), [""; 0]);
        let written = user.records("west", &app).unwrap();
        if is_cancelled {
            user.ask(&app, "Relocate", "west").await?;
        } else {
            user.fault("link cut").await?;
            pass(240).await;
            user.hears(&app, "RolledBack", "True", &[]).await?;
        }
        user.runs(&app, "west").await?;
        assert_eq!(user.handle_of("west", &app, "shop-0").await?, own);
        assert_eq!(written.missing_in(&user.records("west", &app).unwrap()), 0);
        user.fault("link heal").await?;
        if !is_cancelled {
            user.change(&app, json!({ "action": null })).await?;
            pass(5).await;
        }
        user.relocate(apps, "west").await?;
        user.copies_from("west", &app).await?;
        // The next relocation must not take the final sync of this one for its own.
        pass(60).await;
    }
    user.relocate(apps, "east").await?;
    assert_eq!(user.lost_on("east"), 0);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_pvc_that_grows_or_is_added_follows_and_one_without_a_snapshot_needs_consent_in_virtual_time()
-> Result<()> {
    let (user, app) = protected(SNAPSHOTS).await?;
    let patch = json!({ "spec": { "resources": { "requests": { "storage": "2Gi" } } } });
    user.objects("east", PVC, &app.namespace)
        .patch("shop-0", patch)
        .await?;
    user.set_spare_claims(&app, &["added".into()]).await?;
    user.hears(&app, "Protected", "False", &["added"]).await?;
    user.settled(from_ref(&app), "Deployed").await?;
    let claims = user.objects("west", PVC, &app.namespace);
    let has_grown = |claim: &Value| claim["status"]["capacity"]["storage"] == "2Gi";
    user.until(claims.clone(), "shop-0-vs-replica", has_grown)
        .await?;

    user.ramen
        .set(|knobs| knobs.no_load_balancer = ["west".into()].into());
    user.set_spare_claims(&app, &["added".into(), "late".into()])
        .await?;
    user.hears(&app, "Protected", "False", &["late", "load balancer"])
        .await?;
    let late = user
        .objects("east", PVC, &app.namespace)
        .get("late")
        .await?;
    let handle = user.handle_of("east", &app, "late").await?;
    user.fault("east down").await?;
    user.ask(&app, "Failover", "west").await?;
    user.hears(
        &app,
        "Available",
        "False",
        &["shop-ns/late", "accept-data-loss=west"],
    )
    .await?;
    pass(30).await;
    assert!(!user.places(&app).contains(&"west"));

    user.annotate(&app, ACCEPT, "west").await?;
    user.fail_over(from_ref(&app), "west").await?;
    user.lost_on("west");
    assert!(has_grown(&claims.get("shop-0").await?));
    assert_eq!(
        claims.get("added").await?["spec"]["dataSource"]["kind"],
        SNAPSHOT
    );
    user.fault("east up").await?;
    user.settled(from_ref(&app), "FailedOver").await?;
    let volumes = user.objects("east", PV, "");
    let kept = volumes.get(text(&late["spec"]["volumeName"])).await?;
    assert_eq!(kept["spec"]["persistentVolumeReclaimPolicy"], "Retain");
    assert_eq!(kept["status"]["phase"], "Released");
    assert!(user.ramen.array.role("east", &handle).is_some());
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn protected_names_what_is_missing_for_a_pvc_that_is_forced_to_volsync() -> Result<()> {
    let (user, app) = (
        registered(Transport::Direct).await?,
        App::of("shop", VOLUME),
    );
    user.add_volsync(&["east"]).await?;
    user.deploy(&app).await?;
    let mut drpc = app.drpc();
    drpc["metadata"]["annotations"] = json!({ FORCE: "true" });
    user.apply("hub", &drpc).await?;
    user.hears(&app, "Protected", "False", &["VolumeSnapshotClass"])
        .await?;
    for site in SITES {
        user.apply(site, &classes::snapshot_class(site, VOLUME))
            .await?;
    }
    user.hears(
        &app,
        "Protected",
        "False",
        &["VolSync", "not installed", "west"],
    )
    .await?;
    user.ramen.install_volsync(&user, "west").await?;
    user.settled(from_ref(&app), "Deployed").await?;
    user.copies_from("east", &app).await?;
    assert_eq!(user.names("east", VR, &app).await?, [""; 0]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn an_application_from_before_volsync_uses_it_for_a_new_pvc() -> Result<()> {
    let (user, app) = protected(VOLUME).await?;
    user.set_operator("hub", false).await?;
    for site in SITES {
        let patch = json!({ "metadata": { "annotations": { ENABLE: null } }, "spec": { "volSync": { "disabled": true } } });
        user.objects(site, VRG, &app.namespace)
            .patch(&app.name, patch)
            .await?;
    }
    user.set_operator("hub", true).await?;
    let grown = app.clone().and_claim(SNAPSHOTS);
    user.apply("hub", &grown.placement(true)).await?;
    user.until_drpc(&app, |drpc| {
        drpc["status"]["volSyncPVCs"] == json!(["shop-1"])
    })
    .await?;

    // A PVC that is mirrored stays so.
    user.annotate(&app, FORCE, "true").await?;
    user.settled(from_ref(&app), "Deployed").await?;
    assert_eq!(user.names("east", SOURCE, &app).await?, ["shop-1"]);
    assert_eq!(user.names("east", VR, &app).await?, ["shop-0"]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_new_destination_does_not_publish_the_image_of_an_interrupted_one() -> Result<()> {
    let (user, app) = protected(SNAPSHOTS).await?;
    let image = user.names("west", SNAPSHOT, &app).await?.remove(0);
    user.set_operator("west", false).await?;
    let destinations = user.objects("west", DESTINATION, &app.namespace);
    destinations.delete("shop-0").await?;
    // VolSync leaves this if the destination is deleted before its cleanup.
    let patch = json!({ "metadata": { "annotations": { "volsync.backube/snapname": image } } });
    let claims = user.objects("west", PVC, &app.namespace);
    claims.patch("shop-0-vs-replica", patch).await?;
    user.set_operator("west", true).await?;
    user.until_torn("west").await?;
    pass(60).await;
    assert!(user.lose_east(&app).await? < 90);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_has_lost_its_snapshot_is_used_on_request_or_else_retained_in_virtual_time()
-> Result<()> {
    for is_used in [true, false] {
        let (user, app) = protected(SNAPSHOTS).await?;
        user.copies_from("east", &app).await?;
        let claims = user.objects("west", PVC, &app.namespace);
        let replica = claims.get("shop-0-vs-replica").await?;
        let volume = text(&replica["spec"]["volumeName"]);
        let snapshots = user.objects("west", SNAPSHOT, &app.namespace);
        let lost = snapshots.list("").await?.remove(0);
        user.fault("east down").await?;
        snapshots.delete(name_of(&lost)).await?;
        user.ask(&app, "Failover", "west").await?;
        user.hears(&app, "Available", "False", &["shop-0-vs-replica"])
            .await?;
        if is_used {
            let owner = json!({
                "ramendr.openshift.io/owner-namespace-name": app.namespace,
                "ramendr.openshift.io/owner-name": app.name,
            });
            let metadata = json!({ "name": "by-hand", "labels": owner });
            snapshots
                .create(json!({ "metadata": metadata, "spec": lost["spec"] }))
                .await?;
            user.fail_over(from_ref(&app), "west").await?;
            user.lost_on("west");
            continue;
        }
        user.annotate(&app, ACCEPT, "west").await?;
        user.hears(&app, "PVCsLeftOut", "True", &[volume]).await?;
        user.fault("east up").await?;
        user.settled(from_ref(&app), "FailedOver").await?;
        user.hears(&app, "PVCsLeftOut", "True", &[volume]).await?;
        user.disable(from_ref(&app)).await?;
        pass(30).await;
        let kept = user.objects("west", PV, "").get(volume).await?;
        assert_eq!(kept["spec"]["persistentVolumeReclaimPolicy"], "Retain");
        assert_eq!(kept["status"]["phase"], "Released");
        // The empty volume is the loss that was accepted.
        let broken = user.ramen.oracle.take_violations();
        assert!(
            broken.iter().all(|how| how.contains("in place of its own")),
            "{broken:?}"
        );
    }
    Ok(())
}
