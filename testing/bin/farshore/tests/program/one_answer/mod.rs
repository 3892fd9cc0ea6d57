//! For each intent and engine, the CLI, the console and a plan write the same spec, and report the same result.
//!
//! The hub has no operators. A case gives the request the status that its operator would.

mod failovers;
mod hub;
mod points;
mod protections;

use serde_json::Value;

use hub::Hub;

/// One intent for one engine.
struct Case {
    name: &'static str,
    /// What the hub has before.
    objects: Vec<Value>,
    /// The words after `kubectl dr`.
    command: &'static str,
    /// The path after `/api/v1`, and the body. Another method than POST stands before the path.
    request: (&'static str, Value),
    /// The step of a plan, and the spec of its run. None if no plan has this intent.
    plan: Option<(Value, Value)>,
    /// The kind that is written.
    kind: &'static str,
    /// Fields that the written spec must have.
    spec: Value,
    /// Statuses with which the request ends, each with whether that is a failure.
    ends: Vec<(Value, bool)>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Tool {
    Cli,
    Console,
    Plan,
}

/// `of_plan` names the fields that a plan sets for itself. They are compared between the other two tools.
async fn check(cases: Vec<Case>, of_plan: &[&str]) {
    let mut hub = Hub::new().await;
    for case in cases {
        let mut specs = Vec::new();
        for tool in [Tool::Cli, Tool::Console, Tool::Plan] {
            if tool == Tool::Plan && case.plan.is_none() {
                continue;
            }
            let ends = Vec::from_iter(case.ends.iter().map(Some));
            for end in if ends.is_empty() { vec![None] } else { ends } {
                let mut written = request(&mut hub, &case, tool).await;
                if let Some((status, is_failure)) = end {
                    hub.set_status(&written, status).await;
                    let has_failed = match tool {
                        Tool::Cli => hub.cli_reports_failure(&written).await,
                        Tool::Console => hub.console_reports_failure(&written).await,
                        Tool::Plan => hub.advance_run().await,
                    };
                    assert_eq!(has_failed, *is_failure, "{}: {tool:?}: {status}", case.name);
                }
                // A plan names its run as the reason, and each tool gets a new plan.
                let spec = written["spec"].as_object_mut().unwrap();
                spec.retain(|field, _| field != "reason" && field != "planUid");
                specs.push((tool, written["spec"].take()));
            }
        }
        for (tool, spec) in &specs {
            let mut both = [spec.clone(), specs[0].1.clone()];
            if *tool == Tool::Plan {
                for fields in both.iter_mut().filter_map(Value::as_object_mut) {
                    fields.retain(|field, _| !of_plan.contains(&field.as_str()));
                }
            }
            assert_eq!(both[0], both[1], "{}: {tool:?} and the CLI", case.name);
        }
        for (field, value) in case.spec.as_object().unwrap() {
            assert_eq!(specs[0].1[field], *value, "{}: spec.{field}", case.name);
        }
    }
}

/// Returns the one object that the tool has written. The console is asked twice, as by a double click.
async fn request(hub: &mut Hub, case: &Case, tool: Tool) -> Value {
    hub.reset(&case.objects).await;
    let before = hub.list(case.kind).await;
    match (tool, &case.plan) {
        (Tool::Plan, Some((step, run))) => hub.start_run(step, run).await,
        (Tool::Console, _) => {
            let (path, body) = &case.request;
            let (method, path) = path.split_once(' ').unwrap_or(("POST", path));
            let first = hub.console(method, path, body).await;
            assert_eq!(
                hub.console(method, path, body).await,
                first,
                "{}",
                case.name
            );
        }
        _ => hub.cli(case.command).await.expect(case.name),
    }
    let mut written = hub.list(case.kind).await;
    written.retain(|object| !before.contains(object));
    assert_eq!(written.len(), 1, "{}: {tool:?}: {written:?}", case.name);
    written.remove(0)
}

#[tokio::test]
async fn all_tools_agree_on_failovers() {
    check(failovers::cases(), &[]).await;
}

/// A plan tests on its own target, and names the copies after its run.
#[tokio::test]
async fn all_tools_agree_on_tests() {
    check(points::tests(), &["targetCluster", "namespaceMapping"]).await;
}

/// A plan fails all of its workloads back in one run, and gives a restore the timeout of its step.
#[tokio::test]
async fn all_tools_agree_on_recovery_points() {
    check(points::cases(), &["failBack", "timeoutSeconds"]).await;
}

#[tokio::test]
async fn all_tools_agree_on_protections() {
    check(protections::cases(), &[]).await;
}
