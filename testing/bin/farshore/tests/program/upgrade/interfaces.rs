//! The CRDs, Helm values and routes of each release, as lists that today's must contain.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::Result;
use bytes::Bytes;
use farshore_chart::Chart;
use farshore_lab::objects::{items, text};
use farshore_lab::upgrade::{metrics, recorded};
use farshore_runtime::{Clock, Connector};
use http_body_util::{BodyExt, Empty};
use serde_json::{Value, json};
use tower::ServiceExt;

type Lines = BTreeSet<String>;

/// The console's routes that its OpenAPI document leaves out.
const UNDOCUMENTED: &str =
    "/healthz /readyz /metrics /auth/login /auth/callback /api/v1/session /api/v1/openapi.json";

fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

/// A line for each field of a schema and for each of its enum values. `optional` and `free` are promises too: their
/// lines go when a field becomes required, or gets an enum.
fn describe(path: &str, schema: &Value, optional: bool, lines: &mut Lines) {
    let kind = match (&schema["type"], &schema["$ref"]) {
        (Value::String(kind), _) | (_, Value::String(kind)) => kind.clone(),
        (Value::Array(kinds), _) => Vec::from_iter(kinds.iter().map(text)).join("|"),
        _ => "any".into(),
    };
    let values = items(&schema["enum"]).chain(schema.get("const"));
    lines.extend(values.map(|value| format!("{path} allows {value}")));
    let free = (kind == "string" && schema["enum"].is_null()).then_some("free");
    let default = schema
        .get("default")
        .map(|value| format!("default={value}"));
    let open = (schema["x-kubernetes-preserve-unknown-fields"] == true).then_some("open");
    let words = [Some(&*kind), optional.then_some("optional"), free, open];
    let words = words.into_iter().flatten().chain(default.as_deref());
    lines.insert(format!("{path} {}", Vec::from_iter(words).join(" ")));
    for (name, field) in entries(&schema["properties"]) {
        let optional = !items(&schema["required"]).any(|required| required == name);
        describe(&format!("{path}.{name}"), field, optional, lines);
    }
    for (suffix, inner) in [("[]", "items"), ("{}", "additionalProperties")] {
        if schema[inner].is_object() {
            describe(&format!("{path}{suffix}"), &schema[inner], false, lines);
        }
    }
    for variant in ["oneOf", "anyOf", "allOf"]
        .iter()
        .flat_map(|of| items(&schema[of]))
    {
        describe(path, variant, false, lines);
    }
}

/// Adds for each line of a field the weaker ones that it implies, so that a field may become optional or free.
fn with_weaker(lines: &Lines) -> Lines {
    let mut all = lines.clone();
    // A default changes nothing for a field that was required, because every object has set it.
    let defaulted = lines.iter().filter_map(|line| line.split_once(" default="));
    all.extend(defaulted.map(|(field, _)| field.replacen(" optional", "", 1)));
    for word in [" optional", " free", " open"] {
        all.extend(Vec::from_iter(
            all.iter().map(|line| line.replacen(word, "", 1)),
        ));
    }
    all
}

#[test]
fn every_crd_field_is_kept_and_none_is_newly_required() {
    use farshore_ramen_api as ramen;
    use farshore_site_recovery_api::crds;
    use farshore_testudo_api as testudo;
    let all = [
        crds::all(),
        testudo::crds::all(),
        ramen::crds::hub(),
        ramen::crds::cluster(),
        farshore_plan_api::crds(),
    ];
    let mut lines = Lines::new();
    for crd in all.iter().flatten() {
        let spec = json!(crd.spec);
        let [kind, plural] = ["kind", "plural"].map(|name| text(&spec["names"][name]));
        let (group, scope) = (text(&spec["group"]), text(&spec["scope"]));
        let short = items(&spec["names"]["shortNames"]);
        lines.extend(short.map(|name| format!("{kind} is called {}", text(name))));
        for version in items(&spec["versions"]).filter(|v| v["served"] == true) {
            let name = text(&version["name"]);
            lines.insert(format!("{kind} is {plural}.{group}/{name}, {scope}"));
            let subresources = entries(&version["subresources"]);
            lines.extend(subresources.map(|(sub, _)| format!("{kind} has subresource {sub}")));
            describe(
                kind,
                &version["schema"]["openAPIV3Schema"],
                false,
                &mut lines,
            );
        }
    }
    assert_schemas_kept("crds", &lines);

    let path = |line: &String| line.split(' ').next().unwrap_or_default().to_owned();
    let optional = lines.iter().filter(|line| line.contains(" optional"));
    let optional = Lines::from_iter(optional.map(path));
    for release in recorded::releases() {
        let released = Lines::from_iter(recorded::list(&release, "crds").iter().map(path));
        let mut required = Lines::from_iter(lines.iter().map(path));
        required.retain(|field| {
            let parent = field.rsplit_once('.').map_or("", |(parent, _)| parent);
            let is_new = !released.contains(field) && released.contains(parent);
            is_new && !optional.contains(field) && !field.ends_with([']', '}'])
        });
        assert!(required.is_empty(), "stored objects lack {required:?}");
    }
}

