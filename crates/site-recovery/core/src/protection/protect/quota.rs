//! What a protection takes of the storage quotas on both sites. A dry run reports it.

use std::collections::BTreeMap;

use farshore_common::object::path;
use farshore_common::storage::Quota;
use farshore_common::{Seen, words};
use farshore_site_recovery_api::protection_request::ProtectedVolume;
use jiff::Timestamp;

use crate::placement::{FRONTEND_BYTES, least_metadata_claim};
use crate::protection::Observed;
use crate::protection::context::{RequestContext, Which};
use crate::protection::pair::backing;

const STORAGE: &str = "requests.storage";
const CLAIMS: &str = "persistentvolumeclaims";

/// The warning for a VM with these disks. `quotas` are those of its namespace, by cluster. None if no quota limits storage.
pub fn warning(
    seen: &Observed,
    disks: &[ProtectedVolume],
    quotas: &BTreeMap<String, Seen<Vec<Quota>>>,
    now: Timestamp,
) -> Option<String> {
    let ctx = &RequestContext::new(seen, now).ok()?;
    let (mut needs, mut short, mut is_limited) = (Vec::new(), Vec::new(), false);
    for which in [Which::Source, Which::Target] {
        let [(cluster, side), _] = ctx.sides_from(which);
        if side.resource.present().is_some() {
            continue;
        }
        let claims = Vec::from_iter(disks.iter().flat_map(|disk| new_claims(ctx, disk, which)));
        let bytes = claims.iter().copied().fold(0, i64::saturating_add);
        let count = words::count(claims.len(), "PVC");
        needs.push(format!("{} in {count} on {cluster}", words::bytes(bytes)));
        let found = quotas.get(cluster)?;
        is_limited |= found.unknown().is_some();
        for quota in found.present().into_iter().flatten() {
            for limit in quota.limits() {
                let key = limit.resource;
                // Other keys with these endings limit one storage class.
                is_limited |= key.ends_with(STORAGE) || key.ends_with(CLAIMS);
                let left = i64::try_from(limit.left() / 1000).unwrap_or(i64::MAX);
                let left = match key {
                    STORAGE if left < bytes => words::bytes(left),
                    CLAIMS => match usize::try_from(left) {
                        Ok(left) if left < claims.len() => words::count(left, "PVC"),
                        _ => continue,
                    },
                    _ => continue,
                };
                short.push(format!(
                    "ResourceQuota {} on {cluster} has {left} left",
                    path(quota)
                ));
            }
        }
    }
    let mut warning = format!(
        "protection needs storage quota for at least {}",
        needs.join(", and ")
    );
    if !short.is_empty() {
        warning += &format!(
            ". {}. Protection waits until you raise the quota; the VM keeps running",
            short.join("; ")
        );
    }
    is_limited.then_some(warning)
}

/// The requests of the PVCs that a disk gets on one site.
fn new_claims(ctx: &RequestContext, disk: &ProtectedVolume, which: Which) -> Vec<i64> {
    let [(_, side), _] = ctx.sides_from(which);
    let mut all = vec![FRONTEND_BYTES];
    let mode = backing::model(ctx, disk).map(backing::mode);
    all.extend(mode.map(|mode| least_metadata_claim(disk.size_bytes, mode)));
    if side.claim(&disk.pvc).is_none() {
        let named = backing::options(ctx, disk, which).and_then(|it| it.claim_bytes);
        all.push(named.unwrap_or(disk.size_bytes));
    }
    all
}
