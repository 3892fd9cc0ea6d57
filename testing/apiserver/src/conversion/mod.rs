//! Conversion webhooks of CustomResourceDefinitions: objects in the version that somebody asks for.
//!
//! Rules and texts: apiextensions-apiserver, `pkg/apiserver/conversion`. Only what is not in the wanted version already
//! is sent, a list in one review. Labels and annotations may change in a conversion; the rest of the metadata is kept.
//! What comes back is pruned by the schema of its version, and gets no defaults: those of the stored version are there.

use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde_json::Value;

use crate::convert;
use crate::error::{ApiError, ApiResult};
use crate::meta;
use crate::registry::{ResourceInfo, VersionInfo};
use crate::ssa::{Unconverted, Versions};
use crate::state::Server;
use crate::store::Stored;
use crate::webhook_client;

/// How long a conversion may take.
const LIMIT: Duration = Duration::from_secs(30);

/// Stored objects in the version of a request, where only a webhook can tell what they are in it.
pub(crate) async fn fetch_all(
    server: &Server,
    resource: &ResourceInfo,
    version: &VersionInfo,
    objects: Vec<Arc<Stored>>,
) -> ApiResult<Vec<Arc<Stored>>> {
    objects.iter().try_for_each(|o| readable(resource, o))?;
    if resource.conversion.is_none() {
        return Ok(objects);
    }
    let wanted = resource.api_version(&version.name);
    // What is in that version already is read where it is shown.
    let other = |stored: &Arc<Stored>| stored.value["apiVersion"] != wanted.as_str();
    // Each is read as what it is stored as. Defaults are those of that version alone.
    let read = |stored: &Arc<Stored>| {
        let mut value = stored.value.clone();
        convert::read(resource, &mut value);
        value
    };
    let values = objects.iter().filter(|o| other(o)).map(read).collect();
    let mut converted = convert(server, resource, &wanted, values)
        .await?
        .into_iter();
    let shown = objects.into_iter().map(|stored| {
        let value = other(&stored).then(|| converted.next()).flatten();
        let Some(mut value) = value else {
            return stored;
        };
        if let Some(schema) = &version.structural {
            schema.prune(&mut value);
        }
        Stored::new(value, stored.revision, resource.schema_generation())
    });
    Ok(shown.collect())
}

/// Nobody can read what is stored in a version that the definition no longer has: it had to be written anew before.
fn readable(resource: &ResourceInfo, object: &Stored) -> ApiResult<()> {
    let stored = object.value["apiVersion"].as_str().unwrap_or_default();
    let version = stored.rsplit('/').next().unwrap_or_default();
    if !resource.is_custom() || resource.any_version(version).is_some() {
        return Ok(());
    }
    let why = format!("request to convert CR from an invalid group/version: {stored}");
    Err(ApiError::new(500, "", why))
}

/// One stored object in the version of a request.
pub(crate) async fn fetch(
    server: &Server,
    resource: &ResourceInfo,
    version: &VersionInfo,
    object: &Arc<Stored>,
) -> ApiResult<Arc<Stored>> {
    if resource.conversion.is_none() {
        readable(resource, object)?;
        return Ok(object.clone());
    }
    let mut one = fetch_all(server, resource, version, vec![object.clone()]).await?;
    Ok(one.pop().unwrap_or_else(|| object.clone()))
}

/// One object in another version of its resource. Without a webhook it stays as it is.
pub(crate) async fn object(
    server: &Server,
    resource: &ResourceInfo,
    version: &str,
    object: Value,
) -> ApiResult<Value> {
    let wanted = resource.api_version(version);
    let mut one = convert(server, resource, &wanted, vec![object]).await?;
    Ok(one.pop().unwrap_or_default())
}

/// Finds out what server-side apply has to know of an object in another version.
pub(crate) async fn learn(
    server: &Server,
    resource: &ResourceInfo,
    versions: &mut Versions,
    needed: Unconverted,
) -> ApiResult<()> {
    let wanted = &needed.api_version;
    let mut one = convert(server, resource, wanted, vec![needed.object.clone()]).await?;
    let mut there = one.pop().unwrap_or_default();
    if let Some(schema) = resource.schema_of(&there["apiVersion"]) {
        schema.prune(&mut there);
    }
    versions.add(needed.object, there);
    Ok(())
}

/// What a webhook is asked.
#[derive(Serialize)]
struct Review<'a> {
    kind: &'a str,
    #[serde(rename = "apiVersion")]
    api_version: String,
    request: Request<'a>,
}

#[derive(Serialize)]
struct Request<'a> {
    uid: &'a str,
    #[serde(rename = "desiredAPIVersion")]
    wanted: &'a str,
    objects: Vec<&'a Value>,
}

