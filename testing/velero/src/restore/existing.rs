//! An item whose name is taken: `existingResourcePolicy`.

use serde_json::{Value, json};

use super::actions::{is_retyped, reset};
use super::items::{FAILED, Run, SKIPPED, UPDATED};
use crate::api::Result;
use crate::object::{Object, difference, push};

impl Run<'_> {
    /// `labels` are those that the restore puts on each object; they do not count as a difference.
    pub async fn meet_existing(
        &mut self,
        resource: &str,
        collection: &str,
        existing: Value,
        wanted: Value,
        labels: Value,
    ) -> Result<&'static str> {
        let (api, existing) = (&self.server.api, reset(existing));
        let (namespace, name) = (existing.namespace(), existing.name());
        let updates = self.restore.text("spec.existingResourcePolicy") == "update";
        let relabel = json!({"metadata": {"labels": labels}});
        let mut labeled = existing.clone();
        json_patch::merge(&mut labeled, &relabel);
        if updates
            && self
                .server
                .switches()
                .vanish_before_update
                .contains(resource)
        {
            return Err(format!("{resource} {name:?} not found").into());
        }
        let patch = if resource == "serviceaccounts" {
            // Whatever the policy, an account only gains entries, and keeps the labels of the restore that created it.
            let merged = merge_accounts(labeled.clone(), &wanted);
            if merged == labeled {
                return Ok(SKIPPED);
            }
            difference(&labeled, &merged)
        } else if labeled == wanted && !is_retyped(resource, &wanted, self.restore) {
            if updates {
                api.patch(collection, name, &relabel).await?;
            }
            return Ok(SKIPPED);
        } else if updates {
            // The patch also removes what only the cluster's object has.
            difference(&existing, &wanted)
        } else {
            let object = match self.restore.text("spec.existingResourcePolicy") {
                "" => format!("{}:{name}", existing.text("kind")),
                _ => format!("{} {name:?}", existing.text("kind")),
            };
            self.results.warn(namespace, format!("could not restore, {object} already exists. Warning: the in-cluster version is different than the backed-up version"));
            return Ok(FAILED);
        };
        let Err(error) = api.patch(collection, name, &patch).await else {
            return Ok(UPDATED);
        };
        self.results.warn(namespace, error.message);
        if updates && let Err(error) = api.patch(collection, name, &relabel).await {
            self.results.error(namespace, error.message);
        }
        Ok(FAILED)
    }
}

/// Adds what only the backup has.
fn merge_accounts(mut account: Value, saved: &Value) -> Value {
    for list in ["secrets", "imagePullSecrets"] {
        for entry in saved.list(list) {
            if !account.list(list).contains(entry) {
                push(&mut account[list], entry.clone());
            }
        }
    }
    for map in ["labels", "annotations"] {
        for (key, value) in saved["metadata"][map].as_object().into_iter().flatten() {
            if account["metadata"][map][key].is_null() {
                account["metadata"][map][key] = value.clone();
            }
        }
    }
    account
}
