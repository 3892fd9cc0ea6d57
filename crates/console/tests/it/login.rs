//! The code flow, against a provider that insists on what RFC 6749 and RFC 7636 ask of a client.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use farshore_apiserver::ApiServer;
use farshore_runtime::{Clock, Connector};
use http::{Request, Response};
use http_body_util::BodyExt;
use kube::Client;
use kube::client::Body;
use serde_json::{Value, json};

use crate::support::*;

const CALLBACK: &str = "https://console.test/auth/callback";

/// In place of a challenge: the provider answers no more.
const LOST: &str = "lost";

/// In place of a challenge: the hub does not know the provider's tokens.
const UNTRUSTED: &str = "untrusted";

/// The challenge of the login under way, and the grants that were redeemed.
type Memory = Arc<Mutex<(String, Vec<String>)>>;

fn form(text: &[u8]) -> BTreeMap<String, String> {
    form_urlencoded::parse(text).into_owned().collect()
}

async fn provider(hub: ApiServer, memory: Memory, url: String, request: Request<Body>) -> Value {
    if memory.lock().unwrap().0 == LOST {
        std::future::pending::<()>().await;
    }
    let (head, body) = request.into_parts();
    if [
        format!("{HUB}/.well-known/oauth-authorization-server"),
        "https://id.test/realm/.well-known/openid-configuration".into(),
    ]
    .contains(&format!("{url}{}", head.uri))
    {
        return json!({"authorization_endpoint": "https://id.test/authorize", "token_endpoint": "https://id.test/token"});
    }
    let (said, mut memory) = (
        form(&body.collect().await.unwrap().to_bytes()),
        memory.lock().unwrap(),
    );
    assert_eq!(
        head.headers["authorization"],
        format!("Basic {}", BASE64_STANDARD.encode("console:s%26cret"))
    );
    let valid = match &*said["grant_type"] {
        "refresh_token" => said["refresh_token"] == format!("refresh-{}", memory.1.len()),
        _ => {
            said["code"] == "granted"
                && said["redirect_uri"] == CALLBACK
                && BASE64_URL_SAFE_NO_PAD.encode(digest(&SHA256, said["code_verifier"].as_bytes()))
                    == memory.0
        }
    };
    if !valid {
        return json!({"error": "invalid_grant"});
    }
    memory.1.push(said["grant_type"].clone());
    let id_token = match &*memory.0 {
        UNTRUSTED => format!("unknown-{}", memory.1.len()),
        _ => hub.issue_token("by-oidc", &[]),
    };
    json!({
        "id_token": id_token, "access_token": hub.issue_token("by-openshift", &[]),
        "refresh_token": format!("refresh-{}", memory.1.len()), "expires_in": 300,
    })
}

async fn setting(mode: &str) -> (Setting, Memory) {
    let memory = Memory::default();
    let env = [
        ("LOGIN", mode),
        ("LOGIN_ISSUER", "https://id.test/realm/"),
        ("LOGIN_CLIENT_ID", "console"),
        ("LOGIN_CLIENT_SECRET", "s&cret"),
        ("CONSOLE_URL", "https://console.test"),
    ];
    let shared = memory.clone();
    let setting = Setting::with(&env, move |hub, url| {
        let (hub, memory, url) = (hub.clone(), shared.clone(), url.to_owned());
        let service = tower::service_fn(move |request| {
            let said = provider(hub.clone(), memory.clone(), url.clone(), request);
            async move {
                let said = said.await;
                let status = if said["error"].is_null() { 200 } else { 400 };
                Ok::<_, Infallible>(
                    Response::builder()
                        .status(status)
                        .body(Body::from(said.to_string().into_bytes()))
                        .unwrap(),
                )
            }
        });
        Some(Client::new(service, "default"))
    });
    (setting.await, memory)
}

/// Goes to the provider; returns the browser, and what it has been sent there with.
async fn begin(setting: &Setting, memory: &Memory) -> (Who, BTreeMap<String, String>) {
    let answer = setting.get(&Who::default(), "/auth/login").await;
    let asked = form(
        answer
            .header("location")
            .strip_prefix("https://id.test/authorize?")
            .unwrap()
            .as_bytes(),
    );
    memory
        .lock()
        .unwrap()
        .0
        .clone_from(&asked["code_challenge"]);
    (
        Who::default().with("cookie", &answer.cookie("login")),
        asked,
    )
}

async fn enter(setting: &Setting, memory: &Memory) -> (Who, String) {
    let (browser, asked) = begin(setting, memory).await;
    let back = setting
        .get(
            &browser,
            &format!("/auth/callback?code=granted&state={}", asked["state"]),
        )
        .await;
    assert_eq!(back.header("location"), "/");
    (
        browser.with("cookie", &back.cookie("session")),
        asked["scope"].clone(),
    )
}