#[track_caller]
fn assert_schemas_kept(name: &str, lines: &Lines) {
    match recorded::new_release() {
        Some(_) => recorded::assert_kept(name, lines),
        None => recorded::assert_kept(name, &(&with_weaker(lines) | &now_untyped(name, lines))),
    }
}

/// The released lines of the fields that now take and keep any value, and the enum values of those that take any string.
fn now_untyped(name: &str, lines: &Lines) -> Lines {
    let untyped = Vec::from_iter(lines.iter().filter_map(|l| l.strip_suffix(" any open")));
    let free = lines
        .iter()
        .filter(|line| line.split(' ').any(|word| word == "free"));
    let free = BTreeSet::from_iter(free.filter_map(|line| Some(line.split_once(" string")?.0)));
    let is_untyped = |line: &String| {
        let mut rests = untyped.iter().filter_map(|path| line.strip_prefix(path));
        rests.any(|rest| rest.starts_with([' ', '.']))
            || line
                .split_once(" allows ")
                .is_some_and(|(path, _)| free.contains(path))
    };
    let released = recorded::releases().into_iter();
    let released = released.flat_map(|release| recorded::list(&release, name));
    released.filter(is_untyped).collect()
}

#[test]
fn every_helm_value_is_kept() -> Result<()> {
    fn walk(path: &str, value: &Value, lines: &mut Lines) {
        let kind = match value {
            Value::Null => "any",
            Value::Bool(_) => "boolean",
            Value::Number(_) => "number",
            Value::String(_) => "string",
            Value::Array(_) => "list",
            Value::Object(_) => "map",
        };
        lines.insert(format!("{path} {kind}"));
        for (name, inner) in entries(value) {
            walk(&format!("{path}.{name}"), inner, lines);
        }
    }
    let mut lines = Lines::new();
    for name in Chart::names() {
        walk(
            &format!("{name} "),
            &Chart::embedded(&name)?.values,
            &mut lines,
        );
    }
    recorded::assert_kept("helm-values", &lines);
    Ok(())
}

#[tokio::test]
async fn every_route_field_and_metric_of_the_console_is_kept() -> Result<()> {
    let (document, mut lines) = (farshore_console::openapi(), Lines::new());
    for (name, schema) in entries(&document["components"]["schemas"]) {
        describe(name, schema, false, &mut lines);
    }
    for (path, methods) in entries(&document["paths"]) {
        for (method, operation) in entries(methods) {
            let route = format!("{} {path}", method.to_uppercase());
            for parameter in items(&operation["parameters"]) {
                lines.insert(format!("{route} takes {}", text(&parameter["name"])));
            }
            let answers = entries(&operation["responses"]).map(|(code, body)| (&**code, body));
            for (part, body) in answers.chain([("request", &operation["requestBody"])]) {
                for (media, content) in entries(&body["content"]) {
                    describe(
                        &format!("{route} {part} {media}"),
                        &content["schema"],
                        false,
                        &mut lines,
                    );
                }
            }
            lines.insert(route);
        }
    }

    let no_hub = Connector::in_process(Arc::new(|_, _| None));
    let router = farshore_console::router(&BTreeMap::new(), no_hub, Clock::system())?;
    let request = |method: &str, path: &str| {
        let request = http::Request::builder().method(method).uri(path);
        router
            .clone()
            .oneshot(request.body(Empty::<Bytes>::new()).unwrap())
    };
    for path in UNDOCUMENTED.split(' ') {
        // No route takes PATCH, so each answers with the methods that it does take.
        let refusal = request("PATCH", path).await?;
        for methods in refusal.headers().get_all("allow") {
            lines.extend(
                methods
                    .to_str()?
                    .split(',')
                    .map(|method| format!("{method} {path}")),
            );
        }
    }
    assert_schemas_kept("routes", &lines);

    let body = request("GET", "/metrics")
        .await?
        .into_body()
        .collect()
        .await?;
    let served = metrics::described(str::from_utf8(&body.to_bytes())?);
    recorded::assert_kept("metrics-console", &served);
    Ok(())
}
