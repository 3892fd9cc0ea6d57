//! An object of a released type together with the fields that its kind has gained, from one read.

use std::borrow::Cow;

use kube::Resource;
use kube::core::ObjectMeta;
use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

/// Two views of the same version of an object. It is written as the first.
#[derive(Clone)]
pub(crate) struct Extended<K, A>(pub K, pub A);

impl<'de, K: DeserializeOwned, A: DeserializeOwned> Deserialize<'de> for Extended<K, A> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let object = Value::deserialize(from)?;
        let added = A::deserialize(&object).map_err(D::Error::custom)?;
        Ok(Self(
            serde_json::from_value(object).map_err(D::Error::custom)?,
            added,
        ))
    }
}

impl<K: Serialize, A> Serialize for Extended<K, A> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(to)
    }
}

impl<K: Resource<DynamicType = ()>, A> Resource for Extended<K, A> {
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
        self.0.meta()
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        self.0.meta_mut()
    }
}
