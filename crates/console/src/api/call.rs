//! One request to the API, with who makes it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{FromRequestParts, RawPathParams};
use farshore_api::names;
use http::StatusCode;
use http::request::Parts;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::Console;
use crate::board::operations::REQUESTED_BY;
use crate::board::rows::Cause;
use crate::headers::is_json;
use crate::hub::{Hub, is_name};
use crate::live::{self, Snapshot};
use crate::login::Caller;
use crate::problem::{Problem, Result};

/// Largest body, in bytes: a group of a thousand VMs fits.
const LARGEST: usize = 256 << 10;
/// Time for a body to arrive.
const PATIENCE: Duration = Duration::from_secs(10);

pub struct Call {
    pub console: Arc<Console>,
    pub caller: Caller,
    pub request: Parts,
    names: BTreeMap<String, String>,
}

impl Call {
    pub(super) async fn of(console: Arc<Console>, mut request: Parts) -> Result<Self> {
        let caller = console.caller(&request).await?;
        let bad = || {
            Problem::invalid(
                "A name in the path has other characters than lower-case letters, digits, '-' and '.'.",
            )
        };
        let raw = RawPathParams::from_request_parts(&mut request, &())
            .await
            .map_err(|_| bad())?;
        let names: BTreeMap<String, String> = raw
            .iter()
            .map(|(key, name)| (key.into(), name.into()))
            .collect();
        match names.values().all(|name| is_name(name)) {
            true => Ok(Self {
                console,
                caller,
                request,
                names,
            }),
            false => Err(bad()),
        }
    }

    pub fn hub(&self) -> &Hub {
        &self.caller.hub
    }

    /// A name in the path; empty if the path has none of this key.
    pub fn name(&self, key: &str) -> &str {
        self.names.get(key).map_or("", String::as_str)
    }

    /// The namespace that the path names, itself or by its zone.
    pub fn namespace(&self) -> String {
        match self.name("zone") {
            "" => self.name("namespace").into(),
            zone => names::zone_namespace(zone),
        }
    }

    /// The board, with the path's namespace on it if the user may see that.
    pub async fn snapshot(&self) -> Result<Arc<Snapshot>> {
        let look =
            async |namespaces| live::current(&mut self.console.view(self.hub(), namespaces)?).await;
        let (mut namespaces, own) = (self.caller.namespaces.clone(), self.namespace());
        let snapshot = look(namespaces.clone()).await?;
        let is_narrow = snapshot
            .board
            .gaps
            .iter()
            .any(|gap| matches!(gap.cause, Cause::Forbidden | Cause::Partial));
        match is_narrow && !own.is_empty() && namespaces.insert(own) {
            true => look(namespaces).await,
            false => Ok(snapshot),
        }
    }

    /// The metadata of something that the caller asks for, named after `stem`.
    pub(super) fn metadata(&self, stem: &str) -> Value {
        // Its name becomes the value of a label, and the server adds five characters.
        let stem: String = stem.chars().take(names::LABEL_LIMIT - 6).collect();
        json!({"generateName": format!("{}-", stem.trim_end_matches('.')), "annotations": {REQUESTED_BY: &*self.hub().user}})
    }
}

pub fn query(request: &Parts) -> BTreeMap<String, String> {
    form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes())
        .into_owned()
        .collect()
}

/// A form of another site cannot send this content type.
pub async fn body<T: DeserializeOwned>(request: &Parts, body: Body) -> Result<T> {
    if !is_json(&request.headers) {
        return Err(Problem::new(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "Send the body as application/json.",
        ));
    }
    let Ok(Ok(bytes)) = tokio::time::timeout(PATIENCE, axum::body::to_bytes(body, LARGEST)).await
    else {
        let message = format!(
            "Send a body of at most {} KiB, within {} s.",
            LARGEST >> 10,
            PATIENCE.as_secs()
        );
        return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, message));
    };
    fitting(
        serde_json::from_slice(&bytes)
            .map_err(|why| Problem::invalid(format!("The body is no JSON: {why}.")))?,
    )
}

/// A body as its type; an error names the field.
pub fn fitting<T: DeserializeOwned>(body: Value) -> Result<T> {
    serde_path_to_error::deserialize(body)
        .map_err(|why| Problem::invalid(format!("The body is not as the API describes it: {why}.")))
}
