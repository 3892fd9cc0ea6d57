//! Invariant 12: the objects and keys of others stay as they are.

use farshore_lab::objects::{is_deleting, items, label, namespace_of, text};
use serde_json::Value;

use super::{Commit, Oracle, State};
use crate::{BUCKET, FOREIGN, PV, PVC, VR};

/// What a foreign key holds.
const CONTENTS: &[u8] = b"written by another tool";

impl Oracle {
    /// Writes a key of another tool into the store of a site. It must stay as it is.
    pub fn put_foreign_key(&self, site: &'static str, key: &str) {
        let mut state = self.state();
        state.stores[site].put(BUCKET, key, CONTENTS);
        state.foreign_keys.insert((site, key.into()));
    }
}

impl State {
    pub(super) fn check_foreign_keys(&mut self) {
        self.foreign_keys.retain(|(site, key)| {
            let kept = self.stores[site].object(BUCKET, key).as_deref() == Some(CONTENTS);
            if !kept {
                let how = format!("the foreign key {key} in the store on {site} was not kept");
                self.violations.insert(how);
            }
            kept
        });
    }

    pub(super) fn ownership(&self, kind: &str, commit: &Commit<'_>) -> Option<String> {
        let (before, after, seen) = (commit.before, commit.after, &self.clusters[commit.cluster]);
        let foreign =
            |namespace: &str, name: &Value| is_foreign(seen.get(PVC, namespace, text(name)));
        let how = match kind {
            VR if before.is_null()
                && foreign(namespace_of(after), &after["spec"]["dataSource"]["name"]) =>
            {
                "replicates a foreign PVC"
            }
            PV if !before.is_null() && !after.is_null() => {
                let (owner, policy) = (&after["spec"]["claimRef"], "persistentVolumeReclaimPolicy");
                let changed = before["spec"][policy] != after["spec"][policy];
                (changed && foreign(text(&owner["namespace"]), &owner["name"]))
                    .then_some("belongs to a foreign PVC and got another reclaim policy")?
            }
            _ if !is_foreign(before) || label(after, FOREIGN) == "false" => return None,
            _ if after.is_null() || is_deleting(after) => "is foreign and was deleted",
            _ if loses_metadata(before, after) => "is foreign and lost a label or an annotation",
            PVC if !marks(after).is_empty() => "is foreign and was drawn into the protection",
            _ => return None,
        };
        Some(how.into())
    }
}

pub(super) fn is_foreign(object: &Value) -> bool {
    label(object, FOREIGN) == "true"
}

fn loses_metadata(before: &Value, after: &Value) -> bool {
    ["labels", "annotations"].into_iter().any(|field| {
        let mut had = before["metadata"][field].as_object().into_iter().flatten();
        had.any(|(key, value)| after["metadata"][field][key] != *value)
    })
}

/// The labels, annotations and finalizers of Ramen's on an object.
pub fn marks(object: &Value) -> Vec<&str> {
    let metadata = &object["metadata"];
    let maps = ["labels", "annotations"].map(|field| metadata[field].as_object());
    let keys = maps.into_iter().flatten().flat_map(|map| map.keys());
    let all = keys
        .map(String::as_str)
        .chain(items(&metadata["finalizers"]).map(text));
    all.filter(|name| name.contains("ramendr.openshift.io/"))
        .collect()
}
