//! The report of one operation or run: its entry in the report of a period, with its details and its evidence.

use farshore_common::object::{items, path, text};
use farshore_plan_api::{RUN, RecoveryRun};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::Deserialize;
use serde_json::Value;

use super::model::ReportOperation;
use super::operations;
use crate::board::operations::{Details, seconds};
use crate::board::runs::RunDetails;
use crate::migrate::redacted;
use crate::response_types;

/// The parts of a spec that may hold a credential: hooks carry commands and environments, and rules rewrite Secrets.
const PRIVATE: [&str; 4] = ["hooks", "veleroHooks", "restorePolicy", "drillConfig"];

response_types! {
    /// The audit report of an operation: what was done, by whom, when, and with what result.
    #[schemars(rename = "Report")]
    pub struct OperationReport {
        #[serde(skip)]
        pub(super) entry: ReportOperation,
        #[serde(flatten)]
        pub(super) details: Details,
        /// The programs that wrote the object's spec, by their field managers. Where `requestedBy` is absent, the hub's audit log
        /// has the user.
        pub(super) written_with: Vec<String>,
        /// From its start to its end.
        duration_seconds: Option<i64>,
        #[serde(flatten)]
        pub(super) proof: Proof,
    }

    /// The audit report of a run: what was done, by whom, when, and with what result.
    pub struct RunReport {
        #[serde(skip)]
        pub(super) entry: ReportOperation,
        #[serde(flatten)]
        pub(super) details: RunDetails,
        /// From its start to its end.
        duration_seconds: Option<i64>,
        #[serde(flatten)]
        pub(super) proof: Proof,
    }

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

/// The objects behind the report of an operation.
pub struct OperationRecords {
    pub details: Details,
    pub object: Value,
    /// What it was done to, if that is another object and still exists.
    pub subject: Option<Value>,
    /// One of them may have requested it.
    pub runs: Vec<RecoveryRun>,
}

impl OperationRecords {
    pub fn new(details: Details, object: Value) -> Self {
        Self {
            details,
            object,
            subject: None,
            runs: Vec::new(),
        }
    }

    /// The objects that are evidence.
    pub fn objects(&self) -> impl Iterator<Item = &Value> {
        std::iter::once(&self.object).chain(&self.subject)
    }

    /// Whether a run may have requested it.
    pub fn names_a_run(&self) -> bool {
        let metadata = &self.object["metadata"];
        metadata["labels"][RUN].is_string() || metadata["annotations"][RUN].is_string()
    }
}

impl OperationReport {
    pub fn of(records: &OperationRecords, proof: Proof) -> Self {
        let (mut details, metadata) = (records.details.clone(), &records.object["metadata"]);
        let own = Deserialize::deserialize(metadata).unwrap_or_default();
        let entry = operations::of_engine(&details, &own, &records.runs);
        details
            .operation
            .requested_by
            .clone_from(&entry.requested_by);
        let writers = items(&metadata["managedFields"]);
        let writers = writers.filter(|it| it["fieldsV1"]["f:spec"].is_object());
        Self {
            written_with: writers.map(|it| text(&it["manager"]).into()).collect(),
            duration_seconds: details.operation.seconds(),
            entry,
            details,
            proof,
        }
    }
}

impl RunReport {
    pub fn of(run: &RecoveryRun, proof: Proof) -> Self {
        let entry = operations::of_run(run);
        Self {
            duration_seconds: seconds(entry.start_time.as_ref(), entry.end_time.as_ref()),
            details: RunDetails::of(run),
            entry,
            proof,
        }
    }
}

impl Proof {
    pub fn new(now: Time, user: &str, evidence: Vec<Evidence>, public_key: Option<String>) -> Self {
        Self {
            generated_at: now,
            generated_for: user.into(),
            evidence,
            public_key,
        }
    }
}

impl Evidence {
    /// `seal` gives the digest and the signature of a text.
    pub fn of(object: &Value, seal: impl Fn(&str) -> (String, Option<String>)) -> Self {
        let json = without_secrets(redacted(object.clone())).to_string();
        let (sha256, signature) = seal(&json);
        Self {
            object: format!("{} {}", text(&object["kind"]), path(object)),
            uid: text(&object["metadata"]["uid"]).into(),
            resource_version: text(&object["metadata"]["resourceVersion"]).into(),
            json,
            sha256,
            signature,
        }
    }
}

fn without_secrets(mut object: Value) -> Value {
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
    object
}