async fn convert(
    server: &Server,
    resource: &ResourceInfo,
    wanted: &str,
    mut objects: Vec<Value>,
) -> ApiResult<Vec<Value>> {
    let Some(webhook) = &resource.conversion else {
        return Ok(objects);
    };
    let pending: Vec<usize> = (0..objects.len())
        .filter(|i| objects[*i]["apiVersion"] != wanted)
        .collect();
    let Some(first) = pending.first() else {
        return Ok(objects);
    };
    let from = printed(&objects[*first]);
    let failed = |why: String| {
        // Not an internal error to the reference implementation, and so without its prefix.
        ApiError::new(500, "", format!("conversion webhook for {from} {why}"))
    };
    let uid = server.ident.uid();
    let review = Review {
        kind: "ConversionReview",
        api_version: format!("apiextensions.k8s.io/{}", webhook.review),
        request: Request {
            uid: &uid,
            wanted,
            objects: pending.iter().map(|i| &objects[*i]).collect(),
        },
    };
    let answer = webhook_client::post(server, &webhook.client, &review, LIMIT).await;
    let answer = answer.and_then(|a| converted(a, &uid, webhook.review));
    let answer = answer.map_err(|why| failed(format!("failed: {why}")))?;
    if answer.len() != pending.len() {
        let why = format!(
            "returned {} objects, expected {}",
            answer.len(),
            pending.len()
        );
        return Err(failed(why));
    }
    for (n, (at, new)) in pending.iter().zip(answer).enumerate() {
        let original = objects[*at].take();
        objects[*at] = accept(original, new, wanted, n).map_err(&failed)?;
    }
    Ok(objects)
}

/// `example.com/v1, Kind=Widget`
fn printed(object: &Value) -> String {
    let text = |field: &str| object[field].as_str().unwrap_or("");
    format!("{}, Kind={}", text("apiVersion"), text("kind"))
}

/// The objects in an answer.
fn converted(review: Value, uid: &str, version: &str) -> Result<Vec<Value>, String> {
    if version == "v1" {
        let expected = "apiextensions.k8s.io/v1, Kind=ConversionReview";
        if printed(&review) != expected {
            return Err(format!(
                "expected webhook response of {expected}, got {}",
                printed(&review)
            ));
        }
    }
    let response = review.get("response").filter(|r| r.is_object());
    let response = response.ok_or("no response provided")?;
    let got = response["uid"].as_str().unwrap_or("");
    if version == "v1" && got != uid {
        return Err(format!("expected response.uid={uid:?}, got {got:?}"));
    }
    let result = &response["result"];
    let status = result["status"].as_str().unwrap_or("");
    if status != "Success" {
        return Err(match result["message"].as_str().filter(|m| !m.is_empty()) {
            Some(message) => message.to_owned(),
            None => format!("response.result.status was '{status}', not 'Success'"),
        });
    }
    Ok(response["convertedObjects"]
        .as_array()
        .cloned()
        .unwrap_or_default())
}

/// A converted object with the metadata of the original, but for labels and annotations.
fn accept(mut original: Value, mut new: Value, wanted: &str, n: usize) -> Result<Value, String> {
    let invalid = |why: String| format!("returned invalid converted object at index {n}: {why}");
    if new["apiVersion"] != wanted {
        let got = new["apiVersion"].as_str().unwrap_or("");
        return Err(invalid(format!(
            "invalid groupVersion (expected {wanted}, received {got})"
        )));
    }
    if new["kind"] != original["kind"] {
        let text = |o: &Value| o["kind"].as_str().unwrap_or("").to_owned();
        return Err(invalid(format!(
            "invalid kind (expected {}, received {})",
            text(&original),
            text(&new)
        )));
    }
    let same = [
        ("name", meta::name(&original), meta::name(&new)),
        (
            "namespace",
            meta::namespace(&original),
            meta::namespace(&new),
        ),
        ("UID", meta::uid(&original), meta::uid(&new)),
    ];
    for (what, expected, got) in same {
        if expected != got {
            return Err(invalid(format!(
                "must have the same {what}: {expected} != {got}"
            )));
        }
    }
    let invalid = |why: String| format!("returned invalid metadata in object at index {n}: {why}");
    if !new["metadata"].is_object() {
        return Err(invalid("missing metadata in converted object".into()));
    }
    let mut metadata = original["metadata"].take();
    for field in ["labels", "annotations"] {
        match new["metadata"].get(field).filter(|v| !v.is_null()) {
            None => {
                if let Some(map) = metadata.as_object_mut() {
                    map.remove(field);
                }
            }
            Some(Value::Object(map)) if map.values().all(Value::is_string) => {
                metadata[field] = new["metadata"][field].take();
            }
            Some(_) => {
                return Err(invalid(format!(
                    "metadata.{field} must be a map of strings in converted object"
                )));
            }
        }
    }
    new["metadata"] = metadata;
    Ok(new)
}
