use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_apiserver::ApiServer;
use farshore_common::kind::SERVICE;
use farshore_runtime::frame::{Controller, Frame, Pace};
use farshore_runtime::metrics::Figures;
use farshore_runtime::reconcile::{ReconcileError, Requeue};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::ResourceExt;
use serde_json::{Value, json};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::support::{self, map};

/// Records when it is called. What it does depends on the object's name.
#[derive(Clone)]
struct Probe {
    frame: Frame,
    began: Instant,
    calls: Arc<Mutex<Vec<(String, Duration)>>>,
}

impl AsMut<Frame> for Probe {
    fn as_mut(&mut self) -> &mut Frame {
        &mut self.frame
    }
}

impl Probe {
    async fn start(server: &ApiServer, names: &[&str]) -> (Self, JoinHandle<()>) {
        for name in names {
            support::maps(server)
                .create(&map(name, json!({})))
                .await
                .unwrap();
        }
        let probe = Self {
            frame: support::frame(&support::process(server, "pod")),
            began: Instant::now(),
            calls: Arc::default(),
        };
        let pace = |map: &ConfigMap| match &*map.name_any() {
            "paced" | "paced-bad" => Pace::every(Duration::from_secs(2)),
            "bursts" => Pace::bursts(2, Duration::from_secs(2)),
            "busy-first" => Pace::default().first(1),
            _ => Pace::default(),
        };
        let controller = Controller::new(&probe, |probe, map| Box::pin(probe.reconcile(map)));
        let controller = controller.paced_by(pace);
        let run = support::start(&probe.frame, vec![controller.concurrency(2)]);
        (probe, run)
    }

    async fn reconcile(&self, map: ConfigMap) -> Result<Requeue, ReconcileError> {
        self.calls
            .lock()
            .unwrap()
            .push((map.name_any(), self.began.elapsed()));
        match map.name_any().as_str() {
            "bad" | "paced-bad" => Err(ReconcileError::new("it is bad")),
            "bug" => panic!("a bug that this object triggers"),
            "again" => Ok(Requeue::After(Duration::from_secs(100))),
            "reader" => self
                .frame
                .local::<Value>(SERVICE, "default")
                .get("s")
                .await
                .map(|_| Requeue::Change),
            busy if busy.starts_with("busy") => {
                sleep(Duration::from_secs(1)).await;
                Ok(Requeue::After(Duration::from_secs(5)))
            }
            _ => Ok(Requeue::Change),
        }
    }

    fn seconds(&self, name: &str) -> Vec<u64> {
        let calls = self.calls.lock().unwrap();
        calls
            .iter()
            .filter(|(n, _)| n == name)
            .map(|(_, at)| at.as_secs())
            .collect()
    }
}

#[tokio::test(start_paused = true)]
async fn errors_and_panics_are_retried_with_growing_pauses_and_hold_up_no_other_object() {
    let server = support::server();
    let (probe, _) = Probe::start(&server, &["bad", "bug", "paced-bad", "good", "again"]).await;
    sleep(Duration::from_secs(250)).await;
    for failing in ["bad", "bug"] {
        assert_eq!(
            probe.seconds(failing),
            [0, 1, 3, 7, 15, 31, 63, 123, 183, 243]
        );
    }
    assert_eq!(probe.seconds("paced-bad")[..6], [0, 2, 4, 8, 16, 32]);
    assert_eq!(probe.seconds("good"), [0]);
    assert_eq!(probe.seconds("again"), [0, 100, 200]);
}

#[tokio::test(start_paused = true)]
async fn what_was_read_wakes_the_reader_also_after_an_outage_in_which_it_vanished() {
    let server = support::server();
    let (probe, _) = Probe::start(&server, &["reader"]).await;
    let services = probe.frame.local::<Value>(SERVICE, "default");
    let service = |name| json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": {"ports": [{"port": 80}]}});
    sleep(Duration::from_secs(5)).await;
    services.create(&service("other")).await.unwrap();
    sleep(Duration::from_secs(5)).await;
    services.create(&service("s")).await.unwrap();
    sleep(Duration::from_secs(5)).await;
    assert!(probe.seconds("reader").ends_with(&[0, 10]));
    server.set_down(true);
    sleep(Duration::from_secs(600)).await;
    server.compact();
    server.set_down(false);
    services.delete("s").await.unwrap();
    sleep(Duration::from_secs(6)).await;
    assert!(probe.seconds("reader").last().unwrap() >= &615);
}

