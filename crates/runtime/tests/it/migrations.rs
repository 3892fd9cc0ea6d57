use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_apiserver::ApiServer;
use farshore_common::kind::{DEFINITION, Kind, kind};
use farshore_common::migrate::{self, Step};
use farshore_runtime::definitions::{Applied, Definitions};
use farshore_runtime::frame::{Controller, Frame};
use farshore_runtime::reconcile::Requeue;
use kube::{CustomResource, CustomResourceExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::support;

#[derive(CustomResource, Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "example.com",
    version = "v1",
    kind = "Thing",
    namespaced,
    status = "ThingStatus"
)]
struct ThingSpec {
    colour: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
struct ThingStatus {
    size: Option<String>,
}

const THING: Kind = kind("example.com/v1", "Thing", "things");
const CRD: &str = "things.example.com";

/// Two annotations become a field of the spec and one of the status.
const STEPS: &[Step] = &[Step {
    kind: "Thing",
    marks: &["\"annotations\""],
    apply: |thing| {
        for (part, field) in [("spec", "colour"), ("status", "size")] {
            let annotations = thing.pointer_mut("/metadata/annotations");
            if let Some(value) = annotations.and_then(|all| all.as_object_mut()?.remove(field)) {
                thing[part][field] = value;
            }
        }
    },
}];

fn definitions() -> Definitions {
    Definitions::new(vec![Thing::crd()])
}

/// Installs the CRD with a change.
async fn install(user: &Frame, change: impl FnOnce(&mut Value)) {
    let mut crd = json!(Thing::crd());
    change(&mut crd);
    user.home().json(DEFINITION, "").apply(&crd).await.unwrap();
    sleep(Duration::from_secs(1)).await;
}

fn without_colour(crd: &mut Value) {
    let schema = &mut crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    schema["properties"]["spec"]["properties"] = json!({"shape": {"type": "string"}});
}

fn user(server: &ApiServer) -> Frame {
    support::frame(&support::process(server, "user")).with_manager("user")
}

async fn create_old_thing(user: &Frame) {
    let metadata = json!({"name": "a", "annotations": {"colour": "red", "size": "XL"}});
    let old =
        json!({"apiVersion": THING.api_version, "kind": "Thing", "metadata": metadata, "spec": {}});
    user.home()
        .json(THING, "default")
        .create(&old)
        .await
        .unwrap();
}

#[derive(Clone)]
struct Operator {
    frame: Frame,
    reconciled: Arc<Mutex<Vec<Value>>>,
}

impl AsMut<Frame> for Operator {
    fn as_mut(&mut self) -> &mut Frame {
        &mut self.frame
    }
}

impl Operator {
    fn start(server: &ApiServer) -> Self {
        let operator = Self {
            frame: support::migrating_frame(&support::process(server, "pod"), STEPS),
            reconciled: Arc::default(),
        };
        let controller = Controller::new(&operator, |operator, thing: Thing| {
            let seen = json!([thing.spec.colour, thing.status.and_then(|it| it.size)]);
            operator.reconciled.lock().unwrap().push(seen);
            Box::pin(async { Ok(Requeue::Change) })
        });
        support::start(&operator.frame, vec![controller]);
        operator
    }
}

#[tokio::test(start_paused = true)]
async fn an_object_is_stored_in_the_current_format_before_it_is_reconciled_and_only_once() {
    let server = support::server();
    let user = user(&server);
    install(&user, |_| {}).await;
    create_old_thing(&user).await;
    for expected_writes in [3, 0] {
        let mark = server.request_log().mark();
        let operator = Operator::start(&server);
        sleep(Duration::from_secs(10)).await;
        let mut reconciled = operator.reconciled.lock().unwrap().clone();
        reconciled.dedup();
        assert_eq!(reconciled, [json!(["red", "XL"])]);
        let requests = server.request_log().since(mark);
        let writes = requests.iter().filter(|it| it.manager == migrate::MANAGER);
        assert_eq!(writes.count(), expected_writes);
    }
    let stored = user
        .home()
        .json(THING, "default")
        .require("a")
        .await
        .unwrap();
    assert_eq!(
        (&stored["spec"]["colour"], &stored["status"]["size"]),
        (&json!("red"), &json!("XL"))
    );
    assert!(stored["metadata"]["annotations"]["size"].is_null());
}

#[tokio::test(start_paused = true)]
async fn a_crd_that_lacks_the_new_field_loses_no_value_and_readers_still_see_it() {
    let server = support::server();
    let user = user(&server);
    install(&user, without_colour).await;
    create_old_thing(&user).await;
    let operator = Operator::start(&server);
    sleep(Duration::from_secs(10)).await;
    assert!(operator.reconciled.lock().unwrap().is_empty());
    let stored = user
        .home()
        .json(THING, "default")
        .require("a")
        .await
        .unwrap();
    assert_eq!(stored["metadata"]["annotations"]["colour"], "red");
    let read = operator.frame.own::<Thing>("default").require("a").await;
    assert_eq!(read.unwrap().spec.colour.as_deref(), Some("red"));

    let applied = definitions().apply(&operator.frame.home()).await.unwrap();
    assert_eq!(applied.replaced, [CRD]);
    sleep(Duration::from_secs(60)).await;
    assert_eq!(operator.reconciled.lock().unwrap()[0], json!(["red", "XL"]));
}

#[tokio::test(start_paused = true)]
async fn a_restart_sends_no_crd_that_is_as_wanted() {
    let server = support::server();
    let user = user(&server);
    definitions().bootstrap(&user).await.unwrap();
    let mark = server.request_log().mark();
    assert_eq!(
        definitions().apply(&user.home()).await.unwrap(),
        Applied::default()
    );
    assert_eq!(support::verbs(&server, mark), ["get"]);
}

#[tokio::test(start_paused = true)]
async fn a_crd_of_olm_is_only_compared() {
    let server = support::server();
    let user = user(&server);
    install(&user, |crd| {
        without_colour(crd);
        crd["metadata"]["labels"] = json!({"olm.managed": "true"});
    })
    .await;
    let mark = server.request_log().mark();
    let expected = Applied {
        replaced: Vec::new(),
        outdated: vec![format!("CRD {CRD} lacks spec.colour")],
    };
    assert_eq!(definitions().apply(&user.home()).await.unwrap(), expected);
    assert_eq!(support::verbs(&server, mark), ["get"]);
}

#[tokio::test(start_paused = true)]
async fn a_crd_of_a_newer_format_is_refused_by_name_and_left_alone() {
    let server = support::server();
    let user = user(&server);
    install(&user, |crd| {
        crd["metadata"]["annotations"] = json!({migrate::ANNOTATION: "99"});
    })
    .await;
    let mark = server.request_log().mark();
    let refusal = definitions().bootstrap(&user).await.unwrap_err();
    assert!(
        refusal
            .to_string()
            .contains("CRD things.example.com has format 99"),
        "{refusal}"
    );
    let verbs = support::verbs(&server, mark);
    assert!(verbs.iter().all(|verb| verb == "get"), "{verbs:?}");
}
