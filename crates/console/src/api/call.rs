//! One request to the API, with its caller.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{FromRequestParts, RawPathParams};
use farshore_client::rest;
use farshore_common::text::is_name;
use farshore_site_recovery_api::names;
use http::request::Parts;

use serde_json::{Value, json};

use crate::Console;
use farshore_workloads::board::rows::GapCause;

use crate::error::{ApiError, Result};
use crate::hub::{self, Hub, Kind};
use crate::live::{self, Snapshot};
use crate::login::Caller;

#[derive(Clone)]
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

    /// The name of the group, or other object, that the path is about.
    fn object_name(&self) -> &str {
        match self.name("name") {
            "" => self.name("group"),
            name => name,
        }
    }

    /// The object that the path names.
    pub async fn get<K: Kind>(&self) -> Result<K> {
        self.hub().get(&self.namespace(), self.object_name()).await
    }

    /// Creates an object in the path's namespace.
    pub async fn create<K: Kind>(&self, metadata: Value, spec: Value) -> Result<Vec<Value>> {
        let new = json!({"metadata": metadata, "spec": spec});
        Ok(vec![self.hub().create::<K>(&self.namespace(), new).await?])
    }

    /// Patches the object that the path names.
    pub async fn patch<K: Kind>(&self, patch: Value) -> Result<Vec<Value>> {
        let (namespace, name) = (self.namespace(), self.object_name());
        Ok(vec![self.hub().patch::<K>(&namespace, name, &patch).await?])
    }

    /// Deletes it.
    pub async fn delete<K: Kind>(&self) -> Result<Vec<Value>> {
        let path = hub::path::<K>(&self.namespace(), self.object_name())?;
        let deleted = rest::delete(&self.hub().client, &path, None).await;
        Ok(vec![deleted.map_err(hub::may_have_arrived)?])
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
}