#[tokio::test(start_paused = true)]
async fn an_object_that_changes_all_the_time_is_reconciled_at_its_pace_and_once_more_at_the_end() {
    let server = support::server();
    let (probe, _) = Probe::start(&server, &["paced", "urgent", "calm"]).await;
    let maps = support::maps(&server);
    for n in 0..50 {
        sleep(Duration::from_millis(100)).await;
        for name in ["paced", "urgent"] {
            maps.merge(name, &json!({"data": {"n": n.to_string()}}))
                .await
                .unwrap();
        }
    }
    sleep(Duration::from_secs(60)).await;
    assert_eq!(probe.seconds("paced"), [0, 2, 4, 6]);
    assert_eq!(probe.seconds("calm").len(), 1);
    assert_eq!(probe.seconds("urgent").len(), 51);
}

#[tokio::test(start_paused = true)]
async fn a_few_changes_wait_for_nothing_and_a_flood_is_taken_in_batches() {
    let server = support::server();
    let (probe, _) = Probe::start(&server, &["bursts"]).await;
    sleep(Duration::from_secs(10)).await;
    for n in 0..50 {
        let change = json!({"data": {"n": n.to_string()}});
        support::maps(&server)
            .merge("bursts", &change)
            .await
            .unwrap();
        sleep(Duration::from_millis(100)).await;
    }
    sleep(Duration::from_secs(10)).await;
    assert!(
        probe
            .seconds("bursts")
            .ends_with(&[0, 10, 10, 10, 12, 14, 16])
    );
}

#[tokio::test(start_paused = true)]
async fn the_object_with_the_higher_priority_goes_first() {
    let names = ["busy-a", "busy-b", "busy-c", "busy-d", "busy-first"];
    let (probe, _) = Probe::start(&support::server(), &names).await;
    sleep(Duration::from_secs(3)).await;
    assert_eq!(names.map(|name| probe.seconds(name)[0]), [0, 1, 1, 2, 0]);
}

#[tokio::test(start_paused = true)]
async fn more_work_than_can_be_done_starves_no_object_and_none_begins_after_shutdown() {
    let names: Vec<String> = (0..40).map(|n| format!("busy{n}")).collect();
    let (probe, run) = Probe::start(
        &support::server(),
        &Vec::from_iter(names.iter().map(String::as_str)),
    )
    .await;
    // Two at a time, a second each: three rounds of all.
    sleep(Duration::from_millis(59_500)).await;
    probe.frame.process().shutdown.cancel();
    run.await.unwrap();
    for name in &names {
        assert_eq!(probe.seconds(name).len(), 3, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn reconciles_are_counted_and_timed_but_not_those_that_are_put_off() {
    let server = support::server();
    let (probe, _) = Probe::start(&server, &["bad", "bug", "busy", "paced"]).await;
    sleep(Duration::from_millis(1500)).await;
    let change = json!({"data": {"n": "1"}});
    support::maps(&server)
        .merge("paced", &change)
        .await
        .unwrap();
    sleep(Duration::from_secs(4)).await;
    let calls = ["bad", "bug", "busy", "paced"].map(|name| probe.seconds(name).len());
    assert_eq!(calls, [3, 3, 1, 2]);
    let mut figures = Figures::default();
    probe.frame.export_metrics(&mut figures);
    let text = figures.text();
    for sample in [
        r#"farshore_reconciles_total{process="test",kind="ConfigMap"} 9"#,
        r#"farshore_reconcile_errors_total{process="test",kind="ConfigMap"} 6"#,
        r#"farshore_reconcile_duration_seconds_sum{process="test",kind="ConfigMap"} 1.0"#,
        r#"farshore_build_info{process="test",version=""#,
    ] {
        assert!(text.contains(sample), "{sample} in {text}");
    }
}
