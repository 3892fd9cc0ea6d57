//! What caches save, and what they must never be trusted with.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use farshore_apiserver::ApiServer;
use farshore_common::kind::{CONFIG_MAP, SECRET};
use farshore_runtime::Process;
use farshore_runtime::frame::{Controller, Evidence, Frame, Index, Objects};
use farshore_runtime::reconcile::{ReconcileError, Requeue};
use futures::StreamExt;
use http_body_util::{BodyExt, BodyStream, StreamBody};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::client::Body;
use serde_json::{Value, json};
use tokio::time::sleep;
use tower::ServiceExt;

use crate::support::{self, map, verbs};

/// A process whose watches hang, without an error, once `hang` is set.
struct Setting {
    server: ApiServer,
    frame: Frame,
    hang: Arc<AtomicBool>,
}

impl Setting {
    async fn new() -> Self {
        let (server, hang) = (support::server(), Arc::new(AtomicBool::new(false)));
        let (service, hanging) = (server.service(Some(&server.admin_token())), hang.clone());
        let wire = tower::service_fn(move |request: http::Request<Body>| {
            let (service, hanging) = (service.clone(), hanging.clone());
            let is_watch = request
                .uri()
                .query()
                .is_some_and(|query| query.contains("watch=true"));
            async move {
                let response = service.oneshot(request).await?;
                Ok::<_, tower::BoxError>(response.map(|body| {
                    let frames = BodyStream::new(body).then(move |frame| {
                        let hangs = is_watch && hanging.load(Ordering::Relaxed);
                        async move {
                            if hangs {
                                std::future::pending().await
                            } else {
                                frame
                            }
                        }
                    });
                    StreamBody::new(frames).boxed_unsync()
                }))
            }
        });
        let frame = support::frame(&Process {
            client: kube::Client::new(wire, "default"),
            ..support::process(&server, "pod")
        });
        support::maps(&server)
            .create(&map("source", json!({"state": "stopped"})))
            .await
            .unwrap();
        let watching = frame.clone();
        tokio::spawn(async move {
            farshore_runtime::frame::with_watches(&watching, std::future::pending::<()>()).await
        });
        let setting = Self {
            server,
            frame,
            hang,
        };
        setting.state().await;
        sleep(Duration::from_secs(1)).await;
        setting
    }

    fn cached(&self) -> Objects<Value> {
        self.frame.cached().local(CONFIG_MAP, "default")
    }

    async fn state(&self) -> Value {
        self.cached().require("source").await.unwrap()["data"]["state"].take()
    }

    /// Changes the source behind the cache's back.
    async fn start_unseen(&self) {
        self.hang.store(true, Ordering::Relaxed);
        support::maps(&self.server)
            .merge("source", &json!({"data": {"state": "running"}}))
            .await
            .unwrap();
        sleep(Duration::from_secs(1)).await;
        assert_eq!(self.state().await, "stopped");
    }
}

/// Creates `promoted` if the source is stopped.
async fn promote(frame: &Frame, source: ConfigMap) -> Result<Requeue, ReconcileError> {
    if source.data.as_ref().unwrap()["state"] == "stopped" {
        frame
            .beside(&source)
            .create(&map("promoted", json!({})))
            .await?;
    }
    Ok(Requeue::Change)
}

#[tokio::test(start_paused = true)]
async fn no_write_rests_on_a_stale_cache() {
    for stale in [false, true] {
        let setting = Setting::new().await;
        if stale {
            setting.start_unseen().await;
        }
        let controller = Controller::new(&setting.frame, |frame, source| {
            Box::pin(promote(frame, source))
        });
        controller
            .reconcile(&setting.frame, "default", "source")
            .await
            .unwrap();
        assert_eq!(
            support::maps(&setting.server)
                .get("promoted")
                .await
                .unwrap()
                .is_none(),
            stale
        );
    }
}

/// As [`promote`], by two other objects, of which only `source` is evidence.
async fn promote_by_evidence(frame: &Frame, own: ConfigMap) -> Result<Requeue, ReconcileError> {
    const SOURCE: Evidence = Evidence::numbered(0);
    frame.beside(&own).get("settings").await?;
    let source = frame.beside(&own).evidence(SOURCE);
    if source.require("source").await?.data.unwrap()["state"] == "stopped" {
        frame.rests_on(SOURCE).await;
        let promoted = map("promoted", json!({}));
        frame.beside(&own).create(&promoted).await?;
    }
    Ok(Requeue::Change)
}

