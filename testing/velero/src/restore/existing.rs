//! An item whose name is taken: `existingResourcePolicy`.

use serde_json::{Value, json};

use super::actions::reset;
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
        mut wanted: Value,
        labels: Value,
    ) -> Result<&'static str> {
        let (api, existing) = (&self.server.api, reset(existing));
        let (namespace, name) = (existing.namespace(), existing.name());
        let updates = self.restore.text("spec.existingResourcePolicy") == "update";
        let relabel = json!({"metadata": {"labels": labels}});
        let mut labeled = existing.clone();
        json_patch::merge(&mut labeled, &relabel);
        let merges = resource == "serviceaccounts";
        if merges {
            wanted = merge_accounts(labeled.clone(), &wanted);
        }
        if updates
            && self
                .server
                .switches()
                .vanish_before_update
                .contains(resource)
        {
            return Err(format!("{resource} {name:?} not found").into());
        }
        let outcome = if labeled == wanted {
            SKIPPED
        } else if updates || merges {
            // The patch also removes what only the cluster's object has.
            match api
                .patch(
                    collection,
                    name,
                    &difference(if updates { &existing } else { &labeled }, &wanted),
                )
                .await
            {
                Ok(_) => return Ok(UPDATED),
                Err(error) => self.results.warn(namespace, error.message),
            }
            FAILED
        } else {
            let kind = existing.text("kind");
            self.results.warn(namespace, format!("could not restore, {kind} {name:?} already exists. Warning: the in-cluster version is different than the backed-up version"));
            FAILED
        };
        if updates {
            api.patch(collection, name, &relabel).await?;
        }
        Ok(outcome)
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
