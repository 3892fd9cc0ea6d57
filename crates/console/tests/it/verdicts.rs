//! The table of cases that all front ends share, through the console's API.

#[path = "../../../workloads/tests/it/cases.rs"]
mod cases;

use farshore_client::rest;
use serde_json::{Value, json};

use crate::support::Setting;

#[tokio::test(start_paused = true)]
async fn the_console_has_the_verdicts_of_the_table() {
    let (setting, cases) = (Setting::new().await, cases::all());
    crate::plans::install(&setting).await;
    for object in cases.iter().flat_map(|case| &case.objects) {
        setting
            .put(&rest::collection_of(object), object.clone())
            .await;
    }
    let olga = setting.user("olga", "farshore-console-operator").await;
    let ask = async |path: String, body: Value| {
        let answer = setting.ask(&olga, "POST", &path, body).await;
        assert_eq!(answer.code, 200, "{path}: {}", answer.text);
        answer.json
    };
    for case in &cases {
        let (name, mut plans) = (case.name, Vec::new());
        for (action, force) in [("Relocate", false), ("Failover", true)] {
            let (kind, body) = match case.is_ramen {
                true => (
                    "ramen/applications",
                    json!({"action": action, "targetCluster": case.target}),
                ),
                false => (
                    "testudo/instances",
                    json!({"operationType": "failover", "primaryCluster": case.source, "force": force}),
                ),
            };
            plans.push(ask(format!("/api/v1/{kind}/default/{name}/plan"), body).await);
        }
        for mode in ["Planned", "Unplanned"] {
            let path = format!("/api/v1/plans/default/{name}/dry-run");
            plans.push(ask(path, json!({"mode": mode})).await);
        }
        let mut found = Vec::from_iter(plans.iter().map(|it| it["blockers"] != json!([])));
        assert_eq!(found.pop(), Some(false), "{name}: {}", plans[3]);
        found.push(
            plans[3]["cautions"]
                .to_string()
                .contains("Step it will fail"),
        );
        assert_eq!(found, case.refusals(), "{name}: {plans:#?}");
    }
}
