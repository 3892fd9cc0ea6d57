//! One request to the API, with its caller.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{FromRequestParts, RawPathParams};
use farshore_api::names;
use farshore_common::text::is_name;
use http::request::Parts;

use serde_json::{Value, json};

use crate::Console;
use farshore_workloads::board::operations::REQUESTED_BY;
use farshore_workloads::board::rows::GapCause;

use crate::error::{ApiError, Result};
use crate::hub::Hub;
use crate::live::{self, Snapshot};
use crate::login::Caller;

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
            ApiError::invalid(
                "A name in the path is invalid. Use lower-case letters, digits, '-' and '.'.",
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

    /// The same request with other names in its path, for a handler that works on a part of it.
    pub(super) fn with(&self, names: [(&str, &str); 2]) -> Self {
        Self {
            console: self.console.clone(),
            caller: self.caller.clone(),
            request: self.request.clone(),
            names: names.map(|(key, name)| (key.into(), name.into())).into(),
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
            .any(|gap| matches!(gap.cause, GapCause::Forbidden | GapCause::Partial));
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
