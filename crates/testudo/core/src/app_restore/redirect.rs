//! Points a drill's custom resources at the drill's namespaces. Velero maps only an object's own namespace, and an operator acts
//! on whichever one the object names. The rule goes by the shape of a field, so it needs to know no kind. Volumes without a
//! PVC lead to the original's storage too, and are emptied.

use farshore_common::object::{find, items, name, namespace, path, text};
use farshore_common::words;
use farshore_testudo_api::app_restore::{AppRestoreSpec, Part};
use farshore_testudo_api::restore_policy::ResourceModifierRule;
use serde_json::{Value, json};

use super::plan::{Contents, is_drill, last_patch, only_for, takes_resource};
use super::storage;
use crate::kinds::{SERVICE, is_custom};
use crate::modifiers::system::{patch, rule};

/// The changes to the objects of one restore.
#[derive(Default)]
pub(super) struct Redirects {
    pub rules: Vec<ResourceModifierRule>,
    changed: Vec<String>,
    /// Fields that equal a protected namespace and may mean something else, such as a database.
    unclear: Vec<String>,
    emptied: Vec<String>,
}

impl Redirects {
    pub fn new(spec: &AppRestoreSpec, contents: &Contents) -> Self {
        let mut found = Self::default();
        if !is_drill(spec) || spec.standby != Some(Part::Resources) {
            return found;
        }
        for (resource, object) in contents.all() {
            if !takes_resource(&spec.template, &resource, object) {
                continue;
            }
            if is_custom(&resource) || object["spec"]["type"] == "ExternalName" {
                found.add(spec, contents, &resource, object);
            }
            found.empty_volumes(spec, &resource, object);
        }
        found
    }

    fn add(&mut self, spec: &AppRestoreSpec, contents: &Contents, resource: &str, object: &Value) {
        let mapping = &spec.template.namespace_mapping;
        let named = format!("{} {}", text(&object["kind"]), path(object));
        let (mut fields, mut patches) = (Vec::new(), Vec::new());
        collect_strings(object, String::new(), &mut fields);
        for (pointer, was) in fields {
            let field = pointer.to_lowercase();
            let now = mapping.iter().fold(was.to_owned(), |value, (from, to)| {
                redirected(&field, &value, from, to, contents)
            });
            let is_unclear = mapping.get(was).is_some_and(|to| to != was)
                && !field.ends_with("name")
                && !field.contains("labels/");
            // The user's rule decides, and may test for the original value.
            if (now == was && !is_unclear) || last_patch(spec, resource, object, &pointer).is_some()
            {
                continue;
            }
            if now == was {
                self.unclear.push(format!("{pointer} of {named}"));
            } else {
                patches.push(patch("replace", &pointer, &json!(now).to_string()));
            }
        }
        if !patches.is_empty() {
            self.rules.push(only_for(object, rule(resource, patches)));
            self.changed.push(named);
        }
    }

    fn empty_volumes(&mut self, spec: &AppRestoreSpec, resource: &str, object: &Value) {
        for template in [
            "/spec/template/spec",
            "/spec/jobTemplate/spec/template/spec",
        ] {
            let Some(pod) = object.pointer(template) else {
                continue;
            };
            for (index, volume) in items(&pod["volumes"]).enumerate() {
                let pointer = format!("{template}/volumes/{index}");
                if !writes_remotely(pod, volume)
                    || last_patch(spec, resource, object, &pointer).is_some()
                {
                    continue;
                }
                let empty = json!({"name": volume["name"], "emptyDir": {}}).to_string();
                let patches = vec![patch("replace", &pointer, &empty)];
                self.rules.push(only_for(object, rule(resource, patches)));
                let (volume, kind) = (text(&volume["name"]), text(&object["kind"]));
                self.emptied
                    .push(format!("{volume} of {kind} {}", path(object)));
            }
        }
    }

