//! A hub with the kinds of all engines and none of their operators, and a console in front of it.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock, Mutex};

use axum::Router;
use axum::body::Body;
use farshore_apiserver::{ApiServer, Options};
use farshore_chart::{CONSOLE, Chart, Release};
use farshore_runtime::{Clock, Connector};
use http::{HeaderMap, Request};
use http_body_util::BodyExt;
use kube::Client;
use serde_json::{Value, json};
use tower::ServiceExt;

pub const HUB: &str = "https://hub.test";
pub const SITE_RECOVERY: &str = "/apis/siterecovery.trilio.io/v1alpha1/namespaces/dr-metro";
pub const FAILOVER: &str = "/api/v1/zones/metro/groups/shop/failover";

/// The path and body of each CRD and role. They are generated once, since that costs more than most tests.
static INSTALLED: LazyLock<Vec<(&str, Vec<u8>)>> = LazyLock::new(|| {
    let kinds = [
        farshore_site_recovery_api::crds::all(),
        farshore_testudo_api::crds::all(),
        farshore_ramen_api::crds::hub(),
    ];
    let mut all = Vec::new();
    for crd in kinds.iter().flatten() {
        let path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
        all.push((path, serde_json::to_vec(crd).unwrap()));
    }
    for object in chart(json!({})) {
        if object["kind"] == "ClusterRole" {
            let path = "/apis/rbac.authorization.k8s.io/v1/clusterroles";
            all.push((path, serde_json::to_vec(&object).unwrap()));
        }
    }
    all
});

pub struct Setting {
    pub server: ApiServer,
    router: Router,
    /// Each server that the console has made a client for.
    pub dialled: Arc<Mutex<Vec<String>>>,
}

pub struct Answer {
    pub code: u16,
    pub headers: HeaderMap,
    pub text: String,
    pub json: Value,
}

