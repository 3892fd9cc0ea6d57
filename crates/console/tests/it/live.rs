//! Watches and the stream of events.

use std::time::Duration;

use serde_json::{Value, json};

use crate::support::*;

const VIEWER: &str = "farshore-console-viewer";

fn causes(board: &Value) -> Vec<&str> {
    board["gaps"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|gap| gap["cause"].as_str().unwrap())
        .collect()
}

#[tokio::test(start_paused = true)]
async fn a_quiet_world_sends_only_signs_of_life_and_a_change_only_its_row() {
    let setting = Setting::new().await;
    setting.vm("web01", "web01").await;
    let mut stream = setting.stream(&setting.user("vera", VIEWER).await).await;
    let first = stream.board().await;
    assert_eq!(
        (
            &first["whole"],
            first["put"]["vms"].as_array().unwrap().len()
        ),
        (&json!(true), 2)
    );
    for _ in 0..20 {
        assert_eq!(stream.event().await.unwrap(), "event: alive\ndata: {}\n\n");
    }
    let web01 = format!("{SITE_RECOVERY}/protectionrequests/web01");
    setting
        .kube(
            "PATCH",
            &format!("{web01}/status"),
            json!({"status": {"syncPercent": 40}}),
        )
        .await;
    let put = &stream.board().await["put"];
    assert_eq!(
        (
            put.as_object().unwrap().len(),
            put["vms"].as_array().unwrap().len(),
            &put["vms"][0]["syncPercent"]
        ),
        (1, 1, &json!(40))
    );
    setting.kube("DELETE", &web01, Value::Null).await;
    let gone = ["protectionrequests/dr-metro/web01"];
    assert_eq!(
        stream.board().await["removed"],
        json!({"vms": gone, "offers": gone})
    );
}

#[tokio::test(start_paused = true)]
async fn the_pages_of_one_token_share_their_watches_and_these_end_after_the_last() {
    let setting = Setting::new().await;
    let vera = setting.user("vera", VIEWER).await;
    let mark = setting.server.request_log().mark();
    let mut pages = Vec::new();
    for _ in 0..5 {
        pages.push(setting.stream(&vera).await);
        setting.get(&vera, "/api/v1/zones/metro/vms").await;
    }
    let requests = setting.server.request_log().since(mark);
    assert_eq!(
        requests
            .iter()
            .filter(|request| request.verb == "list" && request.resource == "protectionrequests")
            .count(),
        1
    );
    drop(pages);
    tokio::time::sleep(Duration::from_secs(70)).await;
    let metrics = setting.get(&vera, "/metrics").await.text;
    assert!(
        metrics
            .lines()
            .any(|line| line.starts_with("siterecovery_console_views") && line.ends_with(" 0")),
        "{metrics}"
    );
    let mark = setting.server.request_log().mark();
    tokio::time::sleep(Duration::from_secs(300)).await;
    assert!(setting.server.request_log().since(mark).is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_user_without_rights_is_told_so_and_gets_nothing_of_anothers_watches() {
    let setting = Setting::new().await;
    let mut others = setting.stream(&setting.user("vera", VIEWER).await).await;
    assert!(causes(&others.board().await["put"]).is_empty());
    let nobody = setting.bearer("nobody");
    let board = setting.get(&nobody, "/api/v1/board").await;
    assert!(causes(&board.json) == ["forbidden"] && !board.text.contains("metro"));
    for list in ["/api/v1/overview", "/api/v1/zones/metro/groups"] {
        assert_eq!(setting.get(&nobody, list).await.code, 403);
    }
}

#[tokio::test(start_paused = true)]
async fn a_user_with_rights_in_one_namespace_sees_that_once_it_is_named() {
    let setting = Setting::new().await;
    setting.grant("tenant", VIEWER, Some("dr-metro")).await;
    assert_eq!(
        setting
            .get(&setting.bearer("tenant"), "/api/v1/zones/metro/groups")
            .await
            .json[0]["name"],
        "shop"
    );
    let (browser, _) = setting
        .log_in(&Who::default(), &setting.server.issue_token("tenant", &[]))
        .await;
    assert_eq!(
        setting.get(&browser, "/api/v1/board").await.json["groups"],
        json!([])
    );
    setting
        .ask(
            &browser,
            "PUT",
            "/api/v1/session",
            json!({"namespaces": ["dr-metro", "default"]}),
        )
        .await;
    let board = setting.get(&browser, "/api/v1/board").await.json;
    assert!(board["groups"][0]["name"] == "shop" && causes(&board).contains(&"partial"));
}

#[tokio::test(start_paused = true)]
async fn users_without_rights_cannot_take_up_all_watches() {
    let setting = Setting::new().await;
    let mut held = Vec::new();
    for n in 0..64 {
        held.push(
            setting
                .stream(&setting.bearer(&format!("nobody-{n}")))
                .await,
        );
        held[n].board().await;
    }
    assert_eq!(
        setting
            .get(&setting.user("vera", VIEWER).await, "/api/v1/overview")
            .await
            .code,
        200
    );
}

#[tokio::test(start_paused = true)]
async fn a_right_that_is_taken_away_takes_the_rows_with_it() {
    let setting = Setting::new().await;
    let mut stream = setting.stream(&setting.user("vera", VIEWER).await).await;
    stream.board().await;
    setting
        .kube(
            "DELETE",
            "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/vera",
            Value::Null,
        )
        .await;
    while stream.board().await["removed"]["groups"].is_null() {}
}

#[tokio::test(start_paused = true)]
async fn a_token_that_is_revoked_ends_its_stream() {
    const ACCOUNTS: &str = "/api/v1/namespaces/dr-metro/serviceaccounts";
    let setting = Setting::new().await;
    setting
        .put(
            ACCOUNTS,
            json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "gone"}}),
        )
        .await;
    let made = setting
        .kube(
            "POST",
            &format!("{ACCOUNTS}/gone/token"),
            json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {}}),
        )
        .await;
    let (browser, _) = setting
        .log_in(&Who::default(), made["status"]["token"].as_str().unwrap())
        .await;
    let mut stream = setting.stream(&browser).await;
    stream.board().await;
    setting
        .kube("DELETE", &format!("{ACCOUNTS}/gone"), Value::Null)
        .await;
    assert!(stream.ends().await);
    assert!(setting.get(&browser, "/api/v1/session").await.json["user"].is_null());
}

#[tokio::test(start_paused = true)]
async fn while_the_hub_is_silent_nothing_vanishes_nothing_is_called_safe_and_nobody_is_logged_out()
{
    let setting = Setting::new().await;
    let (browser, _) = setting
        .log_in(&Who::default(), &setting.server.admin_token())
        .await;
    let mut stream = setting.stream(&browser).await;
    assert_eq!(
        stream.board().await["put"]["vms"][0]["verdict"]["health"],
        "ok"
    );
    setting.server.set_down(true);
    let change = stream.board().await;
    assert_eq!(
        (causes(&change["put"]), &change["removed"]),
        (vec!["unreachable"], &json!({}))
    );
    let vm = &change["put"]["vms"][0];
    assert_eq!(
        [&vm["verdict"]["health"], &vm["exposure"]["lost"]],
        ["unknown", "unknown"]
    );
    assert_eq!(setting.get(&browser, "/api/v1/zones").await.code, 503);
    assert!(setting.get(&browser, "/api/v1/session").await.json["user"].is_string());
    setting.server.set_down(false);
    while stream.board().await["removed"]["gaps"].is_null() {}
    assert_eq!(
        setting.get(&browser, "/api/v1/zones/metro/vms").await.json[0]["verdict"]["health"],
        "ok"
    );
}
