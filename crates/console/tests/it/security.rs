//! The items of the OWASP Top 10 that apply. XSS in the pages themselves is tested in a browser.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use crate::support::*;

#[tokio::test(start_paused = true)]
async fn no_route_of_the_api_answers_a_stranger_and_none_lets_a_viewer_write() {
    let setting = Setting::new().await;
    let viewer = setting.user("vera", "farshore-console-viewer").await;
    let bodies = [
        planned(),
        json!({}),
        json!({"vmNamespace": "shop", "vmName": "new", "sourceCluster": "east", "syncMode": "Online"}),
        json!({"name": "new", "members": [{"request": "db01", "startOrder": 0, "startDelaySeconds": 0}], "rpoTargetSeconds": 0}),
        json!({"generation": 1, "members": [{"request": "db01", "startOrder": 3, "startDelaySeconds": 0}], "rpoTargetSeconds": 0}),
        json!({"namespaceMapping": {}}),
    ];
    let (mark, mut refused) = (setting.server.request_log().mark(), 0);
    for (path, methods) in farshore_console::openapi()["paths"]
        .as_object()
        .unwrap()
        .iter()
        .filter(|(path, _)| *path != "/session")
    {
        let names = [
            ("{zone}", "metro"),
            ("{group}", "shop"),
            ("{namespace}", "dr-metro"),
            ("{name}", "db01"),
            ("{kind}", "testfailovers"),
            ("{cluster}", "east"),
        ];
        let path = names
            .iter()
            .fold(format!("/api/v1{path}"), |path, (key, name)| {
                path.replace(key, name)
            });
        for method in methods
            .as_object()
            .unwrap()
            .keys()
            .map(|method| method.to_uppercase())
        {
            for stranger in [
                Who::default(),
                Who::default().with("authorization", "Bearer guessed"),
                Who::default().with("authorization", "Bearer "),
            ] {
                assert_eq!(
                    setting.ask(&stranger, &method, &path, planned()).await.code,
                    401,
                    "{method} {path}"
                );
            }
            for body in bodies.iter().filter(|_| method != "GET") {
                tokio::time::advance(Duration::from_secs(1)).await;
                refused += usize::from(
                    setting
                        .ask(&viewer, &method, &path, body.clone())
                        .await
                        .code
                        == 403,
                );
            }
        }
    }
    assert!(refused >= 8, "only {refused} reached the hub's RBAC");
    assert!(
        setting
            .server
            .request_log()
            .since(mark)
            .iter()
            .all(|request| !request.changed || request.resource.starts_with("selfsubject"))
    );
}

#[tokio::test(start_paused = true)]
async fn every_request_to_the_hub_is_made_as_the_user() {
    let setting = Setting::new().await;
    let olga = setting.user("olga", "farshore-console-operator").await;
    let mark = setting.server.request_log().mark();
    setting.stream(&olga).await.board().await;
    assert_eq!(
        setting.ask(&olga, "POST", FAILOVER, planned()).await.code,
        201
    );
    let requests = setting.server.request_log().since(mark);
    assert!(requests.len() > 20 && requests.iter().all(|request| request.user == "olga"));
    // The role is enough for everything but what holds credentials.
    assert!(
        requests
            .iter()
            .all(|request| request.code != 403 || request.resource == "clusters")
    );
}