/// The headers by which somebody is known.
#[derive(Clone, Default)]
pub struct Who(pub Vec<(&'static str, String)>);

impl Who {
    pub fn with(&self, name: &'static str, value: &str) -> Self {
        let others = self.0.iter().filter(|(known, _)| *known != name).cloned();
        Self(others.chain([(name, value.into())]).collect())
    }
}

pub fn chart(values: Value) -> Vec<Value> {
    let release = Release {
        name: "console".into(),
        namespace: "default".into(),
    };
    Chart::embedded(CONSOLE)
        .unwrap()
        .with_registry("farshore")
        .render(&release, &values)
        .unwrap()
}

pub fn condition(type_: &str, status: &str) -> Value {
    json!({"type": type_, "status": status, "reason": type_, "message": format!("{type_} is {status}."), "lastTransitionTime": "2026-01-01T00:00:00Z"})
}

pub fn planned() -> Value {
    json!({"targetCluster": "west", "failoverType": "planned"})
}

impl Setting {
    pub async fn new() -> Self {
        Self::with(&[], |_, _| None).await
    }

    /// `others` are servers beside the hub.
    pub async fn with(
        env: &[(&str, &str)],
        others: impl Fn(&ApiServer, &str) -> Option<Client> + Send + Sync + 'static,
    ) -> Self {
        let (server, dialled) = (
            ApiServer::new(Options {
                rbac: true,
                ..Options::default()
            }),
            Arc::<Mutex<Vec<_>>>::default(),
        );
        let (hub, log) = (server.clone(), dialled.clone());
        let connector = Connector::in_process(Arc::new(move |url, token| {
            log.lock().unwrap().push(url.to_owned());
            match (url, token) {
                (HUB, Some(_)) => Some(Client::new(hub.service(token), "default")),
                _ => others(&hub, url),
            }
        }));
        let env: BTreeMap<String, String> = [("HUB_SERVER", HUB)]
            .iter()
            .chain(env)
            .map(|(k, v)| ((*k).into(), (*v).into()))
            .collect();
        let setting = Self {
            server,
            dialled,
            router: farshore_console::router(&env, connector, Clock::system()).unwrap(),
        };
        let admin = Client::new(
            setting.server.service(Some(&setting.server.admin_token())),
            "default",
        );
        for (path, body) in INSTALLED.iter() {
            let request = Request::post(*path).header("content-type", "application/json");
            admin
                .request_text(request.body(body.clone()).unwrap())
                .await
                .unwrap();
        }
        setting.namespace("dr-metro").await;
        let cluster = |name: &str| json!({"name": name, "kubeconfigSecretRef": {"name": name}});
        setting
            .of_zone(
                "ProtectionZone",
                "metro",
                json!({"clusters": [cluster("east"), cluster("west")]}),
                json!({"phase": "Ready", "conditions": [condition("Ready", "True")]}),
            )
            .await;
        setting.vm("db01", "db01").await;
        let status = json!({"currentState": "running", "activeCluster": "east", "conditions": [condition("Ready", "True")]});
        setting
            .of_zone(
                "ProtectionGroup",
                "shop",
                json!({"members": [{"protectionRequestRef": "db01"}]}),
                status,
            )
            .await;
        setting
    }

    /// A request of the hub's administrator.
    pub async fn kube(&self, method: &str, path: &str, body: Value) -> Value {
        let content = if method == "PATCH" {
            "application/merge-patch+json"
        } else {
            "application/json"
        };
        let bytes = if body.is_null() {
            Vec::new()
        } else {
            body.to_string().into()
        };
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header("content-type", content)
            .body(bytes);
        let client = Client::new(
            self.server.service(Some(&self.server.admin_token())),
            "default",
        );
        client.request(request.unwrap()).await.unwrap()
    }

    /// Creates an object, with its status.
    pub async fn put(&self, collection: &str, object: Value) -> Value {
        let made = self.kube("POST", collection, object.clone()).await;
        if object["status"].is_null() {
            return made;
        }
        let path = format!(
            "{collection}/{}/status",
            object["metadata"]["name"].as_str().unwrap()
        );
        self.kube("PATCH", &path, json!({"status": object["status"]}))
            .await
    }

    pub async fn namespace(&self, name: &str) {
        self.put(
            "/api/v1/namespaces",
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}),
        )
        .await;
    }

    pub async fn of_zone(&self, kind: &str, name: &str, spec: Value, status: Value) -> Value {
        let object = json!({"apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec, "status": status});
        self.put(&format!("{SITE_RECOVERY}/{}s", kind.to_lowercase()), object)
            .await
    }

    pub async fn vm(&self, request: &str, name: &str) {
        let spec = json!({"vmName": name, "vmNamespace": "shop", "sourceCluster": "east"});
        self.of_zone(
            "ProtectionRequest",
            request,
            spec,
            json!({"phase": "Protected", "conditions": [condition("Protected", "True")]}),
        )
        .await;
    }

    /// Binds a ClusterRole in a namespace, or everywhere.
    pub async fn grant(&self, user: &str, role: &str, namespace: Option<&str>) {
        let (kind, place) = namespace.map_or(("ClusterRoleBinding", "cluster".into()), |name| {
            ("RoleBinding", format!("namespaces/{name}/"))
        });
        let binding = json!({
            "apiVersion": "rbac.authorization.k8s.io/v1", "kind": kind, "metadata": {"name": user},
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": role},
            "subjects": [{"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": user}],
        });
        self.put(
            &format!("/apis/rbac.authorization.k8s.io/v1/{place}rolebindings"),
            binding,
        )
        .await;
    }

    pub fn bearer(&self, user: &str) -> Who {
        Who::default().with(
            "authorization",
            &format!("Bearer {}", self.server.issue_token(user, &[])),
        )
    }

    /// A user with a role everywhere.
    pub async fn user(&self, user: &str, role: &str) -> Who {
        self.grant(user, role, None).await;
        self.bearer(user)
    }

    /// Logs in as a browser with these headers does, and returns those that it has then.
    pub async fn log_in(&self, browser: &Who, token: &str) -> (Who, Answer) {
        let answer = self
            .ask(browser, "POST", "/api/v1/session", json!({"token": token}))
            .await;
        let who = browser
            .with("cookie", &answer.cookie("session"))
            .with("x-csrf-token", answer.json["csrfToken"].as_str().unwrap());
        (who, answer)
    }

    async fn send(&self, who: &Who, method: &str, path: &str, body: Value) -> http::Response<Body> {
        let mut request = Request::builder().method(method).uri(path);
        for (name, value) in Who(vec![("content-type", "application/json".into())])
            .0
            .iter()
            .filter(|(name, _)| who.0.iter().all(|(own, _)| own != name))
            .chain(&who.0)
        {
            request = request.header(*name, value);
        }
        self.router
            .clone()
            .oneshot(request.body(Body::from(body.to_string())).unwrap())
            .await
            .unwrap()
    }

    pub async fn ask(&self, who: &Who, method: &str, path: &str, body: Value) -> Answer {
        let (head, body) = self.send(who, method, path, body).await.into_parts();
        let text = String::from_utf8_lossy(&body.collect().await.unwrap().to_bytes()).into_owned();
        Answer {
            code: head.status.as_u16(),
            headers: head.headers,
            json: serde_json::from_str(&text).unwrap_or_default(),
            text,
        }
    }

    pub async fn get(&self, who: &Who, path: &str) -> Answer {
        self.ask(who, "GET", path, Value::Null).await
    }

    pub async fn stream(&self, who: &Who) -> Stream {
        let answer = self.send(who, "GET", "/api/v1/stream", Value::Null).await;
        assert_eq!(answer.status(), 200);
        Stream(answer.into_body())
    }

    pub async fn failovers(&self) -> Vec<Value> {
        let mut list = self
            .kube(
                "GET",
                &format!("{SITE_RECOVERY}/failoverrequests"),
                Value::Null,
            )
            .await;
        serde_json::from_value(list["items"].take()).unwrap()
    }
}

impl Answer {
    /// `name=value` of the cookie that was set.
    pub fn cookie(&self, name: &str) -> String {
        let mut lines = self
            .headers
            .get_all("set-cookie")
            .iter()
            .map(|line| line.to_str().unwrap());
        lines
            .find(|line| line.contains(name))
            .expect(&self.text)
            .split(';')
            .next()
            .unwrap()
            .into()
    }

    pub fn header(&self, name: &str) -> &str {
        self.headers[name].to_str().unwrap()
    }
}

pub struct Stream(Body);

impl Stream {
    /// The text of the next event; None at the end.
    pub async fn event(&mut self) -> Option<String> {
        let frame = self.0.frame().await?.unwrap();
        Some(String::from_utf8(frame.into_data().unwrap().into()).unwrap())
    }

    /// The next change of the board, which must come within five minutes.
    pub async fn board(&mut self) -> Value {
        for _ in 0..20 {
            if let Some(data) = self
                .event()
                .await
                .unwrap()
                .strip_prefix("event: board\ndata: ")
            {
                return serde_json::from_str(data).unwrap();
            }
        }
        panic!("the board does not change");
    }

    /// Whether it ends within five minutes.
    pub async fn ends(&mut self) -> bool {
        for _ in 0..20 {
            if self.event().await.is_none() {
                return true;
            }
        }
        false
    }
}
