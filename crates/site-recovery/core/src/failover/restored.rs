//! Recognizes a request that has run before and came back without its status, from a backup or from Git.
//!
//! A backup keeps annotations, so each request is annotated with its own UID. Git keeps nothing, so the group's mirrors
//! remember the names of its requests, each with the UID of the hub's group. A restored group has a new UID. A request that
//! a user deletes and creates again finds the UID that it knows, and runs.

use farshore_common::{meta, words};
use farshore_site_recovery_api::ProtectionGroup;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

/// On a request: `<name>/<uid>` as it was first seen. With the name in it, a copy under another name is a new request.
pub const ACCEPTED_AS: &str = "siterecovery.trilio.io/accepted-as";
/// Prefix of a mirror's annotations, one for each request: `<time>/<uid of the hub's group>`.
const REMEMBERED: &str = "request.siterecovery.trilio.io/";
/// Requests that a mirror remembers.
const KEPT: usize = 200;
/// Set by Velero on what it restores.
const VELERO_RESTORE: &str = "velero.io/restore-name";

/// A FailoverRequest or a TestFailover.
pub struct Request<'a> {
    /// Its kind.
    pub kind: &'a str,
    /// Its metadata.
    pub metadata: &'a ObjectMeta,
    /// Its group on the hub.
    pub group: Option<&'a ProtectionGroup>,
}

impl Request<'_> {
    /// The patch that annotates a request that is not annotated under its name yet.
    pub fn mark(&self) -> Option<Value> {
        let value = format!("{}/{}", meta::name(self.metadata), meta::uid(self.metadata));
        (self.accepted_uid().is_none() && self.metadata.deletion_timestamp.is_none())
            .then(|| json!({"metadata": {"annotations": {ACCEPTED_AS: value}}}))
    }

    /// Why the request must not run, if it was restored from a backup. `is_new` if it has no status.
    pub fn restored_from_backup(&self, is_new: bool) -> Option<String> {
        let evidence = match self.accepted_uid() {
            Some(accepted) if accepted != meta::uid(self.metadata) => {
                format!("its annotation {ACCEPTED_AS} has another UID")
            }
            // The backup may be from before the request was annotated.
            None if is_new && !meta::label(self.metadata, VELERO_RESTORE).is_empty() => {
                format!("it has the label {VELERO_RESTORE}")
            }
            _ => return None,
        };
        Some(format!(
            "This {0} was restored from a backup and does not run again: {evidence}. To run it, create a new {0} from its spec alone.",
            self.kind
        ))
    }

    /// Why the request must not run, if one of its name ran before the hub was rebuilt.
    pub fn applied_again(&self, mirrors: &[&ProtectionGroup]) -> Option<String> {
        let group = meta::uid(&self.group?.metadata);
        let entries: Vec<(&str, &str)> = mirrors.iter().filter_map(|m| self.entry(m)).collect();
        let (time, _) = entries.first()?;
        entries.iter().all(|(_, of)| *of != group).then(|| {
            format!(
                "This {} does not run again: one of its name was accepted at {time}, before the hub was restored. To run it, delete it and create it again.",
                self.kind
            )
        })
    }

    /// The patch by which a mirror remembers this request, if it does not yet.
    pub fn reminder(&self, mirror: &ProtectionGroup, now: Timestamp) -> Option<Value> {
        let group = meta::uid(&self.group?.metadata);
        if self.entry(mirror).is_some_and(|(_, of)| of == group) {
            return None;
        }
        let all = mirror.metadata.annotations.iter().flatten();
        let mut older: Vec<_> = all.filter(|(key, _)| key.starts_with(REMEMBERED)).collect();
        older.sort_by_key(|(_, value)| std::cmp::Reverse(*value));
        let mut annotations = json!({});
        for (key, _) in older.into_iter().skip(KEPT - 1) {
            annotations[key] = Value::Null;
        }
        annotations[self.key()] = json!(format!("{}/{group}", words::moment(now)));
        Some(json!({"metadata": {"annotations": annotations}}))
    }

    fn accepted_uid(&self) -> Option<&str> {
        let (name, uid) = meta::annotation(self.metadata, ACCEPTED_AS).split_once('/')?;
        (name == meta::name(self.metadata)).then_some(uid)
    }

    /// A hash, because a name can be longer than an annotation's key.
    fn key(&self) -> String {
        let digest = Sha256::digest(format!("{}/{}", self.kind, meta::name(self.metadata)));
        let hash: String = digest.iter().take(8).map(|b| format!("{b:02x}")).collect();
        format!("{REMEMBERED}{hash}")
    }

    fn entry<'m>(&self, mirror: &'m ProtectionGroup) -> Option<(&'m str, &'m str)> {
        let all = mirror.metadata.annotations.as_ref()?;
        all.get(&self.key())?.split_once('/')
    }
}
