//! An API server with the kinds of all engines, and the three tools in front of it.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use farshore_apiserver::{ApiServer, Options};
use farshore_cli::exit::Exit;
use farshore_cli::pgctl::Host;
use farshore_client::rest;
use farshore_common::Seen;
use farshore_common::object::{self, text};
use farshore_plan_api::RecoveryRun;
use farshore_plan_api::run::{Action, State};
use farshore_plan_core::{Command, Facts, Query, Settings, run};
use farshore_runtime::{Clock, Connector};
use http_body_util::BodyExt;
use kube::Client;
use serde_json::{Value, json};
use tower::ServiceExt;

pub const NAMESPACE: &str = "dr-metro";
const SERVER: &str = "https://hub.test";
/// More decisions than a run needs to make its first request, or to see its end.
const ROUNDS: usize = 8;

pub struct Hub {
    server: ApiServer,
    client: Client,
    /// The `apiVersion` of each kind, and the path of its objects.
    kinds: BTreeMap<String, (String, String)>,
    run: Option<RecoveryRun>,
    /// The console of the present state. A new one has read all that was written before.
    console: Option<Router>,
}

impl Hub {
    pub async fn new() -> Self {
        let server = ApiServer::new(Options::default());
        let client = Client::new(server.service(Some(&server.admin_token())), NAMESPACE);
        let engines = [
            json!(farshore_site_recovery_api::crds::all()),
            json!(farshore_testudo_api::crds::all()),
            json!(farshore_ramen_api::crds::hub()),
            json!(farshore_plan_api::crds()),
        ];
        let mut kinds = BTreeMap::new();
        for crd in engines.iter().flat_map(object::items) {
            rest::create_manifest(&client, crd).await.unwrap();
            let spec = &crd["spec"];
            let version = format!(
                "{}/{}",
                text(&spec["group"]),
                text(&spec["versions"][0]["name"])
            );
            let scope = match text(&spec["scope"]) {
                "Namespaced" => format!("/namespaces/{NAMESPACE}"),
                _ => String::new(),
            };
            let path = format!("/apis/{version}{scope}/{}", text(&spec["names"]["plural"]));
            kinds.insert(text(&spec["names"]["kind"]).to_owned(), (version, path));
        }
        let namespace =
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}});
        rest::create_manifest(&client, &namespace).await.unwrap();
        Self {
            server,
            client,
            kinds,
            run: None,
            console: None,
        }
    }

    fn path(&self, object: &Value) -> String {
        format!(
            "{}/{}",
            self.kinds[text(&object["kind"])].1,
            object::name(object)
        )
    }

    pub async fn list(&self, kind: &str) -> Vec<Value> {
        let mut all = rest::list(&self.client, &self.kinds[kind].1).await.unwrap();
        for object in &mut all {
            object["kind"] = kind.into();
        }
        all
    }

    /// Replaces all objects. Each needs only its kind, name, spec and status.
    pub async fn reset(&mut self, objects: &[Value]) {
        (self.run, self.console) = (None, None);
        for kind in self.kinds.keys() {
            for old in self.list(kind).await {
                rest::delete(&self.client, &self.path(&old), None)
                    .await
                    .unwrap();
            }
        }
        for object in objects {
            self.put(object).await;
        }
    }

    async fn put(&self, object: &Value) -> Value {
        let (version, collection) = &self.kinds[text(&object["kind"])];
        let mut new = object.clone();
        new["apiVersion"] = json!(version);
        let made = rest::create(&self.client, collection, &new).await.unwrap();
        if !object["status"].is_null() {
            self.patch_status(object, &object["status"]).await;
        }
        made
    }

    async fn patch_status(&self, object: &Value, status: &Value) {
        let path = self.path(object) + "/status";
        rest::patch(&self.client, &path, &json!({"status": status}))
            .await
            .unwrap();
    }

    pub async fn set_status(&mut self, object: &Value, status: &Value) {
        self.console = None;
        self.patch_status(object, status).await;
    }

    fn connector(&self) -> Connector {
        let server = self.server.clone();
        Connector::in_process(Arc::new(move |url, token| {
            (url == SERVER).then(|| Client::new(server.service(token), NAMESPACE))
        }))
    }

    pub async fn cli(&self, command: &str) -> anyhow::Result<()> {
        let kubeconfig = json!({
            "current-context": "hub", "clusters": [{"name": "hub", "cluster": {"server": SERVER}}],
            "users": [{"name": "admin", "user": {"token": self.server.admin_token()}}],
            "contexts": [{"name": "hub", "context": {"cluster": "hub", "user": "admin"}}],
        });
        let client = self.client.clone();
        let host = Host {
            kubeconfig: serde_json::from_value(kubeconfig).unwrap(),
            connect: Box::new(move |_| Ok(client.clone())),
            connector: self.connector(),
            clock: Clock::system(),
            print: Arc::new(|text| println!("{text}")),
        };
        farshore_cli::dr::call(host, &Vec::from_iter(command.split(' '))).await
    }

    pub async fn cli_reports_failure(&self, request: &Value) -> bool {
        let (kind, name) = (text(&request["kind"]), object::name(request));
        let ended = self
            .cli(&format!("wait {kind}/{name} --for completed --timeout 30s"))
            .await;
        ended.is_err_and(|error| {
            assert_eq!(Exit::of(&error), Exit::Error, "{error:#}");
            true
        })
    }

    /// The body of a request that succeeds.
    pub async fn console(&mut self, method: &str, path: &str, body: &Value) -> Value {
        let connector = self.connector();
        let console = self.console.get_or_insert_with(|| {
            let settings = BTreeMap::from([("HUB_SERVER".to_owned(), SERVER.to_owned())]);
            farshore_console::router(&settings, connector, Clock::system()).unwrap()
        });
        let request = http::Request::builder()
            .method(method)
            .uri(format!("/api/v1{path}"))
            .header("content-type", "application/json")
            .header(
                "authorization",
                format!("Bearer {}", self.server.admin_token()),
            );
        let request = request.body(body.to_string()).unwrap();
        let (head, answer) = console.clone().oneshot(request).await.unwrap().into_parts();
        let answer: Value =
            serde_json::from_slice(&answer.collect().await.unwrap().to_bytes()).unwrap();
        assert!(head.status.is_success(), "{path} {body}: {answer}");
        answer
    }

    pub async fn console_reports_failure(&mut self, request: &Value) -> bool {
        let collection = &self.kinds[text(&request["kind"])].1;
        let plural = collection.rsplit('/').next().unwrap();
        let path = format!("/operations/{plural}/{NAMESPACE}/{}", object::name(request));
        let operation = self.console("GET", &path, &Value::Null).await;
        // A test has its result before it ends.
        assert_ne!(operation["verdict"]["health"], "busy", "{operation}");
        operation["verdict"]["health"] != "ok"
    }

    /// Runs a plan of one step, until it has made its request.
    pub async fn start_run(&mut self, step: &Value, spec: &Value) {
        self.put(&plan(step)).await;
        let mut new = json!({"kind": "RecoveryRun", "metadata": {"name": "night"}, "spec": spec});
        new["spec"]["planRef"] = json!({"name": "shop"});
        new["spec"]["requestedBy"] = json!({"username": "olga"});
        self.run = Some(serde_json::from_value(self.put(&new).await).unwrap());
        assert!(!self.advance_run().await);
    }

    /// Decides as the plan operator does, and returns whether an action has failed. The checks need the sites, so they are skipped.
    pub async fn advance_run(&mut self) -> bool {
        let stored = self.run.as_mut().unwrap();
        for _ in 0..ROUNDS {
            let mut decision = decide(&self.client, stored).await;
            for command in &decision.commands {
                let written = match command {
                    Command::Create(_, new) => rest::create_manifest(&self.client, new).await,
                    Command::Patch(key, patch) => {
                        rest::patch(&self.client, &key.path().unwrap(), patch).await
                    }
                    Command::Delete(key) => {
                        rest::delete(&self.client, &key.path().unwrap(), None).await
                    }
                };
                written.unwrap();
            }
            let tasks = decision.status.steps.get_or_insert_default();
            let ended = tasks.iter().filter(|task| task.state.has_ended());
            let ended = Vec::from_iter(ended.map(|task| task.name.clone()));
            for task in tasks {
                if task.action == Action::Check
                    && task.depends_on.iter().all(|name| ended.contains(name))
                {
                    task.state = State::Completed;
                }
            }
            stored.status = Some(decision.status);
        }
        println!("{}", json!(stored.tasks()));
        stored
            .tasks()
            .iter()
            .any(|task| task.state == State::Failed)
    }
}