#[tokio::test(start_paused = true)]
async fn the_hub_gets_the_id_token_of_oidc_and_the_access_token_of_openshift() {
    for (mode, user, scope) in [
        ("oidc", "by-oidc", "openid email profile"),
        ("openshift", "by-openshift", "user:full"),
    ] {
        let (setting, memory) = setting(mode).await;
        let (browser, asked) = enter(&setting, &memory).await;
        assert_eq!(asked, scope);
        assert_eq!(
            setting.get(&browser, "/api/v1/session").await.json["user"],
            user
        );
    }
}

#[tokio::test(start_paused = true)]
async fn an_answer_that_this_browser_did_not_ask_for_logs_nobody_in() {
    let (setting, memory) = setting("oidc").await;
    let (earlier, of_earlier) = begin(&setting, &memory).await;
    let (browser, asked) = begin(&setting, &memory).await;
    for (who, query) in [
        (
            &Who::default(),
            format!("code=granted&state={}", asked["state"]),
        ),
        (&earlier, format!("code=granted&state={}", asked["state"])),
        (&browser, "code=granted".into()),
        (
            &browser,
            format!("error=access_denied&state={}", asked["state"]),
        ),
        // A stolen code, without the verifier that belongs to it.
        (
            &earlier,
            format!("code=granted&state={}", of_earlier["state"]),
        ),
    ] {
        let answer = setting.get(who, &format!("/auth/callback?{query}")).await;
        assert!(
            answer.header("location").starts_with("/?login=")
                && !answer.headers.contains_key("set-cookie"),
            "{query}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_token_is_renewed_once_before_it_ends_however_many_ask() {
    let (setting, memory) = setting("oidc").await;
    let (browser, _) = enter(&setting, &memory).await;
    for _ in 0..2 {
        tokio::time::advance(Duration::from_secs(240)).await;
        let answers =
            futures::future::join_all([0; 3].map(|_| setting.get(&browser, "/api/v1/session")))
                .await;
        assert!(
            answers
                .iter()
                .all(|answer| answer.json["user"] == "by-oidc")
        );
    }
    assert_eq!(
        memory.lock().unwrap().1,
        ["authorization_code", "refresh_token", "refresh_token"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_token_that_the_hub_rejects_is_renewed_once_and_a_change_is_not_repeated() {
    for path in ["/api/v1/session", "/api/v1/board", FAILOVER] {
        let (setting, memory) = setting("oidc").await;
        let (browser, _) = enter(&setting, &memory).await;
        let session = async || setting.get(&browser, "/api/v1/session").await.json;
        let csrf = session().await["csrfToken"].take();
        let renewals = || memory.lock().unwrap().1.len() - 1;

        // One renewal is due, and one follows the rejection of its token. That does not help, so no more follow.
        memory.lock().unwrap().0 = UNTRUSTED.into();
        tokio::time::advance(Duration::from_secs(240)).await;
        for _ in 0..3 {
            assert_eq!(session().await["user"], Value::Null);
        }
        assert_eq!(renewals(), 2);

        memory.lock().unwrap().0.clear();
        tokio::time::advance(Duration::from_secs(60)).await;
        if path == FAILOVER {
            let writer = browser.with("x-csrf-token", csrf.as_str().unwrap());
            let answer = setting.ask(&writer, "POST", path, planned()).await;
            assert!(
                answer.code == 401 && answer.text.contains("Repeat"),
                "{}",
                answer.text
            );
        } else {
            assert_eq!(setting.get(&browser, path).await.code, 200);
        }
        assert_eq!(renewals(), 3, "{path}");
        assert_eq!(session().await["user"], "by-oidc");
    }
}

#[tokio::test(start_paused = true)]
async fn a_provider_that_is_lost_holds_up_nobody_whose_token_is_still_good() {
    let (setting, memory) = setting("oidc").await;
    let (browser, _) = enter(&setting, &memory).await;
    memory.lock().unwrap().0 = LOST.into();
    tokio::time::advance(Duration::from_secs(240)).await;
    for _ in 0..2 {
        let answer = tokio::time::timeout(
            Duration::from_hours(1),
            setting.get(&browser, "/api/v1/session"),
        )
        .await;
        assert_eq!(answer.unwrap().json["user"], "by-oidc");
    }
}

#[test]
fn a_setting_that_cannot_work_is_named_at_the_start() {
    for (name, value) in [
        ("LOGIN", "ldap"),
        ("LOGIN", "oidc"),
        ("LOGIN", "openshift"),
        ("CONSOLE_URL", "https://a/b"),
        ("CONSOLE_NAMESPACES", "a/b"),
        ("REPORT_KEY", "TOPSECRET"),
    ] {
        let env = [(name.into(), value.into())].into();
        let why = farshore_console::router(&env, Connector::network(), Clock::system())
            .err()
            .unwrap()
            .to_string();
        assert!(why.contains(name) && !why.contains("TOPSECRET"), "{why}");
    }
}
