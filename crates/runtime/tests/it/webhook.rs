use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use farshore_apiserver::{ApiServer, Hooks, Options};
use farshore_common::admission::{Asked, Change, Reason, Refusal, Verdict};
use farshore_runtime::webhook::{DEADLINE, READY, Webhooks};
use farshore_runtime::{Endpoint, Process};
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use k8s_openapi::api::admissionregistration::v1::ValidatingWebhookConfiguration;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};

use crate::support;

const PATH: &str = "/protectiongroups";
const HOST: &str = "hook.default.svc";

#[derive(
    Clone, Debug, kube::CustomResource, serde::Serialize, serde::Deserialize, schemars::JsonSchema,
)]
#[kube(
    group = "example.com",
    version = "v1alpha1",
    kind = "ProtectionGroup",
    namespaced
)]
#[serde(rename_all = "camelCase")]
struct GroupSpec {
    members: Vec<BTreeMap<String, String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    desired_state: Option<State>,
}

#[derive(Clone, Debug, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
enum State {
    Running,
    Stopped,
}

/// Refuses groups by their name, and tells what it was asked.
async fn judge(asked: Asked<ProtectionGroup>) -> Verdict {
    let (what, group) = match &asked.change {
        Change::Create { new } => ("create", new),
        Change::Update { new, .. } => ("update", new),
        Change::Delete { old } => ("delete", old),
    };
    let name = group.name_any();
    let refused = |reason, field: Option<&str>| {
        Some(Refusal {
            reason,
            message: format!("{name} is refused"),
            field: field.map(str::to_owned),
        })
    };
    let refusal = match name.as_str() {
        "invalid" => refused(Reason::Invalid, Some("spec.members")),
        "forbidden" => refused(Reason::Forbidden, None),
        "unread" => refused(Reason::Unavailable, None),
        "faulty" => panic!("the judge fell"),
        "slow" => std::future::pending().await,
        _ => None,
    };
    let dry = if asked.dry_run { ", dry" } else { "" };
    Verdict {
        refusal,
        warnings: vec![format!("{what} {name} by {}{dry}", asked.by.username)],
    }
}

fn webhooks() -> Webhooks {
    Webhooks::new().on(PATH, judge)
}

/// A new certificate for [`HOST`] in a directory, as a mounted Secret; its PEM.
fn renew(dir: &Path) -> String {
    let made = rcgen::generate_simple_self_signed([HOST.to_string()]).unwrap();
    std::fs::write(dir.join("tls.crt"), made.cert.pem()).unwrap();
    std::fs::write(dir.join("tls.key"), made.signing_key.serialize_pem()).unwrap();
    made.cert.pem()
}

/// Serves the webhooks of a process at a port of the system's choice.
async fn serve(process: &mut Process, dir: &Path) -> SocketAddr {
    let (tell, told) = tokio::sync::oneshot::channel();
    let tell = Mutex::new(Some(tell));
    process.webhooks = Endpoint::Network(Some(Arc::new(move |address| {
        let tell = tell.lock().unwrap().take().unwrap();
        tell.send(address).unwrap();
    })));
    let env = [
        ("WEBHOOK_CERT_DIR", dir.to_str().unwrap()),
        ("WEBHOOK_ADDRESS", "127.0.0.1:0"),
    ];
    process.env = env.map(|(k, v)| (k.into(), v.into())).into();
    let process = process.clone();
    tokio::spawn(async move { farshore_runtime::serve::webhooks(&process, webhooks()).await });
    told.await.unwrap()
}

/// An API server that asks a webhook about groups, over TLS.
struct Asking {
    _server: ApiServer,
    client: Client,
    process: Process,
    _dir: tempfile::TempDir,
}