/// The run's user may do everything.
async fn decide(hub: &Client, stored: &RecoveryRun) -> run::Decision {
    let (mut facts, settings, now) = (Facts::default(), Settings::default(), Clock::system().now());
    loop {
        let decision = run::decide(stored, &facts, &settings, None, now);
        let missing = facts.take_missing();
        if missing.is_empty() {
            return decision;
        }
        for query in missing {
            let answer = match &query {
                Query::DryRun(key, _) if key.kind.kind == "SubjectAccessReview" => {
                    Seen::Present(json!({"status": {"allowed": true}}))
                }
                Query::Get(key) => rest::seen(rest::get(hub, &key.path().unwrap()).await),
                Query::List(key) => {
                    rest::seen(rest::list(hub, &key.path().unwrap()).await.map(Value::from))
                }
                _ => Seen::Unknown("only an operator answers this".into()),
            };
            facts.answer(query, answer);
        }
    }
}

/// The plan `shop` from east to west, with one step.
pub fn plan(step: &Value) -> Value {
    let mut step = step.clone();
    step["name"] = "only".into();
    let spec = json!({"primary": {"name": "east"}, "recovery": {"name": "west"}, "steps": [step]});
    json!({"kind": "RecoveryPlan", "metadata": {"name": "shop"}, "spec": spec, "status": {"targetCluster": "west"}})
}
