//! An object from an API server: its JSON text, and each type that it has been decoded as.

use std::any::{Any, TypeId};
use std::borrow::Cow;
use std::sync::{Arc, Mutex};

use farshore_common::Cause;
use farshore_common::migrate::{self, Step};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::raw::{self, Document, Fields, Outline};
use super::source::{Collection, Kept};
use super::text::Text;
use crate::connection::lock;

/// Namespace and name.
pub type Key = (String, String);

/// A type that objects are read as: a kind of ours, a projection of another's, or JSON.
pub trait Readable: DeserializeOwned + Clone + Send + Sync + 'static {}

impl<T: DeserializeOwned + Clone + Send + Sync + 'static> Readable for T {}

const START: &str = r#"{"metadata":{"resourceVersion":"#;

type Decoded = Arc<dyn Any + Send + Sync>;

pub(super) struct Object {
    pub key: Arc<Key>,
    /// The resourceVersion as a number, which orders the versions of one kind on one server. 0 if it is none.
    pub version: u64,
    /// Whether the API server has it in an earlier format. The text always has the current one.
    pub needs_migration: bool,
    text: Mutex<Text>,
    /// Where the text goes on after the resourceVersion, which comes first.
    content: usize,
    /// None if only the text is kept.
    decoded: Option<Mutex<Vec<Decoded>>>,
}

/// How the objects of one collection are stored.
#[derive(Clone, Copy)]
pub(super) struct Format<'a> {
    pub collection: &'a Collection,
    /// The field manager whose part of a status stays in `managedFields`. The rest of those is half of an object.
    pub manager: &'static str,
    pub steps: &'static [Step],
    pub kept: Kept,
}

impl Format<'_> {
    /// Appends each field that is kept, with a comma before it.
    fn write(&self, out: &mut String, path: &str, fields: &Fields, skipped: &[&str]) {
        for (key, value) in fields.iter().filter(|(key, _)| !skipped.contains(key)) {
            let mut below = (self.kept.unused.iter())
                .filter_map(|pointer| pointer.strip_prefix(path)?.strip_prefix('/'))
                .filter_map(|pointer| pointer.strip_prefix(key));
            if below.clone().any(str::is_empty) {
                continue;
            }
            out.extend([",\"", key, "\":"]);
            let has_unused = below.any(|rest| rest.starts_with('/'));
            match has_unused.then(|| raw::split(value)) {
                Some(Ok(inner)) => {
                    let mut part = String::new();
                    self.write(&mut part, &format!("{path}/{key}"), &inner, &[]);
                    out.extend(["{", part.trim_start_matches(','), "}"]);
                }
                _ => out.push_str(value),
            }
        }
    }

    fn own_status_entries<'a>(&self, managed_fields: &'a str) -> Vec<&'a str> {
        if !managed_fields.contains("\"Apply\"") || !managed_fields.contains(self.manager) {
            return Vec::new();
        }
        let is_own = |entry: &&str| {
            let mut entry = Outline::new(entry);
            ["/manager", "/operation", "/subresource"].map(|field| entry.text(field))
                == [self.manager, "Apply", "status"]
        };
        let all = raw::items(managed_fields);
        all.into_iter().filter(is_own).collect()
    }
}

impl Object {
    pub fn new(json: &str, format: Format) -> Result<Arc<Self>, Cause> {
        let object = Document::parse(json, &["metadata"])?;
        // A bookmark has only metadata, and so has the answer to a read of metadata.
        if raw::field(&object.fields, "spec").is_some()
            && let Some(opened) = migrate::open_text(format.steps, &format.collection.kind, json)
        {
            return Self::from_current(&opened.to_string(), format, true);
        }
        Self::current(&object, format, false)
    }