impl Asking {
    async fn new(failure_policy: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let bundle = renew(dir.path());
        let hooks = Hooks::default();
        let server = ApiServer::new(Options {
            hooks: hooks.clone(),
            ..Options::default()
        });
        let mut process = support::process(&server, "pod");
        let address = serve(&mut process, dir.path()).await;
        hooks.address(HOST, &address.to_string());
        let client = process.client.clone();
        let crd = <ProtectionGroup as kube::CustomResourceExt>::crd();
        support::frame(&process)
            .beside(&crd)
            .create(&crd)
            .await
            .unwrap();
        let all: Api<ValidatingWebhookConfiguration> = Api::all(client.clone());
        let configuration = json!({"metadata": {"name": "groups"}, "webhooks": [{
            "name": "groups.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"],
            "timeoutSeconds": 15, "failurePolicy": failure_policy,
            "clientConfig": {"service": {"namespace": "default", "name": "hook", "path": PATH}, "caBundle": BASE64_STANDARD.encode(bundle)},
            "rules": [{"operations": ["CREATE", "UPDATE", "DELETE"], "apiGroups": ["example.com"], "apiVersions": ["v1alpha1"], "resources": ["protectiongroups"]}],
        }]});
        all.create(
            &PostParams::default(),
            &serde_json::from_value(configuration).unwrap(),
        )
        .await
        .unwrap();
        Self {
            _server: server,
            client,
            process,
            _dir: dir,
        }
    }

    fn groups(&self) -> Api<ProtectionGroup> {
        Api::default_namespaced(self.client.clone())
    }

    async fn create(&self, name: &str) -> kube::Result<ProtectionGroup> {
        let group = serde_json::from_value(group(name)).unwrap();
        self.groups().create(&PostParams::default(), &group).await
    }

    async fn refusal(&self, name: &str) -> kube::core::Status {
        match self.create(name).await.unwrap_err() {
            kube::Error::Api(status) => *status,
            other => panic!("{other}"),
        }
    }
}

impl Drop for Asking {
    fn drop(&mut self) {
        self.process.shutdown.cancel();
    }
}

fn group(name: &str) -> Value {
    json!({
        "apiVersion": "example.com/v1alpha1", "kind": "ProtectionGroup",
        "metadata": {"name": name, "namespace": "default"},
        "spec": {"members": [{"protectionRequestRef": "db"}]},
    })
}

const DENIED: &str = "admission webhook \"groups.example.com\" denied the request: ";

#[tokio::test]
async fn a_refusal_reaches_the_person_with_its_code_reason_sentence_and_field() {
    let asking = Asking::new("Fail").await;
    let refusal = asking.refusal("invalid").await;
    assert_eq!(refusal.message, format!("{DENIED}invalid is refused"));
    assert_eq!((refusal.code, refusal.reason.as_str()), (422, "Invalid"));
    let details = refusal.details.unwrap();
    assert_eq!(
        (details.kind.as_str(), details.causes.len()),
        ("ProtectionGroup", 1)
    );
    assert_eq!(details.causes[0].field, "spec.members");
    assert_eq!(details.causes[0].reason, "FieldValueInvalid");
    let refusal = asking.refusal("forbidden").await;
    assert_eq!((refusal.code, refusal.reason.as_str()), (403, "Forbidden"));
    assert!(refusal.details.unwrap().causes.is_empty());
    let refusal = asking.refusal("unread").await;
    assert_eq!(
        (refusal.code, refusal.reason.as_str()),
        (503, "ServiceUnavailable")
    );
    asking.create("good").await.unwrap();
}

#[tokio::test]
async fn warnings_arrive_and_tell_every_operation_its_user_and_a_dry_run() {
    let asking = Asking::new("Fail").await;
    let all = "/apis/example.com/v1alpha1/namespaces/default/protectiongroups";
    let warnings = async |method, uri: String, body: Value| {
        let request = Request::builder().method(method).uri(uri);
        let request = request.header("content-type", "application/json");
        let body = body.to_string().into_bytes().into();
        let answer = asking
            .client
            .send(request.body(body).unwrap())
            .await
            .unwrap();
        let warnings = answer.headers().get_all("warning").iter();
        warnings
            .map(|w| w.to_str().unwrap().to_owned())
            .collect::<Vec<_>>()
    };
    let by = "by kubernetes-admin";
    for (method, uri, body, expect) in [
        (
            Method::POST,
            format!("{all}?dryRun=All"),
            group("a"),
            format!("create a {by}, dry"),
        ),
        (
            Method::POST,
            all.to_string(),
            group("a"),
            format!("create a {by}"),
        ),
        (
            Method::POST,
            all.to_string(),
            group("invalid"),
            format!("create invalid {by}"),
        ),
        (
            Method::DELETE,
            format!("{all}/a"),
            json!({}),
            format!("delete a {by}"),
        ),
    ] {
        let told = warnings(method, uri, body).await;
        assert_eq!(told, [format!("299 - \"{expect}\"")]);
    }
}

#[tokio::test]
async fn an_update_brings_both_objects_and_a_deletion_the_stored_one() {
    let asking = Asking::new("Fail").await;
    asking.create("good").await.unwrap();
    let groups = asking.groups();
    let patch = json!({"spec": {"desiredState": "stopped"}});
    groups
        .patch("good", &PatchParams::default(), &Patch::Merge(&patch))
        .await
        .unwrap();
    groups
        .delete("good", &DeleteParams::default())
        .await
        .unwrap();
}

