//! Templates and values in, manifests out.

use std::sync::{Arc, OnceLock, Weak};

use gotmpl::parse::{DefineNode, ListNode, Parser};
use gotmpl::{Template, TemplateError};
use serde_json::{Value, json};

use crate::memo::Memo;
use crate::{Chart, ChartError, Release, functions, order};

/// What Go prints for a value that is not there. Helm turns it into nothing.
const NO_VALUE: &str = "<no value>";

pub(crate) fn render(
    chart: &Chart,
    release: &Release,
    values: &Value,
) -> Result<Vec<Value>, ChartError> {
    let failed = |file: &str, why: String| {
        let chart = &chart.name;
        ChartError(format!(
            "chart {chart}: {file} does not render with these values: {why}"
        ))
    };
    let context = gotmpl::to_value(&context(chart, release, values))
        .map_err(|e| failed("values", e.to_string()))?;

    // `include` runs a template of the very set that it is a function of, hence the late binding.
    let slot: Arc<OnceLock<Template>> = Arc::default();
    let included: Weak<OnceLock<Template>> = Arc::downgrade(&slot);
    let include = move |args: &[gotmpl::Value]| {
        let [name, data] = functions::args("include", args)?;
        let set = included.upgrade();
        let template = set
            .as_ref()
            .and_then(|set| set.get())
            .ok_or_else(|| TemplateError::Exec("include: no templates yet".into()))?;
        let mut text = String::new();
        template.execute_template_fmt(&mut text, &name.to_string(), data)?;
        Ok(gotmpl::Value::String(text.into()))
    };
    let mut template = Template::new("")
        .funcs(functions::functions())
        .func("include", include);
    for (path, text) in &chart.templates {
        let (tree, defines) = parse(path, text).map_err(|e| failed(path, e.to_string()))?;
        template = template.add_parse_tree(path, tree);
        for define in defines {
            template = template.add_parse_tree(&define.name, define.body);
        }
    }
    let template = slot.get_or_init(|| template);

    let mut manifests = Vec::new();
    for path in chart
        .templates
        .keys()
        .filter(|path| path.ends_with(".yaml"))
    {
        let mut text = String::new();
        template
            .execute_template_fmt(&mut text, path, &context)
            .map_err(|e| failed(path, e.to_string()))?;
        let text = text.replace(NO_VALUE, "");
        let documents = documents(&text).map_err(|why| failed(path, why))?;
        manifests.extend(documents.into_iter().filter(|document| !document.is_null()));
    }
    for manifest in &mut manifests {
        mark(manifest, release);
    }
    order::sort(&mut manifests);
    Ok(manifests)
}

fn parse(path: &str, text: &str) -> gotmpl::Result<(ListNode, Vec<DefineNode>)> {
    static TREES: Memo<(ListNode, Vec<DefineNode>)> = Memo::new();
    TREES.try_get(format!("{path}\0{text}").as_bytes(), || {
        Parser::with_name(Some(path), text, "{{", "}}")?.parse()
    })
}

/// The documents of a YAML text.
pub(crate) fn documents(text: &str) -> Result<Vec<Value>, String> {
    static DOCUMENTS: Memo<Vec<Value>> = Memo::new();
    DOCUMENTS.try_get(text.as_bytes(), || {
        serde_saphyr::from_multiple(text).map_err(|e| e.to_string())
    })
}

/// What templates see as `.`.
fn context(chart: &Chart, release: &Release, values: &Value) -> Value {
    json!({
        "Values": merged(&chart.values, values),
        "Chart": { "Name": chart.name, "Version": chart.version, "AppVersion": chart.app_version },
        "Capabilities": { "APIVersions": chart.api_versions },
        "Release": { "Name": release.name, "Namespace": release.namespace, "Revision": 1, "Service": "Helm" },
    })
}

/// `over` laid over `base` as Helm does it: maps are merged, anything else is replaced, null removes.
pub fn merged(base: &Value, over: &Value) -> Value {
    let (Value::Object(base), Value::Object(fields)) = (base, over) else {
        return over.clone();
    };
    let mut result = base.clone();
    for (key, value) in fields {
        let old = base.get(key).unwrap_or(&Value::Null);
        match value {
            Value::Null => result.remove(key),
            _ => result.insert(key.clone(), merged(old, value)),
        };
    }
    Value::Object(result)
}

/// Lays one release's values over another's. Unlike [`merged`] it keeps a null, which must still remove the chart's default.
pub fn overlay(base: &mut Value, over: &Value) {
    match over.as_object().filter(|_| base.is_object()) {
        Some(over) => over
            .iter()
            .for_each(|(key, value)| overlay(&mut base[key], value)),
        None => *base = over.clone(),
    }
}

/// Sets what makes Helm take an object for part of the release.
fn mark(manifest: &mut Value, release: &Release) {
    let marks = json!({
        "labels": { "app.kubernetes.io/managed-by": "Helm" },
        "annotations": { "meta.helm.sh/release-name": release.name, "meta.helm.sh/release-namespace": release.namespace },
    });
    overlay(&mut manifest["metadata"], &marks);
}
