//! The report of a failover, test failover or drill: what an auditor asks for. It is made from the objects on the hub when it is
//! asked for, so keep a copy.

pub mod evidence;
mod html;
mod page;
pub mod run;

use axum::response::Response;

use crate::api::Call;
use crate::error::Result;
use evidence::Proof;
use farshore_workloads::board::operations::Details;
use farshore_workloads::response_types;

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
        #[serde(flatten)]
        proof: Proof,
    }
}

pub async fn as_json(call: Call) -> Result<Report> {
    let (details, object) = evidence::find(&call, call.name("kind")).await?;
    let subject = evidence::subject(&call, &details.operation).await?;
    Ok(Report {
        written_with: evidence::writers(&object),
        duration_seconds: details.operation.seconds(),
        proof: Proof::of(&call, [object].into_iter().chain(subject)),
        details,
    })
}

pub async fn as_html(call: Call) -> Result<Response> {
    Ok(html::page(&as_json(call).await?))
}
