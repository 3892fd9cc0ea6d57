//! The Secrets that OpenShift's service CA issues for a Service. Only its own cluster trusts one, and the CA neither replaces
//! nor renews one that was issued for a Service with another UID.
//!
//! OADP's plugin restores none. Velero alone cannot leave out single objects, and drops their owners. So a restore on OpenShift
//! gives each its owner back. A cluster that lacks that owner deletes the copy, and its CA then issues its own.

use serde_json::{Value, json};

use crate::kind::{SECRET, SERVICE};
use crate::object::annotation;

/// The reference to the Service for which an object was issued. None if it is no such Secret.
pub fn owner(object: &Value) -> Option<Value> {
    if object["kind"] != SECRET.kind {
        return None;
    }
    ["beta", "alpha"].into_iter().find_map(|level| {
        let [name, uid] = ["name", "uid"].map(|field| {
            let key = format!("service.{level}.openshift.io/originating-service-{field}");
            annotation(object, &key)
        });
        (!name.is_empty() && !uid.is_empty())
            .then(|| SERVICE.manifest(json!({"name": name, "uid": uid})))
    })
}
