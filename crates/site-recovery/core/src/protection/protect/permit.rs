//! A request that a rule has created stops its running VM only with that rule's permit. A permit expires, so a request that
//! was held up cannot restart its VM after the window has closed.

use farshore_common::meta;
use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::rule::{LABEL, RESTART_UNTIL};
use jiff::Timestamp;

/// The group whose rule has created the request.
pub fn issuer(request: &ProtectionRequest) -> Option<&str> {
    meta::entry(&request.metadata.labels, LABEL)
}

/// When its last permit ends.
pub fn expiry(request: &ProtectionRequest) -> Option<Timestamp> {
    meta::annotation(&request.metadata, RESTART_UNTIL)
        .parse()
        .ok()
}

/// Whether the request may stop its VM now.
pub fn allows_restart(request: &ProtectionRequest, now: Timestamp) -> bool {
    issuer(request).is_none() || expiry(request).is_some_and(|end| now < end)
}

/// The message of a request that waits for one.
pub(crate) fn missing(request: &ProtectionRequest) -> String {
    let (namespace, name) = meta::namespace_and_name(&request.metadata);
    format!(
        "Waiting until the rule of ProtectionGroup {} allows a restart, or until the VM is stopped. To restart it now, run: kubectl -n {namespace} label protectionrequest {name} {LABEL}-",
        issuer(request).unwrap_or_default()
    )
}
