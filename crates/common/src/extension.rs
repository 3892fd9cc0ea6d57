//! How a released kind gets later fields.
//!
//! A new field in a released struct would break the programs that construct it. So all later fields of a kind are in its one
//! [`Extension`]. They join the CRD in [`crate::crds::extended`], and are read and written through [`Extended`].

use std::borrow::Cow;
use std::fmt::Debug;
use std::ops::{Deref, DerefMut};

use kube::Resource;
use kube::core::ObjectMeta;
use schemars::JsonSchema;
use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;
use serde_json::{Value, json};

/// A kind that has later fields.
pub trait Extensible: Resource<DynamicType = ()> {
    /// The later fields of its spec.
    type SpecExtension: Fields;
    /// The later fields of its status.
    type StatusExtension: Fields;
}

/// A `#[non_exhaustive]` struct of fields. Each is optional, because stored objects lack it.
pub trait Fields:
    Clone
    + Debug
    + Default
    + PartialEq
    + Serialize
    + DeserializeOwned
    + JsonSchema
    + Send
    + Sync
    + 'static
{
}

impl<T> Fields for T where
    T: Clone
        + Debug
        + Default
        + PartialEq
        + Serialize
        + DeserializeOwned
        + JsonSchema
        + Send
        + Sync
        + 'static
{
}

/// Stands for a spec or status that has no later field yet. A later release may replace it, so do not name it in callers.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NoFields {}

/// All later fields of an object.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Extension<Spec, Status> {
    /// Those of its spec.
    pub spec: Spec,
    /// Those of its status.
    pub status: Status,
}

/// An object and its later fields, from one read. In JSON they are one object.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Extended<K: Extensible> {
    /// The fields of the released type.
    pub object: K,
    /// The later fields.
    pub extension: Extension<K::SpecExtension, K::StatusExtension>,
}

/// A released spec or status and its later fields as one JSON object. Objects merge at any depth; lists do not.
pub fn merged(released: &impl Serialize, later: &impl Serialize) -> Value {
    let mut whole = json!(released);
    merge(&mut whole, json!(later));
    whole
}

fn merge(whole: &mut Value, later: Value) {
    let Value::Object(fields) = later else {
        return;
    };
    for (name, value) in fields {
        let field = &mut whole[name];
        if field.is_object() && value.is_object() {
            merge(field, value);
        } else {
            *field = value;
        }
    }
}

impl<K: Extensible> From<K> for Extended<K> {
    fn from(object: K) -> Self {
        let extension = Extension::default();
        Self { object, extension }
    }
}

impl<K: Extensible> Deref for Extended<K> {
    type Target = K;

    fn deref(&self) -> &K {
        &self.object
    }
}

impl<K: Extensible> DerefMut for Extended<K> {
    fn deref_mut(&mut self) -> &mut K {
        &mut self.object
    }
}

impl<K: Extensible + Serialize> Serialize for Extended<K> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut whole = json!(self.object);
        let Extension { spec, status } = &self.extension;
        for (part, later) in [("spec", json!(spec)), ("status", json!(status))] {
            if later.as_object().is_some_and(|fields| !fields.is_empty()) {
                merge(&mut whole[part], later);
            }
        }
        whole.serialize(serializer)
    }
}

/// Decodes from JSON text or a `Value`, but not from YAML or inside a flattened field.
impl<'de, K: Extensible + DeserializeOwned> Deserialize<'de> for Extended<K> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        struct Stored<Spec, Status> {
            spec: Option<Spec>,
            status: Option<Status>,
        }
        // The text is read twice, which avoids allocating a JSON tree.
        let text = Box::<RawValue>::deserialize(deserializer)?;
        let object = serde_json::from_str(text.get()).map_err(D::Error::custom)?;
        let later: Stored<K::SpecExtension, K::StatusExtension> =
            serde_json::from_str(text.get()).map_err(D::Error::custom)?;
        let extension = Extension {
            spec: later.spec.unwrap_or_default(),
            status: later.status.unwrap_or_default(),
        };
        Ok(Self { object, extension })
    }
}

impl<K: Extensible> Resource for Extended<K> {
    type DynamicType = ();
    type Scope = K::Scope;

    fn kind(of: &()) -> Cow<'_, str> {
        K::kind(of)
    }

    fn group(of: &()) -> Cow<'_, str> {
        K::group(of)
    }

    fn version(of: &()) -> Cow<'_, str> {
        K::version(of)
    }

    fn plural(of: &()) -> Cow<'_, str> {
        K::plural(of)
    }

    fn meta(&self) -> &ObjectMeta {
        self.object.meta()
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        self.object.meta_mut()
    }
}
