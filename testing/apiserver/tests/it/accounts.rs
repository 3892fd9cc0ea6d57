//! What objects get from their account or from a default, and tokens that end with an object.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use farshore_apiserver::ApiServer;
use http::Method;
use serde_json::{Value, json};

use crate::support::server;
use crate::wire::{Answer, JSON, MAPS, ask};

const ACCOUNTS: &str = "/api/v1/namespaces/default/serviceaccounts";
const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const PODS: &str = "/api/v1/namespaces/default/pods";
const CLASSES: &str = "/apis/storage.k8s.io/v1/storageclasses";
const CLAIMS: &str = "/api/v1/namespaces/default/persistentvolumeclaims";

async fn post(server: &ApiServer, path: &str, body: Value) -> Answer {
    ask(Method::POST, path)
        .body(JSON, body.to_string())
        .send(server)
        .await
}

async fn made(server: &ApiServer, path: &str, body: Value) -> Value {
    let answer = post(server, path, body).await;
    assert_eq!(answer.code, 201, "{}", answer.body);
    answer.body
}

async fn get(server: &ApiServer, path: &str) -> Answer {
    ask(Method::GET, path).send(server).await
}

async fn delete(server: &ApiServer, path: &str) {
    let answer = ask(Method::DELETE, path).send(server).await;
    assert_eq!(answer.code, 200, "{}", answer.body);
}

/// Lets the background catch up.
async fn settle() {
    tokio::time::sleep(Duration::from_millis(1)).await;
}

/// The code of a request with this token.
async fn used(server: &ApiServer, token: &str) -> u16 {
    let bearer = format!("Bearer {token}");
    let request = ask(Method::GET, MAPS).header("authorization", &bearer);
    request.send(server).await.code
}

async fn reviewed(server: &ApiServer, token: &str) -> Value {
    let review = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": token}});
    let path = "/apis/authentication.k8s.io/v1/tokenreviews";
    made(server, path, review).await["status"].clone()
}

async fn token(server: &ApiServer, reference: Value) -> Answer {
    let request = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {"boundObjectRef": reference}});
    post(server, &format!("{ACCOUNTS}/robot/token"), request).await
}

fn named(kind: &str, name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}})
}

fn pod(name: &str, spec: Value) -> Value {
    let mut pod = named("Pod", name);
    pod["spec"] = spec;
    pod["spec"]["containers"] = json!([{"name": "c", "image": "i"}]);
    pod
}

async fn issued(server: &ApiServer, kind: &str, name: &str) -> String {
    let answer = token(
        server,
        json!({"apiVersion": "v1", "kind": kind, "name": name}),
    )
    .await;
    assert_eq!(answer.code, 201, "{}", answer.body);
    answer.body["status"]["token"].as_str().unwrap().to_owned()
}

#[tokio::test(start_paused = true)]
async fn a_token_ends_with_the_object_that_it_is_bound_to() {
    let server = server();
    made(&server, ACCOUNTS, named("ServiceAccount", "robot")).await;
    made(&server, "/api/v1/nodes", named("Node", "o")).await;
    for (kind, path, object) in [
        ("Secret", format!("{SECRETS}/o"), named("Secret", "o")),
        (
            "Pod",
            format!("{PODS}/o"),
            pod("o", json!({"serviceAccountName": "robot"})),
        ),
        ("Node", "/api/v1/nodes/o".to_owned(), named("Node", "o")),
    ] {
        let collection = path.trim_end_matches("/o");
        if kind != "Node" {
            made(&server, collection, object.clone()).await;
        }
        let bound = issued(&server, kind, "o").await;
        assert_eq!(used(&server, &bound).await, 200);
        let status = reviewed(&server, &bound).await;
        assert_eq!(status["authenticated"], true);
        let key = format!("authentication.kubernetes.io/{}-name", kind.to_lowercase());
        let told = &status["user"]["extra"][key];
        match kind {
            "Secret" => assert!(told.is_null(), "{status}"),
            _ => assert_eq!(told, &json!(["o"]), "{status}"),
        }

        delete(&server, &path).await;
        assert_eq!(used(&server, &bound).await, 401);
        let status = reviewed(&server, &bound).await;
        let void = json!({"user": {}, "error": "[invalid bearer token, service account token has been invalidated]"});
        assert_eq!(status, void);

        // Another of the same name is not the same.
        made(&server, collection, object).await;
        assert_eq!(used(&server, &bound).await, 401);
        assert!(
            reviewed(&server, &bound).await["error"]
                .as_str()
                .unwrap()
                .contains("UID")
        );
    }
}

