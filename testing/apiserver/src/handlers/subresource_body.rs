//! The objects that are posted to subresources: decoding, admission, and the reply.

use serde_json::{Value, json};

use super::write::in_namespace;
use super::{Call, Reply};
use crate::admission::{Kind, Operation};
use crate::error::ApiResult;
use crate::{body, meta, negotiate, openapi};

/// The object of a subresource, which says of what kind it is, whether the client did or not.
pub(super) fn decode(call: &Call, group: &str, kind: &str) -> ApiResult<Value> {
    let mut object = body::decode(&negotiate::content_type(&call.headers), &call.body)?;
    openapi::prune(group, "v1", kind, &mut object);
    if let Some(fields) = object.as_object_mut() {
        let version = format!("{group}/v1");
        let version = version.trim_start_matches('/');
        fields.entry("apiVersion").or_insert(version.into());
        fields.entry("kind").or_insert(kind.into());
    }
    Ok(object)
}

/// Has the object of a subresource admitted.
pub(super) async fn admit(
    call: &mut Call,
    kind: Kind,
    operation: Operation,
    object: &mut Value,
) -> ApiResult<()> {
    let namespace = &call.target.namespace;
    if operation == Operation::Create && !namespace.is_empty() {
        in_namespace(object, namespace)?;
        meta::set(object, "namespace", json!(namespace));
    }
    let admission = call.admission();
    let mut warnings = Vec::new();
    let admitted = call
        .attributes(&admission, kind, operation)
        .admit(object, None, &mut warnings)
        .await;
    call.warnings.extend(warnings);
    admitted
}

pub(super) fn accepted(code: u16) -> Reply {
    Reply::json(
        code,
        &json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "code": code}),
    )
}
