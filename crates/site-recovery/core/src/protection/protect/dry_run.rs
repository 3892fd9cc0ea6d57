//! What the validation of a new request would find. The manager asks this for the dry run of one request, and the tools for
//! many VMs whose objects they have listed.

use std::collections::BTreeMap;

use farshore_common::storage::Quota;
use farshore_common::{Seen, conditions};
use farshore_site_recovery_api::conditions::request::VALIDATED;
use jiff::Timestamp;

use super::quota;
use crate::protection::context::RequestContext;
use crate::protection::pair::{backup, tls};
use crate::protection::standby::dependencies;
use crate::protection::{Observed, decide};

/// The warnings for a request in the phase Validating, or why it would fail. `quotas` are those of the VM's namespace, by
/// cluster.
pub fn judge(
    seen: &Observed,
    quotas: &BTreeMap<String, Seen<Vec<Quota>>>,
    now: Timestamp,
) -> Result<Vec<String>, String> {
    let status = decide(seen, now).status;
    let Some(validated) = conditions::get(&status.conditions, VALIDATED) else {
        return Ok(vec![unchecked("the manager would not begin yet")]);
    };
    match validated.status.as_str() {
        "True" => {}
        "False" => return Err(validated.message.clone()),
        _ => return Ok(vec![validated.message.clone()]),
    }
    let ctx = RequestContext::new(seen, now).ok();
    let missing = ctx.and_then(|ctx| dependencies::missing_beforehand(&ctx));
    let warnings = [
        missing.map(|cause| {
            format!("{cause}, so the standby cannot start, and a planned failover is blocked")
        }),
        quota::warning(seen, &status.volumes, quotas, now),
        backup::warning(seen, &status.volumes, now),
        tls::warning(seen),
    ];
    Ok(warnings.into_iter().flatten().collect())
}

/// The warning for a request that could not be judged.
pub fn unchecked(why: &str) -> String {
    format!("the VM cannot be validated now: {why}")
}
