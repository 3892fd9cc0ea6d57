//! Reads what the eviction of a pod depends on, live.

use farshore_common::{Seen, object};
use farshore_runtime::frame::Frame;
use farshore_site_recovery_api::names;
use farshore_site_recovery_core::admission::eviction::{Facts, judge};
use farshore_site_recovery_core::admission::{Asked, Change, Verdict};
use serde_json::Value;

/// The eviction webhook.
pub async fn evict(frame: &Frame, asked: Asked<Value>) -> Verdict {
    let mut facts = Facts {
        pod: Seen::Absent,
        resources: Seen::Absent,
        mirrors: Seen::Absent,
    };
    if let Change::Create { new } = &asked.change {
        let namespace = object::namespace(new);
        facts.resources = frame.own(namespace).look_all("").await;
        if facts.resources.present().is_some_and(|all| !all.is_empty()) {
            facts.pod = frame.own(namespace).look(object::name(new)).await;
        }
        if let Some(of_zone) = facts
            .resource()
            .map(|r| names::zone_namespace(&r.spec.zone))
        {
            facts.mirrors = frame.own(&of_zone).look_all("").await;
        }
    }
    judge(&asked, &facts)
}
