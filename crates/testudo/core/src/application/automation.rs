//! Automation: the objects that would start, scale or change a standby, such as HelmReleases and ScaledObjects, or send
//! clients to it. The table of kinds has the fields that hold each. The write that sets those also notes their owner's
//! values.

use farshore_common::inventory::{HeldField, Resource};
use farshore_common::object::{annotation, name, namespace};
use farshore_common::words;
use farshore_testudo_api::meta::annotations::ORIGINAL_FIELDS;
use farshore_testudo_api::restore_policy::JsonPatch;
use serde_json::{Value, json};

use super::fields::set;
use crate::modifiers::system::{annotate, patch};
use crate::modifiers::value_at;
use crate::served::grant_resource;

/// One such object on a cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct Automation {
    pub resource: Resource,
    pub namespace: String,
    pub name: String,
    /// The merge patch that holds it, unless it is held.
    pub hold: Option<Value>,
    /// The merge patch that restores its owner's values, if Testudo has held it.
    pub release: Option<Value>,
}

impl Automation {
    pub fn read(resource: &Resource, fields: &[HeldField], object: &Value) -> Self {
        let is_noted = !annotation(object, ORIGINAL_FIELDS).is_empty();
        let is_held = is_noted && fields.iter().all(|it| *current(it, object) == held(it));
        let originals = originals(fields, object);
        let mut hold =
            json!({"metadata": {"annotations": {ORIGINAL_FIELDS: originals.to_string()}}});
        let mut release = json!({"metadata": {"annotations": {ORIGINAL_FIELDS: null}}});
        for field in fields {
            set(&mut hold, &field.path, held(field));
            set(&mut release, &field.path, originals[&field.path].clone());
        }
        Self {
            resource: resource.clone(),
            namespace: namespace(object).into(),
            name: name(object).into(),
            hold: (!is_held).then_some(hold),
            release: is_noted.then_some(release),
        }
    }
}

impl std::fmt::Display for Automation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}/{}", self.resource.kind, self.namespace, self.name)
    }
}

/// What a restore changes in such an object of a backup.
pub(crate) fn for_standby(fields: &[HeldField], object: &Value) -> Vec<JsonPatch> {
    let note = annotate(ORIGINAL_FIELDS, &originals(fields, object).to_string());
    let held = fields.iter().map(|it| patch("add", &it.path, &it.value));
    held.chain([note]).collect()
}

/// What a restore changes to give such an object its owner's values, if Testudo has held it on the source.
pub(crate) fn released(fields: &[HeldField], object: &Value) -> Option<Vec<JsonPatch>> {
    if annotation(object, ORIGINAL_FIELDS).is_empty() {
        return None;
    }
    let originals = originals(fields, object);
    let changed = (fields.iter()).filter(|it| originals[&it.path] != *current(it, object));
    let patches = changed.map(|it| match &originals[&it.path] {
        Value::Null => patch("remove", &it.path, ""),
        Value::String(plain) if value_at(&it.path, plain) == *plain => {
            patch("add", &it.path, plain)
        }
        other => patch("add", &it.path, &other.to_string()),
    });
    let note = format!(
        "/metadata/annotations/{}",
        ORIGINAL_FIELDS.replace('/', "~1")
    );
    Some(patches.chain([patch("remove", &note, "")]).collect())
}

/// The message about resources that the credential of a cluster may not hold.
pub(crate) fn not_held(cluster: &str, resources: &[&str]) -> Option<String> {
    let first = resources.first()?;
    let role = format!("testudo-{first}");
    Some(format!(
        "Testudo does not hold {} on cluster {cluster}, which can start, change or publish a stopped application: it may not list and patch them. Apply the current charts/testudo-access.yaml there, or grant each kind. Run: {}",
        words::list(resources),
        grant_resource(cluster, &role, "get,list,patch", first)
    ))
}

fn held(field: &HeldField) -> Value {
    value_at(&field.path, &field.value)
}

fn current<'a>(field: &HeldField, object: &'a Value) -> &'a Value {
    object.pointer(&field.path).unwrap_or(&Value::Null)
}

/// The owner's values by their paths, also one that equals the held value. Null stands for an absent field.
fn originals(fields: &[HeldField], object: &Value) -> Value {
    let noted: Value =
        serde_json::from_str(annotation(object, ORIGINAL_FIELDS)).unwrap_or_default();
    let all = fields.iter().map(|field| {
        let now = current(field, object);
        let original = match noted.get(&field.path) {
            Some(before) if *now == held(field) => before,
            _ => now,
        };
        (field.path.clone(), original.clone())
    });
    Value::Object(all.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::served::Table;

    #[test]
    fn an_object_gets_its_owners_value_back_however_often_it_is_held() {
        let table = Table::default();
        let fields = &table.get("helmreleases.helm.toolkit.fluxcd.io").hold;
        let read = |object: &Value| Automation::read(&Resource::default(), fields, object);
        for spec in [
            json!({}),
            json!({"suspend": false}),
            json!({"suspend": true}),
        ] {
            let own = json!({"metadata": {"annotations": {}}, "spec": spec});
            let mut object = own.clone();
            assert_eq!(read(&object).release, None);
            json_patch::merge(&mut object, &read(&own).hold.unwrap());
            assert_eq!(object["spec"]["suspend"], true);
            assert_eq!(read(&object).hold, None);
            assert_eq!(for_standby(fields, &object), for_standby(fields, &own));
            let release = read(&object).release.unwrap();
            json_patch::merge(&mut object, &release);
            assert_eq!(object, own);
        }
    }
}