#[test]
fn the_chart_gives_the_back_end_no_right_and_no_token() {
    let openshift =
        json!({"openshift": {"appsDomain": "apps.example"}, "login": {"clientSecret": "s"}});
    let oidc = json!({"ingress": {"host": "dr.example", "tlsSecret": "tls"}, "login": {"issuer": "https://id.example"}});
    for (values, entrance) in [
        (json!({}), None),
        (openshift, Some("Route")),
        (oidc, Some("Ingress")),
    ] {
        let objects = chart(values);
        let of = |kind: &str| objects.iter().find(|object| object["kind"] == kind);
        assert!(of("RoleBinding").or(of("ClusterRoleBinding")).is_none());
        assert_eq!(
            of("Deployment").unwrap()["spec"]["template"]["spec"]["automountServiceAccountToken"],
            false
        );
        assert_eq!(
            of("Route")
                .or(of("Ingress"))
                .and_then(|object| object["kind"].as_str()),
            entrance
        );
        let roles = json!(Vec::from_iter(
            objects.iter().map(|object| &object["rules"])
        ))
        .to_string();
        assert!(
            ["secrets", "\"clusters\"", "*", "delete", "impersonate"]
                .iter()
                .all(|word| !roles.contains(word)),
            "{roles}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_cookie_alone_changes_nothing() {
    let setting = Setting::new().await;
    let (browser, _) = setting
        .log_in(&Who::default(), &setting.server.admin_token())
        .await;
    let (other, _) = setting
        .log_in(&Who::default(), &setting.server.admin_token())
        .await;
    let others_token = &other.0.last().unwrap().1;
    for (forged, code) in [
        (Who(browser.0[..1].to_vec()), 403),
        (browser.with("x-csrf-token", others_token), 403),
        (browser.with("sec-fetch-site", "cross-site"), 403),
        (browser.with("sec-fetch-site", "same-site"), 403),
        (browser.with("content-type", "text/plain"), 415),
    ] {
        assert_eq!(
            setting.ask(&forged, "POST", FAILOVER, planned()).await.code,
            code,
            "{:?}",
            forged.0
        );
    }
    assert!(setting.failovers().await.is_empty());
    assert_eq!(
        setting
            .ask(
                &browser.with("sec-fetch-site", "same-origin"),
                "POST",
                FAILOVER,
                planned()
            )
            .await
            .code,
        201
    );
}

#[tokio::test(start_paused = true)]
async fn another_site_cannot_log_a_browser_in_as_somebody_else() {
    let setting = Setting::new().await;
    let token = json!({"token": setting.server.issue_token("mallory", &[])});
    for form in [
        Who::default().with("sec-fetch-site", "cross-site"),
        Who::default().with("content-type", "text/plain"),
    ] {
        assert!(
            !setting
                .ask(&form, "POST", "/api/v1/session", token.clone())
                .await
                .headers
                .contains_key("set-cookie")
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_that_was_planted_before_the_login_is_worth_nothing_after_it() {
    let setting = Setting::new().await;
    let (mallory, _) = setting
        .log_in(&Who::default(), &setting.server.issue_token("mallory", &[]))
        .await;
    for planted in [
        mallory,
        Who::default().with("cookie", "__Host-farshore-session=chosen"),
    ] {
        let (victim, _) = setting
            .log_in(&planted, &setting.server.admin_token())
            .await;
        assert_eq!(setting.get(&victim, "/api/v1/zones").await.code, 200);
        assert_eq!(setting.get(&planted, "/api/v1/zones").await.code, 401);
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_ends_with_its_stream_at_the_logout_and_after_twelve_hours() {
    let setting = Setting::new().await;
    let (browser, _) = setting
        .log_in(&Who::default(), &setting.server.admin_token())
        .await;
    let (forgotten, _) = setting
        .log_in(&Who::default(), &setting.server.admin_token())
        .await;
    let mut stream = setting.stream(&browser).await;
    stream.board().await;
    setting
        .ask(&browser, "DELETE", "/api/v1/session", Value::Null)
        .await;
    assert_eq!(stream.event().await, None);
    assert_eq!(setting.get(&browser, "/api/v1/zones").await.code, 401);
    assert_eq!(setting.get(&forgotten, "/api/v1/zones").await.code, 200);
    tokio::time::advance(Duration::from_hours(12)).await;
    assert_eq!(setting.get(&forgotten, "/api/v1/zones").await.code, 401);
}

#[tokio::test(start_paused = true)]
async fn the_browser_gets_a_guarded_cookie_and_never_the_token() {
    let setting = Setting::new().await;
    let (_, answer) = setting
        .log_in(&Who::default(), &setting.server.admin_token())
        .await;
    let cookie = answer.header("set-cookie");
    assert!(
        cookie.starts_with("__Host-")
            && cookie.ends_with("; Path=/; HttpOnly; SameSite=Lax; Secure"),
        "{cookie}"
    );
    assert!(!format!("{cookie}{}", answer.text).contains(&setting.server.admin_token()));
    for path in ["/", "/api/v1/zones", "/api/v1/nothing", "/healthz"] {
        let answer = setting.get(&Who::default(), path).await;
        let policy = answer.header("content-security-policy");
        assert!(
            policy.contains("default-src 'none'")
                && policy.contains("frame-ancestors 'none'")
                && !policy.contains("unsafe")
        );
        assert_eq!(
            [
                answer.header("x-content-type-options"),
                answer.header("cache-control")
            ],
            ["nosniff", "no-store"]
        );
    }
}

#[tokio::test(start_paused = true)]
async fn no_path_leads_to_a_file_or_to_another_resource_of_the_hub() {
    let setting = Setting::new().await;
    let root = setting.user("root", "cluster-admin").await;
    for path in [
        "/assets/../../../package.json",
        "/assets/..%2f..%2f..%2fpackage.json",
        "/assets//etc/passwd",
        "/assets/%2e%2e/index.html",
    ] {
        assert_eq!(setting.get(&root, path).await.code, 404, "{path}");
    }
    let mark = setting.server.request_log().mark();
    for name in [
        "..",
        "..%2F..%2F..%2F..%2F..%2Fapi%2Fv1%2Fsecrets",
        "a%3Fwatch=1",
        "a%2Fstatus",
        "%00",
    ] {
        for path in [
            format!("/api/v1/operations/failoverrequests/dr-metro/{name}"),
            format!("/api/v1/zones/{name}/groups"),
        ] {
            assert_eq!(setting.get(&root, &path).await.code, 400, "{path}");
        }
    }
    let moves = json!({"action": "Failover", "targetCluster": "west", "applications": ["a/../../../../../api/v1/secrets"]});
    assert_eq!(
        setting
            .ask(&root, "POST", "/api/v1/ramen/actions", moves)
            .await
            .code,
        400
    );
    assert!(
        setting
            .server
            .request_log()
            .since(mark)
            .iter()
            .all(|request| request.resource == "selfsubjectreviews")
    );
}

#[tokio::test(start_paused = true)]
async fn a_kubeconfig_is_opened_only_in_the_version_that_the_zone_controller_has_validated() {
    const VMS: &str = "/api/v1/zones/metro/clusters/east/vms";
    const SECRETS: &str = "/api/v1/namespaces/dr-metro/secrets";
    let setting = Setting::new().await;
    let (root, viewer) = (
        setting.user("root", "cluster-admin").await,
        setting.user("vera", "farshore-console-viewer").await,
    );
    let data = |server: &str, user: Value| json!({"kubeconfig": BASE64_STANDARD.encode(farshore_runtime::frame::kubeconfig(&json!({"server": server}), &user))});
    let validate = async |secret: Value| {
        let used = json!([{"cluster": "east", "secretResourceVersion": secret["metadata"]["resourceVersion"]}]);
        let status = json!({"observedGeneration": 1, "credentials": used, "conditions": [condition("ClustersValidated", "True")]});
        setting
            .kube(
                "PATCH",
                &format!("{SITE_RECOVERY}/protectionzones/metro/status"),
                json!({"status": status}),
            )
            .await;
    };
    let dialled = || {
        Vec::from_iter(
            setting
                .dialled
                .lock()
                .unwrap()
                .drain(..)
                .filter(|url| url != HUB),
        )
    };
    let secret = setting.put(SECRETS, json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "east"}, "data": data("https://east.test", json!({}))})).await;
    assert_eq!(setting.get(&root, VMS).await.code, 409);
    validate(secret).await;
    assert_eq!(
        (setting.get(&viewer, VMS).await.code, dialled().len()),
        (403, 0)
    );
    setting.get(&root, VMS).await;
    assert_eq!(dialled(), ["https://east.test"]);

    let replace = async |data| {
        setting
            .kube("PATCH", &format!("{SECRETS}/east"), json!({"data": data}))
            .await
    };
    replace(data("https://elsewhere.test", json!({}))).await;
    assert_eq!(setting.get(&root, VMS).await.code, 409);
    // Even a forged status runs no program and reads no file.
    for user in [
        json!({"exec": {"command": "id"}}),
        json!({"tokenFile": "/etc/passwd"}),
    ] {
        validate(replace(data("https://east.test", user)).await).await;
        assert_eq!(setting.get(&root, VMS).await.code, 503);
    }
    assert!(dialled().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_report_escapes_what_users_wrote_and_leaves_out_what_hooks_hold() {
    const EVIL: &str = "<script>alert(1)</script>";
    let setting = Setting::new().await;
    let hook = json!({"name": "h", "namespace": "n", "jobTemplate": {"spec": {"template": {"spec": {"containers": [{"name": "c", "args": ["TOPSECRET"]}]}}}}});
    let spec = json!({"protectionGroupRef": {"name": "shop"}, "targetCluster": "west", "failoverType": "planned", "reason": EVIL, "hooks": {"preFailover": [hook]}});
    let status = json!({"state": "Failed", "message": EVIL, "accepted": spec, "vmStatuses": [{"vmName": EVIL, "vmNamespace": "shop", "phase": "Failed"}]});
    setting.of_zone("FailoverRequest", "f", spec, status).await;
    let viewer = setting.user("vera", "farshore-console-viewer").await;
    let page = setting
        .get(
            &viewer,
            "/api/v1/operations/failoverrequests/dr-metro/f/report.html",
        )
        .await;
    assert_eq!(
        (
            page.text.matches("&lt;script&gt;").count(),
            page.text.matches("<script").count()
        ),
        (3, 0)
    );
    let report = setting
        .get(
            &viewer,
            "/api/v1/operations/failoverrequests/dr-metro/f/report",
        )
        .await;
    assert!(report.code == 200 && !report.text.contains("TOPSECRET"));
}

#[tokio::test(start_paused = true)]
async fn a_user_who_floods_is_slowed_and_nobody_else() {
    let setting = Setting::new().await;
    let (script, person) = (
        setting.user("script", "farshore-console-operator").await,
        setting.user("olga", "farshore-console-operator").await,
    );
    let test = async |who| {
        setting
            .ask(
                who,
                "POST",
                "/api/v1/zones/metro/groups/shop/test-failover",
                json!({}),
            )
            .await
            .code
    };
    for _ in 0..30 {
        assert_eq!(test(&script).await, 201);
    }
    assert_eq!([test(&script).await, test(&person).await], [429, 201]);
    tokio::time::advance(Duration::from_secs(1)).await;
    assert_eq!([test(&script).await, test(&script).await], [201, 429]);
    let huge =
        json!({"targetCluster": "west", "failoverType": "planned", "reason": "x".repeat(300_000)});
    assert_eq!(setting.ask(&person, "POST", FAILOVER, huge).await.code, 413);
}

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl std::io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn each_attempt_is_in_the_audit_log_and_each_operation_has_an_event() {
    let log = Log::default();
    let writer = log.clone();
    // For all threads: whether a line is wanted is remembered for the whole process.
    tracing_subscriber::fmt()
        .with_env_filter("audit=info")
        .with_ansi(false)
        .with_writer(move || writer.clone())
        .init();
    let setting = Setting::new().await;
    let (done, refused) = (
        setting.user("audited", "farshore-console-operator").await,
        setting
            .user("audited-viewer", "farshore-console-viewer")
            .await,
    );
    let mut stream = setting.stream(&done).await;
    setting.ask(&refused, "POST", FAILOVER, planned()).await;
    setting.ask(&done, "POST", FAILOVER, planned()).await;
    let event = loop {
        if let Some(event) = stream.board().await["put"]["events"].get(0) {
            break event.clone();
        }
    };
    assert_eq!(event["message"], "Fail a group over: requested by audited.");
    let plan = json!({"yaml": "password: [hunter2"});
    setting
        .ask(&done, "POST", "/api/v1/plans/dr-metro/shop", plan)
        .await;
    let log = String::from_utf8(log.0.lock().unwrap().clone()).unwrap();
    for (user, outcome) in [("audited", "done"), ("audited-viewer", "refused")] {
        assert!(
            log.contains(&format!(
                r#"user="{user}" action="Fail a group over" path="{FAILOVER}" outcome="{outcome}""#
            )),
            "{log}"
        );
    }
    assert!(
        log.contains(r#"object="failoverrequests/dr-metro/shop-to-west-"#)
            && log.contains("targetCluster")
    );
    assert!(log.contains("Create a recovery plan") && !log.contains("hunter2"));
    assert!(!log.contains(done.0[0].1.trim_start_matches("Bearer ")));
}