#[tokio::test]
async fn a_judge_that_fell_leaves_the_server_standing_and_the_failure_policy_in_charge() {
    let asking = Asking::new("Fail").await;
    let refusal = asking.refusal("faulty").await;
    assert_eq!(refusal.code, 500);
    let why = "the check behind /protectiongroups failed by a fault of its own";
    assert!(refusal.message.contains(why), "{}", refusal.message);
    asking.create("good").await.unwrap();

    let asking = Asking::new("Ignore").await;
    asking.create("faulty").await.unwrap();
    assert_eq!(asking.refusal("forbidden").await.code, 403);
}

/// The certificate that a new connection is shown.
async fn shown(address: SocketAddr, trusted: &str) -> Result<Vec<u8>, std::io::Error> {
    use rustls::pki_types::CertificateDer;
    use rustls::pki_types::pem::PemObject;
    let mut roots = rustls::RootCertStore::empty();
    roots
        .add(CertificateDer::from_pem_slice(trusted.as_bytes()).unwrap())
        .unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let stream = tokio::net::TcpStream::connect(address).await?;
    let stream = tokio_rustls::TlsConnector::from(Arc::new(config))
        .connect(HOST.try_into().unwrap(), stream)
        .await?;
    Ok(stream.get_ref().1.peer_certificates().unwrap()[0].to_vec())
}

#[tokio::test]
async fn a_renewed_certificate_is_served_at_the_next_connection_and_a_broken_one_never() {
    let dir = tempfile::tempdir().unwrap();
    let server = support::server();
    let mut process = support::process(&server, "pod");
    let address = serve(&mut process, dir.path()).await;
    // The Secret is not there yet: the process is, and answers as soon as it has one.
    let first = rcgen::generate_simple_self_signed([HOST.to_string()])
        .unwrap()
        .cert
        .pem();
    assert!(shown(address, &first).await.is_err());
    let first = renew(dir.path());
    let one = shown(address, &first).await.unwrap();
    let second = renew(dir.path());
    assert_ne!(first, second);
    let two = shown(address, &second).await.unwrap();
    assert_ne!(one, two);

    std::fs::write(dir.path().join("tls.key"), "no key").unwrap();
    assert_eq!(shown(address, &second).await.unwrap(), two);
    // A certificate without its key, as between the two writes of a renewal.
    let other = tempfile::tempdir().unwrap();
    renew(other.path());
    std::fs::copy(other.path().join("tls.key"), dir.path().join("tls.key")).unwrap();
    assert_eq!(shown(address, &second).await.unwrap(), two);
    std::fs::remove_file(dir.path().join("tls.crt")).unwrap();
    assert_eq!(shown(address, &second).await.unwrap(), two);
    let third = renew(dir.path());
    assert_ne!(shown(address, &third).await.unwrap(), two);
    process.shutdown.cancel();
}

async fn post(body: impl Into<bytes::Bytes>) -> (StatusCode, String) {
    let request = Request::post(PATH).body(Full::new(body.into())).unwrap();
    told(webhooks().answer(request).await).await
}

async fn told(response: Response<Full<bytes::Bytes>>) -> (StatusCode, String) {
    let code = response.status();
    let bytes = response.into_body().collect().await.unwrap().to_bytes();
    (code, String::from_utf8(bytes.to_vec()).unwrap())
}

fn review(change: Value) -> Value {
    let mut review = json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "request": {
        "uid": "u-1", "operation": "CREATE", "userInfo": {"username": "ada"},
        "kind": {"group": "example.com", "version": "v1alpha1", "kind": "ProtectionGroup"},
        "resource": {"group": "example.com", "version": "v1alpha1", "resource": "protectiongroups"},
        "object": null, "oldObject": null,
    }});
    for (field, value) in change.as_object().unwrap() {
        review["request"][field] = value.clone();
    }
    review
}