#[tokio::test(start_paused = true)]
async fn only_the_evidence_of_a_write_is_read_live() {
    for (stale, expected) in [(false, &["get", "create"][..]), (true, &["get"])] {
        let setting = Setting::new().await;
        let own = map("own", json!({}));
        setting.cached().create(&own).await.unwrap();
        if stale {
            setting.start_unseen().await;
        }
        let mark = setting.server.request_log().mark();
        Controller::new(&setting.frame, |frame, own| {
            Box::pin(promote_by_evidence(frame, own))
        })
        .reconcile(&setting.frame, "default", "own")
        .await
        .unwrap();
        assert_eq!(verbs(&setting.server, mark), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_by_an_index_finds_the_same_in_the_cache_and_live_and_lists_only_for_what_is_missing()
 {
    const STATE: Index = Index::unique(&["/data/state"]);
    const FINALIZER: Index = Index::of(&["/metadata/finalizers/*"]);
    let setting = Setting::new().await;
    let mut other = map("other", json!({"state": "a \"b\""}));
    other["metadata"]["finalizers"] = json!(["example.com/a", "example.com/b"]);
    support::maps(&setting.server).create(&other).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    type Names = &'static [&'static str];
    let cases: [(Index, Names, Names, Names); 5] = [
        (Index::NAME, &["source", "none"], &["source"], &["get"; 2]),
        (STATE, &["a \"b\""], &["other"], &["get"]),
        (STATE, &["stopped", "none"], &["source"], &["list"]),
        (FINALIZER, &["example.com/b"], &["other"], &["list"]),
        (FINALIZER, &[], &[], &[]),
    ];
    for (index, values, names, when_live) in cases {
        for (frame, requests) in [
            (setting.frame.cached(), &[][..]),
            (setting.frame.live(), when_live),
        ] {
            let mark = setting.server.request_log().mark();
            let maps = frame.own::<ConfigMap>("default").by(index.clone(), values);
            let found = maps.filter_map("", |map| map.metadata.name).await.unwrap();
            assert_eq!(found, names, "{values:?}");
            assert_eq!(verbs(&setting.server, mark), requests, "{values:?}");
        }
    }
    setting.hang.store(true, Ordering::Relaxed);
    let user = support::maps(&setting.server);
    user.delete("other").await.unwrap();
    let successor = map("successor", other["data"].take());
    user.create(&successor).await.unwrap();
    let live = setting.frame.live().own::<ConfigMap>("default");
    let found = live.by(STATE, ["a \"b\""]).list("").await.unwrap();
    assert_eq!(found.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_cache_whose_watch_hangs_is_not_used_until_a_watch_works_again() {
    let setting = Setting::new().await;
    setting.start_unseen().await;
    sleep(Duration::from_secs(38)).await;
    assert_eq!(setting.state().await, "running");
    // Lists work meanwhile, and must not make the cache usable.
    for n in 0..100 {
        support::maps(&setting.server)
            .merge("source", &json!({"data": {"state": n.to_string()}}))
            .await
            .unwrap();
        assert_eq!(setting.state().await, n.to_string());
        sleep(Duration::from_secs(1)).await;
    }
    setting.hang.store(false, Ordering::Relaxed);
    // The watch that hangs, the longest pause, and one watch that works.
    for _ in 0..=38 + 30 + 30 {
        // A failed watch that nobody reads from is closed.
        assert_eq!(setting.state().await, "99");
        sleep(Duration::from_secs(1)).await;
    }
    let mark = setting.server.request_log().mark();
    assert_eq!(setting.state().await, "99");
    assert!(verbs(&setting.server, mark).is_empty());
}

#[tokio::test(start_paused = true)]
async fn an_object_that_is_deleted_between_two_watches_is_reported_gone() {
    let setting = Setting::new().await;
    let gone = Arc::new(AtomicBool::new(false));
    let report = gone.clone();
    let controller = Controller::new(&setting.frame, |_, _: ConfigMap| {
        Box::pin(async { Ok(Requeue::Change) })
    })
    .on_gone(move |_, name| {
        report.fetch_or(name == "source", Ordering::Relaxed);
        Box::pin(async {})
    });
    support::start(&setting.frame, vec![controller]);
    setting.start_unseen().await;
    // The watch has been given up, and the object was reconciled live.
    sleep(Duration::from_secs(38)).await;
    let user = support::maps(&setting.server);
    user.delete("source").await.unwrap();
    setting.hang.store(false, Ordering::Relaxed);
    assert!(!gone.load(Ordering::Relaxed));
    sleep(Duration::from_secs(60)).await;
    assert!(gone.load(Ordering::Relaxed));
}

#[tokio::test(start_paused = true)]
async fn a_name_that_no_object_can_have_is_absent_in_the_cache_and_live() {
    let setting = Setting::new().await;
    for frame in [setting.frame.cached(), setting.frame.live()] {
        for name in ["", "db 01", "ä", "source?", "../configmaps/source"] {
            let found = frame.own::<ConfigMap>("default").get(name).await;
            assert_eq!(found.unwrap(), None, "{name}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_process_sees_its_own_writes_before_the_watch_delivers_them() {
    let setting = Setting::new().await;
    setting.hang.store(true, Ordering::Relaxed);
    let (maps, mark) = (setting.cached(), setting.server.request_log().mark());
    maps.merge("source", &json!({"data": {"state": "mine"}}))
        .await
        .unwrap();
    maps.create(&map("new", json!({}))).await.unwrap();
    assert_eq!(setting.state().await, "mine");
    assert_eq!(maps.list("").await.unwrap().len(), 2);
    assert_eq!(verbs(&setting.server, mark), ["patch", "create"]);
    maps.delete("new").await.unwrap();
    assert_eq!(maps.get("new").await.unwrap(), None);
    // A role that may list need not be allowed to get.
    let mark = setting.server.request_log().mark();
    assert_eq!(maps.list("").await.unwrap().len(), 1);
    assert_eq!(verbs(&setting.server, mark), ["list"]);
}

#[tokio::test(start_paused = true)]
async fn selectors_are_served_from_an_index_that_follows_changes_and_an_idle_cache_never_lists() {
    let setting = Setting::new().await;
    let (maps, user) = (setting.cached(), support::maps(&setting.server));
    for (label, of_a) in [
        (json!("a"), 1),
        (json!("b"), 0),
        (json!("a"), 1),
        (Value::Null, 0),
    ] {
        user.merge(
            "source",
            &json!({"metadata": {"labels": {"example.com/group": label}}}),
        )
        .await
        .unwrap();
        let mark = setting.server.request_log().mark();
        sleep(Duration::from_secs(600)).await;
        assert_eq!(maps.list("example.com/group=a").await.unwrap().len(), of_a);
        assert_eq!(
            maps.list("example.com/group").await.unwrap().len(),
            usize::from(!label.is_null())
        );
        assert_eq!(maps.get("absent").await.unwrap(), None);
        assert!(verbs(&setting.server, mark).is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_kind_without_a_watch_is_remembered_until_it_is_old_or_written_and_its_absence_never() {
    let setting = Setting::new().await;
    let secrets = setting.frame.cached().local::<Value>(SECRET, "default");
    let secrets = secrets.max_age(Duration::from_secs(30));
    let requests = async || {
        let mark = setting.server.request_log().mark();
        let found = secrets.get("s").await.unwrap();
        assert_eq!(secrets.list("").await.unwrap(), Vec::from_iter(found));
        verbs(&setting.server, mark).len()
    };
    assert_eq!([requests().await, requests().await], [2, 2]);
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}});
    secrets.create(&secret).await.unwrap();
    assert_eq!([requests().await, requests().await], [2, 0]);
    sleep(Duration::from_secs(30)).await;
    assert_eq!([requests().await, requests().await], [2, 0]);
    secrets.delete("s").await.unwrap();
    assert_eq!(secrets.get("s").await.unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn a_lost_server_is_unknown_and_neither_present_nor_absent() {
    let setting = Setting::new().await;
    setting.server.set_down(true);
    sleep(Duration::from_secs(1)).await;
    for name in ["source", "absent"] {
        assert!(setting.cached().look(name).await.unknown().is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_list_is_complete_or_unknown() {
    let server = support::server();
    let frame =
        support::frame(&support::process(&server, "pod")).with_read_timeout(Duration::from_secs(5));
    let (maps, mut created) = (frame.local::<Value>(CONFIG_MAP, "default"), Vec::new());
    for n in 0..250 {
        created.push(
            maps.create_new(&map(&format!("map-{n:03}"), json!({})))
                .await
                .unwrap(),
        );
    }
    assert_eq!(created[0]["metadata"].get("managedFields"), None);
    server.set_latency(Duration::from_secs(3));
    assert_eq!(
        maps.look_all("").await.present(),
        Some(&created),
        "the timeout is for each page"
    );
    let lost_after_one_page = |map| {
        server.set_down(true);
        Some(map)
    };
    assert!(
        maps.look_some("", lost_after_one_page)
            .await
            .unknown()
            .is_some()
    );
}

#[tokio::test]
async fn a_list_that_never_ends_is_an_error() {
    let endless = tower::service_fn(|_: http::Request<Body>| {
        let page = br#"{"metadata": {"continue": "more"}, "items": []}"#;
        std::future::ready(http::Response::builder().body(Body::from(page.to_vec())))
    });
    let process = Process {
        client: kube::Client::new(endless, "default"),
        ..support::process(&support::server(), "pod")
    };
    let error = support::frame(&process)
        .local::<Value>(CONFIG_MAP, "")
        .list("")
        .await
        .unwrap_err();
    assert!(
        error.to_string().contains("more than 10000 pages"),
        "{error}"
    );
}
