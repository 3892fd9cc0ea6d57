//! References whose name may be left out, as Softcdata's CRDs allow.

use farshore_common::LocalRef;
use schemars::{Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// Schema of a reference with an optional name.
pub(crate) fn schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object", "nullable": true,
        "properties": {"name": {"type": "string", "description": "Name of the object. Without it, there is no reference."}}
    })
}

/// A reference without a name is none, as in Kubernetes.
pub(crate) fn named<'de, D: Deserializer<'de>>(from: D) -> Result<Option<LocalRef>, D::Error> {
    let reference = Value::deserialize(from)?;
    let name = reference["name"].as_str().filter(|name| !name.is_empty());
    Ok(name.map(|name| LocalRef { name: name.into() }))
}