/// What a client reads in a token.
fn claims(token: &str) -> Value {
    let part = token.split('.').nth(1).unwrap();
    serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(part).unwrap()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_token_says_whose_it_is_and_when_it_ends() {
    let told = async || {
        let server = server();
        let account = made(&server, ACCOUNTS, named("ServiceAccount", "robot")).await;
        let node = made(&server, "/api/v1/nodes", named("Node", "n")).await;
        let spec = json!({"serviceAccountName": "robot", "nodeName": "n"});
        let pod = made(&server, PODS, pod("p", spec)).await;
        let request = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {
            "expirationSeconds": 900, "boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": "p"},
        }});
        let path = format!("{ACCOUNTS}/robot/token");
        let status = made(&server, &path, request).await["status"].clone();
        let token = status["token"].as_str().unwrap().to_owned();
        let claims = claims(&token);
        let issued = claims["iat"].as_i64().unwrap();
        let uid = |object: &Value| object["metadata"]["uid"].clone();
        assert_eq!(
            claims,
            json!({
                "iss": "https://kubernetes.default.svc",
                "aud": ["https://kubernetes.default.svc"],
                "sub": "system:serviceaccount:default:robot",
                "iat": issued, "nbf": issued, "exp": issued + 900, "jti": claims["jti"],
                "kubernetes.io": {
                    "namespace": "default",
                    "serviceaccount": {"name": "robot", "uid": uid(&account)},
                    "pod": {"name": "p", "uid": uid(&pod)},
                    "node": {"name": "n", "uid": uid(&node)},
                },
            })
        );
        let end: jiff::Timestamp = status["expirationTimestamp"]
            .as_str()
            .unwrap()
            .parse()
            .unwrap();
        assert_eq!(end.as_second(), issued + 900);
        let extra = reviewed(&server, &token).await["user"]["extra"].clone();
        let id = format!("JTI={}", claims["jti"].as_str().unwrap());
        assert_eq!(extra["authentication.kubernetes.io/credential-id"][0], id);
        assert_eq!(extra["authentication.kubernetes.io/node-name"][0], "n");

        // Another's claims, and the same claims signed by nobody.
        let parts: Vec<&str> = token.split('.').collect();
        let mut other = claims.clone();
        other["exp"] = json!(issued + 9000);
        let other = BASE64_URL_SAFE_NO_PAD.encode(other.to_string());
        assert_eq!(used(&server, &token).await, 200);
        for forged in [
            format!("{}.{other}.{}", parts[0], parts[2]),
            format!("{}.{}.", parts[0], parts[1]),
        ] {
            assert_eq!(used(&server, &forged).await, 401);
        }
        tokio::time::advance(Duration::from_secs(900)).await;
        assert_eq!(used(&server, &token).await, 401);
        token
    };
    assert_eq!(told().await, told().await, "one seed, one token");
}

