//! The namespace that an item needs. Modifiers do not apply to it, and one that exists is never updated.

use serde_json::{Value, json};
use tokio::time::Instant;

use super::items::Run;
use crate::api::{self, RETRY, Result, unless};
use crate::archive::Id;
use crate::discovery::NAMESPACES;
use crate::object::Object;
use crate::results::VELERO;

impl Run<'_> {
    /// A failure is not remembered: each item of a terminating namespace waits for it anew.
    pub async fn has_namespace(&mut self, source: &str) -> bool {
        let name = self.target(source);
        if !self.namespaces.contains(name) {
            if let Err(error) = self.ensure_namespace(source).await {
                self.results.error(VELERO, error.message);
                return false;
            }
            self.namespaces.insert(name.into());
        }
        true
    }

    /// It is bare if the backup lacks it.
    async fn ensure_namespace(&mut self, source: &str) -> Result {
        let (server, name, since) = (self.server, self.target(source), Instant::now());
        while let Some(found) = unless(404, server.api.get(&api::core("", NAMESPACES), name).await)?
        {
            if !found.is_deleted() {
                return Ok(());
            }
            if since.elapsed() >= server.switches().timings.terminating {
                let what = format!(
                    "timed out waiting for terminating namespace {name} to disappear before restoring"
                );
                return Err(format!("{what}: context deadline exceeded").into());
            }
            tokio::time::sleep(RETRY).await;
        }
        let saved = self
            .items
            .get(&Id::new(NAMESPACES, "", source))
            .unwrap_or(&Value::Null);
        let metadata = json!({"name": name, "labels": saved.at("metadata.labels"), "annotations": saved.at("metadata.annotations")});
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata});
        let created = unless(409, server.api.add(&namespace).await);
        let created =
            created.map_err(|error| format!("error creating namespace {name}: {error}"))?;
        self.created_namespaces.extend(created);
        Ok(())
    }
}
