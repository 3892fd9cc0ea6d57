//! The report of a failover, test failover or drill: what an auditor asks for. It is made from the objects on the hub when it is
//! asked for, so keep a copy.

pub mod evidence;
mod html;

use axum::response::Response;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use crate::api::Call;
use crate::board::operations::Details;
use crate::error::Result;
use crate::schema::response_types;
use evidence::Evidence;

response_types! {
    /// The audit report of an operation: what was done, by whom, when, and with what result.
    pub struct Report {
        #[serde(flatten)]
        details: Details,
        /// The programs that wrote the object's spec, by their field managers. Where `requestedBy` is absent, the hub's audit log
        /// has the user.
        written_with: Vec<String>,
        /// From its start to its end.
        duration_seconds: Option<i64>,
        generated_at: Time,
        generated_for: String,
        /// The objects that the report is based on.
        evidence: Vec<Evidence>,
        /// The Ed25519 key that checks the signatures, in base64; absent if the console has none.
        public_key: Option<String>,
    }
}

pub async fn as_json(call: Call) -> Result<Report> {
    let (details, object) = evidence::find(&call, call.name("kind")).await?;
    let key = call.console.settings.report_key.as_ref();
    let subject = evidence::subject(&call, &details.operation).await?;
    Ok(Report {
        written_with: evidence::writers(&object),
        duration_seconds: details.operation.seconds(),
        generated_at: call.console.clock.time(),
        generated_for: call.hub().user.to_string(),
        evidence: [object]
            .into_iter()
            .chain(subject)
            .map(|object| Evidence::of(object, key))
            .collect(),
        public_key: key.map(evidence::public),
        details,
    })
}

pub async fn as_html(call: Call) -> Result<Response> {
    Ok(html::page(&as_json(call).await?))
}
