//! The objects behind an operation, each with a digest and a signature.

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_api::ramen::DRPlacementControl;
use farshore_api::testudo::{DisasterDrill, DisasterGroup, DisasterInstance, DisasterOperation};
use farshore_api::{FailoverRequest, ProtectionGroup, RestoreRequest, TestFailover};
use farshore_common::object::{items, path, text};
use http::StatusCode;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::Value;

use crate::api::Call;
use crate::error::{ApiError, Result};
use crate::hub::{self, Kind, sha256};
use farshore_workloads::board::operations::{Details, Operation, OperationRecord};
use farshore_workloads::response_types;

/// The parts of a spec that may hold a credential: hooks carry commands and environments, and rules rewrite Secrets.
const PRIVATE: [&str; 4] = ["hooks", "veleroHooks", "restorePolicy", "drillConfig"];

response_types! {
    /// When a report was generated, and from what.
    pub struct Proof {
        pub generated_at: Time,
        pub generated_for: String,
        /// The objects that the report is based on.
        pub evidence: Vec<Evidence>,
        /// The Ed25519 key that checks the signatures, in base64; absent if the console has none.
        pub public_key: Option<String>,
    }

    /// An object as it was when the report was generated.
    pub struct Evidence {
        /// `Kind namespace/name`.
        pub object: String,
        pub uid: String,
        pub resource_version: String,
        /// The object without its managedFields, its hooks, its restore rules and its Job templates. Digest and signature are of this text in UTF-8.
        pub json: String,
        /// In hexadecimal.
        pub sha256: String,
        /// Ed25519, in base64; absent if the console has no key.
        pub signature: Option<String>,
    }
}

impl Proof {
    pub fn of(call: &Call, objects: impl IntoIterator<Item = Value>) -> Self {
        let (key, objects) = (
            call.console.settings.report_key.as_ref(),
            objects.into_iter(),
        );
        Self {
            generated_at: call.console.clock.time(),
            generated_for: call.hub().user.to_string(),
            evidence: objects.map(|object| Evidence::of(object, key)).collect(),
            public_key: key.map(public),
        }
    }
}

impl Evidence {
    fn of(mut object: Value, key: Option<&Ed25519KeyPair>) -> Self {
        let steps = items(&object["status"]["plan"]["steps"]).count();
        let mut drop = |place: &str, keys: &[&str]| {
            if let Some(Value::Object(fields)) = object.pointer_mut(place) {
                fields.retain(|field, _| !keys.contains(&field.as_str()));
            }
        };
        drop("/spec", &PRIVATE);
        drop("/status/accepted", &PRIVATE);
        for step in 0..steps {
            drop(&format!("/status/plan/steps/{step}/job"), &["template"]);
        }
        drop("/metadata", &["managedFields"]);
        drop(
            "/metadata/annotations",
            &["kubectl.kubernetes.io/last-applied-configuration"],
        );
        let json = object.to_string();
        Self {
            object: format!("{} {}", text(&object["kind"]), path(&object)),
            uid: text(&object["metadata"]["uid"]).into(),
            resource_version: text(&object["metadata"]["resourceVersion"]).into(),
            sha256: sha256(&json)
                .iter()
                .map(|byte| format!("{byte:02x}"))
                .collect(),
            signature: key.map(|key| BASE64_STANDARD.encode(key.sign(json.as_bytes()))),
            json,
        }
    }
}

fn public(key: &Ed25519KeyPair) -> String {
    BASE64_STANDARD.encode(key.public_key())
}

/// The operation that the path names, among the objects of the kind with this plural, and its object.
pub async fn find(call: &Call, plural: &str) -> Result<(Details, Value)> {
    async fn of<K: OperationRecord + Kind>(call: &Call) -> Result<(Details, Value)> {
        let object = call
            .hub()
            .read(&hub::path::<K>(&call.namespace(), call.name("name"))?)
            .await?;
        let details = hub::parse::<K>(object.clone())?.details();
        Ok((
            details
                .ok_or_else(|| ApiError::not_found("This object has no operation on record."))?,
            object,
        ))
    }
    match plural {
        "failoverrequests" => of::<FailoverRequest>(call).await,
        "testfailovers" => of::<TestFailover>(call).await,
        "restorerequests" => of::<RestoreRequest>(call).await,
        "disasteroperations" => of::<DisasterOperation>(call).await,
        "disasterdrills" => of::<DisasterDrill>(call).await,
        "drplacementcontrols" => of::<DRPlacementControl>(call).await,
        _ => Err(ApiError::not_found(
            "The kind must be failoverrequests, testfailovers, restorerequests, disasteroperations, disasterdrills or drplacementcontrols.",
        )),
    }
}

/// What an operation was done to, if that is another object and still there.
pub async fn subject(call: &Call, operation: &Operation) -> Result<Option<Value>> {
    let path = match Vec::from_iter(operation.subject.split('/'))[..] {
        ["protectiongroups", namespace, name] => hub::path::<ProtectionGroup>(namespace, name),
        ["disasterinstances", namespace, name] => hub::path::<DisasterInstance>(namespace, name),
        ["disastergroups", namespace, name] => hub::path::<DisasterGroup>(namespace, name),
        _ => return Ok(None),
    };
    let Ok(path) = path else { return Ok(None) };
    match call.hub().read(&path).await {
        Err(error) if error.is(StatusCode::NOT_FOUND) => Ok(None),
        found => found.map(Some),
    }
}

/// The field managers of a spec.
pub fn writers(object: &Value) -> Vec<String> {
    let of_spec = items(&object["metadata"]["managedFields"])
        .filter(|entry| entry["fieldsV1"]["f:spec"].is_object());
    of_spec
        .map(|entry| text(&entry["manager"]).into())
        .collect()
}
