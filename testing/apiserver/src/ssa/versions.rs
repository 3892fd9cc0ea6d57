//! What an object is in each version of its kind.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value;

use super::fieldset::Set;
use super::shape::Shape;
use super::{ApplyError, walk};

/// The versions of a custom resource. The default is for built-in kinds, whose versions differ in
/// nothing but their name.
#[derive(Debug, Default)]
pub struct Versions {
    /// The `openAPIV3Schema` of each version by its apiVersion.
    schemas: BTreeMap<String, Arc<Value>>,
    /// Objects and what a webhook made of them. `None` where no webhook converts.
    converted: Option<Vec<(Value, Value)>>,
    /// Whether the status has an endpoint of its own.
    pub(super) status_apart: bool,
}

/// An object of which must be known what it is in another version: convert it, add it to the
/// [`Versions`] and ask again.
#[derive(Debug, Clone, PartialEq)]
pub struct Unconverted {
    /// The object.
    pub object: Value,
    /// The version that is wanted.
    pub api_version: String,
}

impl Versions {
    /// These versions, whether a webhook converts between them, and whether the status has an endpoint of its own.
    pub fn new(
        schemas: BTreeMap<String, Arc<Value>>,
        by_webhook: bool,
        status_apart: bool,
    ) -> Versions {
        Versions {
            schemas,
            converted: by_webhook.then(Vec::new),
            status_apart,
        }
    }

    /// Whether fields may have other names in each version.
    pub(super) fn by_webhook(&self) -> bool {
        self.converted.is_some()
    }

    /// Notes what an object is in another version.
    pub fn add(&mut self, object: Value, there: Value) {
        self.converted.get_or_insert_default().push((object, there));
    }

    /// How objects of this kind look and merge in one version.
    pub(super) fn view<'a>(
        &'a self,
        api_version: &'a str,
        kind: &str,
    ) -> Result<View<'a>, ApplyError> {
        let schema = self.schemas.get(api_version);
        if schema.is_none() && !self.schemas.is_empty() {
            return Err(ApplyError::Gone(api_version.to_owned()));
        }
        Ok(View {
            versions: self,
            api_version,
            shape: Shape::of_object(api_version, kind, schema.map(Arc::as_ref)),
        })
    }
}

/// One version of a kind.
#[derive(Clone, Copy)]
pub struct View<'a> {
    versions: &'a Versions,
    api_version: &'a str,
    /// How values merge in it.
    pub shape: Shape<'a>,
}

impl<'a> View<'a> {
    /// The object in this version.
    pub fn of<'v>(&self, object: &'v Value) -> Result<Cow<'v, Value>, ApplyError>
    where
        'a: 'v,
    {
        let Some(converted) = &self.versions.converted else {
            return Ok(Cow::Borrowed(object));
        };
        let here =
            |o: &Value| o.get("apiVersion").and_then(Value::as_str) == Some(self.api_version);
        if here(object) {
            return Ok(Cow::Borrowed(object));
        }
        let known = converted
            .iter()
            .find(|(from, to)| here(to) && from == object);
        match known {
            Some((_, there)) => Ok(Cow::Borrowed(there)),
            None => Err(ApplyError::Unconverted(Unconverted {
                object: object.clone(),
                api_version: self.api_version.to_owned(),
            })),
        }
    }

    /// Everything that an object in this version sets, schema-named parents included.
    pub fn everything(&self, object: &Value) -> Result<Set, ApplyError> {
        Ok(self.named(&walk::field_set(object, self.shape, false)?))
    }

    /// The set with its schema-named parents.
    pub fn named(&self, set: &Set) -> Set {
        walk::with_named_parents(set, self.shape)
    }
}
