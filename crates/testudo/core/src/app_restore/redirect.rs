//! Points a drill's custom resources at the drill's namespaces. Velero maps only an object's own namespace, and an operator acts
//! on whichever one the object names. Volumes without a PVC lead to the original's storage too, and are emptied.

use farshore_common::isolation::is_writable;
use farshore_common::object::{find, items, name, namespace, path, text};
use farshore_common::redirect::{Originals, redirected, strings};
use farshore_common::storage::address;
use farshore_common::words;
use farshore_testudo_api::app_restore::{AppRestoreSpec, Part};
use farshore_testudo_api::restore_policy::ResourceModifierRule;
use serde_json::{Value, json};

use super::plan::{Contents, is_drill, last_patch, only_for, takes_resource};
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
        let mut patches = Vec::new();
        for (pointer, was) in strings(object) {
            let field = pointer.to_lowercase();
            let now = redirected(&pointer, was, mapping, contents);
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
                if !(address::is_remote(volume) && is_writable(pod, volume))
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

impl Originals for Contents {
    fn has_object(&self, within: &str, named: &str) -> bool {
        (self.all()).any(|(_, it)| namespace(it) == within && name(it) == named)
    }

    fn has_service(&self, within: &str, named: &str) -> bool {
        find(self.of(SERVICE), within, named).is_some()
    }
}