#[tokio::test]
async fn what_is_no_review_is_told_so_with_400() {
    let other = |version: &str| {
        let mut review = review(json!({"object": group("a")}));
        review["apiVersion"] = json!(version);
        review
    };
    for (body, expect) in [
        (json!("nothing"), "this is no AdmissionReview: "),
        (
            other("admission.k8s.io/v1beta1"),
            "only AdmissionReview of admission.k8s.io/v1 is understood",
        ),
        (
            json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview"}),
            "has no request",
        ),
        (review(json!({})), "lacks an object that Create has"),
        (
            review(json!({"operation": "UPDATE", "object": group("a")})),
            "lacks an object that Update has",
        ),
        (
            review(json!({"operation": "DELETE"})),
            "lacks an object that Delete has",
        ),
        (review(json!({"operation": "CONNECT"})), "CONNECT"),
    ] {
        let (code, said) = post(body.to_string()).await;
        assert_eq!(code, StatusCode::BAD_REQUEST, "{body}");
        assert!(said.contains(expect), "{said}");
    }
    let (code, said) = post(vec![b' '; 8 * 1024 * 1024 + 1]).await;
    assert_eq!(code, StatusCode::PAYLOAD_TOO_LARGE);
    assert!(said.contains("8388608 bytes"), "{said}");
}

#[tokio::test]
async fn an_object_that_cannot_be_read_is_refused_by_its_field_unless_only_its_metadata_changes() {
    let mut odd = group("a");
    odd["spec"]["desiredState"] = json!("asleep");
    let refused = async |change: Value| {
        let (code, said) = post(review(change).to_string()).await;
        assert_eq!(code, StatusCode::OK, "{said}");
        let review: Value = serde_json::from_str(&said).unwrap();
        review["response"].clone()
    };
    let response = refused(json!({"object": odd})).await;
    assert_eq!(
        (&response["uid"], &response["allowed"]),
        (&json!("u-1"), &json!(false))
    );
    let status = &response["status"];
    assert_eq!(
        (&status["code"], &status["reason"]),
        (&json!(422), &json!("Invalid"))
    );
    let message = status["message"].as_str().unwrap();
    assert!(
        message.starts_with("spec.desiredState cannot be read: unknown variant `asleep`"),
        "{message}"
    );
    assert_eq!(status["details"]["causes"][0]["field"], "spec.desiredState");

    let mut freed = odd.clone();
    odd["metadata"]["finalizers"] = json!(["example.com/group-cleanup"]);
    let update = json!({"operation": "UPDATE", "oldObject": odd, "object": freed});
    assert_eq!(refused(update).await["allowed"], true);
    freed["spec"]["desiredState"] = json!("running");
    let update = json!({"operation": "UPDATE", "oldObject": freed, "object": odd});
    assert_eq!(refused(update).await["allowed"], false);
}

#[tokio::test(start_paused = true)]
async fn a_judge_without_a_verdict_in_time_is_no_answer() {
    let begun = tokio::time::Instant::now();
    let (code, said) = post(review(json!({"object": group("slow")})).to_string()).await;
    assert_eq!(begun.elapsed(), DEADLINE);
    assert_eq!(code, StatusCode::SERVICE_UNAVAILABLE);
    let status: Value = serde_json::from_str(&said).unwrap();
    assert_eq!(
        (&status["kind"], &status["reason"]),
        (&json!("Status"), &json!("ServiceUnavailable"))
    );
    assert!(
        status["message"]
            .as_str()
            .unwrap()
            .contains("no verdict within 14 s"),
        "{said}"
    );
}

#[tokio::test]
async fn readiness_is_told_and_other_paths_name_what_there_is() {
    let get = async |path: &str| {
        let request = Request::get(path)
            .body(Full::<bytes::Bytes>::default())
            .unwrap();
        told(webhooks().answer(request).await).await
    };
    assert_eq!(get(READY).await, (StatusCode::OK, "ok".into()));
    let (code, said) = get("/pods").await;
    assert_eq!(code, StatusCode::NOT_FOUND);
    assert!(said.contains(PATH), "{said}");
    assert_eq!(get(PATH).await.0, StatusCode::METHOD_NOT_ALLOWED);
}

#[tokio::test]
async fn without_a_certificate_directory_nothing_is_served_and_a_bad_address_is_told() {
    let server = support::server();
    let mut process = support::process(&server, "pod");
    process.shutdown.cancel();
    assert_eq!(
        farshore_runtime::serve::webhooks(&process, webhooks()).await,
        Ok(())
    );
    process.env = [("WEBHOOK_CERT_DIR", "certs"), ("WEBHOOK_ADDRESS", "here")]
        .map(|(k, v)| (k.into(), v.into()))
        .into();
    let error = farshore_runtime::serve::webhooks(&process, webhooks())
        .await
        .unwrap_err();
    assert!(
        error
            .to_string()
            .contains("WEBHOOK_ADDRESS=here: set it to"),
        "{error}"
    );
}