    /// The type and the object of a watch's event. An error for one of the type `ERROR`.
    pub fn from_event<'a>(
        line: &'a str,
        format: Format,
    ) -> Result<(Cow<'a, str>, Arc<Self>), Cause> {
        let event = Document::parse(line, &["object", "metadata"])?;
        let type_ = raw::text(raw::field(&event.fields, "type").unwrap_or_default());
        let object = event
            .inner
            .ok_or("the watch sent an event without an object")?;
        if type_ == "ERROR" {
            let message = raw::field(&object.fields, "message").unwrap_or_default();
            return Err(raw::text(message).into_owned().into());
        }
        let object = match migrate::may_apply(format.steps, &format.collection.kind, line) {
            true => Self::new(Outline::new(line).at("/object").unwrap_or_default(), format),
            false => Self::current(&object, format, false),
        };
        Ok((type_, object?))
    }

    /// The same object, with what another cache keeps of it.
    pub fn reduced(&self, format: Format) -> Result<Arc<Self>, Cause> {
        Self::from_current(&self.json(), format, self.needs_migration)
    }

    fn from_current(json: &str, format: Format, needs_migration: bool) -> Result<Arc<Self>, Cause> {
        Self::current(
            &Document::parse(json, &["metadata"])?,
            format,
            needs_migration,
        )
    }

    fn current(
        object: &Document,
        format: Format,
        needs_migration: bool,
    ) -> Result<Arc<Self>, Cause> {
        let (top, none) = (&object.fields, Fields::new());
        let metadata = object.inner.as_ref().map_or(&none, |it| &it.fields);
        let of = |key| raw::field(metadata, key);
        let text = |key| of(key).map(raw::text).unwrap_or_default();
        let length: usize = (top.iter().chain(metadata))
            .map(|(key, value)| key.len() + value.len() + 4)
            .sum();
        let mut out = String::with_capacity(length + 80);
        out.push_str(START);
        out.push_str(of("resourceVersion").unwrap_or("null"));
        let content = out.len();
        let skipped = ["resourceVersion", "managedFields"];
        format.write(&mut out, "/metadata", metadata, &skipped);
        let own = format.own_status_entries(of("managedFields").unwrap_or_default());
        if !own.is_empty() {
            out.extend([r#","managedFields":["#, &own.join(","), "]"]);
        }
        // Lists of built-in kinds leave these out.
        let Collection {
            api_version, kind, ..
        } = format.collection;
        out.extend([r#"},"apiVersion":""#, api_version, r#"","kind":""#, kind]);
        out.push('"');
        format.write(&mut out, "", top, &["apiVersion", "kind"]);
        out.push('}');
        Ok(Arc::new(Self {
            key: Arc::new((text("namespace").into(), text("name").into())),
            version: text("resourceVersion").parse().unwrap_or(0),
            needs_migration,
            text: Mutex::new(Text::Plain(out.into())),
            content,
            decoded: (!format.kept.text_only).then(Mutex::default),
        }))
    }

    pub fn json(&self) -> Arc<str> {
        lock(&self.text).get()
    }

    /// See [`Text::compress`].
    pub fn compress(&self, dictionary: &mut Arc<str>) {
        lock(&self.text).compress(dictionary);
    }

    pub fn resource_version(&self) -> String {
        raw::text(&self.json()[START.len()..self.content]).into()
    }

    /// Whether the two differ in nothing but their versions.
    pub fn has_content_of(&self, other: &Self) -> bool {
        self.json()[self.content..] == other.json()[other.content..]
    }

    /// Decodes a part of the text.
    fn parse<T: DeserializeOwned>(&self, json: &str) -> Result<T, Cause> {
        serde_json::from_str(json).map_err(|why| self.undecodable(&why))
    }

    fn undecodable(&self, why: &serde_json::Error) -> Cause {
        let why = why.to_string();
        // The position is one in our text, which no user has.
        let why = why.rsplit_once(" at line ").map_or(&*why, |(why, _)| why);
        let name = &self.key.1;
        format!("object {name} cannot be decoded ({why}); correct or delete it").into()
    }

    pub fn value(&self) -> Value {
        self.parse(&self.json()).unwrap_or_default()
    }

    pub fn metadata(&self) -> Result<kube::api::ObjectMeta, Cause> {
        self.parse(Outline::new(&self.json()).at("/metadata").unwrap_or("{}"))
    }

    /// The object as `T`, which is decoded once for all readers.
    pub fn shared<T: Readable>(&self) -> Result<Arc<T>, Cause> {
        if let Some(Ok(known)) = self.known(TypeId::of::<T>()).map(Arc::downcast) {
            return Ok(known);
        }
        // A decoded list has room to spare, and its clone has none.
        let new = Arc::new(self.parse::<T>(&self.json())?.clone());
        self.keep(new.clone());
        Ok(new)
    }

    /// The object as a `T` of the reader's own. JSON trees are not kept: they take ten times the memory of their text.
    pub fn owned<T: Readable>(&self) -> Result<T, Cause> {
        match self.decoded.is_none() || TypeId::of::<T>() == TypeId::of::<Value>() {
            true => self.unkept(),
            false => self.shared().map(Arc::unwrap_or_clone),
        }
    }

    /// The object as a `T` that no other reader gets.
    pub fn unkept<T: Readable>(&self) -> Result<T, Cause> {
        self.parse(&self.json())
    }

    fn known(&self, type_: TypeId) -> Option<Decoded> {
        let all = lock(self.decoded.as_ref()?);
        all.iter().find(|one| (***one).type_id() == type_).cloned()
    }

    fn keep(&self, decoded: Decoded) {
        if let Some(all) = &self.decoded {
            let mut all = lock(all);
            all.reserve_exact(1);
            all.push(decoded);
        }
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::ConfigMap;
    use serde_json::json;

    use super::*;

    fn stored(object: &Value, kept: Kept) -> Arc<Object> {
        let format = Format {
            collection: &Collection::of::<ConfigMap>(""),
            manager: "me",
            steps: &[],
            kept,
        };
        Object::new(&serde_json::to_string_pretty(object).unwrap(), format).unwrap()
    }

    #[test]
    fn the_text_lacks_unused_fields_and_what_others_manage() {
        let entry =
            |manager| json!({"manager": manager, "operation": "Apply", "subresource": "status"});
        let metadata = json!({"name": "a", "resourceVersion": "7", "labels": {"a\"b": "c"}});
        let mut object =
            json!({"metadata": metadata, "spec": {"a": {"b": 1}, "ab": 2, "c": null}, "status": 3});
        object["metadata"]["managedFields"] = json!([entry("me"), entry("meter")]);
        let kept = Kept {
            unused: &["/spec/a/b", "/spec/c/d", "/status", "/metadata/labels"],
            text_only: false,
        };
        assert_eq!(
            stored(&object, kept).value(),
            json!({
                "apiVersion": "v1", "kind": "ConfigMap", "spec": {"a": {}, "ab": 2, "c": null},
                "metadata": {"name": "a", "resourceVersion": "7", "managedFields": [entry("me")]},
            })
        );
        let whole = stored(&object, Kept::default());
        assert_eq!(whole.value()["metadata"]["labels"], metadata["labels"]);
        assert_eq!((whole.key.1.as_str(), whole.version), ("a", 7));
    }

    #[test]
    fn an_object_is_decoded_once_unless_only_its_text_is_kept() {
        for text_only in [false, true] {
            let kept = Kept {
                text_only,
                ..Kept::default()
            };
            let object = stored(&json!({"metadata": {"name": "a"}}), kept);
            let [first, second] = [(); 2].map(|()| object.shared::<ConfigMap>().unwrap());
            assert_eq!(Arc::ptr_eq(&first, &second), !text_only);
        }
    }
}
