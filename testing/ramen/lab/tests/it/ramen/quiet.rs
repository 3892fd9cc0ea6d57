//! A world in which nothing happens, and what Prometheus is told of it.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use farshore_lab::bench::cost::Cost;
use farshore_lab::objects::{condition, items, text};
use farshore_lab::topology::CLUSTERS;
use farshore_ramen_api::hub_copy::{HubCopy, SLOT};
use farshore_ramen_lab::classes::{GROUP, VOLUME};
use farshore_ramen_lab::{App, NAMESPACE, SITES, Transport};
use serde_json::{Value, json};

use super::steps::*;
use super::{CheckedUser, pass};

on_both_transports!(
    a_quiet_hour_writes_nothing_and_each_metric_of_the_alerts_is_served_in_virtual_time
);

#[tokio::test(start_paused = true)]
async fn a_failover_stays_within_its_reads_and_views_rest_afterwards_in_virtual_time() -> Result<()>
{
    let user = registered(Transport::Ocm).await?;
    let apps = Vec::from_iter((0..25).map(|n| App::global(&format!("app{n}"))));
    user.protect(&apps).await?;
    pass(20).await;
    let failover = async {
        user.fail_over(&apps, "west").await?;
        user.settled(&apps, "FailedOver").await
    };
    let (cost, _) = Cost::of(&user.lab, failover).await?;
    println!("{:#?}", cost.by_kind);
    assert!(cost.reads_of("ramen") <= 80 * apps.len());
    // With real peers a failover takes minutes, and each new copy of the hub would repeat these.
    for resource in ["managedclusterviews", "manifestworks", "placements"] {
        let list = format!(": list {resource}");
        let is_it = |kind: &String| kind.starts_with("ramen") && kind.ends_with(&list);
        assert!(!cost.by_kind.keys().any(is_it), "{resource}");
    }
    pass(20).await;
    let views = user
        .objects("hub", "ManagedClusterView", "")
        .list("")
        .await?;
    let scopes = views.iter().map(|view| &view["spec"]["scope"]);
    let of_vrgs = scopes.filter(|scope| scope["kind"] == "VolumeReplicationGroup");
    let intervals = Vec::from_iter(of_vrgs.map(|scope| &scope["updateIntervalSeconds"]));
    assert_eq!(intervals, [30; 50]);
    // With so many, not every change is copied at once. The last one must be.
    let configs = user.objects("west", "DRClusterConfig", "").list("").await?;
    let copy: HubCopy = SLOT.read(&configs[0]).unwrap().decode().unwrap();
    let phases = copy
        .applications
        .iter()
        .map(|it| &it.drpc["status"]["phase"]);
    assert_eq!(Vec::from_iter(phases), ["FailedOver"; 25]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_failover_waits_until_resting_views_are_read_again_in_virtual_time() -> Result<()> {
    let (user, apps) = (registered(Transport::Ocm).await?, [App::global("app")]);
    user.protect(&apps).await?;
    pass(60).await;
    let hub = &user.lab.cluster("hub").server;
    let mark = hub.mark();
    let has_written = |resource: &str| {
        let mut all = hub.writes_since(mark).into_iter();
        all.any(|it| it.resource == resource && it.name.contains("-vrg-"))
    };
    user.ask(&apps[0], "Failover", "west").await?;
    pass(1).await;
    assert!(has_written("managedclusterviews") && !has_written("manifestworks"));
    pass(2).await;
    assert!(has_written("manifestworks"));
    Ok(())
}

async fn a_quiet_hour_writes_nothing_and_each_metric_of_the_alerts_is_served_in_virtual_time(
    transport: Transport,
) -> Result<()> {
    let user = registered(transport).await?;
    // Each sync is news, so there is only one. It is dated ahead, or it would turn late.
    for site in SITES {
        user.ramen.set_vendor(site, |vendor| {
            vendor.sync_every = Some(Duration::from_secs(86_400));
            vendor.clock_offset = jiff::SignedDuration::from_hours(2);
        });
    }
    let apps = [
        App::global("global"),
        App::of("volume", VOLUME),
        App::of("plain", GROUP),
    ];
    user.protect(&apps).await?;
    user.relocate(&apps[..1], "west").await?;
    // The new primary takes its inventory a minute after its promotion.
    pass(90).await;

    let marks = CLUSTERS.map(|cluster| user.lab.cluster(cluster).server.mark());
    let requests = Arc::new(Mutex::new(Vec::new()));
    let heard = requests.clone();
    user.lab.faults().listen(move |traffic| {
        if !CLUSTERS.contains(&traffic.route.to.as_str()) {
            heard.lock().unwrap().push(traffic.method.to_owned());
        }
    });
    // A process that starts anew knows nothing, and must find nothing to do either.
    user.fault("restart ramen-hub").await?;
    user.fault("restart ramen-dr-cluster").await?;
    pass(3600).await;
    for (cluster, mark) in CLUSTERS.into_iter().zip(marks) {
        let mut writes = user.lab.cluster(cluster).server.writes_since(mark);
        // A review of its own permissions stores nothing.
        let harmless = ["leases", "selfsubjectrulesreviews"];
        writes.retain(|it| it.user.contains(NAMESPACE) && !harmless.contains(&&*it.resource));
        assert!(writes.is_empty(), "{cluster}: {writes:?}");
    }
    let methods = BTreeSet::from_iter(requests.lock().unwrap().clone());
    assert!(
        methods.contains("GET")
            && methods
                .iter()
                .all(|method| method == "GET" || method == "HEAD"),
        "{methods:?}"
    );
    serves_its_metrics(&user, &apps[1]).await?;

    // A fault of today is not dated from the last action, and does not make that stalled.
    let patch = json!({ "metadata": { "annotations": { SCHEDULING: null } } });
    user.objects("hub", "Placement", "volume-ns")
        .patch("volume", patch)
        .await?;
    let drpc = user
        .hears(&apps[1], "Available", "False", &[SCHEDULING])
        .await?;
    let began = text(&condition(&drpc, "Available")["lastTransitionTime"]);
    assert!(
        began > text(&drpc["status"]["actionStartTime"]) && condition(&drpc, "Stalled").is_null(),
        "{drpc}"
    );
    Ok(())
}

async fn serves_its_metrics(user: &CheckedUser, scheduled: &App) -> Result<()> {
    let synced: jiff::Timestamp =
        text(&user.drpc(scheduled).await?["status"]["lastGroupSyncTime"]).parse()?;
    for (metric, value) in [
        ("ramen_last_sync_timestamp_seconds", synced.as_second()),
        ("ramen_last_sync_duration_seconds", 1),
        ("ramen_last_sync_data_bytes", 4096),
        ("ramen_workload_protection_status", 1),
    ] {
        assert_eq!(
            user.gauge(metric, scheduled).await?,
            Some(value),
            "{metric}"
        );
    }
    let served = user.metrics("hub").await?;
    for series in [
        r#"ramen_policy_schedule_interval_seconds{policyname="policy-5m"} 300"#,
        r#"ramen_dr_actions{action="relocate"} 1"#,
    ] {
        assert!(served.contains(series), "{served}");
    }

    let rules = rules()?;
    let words = rules.iter().flat_map(|rule| {
        text(&rule["expr"]).split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
    });
    // It has a series only during a rollback, whose scenario checks it.
    let rollback = "ramen_rollback_timestamp_seconds";
    assert!(!served.contains(&format!("\n{rollback}{{")));
    for metric in words.filter(|word| word.starts_with("ramen_") && *word != rollback) {
        let recorded = rules.iter().any(|rule| rule["record"] == metric);
        assert!(
            recorded || served.contains(&format!("\n{metric}{{")),
            "{metric} is not served"
        );
    }
    Ok(())
}

/// Those of docs/ramen/alerts.yaml.
fn rules() -> Result<Vec<Value>> {
    let file = serde_saphyr::from_multiple::<Value>(include_str!(
        "../../../../../../docs/ramen/alerts.yaml"
    ))?;
    let groups = file
        .iter()
        .flat_map(|manifest| items(&manifest["spec"]["groups"]));
    Ok(groups
        .flat_map(|group| items(&group["rules"]).cloned())
        .collect())
}

#[test]
fn a_consensus_that_is_blocked_for_ten_minutes_is_a_warning() -> Result<()> {
    let rules = rules()?;
    let rule = rules
        .iter()
        .find(|rule| rule["alert"] == "GlobalActionConsensusBlocked")
        .expect("S36");
    let expression = text(&rule["expr"]).trim();
    assert!(
        expression.starts_with(CONSENSUS) && expression.ends_with("== 0"),
        "{expression}"
    );
    assert_eq!(
        [&rule["for"], &rule["labels"]["severity"]],
        ["10m", "warning"]
    );
    Ok(())
}