#[tokio::test(start_paused = true)]
async fn a_token_is_bound_to_nothing_that_is_not_there() {
    let server = server();
    made(&server, ACCOUNTS, named("ServiceAccount", "robot")).await;
    made(&server, SECRETS, named("Secret", "s")).await;
    made(&server, PODS, pod("p", json!({}))).await;
    for (reference, code, problem) in [
        (
            json!({"apiVersion": "v1", "kind": "Secret", "name": "zz"}),
            404,
            "secrets \"zz\" not found",
        ),
        (
            json!({"apiVersion": "v1", "kind": "Node", "name": "zz"}),
            404,
            "nodes \"zz\" not found",
        ),
        (
            json!({"apiVersion": "v1", "kind": "Secret", "name": "s", "uid": "123"}),
            409,
            "Operation cannot be fulfilled on Secret \"s\": the UID in the bound object reference (123) does not match the UID in record. The object might have been deleted and then recreated",
        ),
        (
            json!({"apiVersion": "v1", "kind": "Pod", "name": "p"}),
            400,
            "cannot bind token for serviceaccount \"robot\" to pod running with different serviceaccount name.",
        ),
        (
            json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "s"}),
            400,
            "cannot bind token to object of type /v1, Kind=ConfigMap",
        ),
        (
            json!({"apiVersion": "apps/v1", "kind": "Pod", "name": "p"}),
            400,
            "cannot bind token to object of type apps/v1, Kind=Pod",
        ),
    ] {
        let answer = token(&server, reference).await;
        assert_eq!(
            (answer.code, answer.body["message"].as_str()),
            (code, Some(problem))
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_names_no_pull_secrets_has_those_of_its_account() {
    let server = server();
    let mut account = named("ServiceAccount", "robot");
    account["imagePullSecrets"] = json!([{"name": "a"}, {"name": "b"}]);
    account["automountServiceAccountToken"] = json!(false);
    made(&server, ACCOUNTS, account).await;
    for (own, has) in [
        (Value::Null, json!([{"name": "a"}, {"name": "b"}])),
        (json!([]), json!([{"name": "a"}, {"name": "b"}])),
        (json!([{"name": "c"}]), json!([{"name": "c"}])),
    ] {
        let spec = json!({"serviceAccountName": "robot", "imagePullSecrets": own});
        let path = format!("{PODS}?dryRun=All");
        let pod = made(&server, &path, pod("p", spec)).await;
        assert_eq!(pod["spec"]["imagePullSecrets"], has);
    }
    let other = made(&server, PODS, pod("p", json!({}))).await;
    assert!(other["spec"].get("imagePullSecrets").is_none(), "{other}");
}

#[tokio::test(start_paused = true)]
async fn a_pod_mounts_a_token_unless_it_or_its_account_says_no() {
    let server = server();
    for (name, account) in [
        ("nil", Value::Null),
        ("yes", json!(true)),
        ("no", json!(false)),
    ] {
        let mut made_of = named("ServiceAccount", name);
        made_of["automountServiceAccountToken"] = account.clone();
        made(&server, ACCOUNTS, made_of).await;
        for own in [Value::Null, json!(true), json!(false)] {
            let spec = json!({"serviceAccountName": name, "automountServiceAccountToken": own});
            let path = format!("{PODS}?dryRun=All");
            let pod = made(&server, &path, pod("p", spec)).await;
            let mounts = pod["spec"]["containers"][0].get("volumeMounts").is_some();
            // The pod's own word counts.
            let wanted = own.as_bool().or(account.as_bool()).unwrap_or(true);
            assert_eq!(mounts, wanted, "account {account}, pod {own}");
        }
    }
}

fn token_secret(name: &str, account: &str) -> Value {
    let mut secret = named("Secret", name);
    secret["type"] = json!("kubernetes.io/service-account-token");
    secret["metadata"]["annotations"] = json!({"kubernetes.io/service-account.name": account});
    secret
}

#[tokio::test(start_paused = true)]
async fn a_secret_for_a_token_names_an_account_is_filled_and_ends_with_it() {
    let server = server();
    let account = made(&server, ACCOUNTS, named("ServiceAccount", "robot")).await;
    let mut nameless = token_secret("nameless", "");
    let required = "metadata.annotations[kubernetes.io/service-account.name]: Required value";
    for _ in 0..2 {
        let answer = post(&server, SECRETS, nameless.clone()).await;
        assert_eq!(answer.code, 422, "{}", answer.body);
        let said = answer.body["message"].as_str().unwrap();
        assert!(said.ends_with(required), "{said}");
        nameless["metadata"]
            .as_object_mut()
            .unwrap()
            .remove("annotations");
    }

    let held = async |name: &str| {
        made(&server, SECRETS, token_secret(name, "robot")).await;
        settle().await;
        let secret = get(&server, &format!("{SECRETS}/{name}")).await.body;
        let text = |field: &str| {
            let bytes = BASE64_STANDARD.decode(secret["data"][field].as_str().unwrap());
            String::from_utf8(bytes.unwrap()).unwrap()
        };
        assert_eq!(text("namespace"), "default");
        let uid = &secret["metadata"]["annotations"]["kubernetes.io/service-account.uid"];
        assert_eq!(uid, &account["metadata"]["uid"]);
        text("token")
    };
    let first = held("a").await;
    let second = held("b").await;
    assert_ne!(first, second);
    assert_eq!(
        claims(&first),
        json!({
            "iss": "kubernetes/serviceaccount",
            "sub": "system:serviceaccount:default:robot",
            "kubernetes.io/serviceaccount/namespace": "default",
            "kubernetes.io/serviceaccount/secret.name": "a",
            "kubernetes.io/serviceaccount/service-account.name": "robot",
            "kubernetes.io/serviceaccount/service-account.uid": account["metadata"]["uid"],
        })
    );
    let status = reviewed(&server, &first).await;
    assert_eq!(
        status["user"]["username"],
        "system:serviceaccount:default:robot"
    );
    assert_eq!(used(&server, &first).await, 200);

    delete(&server, &format!("{SECRETS}/a")).await;
    assert_eq!(used(&server, &first).await, 401);
    assert_eq!(used(&server, &second).await, 200);
    delete(&server, &format!("{ACCOUNTS}/robot")).await;
    assert_eq!(used(&server, &second).await, 401);
    settle().await;
    assert_eq!(get(&server, &format!("{SECRETS}/b")).await.code, 404);

    // Nor does one stay that names an account that is not there.
    made(&server, SECRETS, token_secret("c", "nobody")).await;
    settle().await;
    assert_eq!(get(&server, &format!("{SECRETS}/c")).await.code, 404);
}

#[tokio::test(start_paused = true)]
async fn a_claim_that_names_no_class_has_the_newest_default_from_its_creation_on() {
    let server = server();
    let class = |name: &str, default: &str| {
        let mut class = named("StorageClass", name);
        class["apiVersion"] = json!("storage.k8s.io/v1");
        class["provisioner"] = json!("example.com/disks");
        class["metadata"]["annotations"] =
            json!({"storageclass.kubernetes.io/is-default-class": default});
        class
    };
    let claim = async |spec: Value| {
        let mut claim = named("PersistentVolumeClaim", "c");
        claim["spec"] = spec;
        claim["spec"]["accessModes"] = json!(["ReadWriteOnce"]);
        claim["spec"]["resources"] = json!({"requests": {"storage": "1Gi"}});
        let path = format!("{CLAIMS}?dryRun=All");
        made(&server, &path, claim).await["spec"]["storageClassName"].clone()
    };
    assert_eq!(claim(json!({})).await, Value::Null);
    made(&server, CLASSES, class("other", "false")).await;
    assert_eq!(claim(json!({})).await, Value::Null);
    // Made at the same time: the first by name.
    made(&server, CLASSES, class("b", "true")).await;
    made(&server, CLASSES, class("a", "true")).await;
    assert_eq!(claim(json!({})).await, "a");
    assert_eq!(claim(json!({"storageClassName": null})).await, "a");
    assert_eq!(claim(json!({"storageClassName": ""})).await, "");
    assert_eq!(claim(json!({"storageClassName": "other"})).await, "other");
    tokio::time::advance(Duration::from_secs(60)).await;
    made(&server, CLASSES, class("z", "true")).await;
    assert_eq!(claim(json!({})).await, "z");
}
