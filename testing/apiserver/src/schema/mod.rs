//! Structural schemas of custom resources: pruning, defaulting and validation, with the wording
//! of the API server. Everything here is pure.

mod cel;
mod compiled;
mod default;
mod defaults;
pub(crate) mod expression;
pub(crate) mod formats;
mod json;
mod lists;
mod meta;
mod node;
mod openapi;
mod path;
mod pattern;
mod prune;
mod rules;
mod structural;
mod validate;

#[cfg(test)]
mod tests;

use std::sync::{Arc, Mutex, PoisonError};

use serde_json::Value;

pub(crate) use cel::{authorizer, condition, policy};
pub(crate) use meta::problem as metadata_problem;
pub(crate) use path::field_path;

use crate::field_error::{FieldError, FieldErrorKind, NO_PATH};
use node::Node;

/// Where the API server reports problems of the schema of a CRD whose versions share one schema.
const SCHEMA_PATH: &str = "spec.validation.openAPIV3Schema";

/// The valid schemas that this process has read. Every lab brings the same ones, and a server reads each more than once.
/// Two different schemas differ early, so the search costs one comparison of the whole.
static VALID: Mutex<Vec<Structural>> = Mutex::new(Vec::new());
/// With more schemas, all are forgotten.
const KEPT: usize = 256;

/// A schema that has been checked to be structural, ready for use.
#[derive(Clone, Debug)]
pub struct Structural {
    source: Arc<Value>,
    root: Arc<Node>,
    /// Whether all objects that are stored have passed it.
    settled: bool,
}

impl Structural {
    /// Reads the `openAPIV3Schema` of a CRD version.
    ///
    /// # Errors
    /// All violations of the rules for structural schemas, defaults that do not fit the schema,
    /// and CEL rules that do not compile.
    pub fn parse(open_api_v3_schema: &Value) -> Result<Self, Vec<FieldError>> {
        Self::parse_at(SCHEMA_PATH, open_api_v3_schema)
    }

    /// [`Structural::parse`] with errors reported under another path, such as
    /// `spec.versions[1].schema.openAPIV3Schema`.
    ///
    /// # Errors
    /// As [`Structural::parse`].
    pub fn parse_at(path: &str, open_api_v3_schema: &Value) -> Result<Self, Vec<FieldError>> {
        let schema = open_api_v3_schema;
        let valid = || VALID.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = valid().iter().find(|known| *known.source == *schema) {
            return Ok(known.clone());
        }
        let new = Self::read(path, schema)?;
        let mut all = valid();
        if all.len() >= KEPT {
            all.clear();
        }
        all.push(new.clone());
        Ok(new)
    }

    /// Only errors depend on `path`.
    fn read(path: &str, schema: &Value) -> Result<Self, Vec<FieldError>> {
        if !schema.is_object() {
            return Err(vec![FieldError::required(path, "schemas are required")]);
        }
        let mut errors = Vec::new();
        let root = Node::read(schema);
        if openapi::can_be_structural(schema) {
            errors = structural::check(path, schema);
            if errors.is_empty() {
                defaults::check(path, &root, &mut errors);
            }
        }
        let structural = errors.is_empty();
        openapi::check(path, schema, &mut errors);
        if structural && errors.is_empty() {
            cel::check_rules(path, schema, &mut errors);
        }
        if errors.is_empty() {
            Ok(Self {
                source: Arc::new(schema.clone()),
                root: Arc::new(root),
                settled: false,
            })
        } else {
            Err(errors)
        }
    }

    /// The schema as it was written.
    pub(crate) fn source(&self) -> Arc<Value> {
        Arc::clone(&self.source)
    }

    /// Says that the definition never had another schema: what was stored has passed this one.
    #[must_use]
    pub fn settled(self, settled: bool) -> Self {
        Self { settled, ..self }
    }

    /// Drops the fields that the schema does not know and returns their paths. apiVersion, kind
    /// and metadata always stay; of the metadata only the fields of an ObjectMeta do.
    pub fn prune(&self, object: &mut Value) -> Vec<String> {
        prune::object(&self.root, object)
    }

    /// The first field that nobody can own by server-side apply, because the schema does not declare it.
    pub fn undeclared(&self, object: &Value) -> Option<String> {
        prune::undeclared(&self.root, object)
    }

    /// Sets defaults, nested ones too; before that drops nulls where null is not allowed and no
    /// default takes their place.
    pub fn default(&self, object: &mut Value) {
        default::object(&self.root, object);
    }

    /// Sets defaults and leaves all else, as server-side apply does: a null that may not be is refused.
    pub fn fill(&self, object: &mut Value) {
        default::fill(&self.root, object);
    }

    /// Validates an object that has been pruned and defaulted. `old` is the stored object in the
    /// same version; with it, what was invalid before and did not change is tolerated, and rules
    /// about changes are evaluated.
    pub fn validate(&self, new: &Value, old: Option<&Value>) -> Vec<FieldError> {
        let mut values = Vec::new();
        validate::check(&self.root, new, old, "", &mut values);
        self.judge(new, old, values)
    }

    /// The same for an update of the status, which is all whose values are looked at then.
    pub fn validate_status(&self, new: &Value, old: Option<&Value>) -> Vec<FieldError> {
        let mut values = Vec::new();
        if let Some((node, status)) = self.root.member("status").zip(new.get("status")) {
            let old = old.and_then(|old| old.get("status"));
            validate::check(node, status, old, "status", &mut values);
        }
        self.judge(new, old, values)
    }

    /// What is wrong with an object besides its values.
    fn judge(&self, new: &Value, old: Option<&Value>, values: Vec<FieldError>) -> Vec<FieldError> {
        let mut errors = Vec::new();
        if let Some(metadata) = new.get("metadata") {
            errors.extend(meta::check(metadata, "metadata"));
        }
        errors.extend(values);
        meta::embedded(&self.root, new, "", &mut errors);
        let repeated = |value| {
            let mut found = Vec::new();
            lists::check(&self.root, value, "", &mut found);
            found
        };
        let twice = repeated(new);
        if !twice.is_empty() && old.is_none_or(|old| repeated(old).is_empty()) {
            errors.extend(twice);
        }
        if self.root.ruled {
            if errors.iter().any(blocks_rules) {
                errors.push(FieldError::invalid(
                    NO_PATH,
                    Value::Null,
                    "some validation rules were not checked because the object was invalid; \
                     correct the existing errors to complete validation",
                ));
            } else {
                errors.extend(rules::check(&self.root, new, old, self.settled).errors);
            }
        }
        errors
    }

    /// What rules have against parts of a valid object that are as they were: nobody is refused for them.
    pub fn kept(&self, new: &Value, old: &Value) -> Vec<FieldError> {
        match self.settled {
            true => Vec::new(),
            false => rules::check(&self.root, new, Some(old), false).kept,
        }
    }
}

/// Whether an error leaves CEL rules without the types they rely on.
fn blocks_rules(error: &FieldError) -> bool {
    use FieldErrorKind::{NotSupported, Required, TooLong, TooMany, TypeInvalid};
    matches!(
        error.kind,
        NotSupported | Required | TooLong | TooMany | TypeInvalid
    )
}