    /// Names what was changed, and what could not be judged.
    pub fn message(&self) -> Option<String> {
        let mut sentences = Vec::new();
        for (fact, names) in [
            ("Redirected to the drill's namespaces", &self.changed),
            (
                "Volumes on the original's storage, replaced by an emptyDir",
                &self.emptied,
            ),
            (
                "Unchanged, but may name the original namespace",
                &self.unclear,
            ),
        ] {
            if !names.is_empty() {
                sentences.push(format!("{fact}: {}.", words::list(names)));
            }
        }
        (!sentences.is_empty()).then(|| sentences.join(" "))
    }
}

/// Whether a pod can write to network storage through a volume without a PVC.
fn writes_remotely(pod: &Value, volume: &Value) -> bool {
    let containers = items(&pod["containers"]).chain(items(&pod["initContainers"]));
    let mut mounts = containers.flat_map(|it| items(&it["volumeMounts"]));
    let mut sources = volume.as_object().into_iter().flat_map(|it| it.values());
    storage::is_remote(volume)
        && !sources.any(|it| it["readOnly"] == true)
        && mounts.any(|it| it["name"] == volume["name"] && it["readOnly"] != true)
}

/// The strings that an operator acts on, with their JSON pointers. Exclusions are skipped: they must go on sparing the original.
fn collect_strings<'a>(value: &'a Value, pointer: String, all: &mut Vec<(String, &'a str)>) {
    match value {
        Value::String(string) => all.push((pointer, string)),
        Value::Array(list) => {
            for (index, item) in list.iter().enumerate() {
                collect_strings(item, format!("{pointer}/{index}"), all);
            }
        }
        Value::Object(fields) if value["operator"] != "NotIn" => {
            for (key, field) in fields {
                let is_envelope = pointer.is_empty()
                    && matches!(key.as_str(), "apiVersion" | "kind" | "metadata" | "status");
                let excludes = [
                    "exclu",
                    "except",
                    "ignore",
                    "skip",
                    "deny",
                    "denied",
                    "notnamespace",
                ];
                if !is_envelope && !has_any(&key.to_lowercase(), &excludes) {
                    let key = key.replace('~', "~0").replace('/', "~1");
                    collect_strings(field, format!("{pointer}/{key}"), all);
                }
            }
        }
        _ => {}
    }
}

fn has_any(field: &str, words: &[&str]) -> bool {
    words.iter().any(|word| field.contains(word))
}

/// A value with `to` wherever it names the namespace `from`. `field` is its pointer in lower case.
fn redirected(field: &str, value: &str, from: &str, to: &str, contents: &Contents) -> String {
    if !value.contains(from) {
        return value.into();
    }
    // The drill's namespaces have the other labels of the originals.
    let is_label =
        field.contains("labels/") && !has_any(field, &["metadata.name", "pod.namespace"]);
    if !is_label && (field.contains("namespace") || field.ends_with("/ns")) {
        let names = (value.split(',')).map(|it| if it.trim() == from { to } else { it });
        let names = Vec::from_iter(names).join(",");
        if names != value {
            return names;
        }
    }
    if let Some((home, named)) = value.split_once('/')
        && home == from
        && !has_any(field, &["image", "repo", "path", "key", "chart"])
        && (contents.all()).any(|(_, it)| namespace(it) == from && name(it) == named)
    {
        return format!("{to}/{named}");
    }
    // A string can hold a whole manifest.
    let lines = value
        .split('\n')
        .map(|line| match line.split_once("amespace: ") {
            Some((key, rest)) if rest.trim().trim_matches(['"', '\'']) == from => {
                format!("{key}amespace: {}", rest.replace(from, to))
            }
            _ => line.to_owned(),
        });
    let value = Vec::from_iter(lines).join("\n");
    let value = value.replace(&format!(".{from}.svc"), &format!(".{to}.svc"));
    // Without `.svc`, only a Service of that name shows that it is a host.
    let ends_host = |c: char| !c.is_ascii_alphanumeric() && !matches!(c, '.' | '-' | '_');
    let parts = value.split_inclusive(ends_host).map(|part| {
        let host = part.trim_end_matches(ends_host);
        match host.rsplit_once('.') {
            Some((service, home))
                if home == from && find(contents.of(SERVICE), from, service).is_some() =>
            {
                part.replacen(host, &format!("{service}.{to}"), 1)
            }
            _ => part.to_owned(),
        }
    });
    parts.collect()
}
