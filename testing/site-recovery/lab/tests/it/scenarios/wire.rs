//! Faults on the wire where there is one: the API servers listen on ports, clients speak TLS, time is
//! the machine's.

use farshore_lab::fence::Fence;
use farshore_lab::lab::LabOptions;
use farshore_lab::wait::eventually;
use farshore_runtime::Clock;
use farshore_site_recovery_lab::SiteRecoveryLab;
use futures::StreamExt;
use futures::stream::BoxStream;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{Patch, PatchParams, PostParams, WatchEvent, WatchParams};
use kube::{Api, Client};
use serde_json::json;
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

use super::{engine, user};

/// Options of a lab whose API servers listen, and its folder if it wants one.
fn listening() -> (LabOptions, Option<TempDir>) {
    let place = engine().is_virtual().then(|| tempfile::tempdir().unwrap());
    let options = LabOptions {
        engine: engine(),
        dir: place.as_ref().map(|place| place.path().join("lab")),
        clock: Clock::system(),
        ..LabOptions::virtual_time(1)
    };
    (options, place)
}

async fn say(lab: &SiteRecoveryLab, words: &str) -> String {
    let fault = format!("wire {words}").parse().unwrap();
    lab.inject(&fault).await.unwrap()
}

/// ConfigMaps of east.
#[derive(Clone)]
struct Maps(Api<ConfigMap>);

impl Maps {
    fn of(client: Client) -> Self {
        Self(Api::default_namespaced(client))
    }

    async fn create(&self, name: &str) {
        let map = serde_json::from_value(json!({ "metadata": { "name": name } })).unwrap();
        self.0.create(&PostParams::default(), &map).await.unwrap();
    }

    /// Writes a word into a ConfigMap that is there; the code of the error, 0 if nobody answered.
    async fn write(&self, word: &str) -> Result<(), u16> {
        let patch = Patch::Merge(json!({ "data": { "word": word } }));
        let written = self.0.patch("board", &PatchParams::default(), &patch).await;
        written.map(drop).map_err(|error| match error {
            kube::Error::Api(status) => status.code,
            _ => 0,
        })
    }

    async fn word(&self) -> Option<String> {
        let board = self.0.get("board").await.unwrap();
        board.data?.remove("word")
    }

    /// What is created from now on: names, or the code of an error.
    async fn watch(&self) -> BoxStream<'static, String> {
        let now = self.0.list(&Default::default()).await.unwrap().metadata;
        let from = now.resource_version.unwrap();
        let events = self.0.watch(&WatchParams::default(), &from).await.unwrap();
        events
            .map(|event| match event {
                Ok(WatchEvent::Added(map)) => map.metadata.name.unwrap(),
                Ok(WatchEvent::Error(status)) => status.code.to_string(),
                other => format!("{other:?}"),
            })
            .boxed()
    }
}

/// Lets `prompt` end while `late` does not.
async fn outrun<T: std::fmt::Debug, U>(
    late: &mut (impl Future<Output = T> + Unpin),
    prompt: impl Future<Output = U>,
) -> U {
    tokio::select! {
        biased;
        early = late => panic!("no fault happened: {early:?}"),
        done = prompt => done,
    }
}

#[tokio::test]
async fn each_fault_on_the_wire_hits_whom_it_names_and_ends() {
    let (options, _place) = listening();
    let lab = SiteRecoveryLab::bare(options, CancellationToken::new())
        .await
        .unwrap();
    let east = lab.cluster("east");
    // The manager knows east from a kubeconfig, the workload manager is at home there.
    let manager = Fence::of("farshore/tsr-manager", "hub");
    let kubeconfig = lab.wire.kubeconfig(&[("east", &east.token)]).unwrap();
    let connector = lab.wire.connector(&manager);
    let hit = connector.connect(kubeconfig.as_bytes(), "test").await;
    let hit = Maps::of(hit.unwrap());
    let workload = Fence::of("farshore/workload-manager", "east");
    let spared = lab.wire.client("east", &east.token, &workload).await;
    let spared = Maps::of(spared.unwrap());
    spared.create("board").await;
    let whom = "--process tsr-manager --on hub --to east --for 1h";

    for (kind, codes, done) in [
        ("server-error", [500, 503], false),
        ("too-many-requests", [429; 2], false),
        ("dropped", [0; 2], false),
        ("answer-lost", [0; 2], true),
        ("conflict", [409; 2], false),
    ] {
        say(&lab, &format!("{kind} {whom}")).await;
        let code = hit.write(kind).await.unwrap_err();
        assert!(codes.contains(&code), "{kind}: {code}");
        let written = spared.word().await.as_deref() == Some(kind);
        assert_eq!(written, done, "{kind}");
        spared.write("spared").await.unwrap();
        say(&lab, "heal").await;
        hit.write("healed").await.unwrap();
    }

    for kind in ["latency --delay 20s", "partition"] {
        say(&lab, &format!("{kind} {whom}")).await;
        let mut late = Box::pin(hit.write(kind));
        outrun(&mut late, async {
            for _ in 0..20 {
                spared.write("spared").await.unwrap();
            }
        })
        .await;
        say(&lab, "heal").await;
        if kind == "partition" {
            late.await.unwrap();
        }
        hit.write("healed").await.unwrap();
    }

    for kind in ["stale-watch", "silent-watch", "expired-watch"] {
        let (mut victim, mut other) = (hit.watch().await, spared.watch().await);
        say(&lab, &format!("{kind} {whom}")).await;
        let events = async {
            for n in 0..20 {
                let name = format!("{kind}-{n}");
                spared.create(&name).await;
                assert_eq!(other.next().await.unwrap(), name);
            }
        };
        if kind == "expired-watch" {
            events.await;
            assert_eq!(victim.next().await.unwrap(), "410");
        } else {
            outrun(&mut victim.next(), events).await;
        }
        say(&lab, "heal").await;
        if kind == "stale-watch" {
            assert_eq!(victim.next().await.unwrap(), "stale-watch-0");
        }
        let mut healed = hit.watch().await;
        spared.create(&format!("{kind}-healed")).await;
        assert_eq!(healed.next().await.unwrap(), format!("{kind}-healed"));
    }

    say(&lab, "dropped --process tsr-manager --for 1s").await;
    hit.write("dropped").await.unwrap_err();
    eventually("the end of a fault that nobody healed", || async {
        Ok(hit.write("over").await.ok())
    })
    .await
    .unwrap();
    assert_eq!(say(&lab, "").await, "no network faults are active");
}

#[tokio::test]
async fn the_lab_s_own_processes_suffer_on_the_wire() {
    let (options, _place) = listening();
    let lab = SiteRecoveryLab::start(options, CancellationToken::new())
        .await
        .unwrap();
    user(&lab).create_zone().await.unwrap();
    let (tell, mut traffic) = tokio::sync::mpsc::unbounded_channel();
    lab.faults().listen(move |request| {
        let _ = tell.send((request.route.to_string(), request.outcome.to_string()));
    });
    // It renews its Lease there every few seconds.
    say(
        &lab,
        "answer-lost --process protectionzone --to hub --for 1h",
    )
    .await;
    let mut lost = 0;
    while lost < 3 {
        let (route, outcome) = traffic.recv().await.unwrap();
        if outcome.contains("before the answer") {
            assert_eq!(route, "protectionzone@hub -> hub");
            lost += 1;
        }
    }
    say(&lab, "heal").await;
    while traffic.recv().await.unwrap() != ("protectionzone@hub -> hub".into(), "200".into()) {}
}
