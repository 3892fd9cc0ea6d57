//! A server and processes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use farshore_apiserver::{ApiServer, Options};
use farshore_common::kind::CONFIG_MAP;
use farshore_common::migrate::Step;
use farshore_runtime::frame::{self, Controller, Engine, Frame, Objects, Watch};
use farshore_runtime::{CancellationToken, Clock, Connector, Process};
use kube::Client;
use serde_json::{Value, json};

pub fn server() -> ApiServer {
    ApiServer::new(Options::default())
}

pub fn client(server: &ApiServer) -> Client {
    Client::new(server.service(Some(&server.admin_token())), "default")
}

/// A process `test` whose pod has this name, in the namespace `default`.
pub fn process(server: &ApiServer, identity: &str) -> Process {
    Process {
        name: "test".into(),
        identity: identity.into(),
        namespace: "default".into(),
        node: None,
        env: BTreeMap::new(),
        args: Vec::new(),
        client: client(server),
        connector: Connector::in_process(Arc::new(|_, _| None)),
        webhooks: Default::default(),
        metrics: Default::default(),
        clock: Clock::virtual_from("2026-01-01T00:00:00Z".parse().unwrap()),
        shutdown: CancellationToken::new(),
    }
}

/// A frame that caches everything but Secrets and Namespaces.
pub fn frame(process: &Process) -> Frame {
    migrating_frame(process, &[])
}

/// The same, with steps for the kinds of `example.com`.
pub fn migrating_frame(process: &Process, migrations: &'static [Step]) -> Frame {
    let engine = Engine {
        manager: "me",
        group: "example.com",
        all_namespaces: false,
        watch: Box::new(|_, read| {
            (!["Secret", "Namespace"].contains(&&*read.kind)).then(|| Watch::cache(read.clone()))
        }),
        kubeconfig: None,
        remote_read_timeout: Duration::from_secs(5),
        strict: true,
        migrations,
    };
    Frame::new(process, engine)
}

/// Runs controllers and watches in the background.
pub fn start(frame: &Frame, controllers: Vec<Controller>) -> tokio::task::JoinHandle<()> {
    let frame = frame.clone();
    tokio::spawn(async move { frame::with_watches(&frame, frame::run(&frame, controllers)).await })
}

/// The ConfigMaps of `default`, as another client sees them.
pub fn maps(server: &ApiServer) -> Objects<Value> {
    frame(&process(server, "user"))
        .with_manager("user")
        .local(CONFIG_MAP, "default")
}

pub fn map(name: &str, data: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data})
}

/// The verbs of the requests since a mark, watches aside.
pub fn verbs(server: &ApiServer, mark: u64) -> Vec<String> {
    let all = server
        .request_log()
        .since(mark)
        .into_iter()
        .map(|request| request.verb.to_string());
    all.filter(|verb| verb != "watch").collect()
}
