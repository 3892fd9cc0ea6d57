//! The networks from which a cluster reaches the storage: those in its spec, and those that the storage has detected.

use std::net::IpAddr;

use farshore_common::meta::annotation;
use farshore_common::words;
use farshore_ramen_api::DRCluster;
use farshore_ramen_api::meta::annotations::DETECTED_CIDRS;

/// Reason of `CIDRsValidated` while the storage has detected none of the addresses in some of `spec.cidrs`.
pub const UNDETECTED: &str = "UndetectedCIDRsFound";

/// The addresses of a CIDR.
#[derive(Clone, Copy)]
struct Range {
    width: u32,
    first: u128,
    last: u128,
}

fn range(cidr: &str) -> Option<Range> {
    let (address, prefix) = cidr.split_once('/')?;
    let (width, address) = match address.parse().ok()? {
        IpAddr::V4(address) => (32_u32, u32::from(address).into()),
        IpAddr::V6(address) => (128, u128::from(address)),
    };
    let prefix = prefix.parse().ok().filter(|_| !prefix.starts_with('+'))?;
    let hosts = u128::MAX
        .checked_shr(128 - width.checked_sub(prefix)?)
        .unwrap_or(0);
    Some(Range {
        width,
        first: address & !hosts,
        last: address | hosts,
    })
}

fn any(cidr: &str, others: &[String], test: fn(Range, Range) -> bool) -> bool {
    range(cidr).is_some_and(|own| {
        let mut others = others.iter().filter_map(|other| range(other));
        others.any(|other| own.width == other.width && test(own, other))
    })
}

/// Those of `cidrs` that lie within none of `others`.
pub(crate) fn outside(cidrs: &[String], others: &[String]) -> Vec<String> {
    let within = |own: Range, other: Range| other.first <= own.first && own.last <= other.last;
    let outside = cidrs.iter().filter(|cidr| !any(cidr, others, within));
    outside.cloned().collect()
}

/// Whether a CIDR has an address in common with one of `others`.
pub(crate) fn overlaps(cidr: &str, others: &[String]) -> bool {
    any(cidr, others, |own, other| {
        own.first <= other.last && other.first <= own.last
    })
}

/// What the storage last detected. It is kept on the DRCluster, because a cluster is fenced when it can no longer be asked.
pub(crate) fn detected(cluster: &DRCluster) -> Vec<String> {
    let all = annotation(&cluster.metadata, DETECTED_CIDRS).split(',');
    all.filter(|cidr| range(cidr).is_some())
        .map(Into::into)
        .collect()
}

/// Names the first entry of `spec.cidrs` that is no CIDR.
pub(crate) fn malformed(cluster: &DRCluster) -> Option<String> {
    let mut all = cluster.spec.cidrs.iter().enumerate();
    let (at, text) = all.find(|(_, text)| range(text).is_none())?;
    Some(format!(
        "spec.cidrs[{at}] is {text:?}; use a CIDR such as 10.0.0.0/24"
    ))
}

/// Names the detected networks that a fence of `spec.cidrs` would leave out.
pub(crate) fn unconfigured(cluster: &DRCluster) -> Option<String> {
    let missing = outside(&detected(cluster), &cluster.spec.cidrs);
    (!missing.is_empty()).then(|| {
        format!(
            "spec.cidrs lacks {}, from which the cluster reaches the storage; add all CIDRs in the annotation {DETECTED_CIDRS}",
            words::list(&missing)
        )
    })
}

/// The condition `CIDRsValidated`: status, reason and message.
pub(crate) fn validate(cluster: &DRCluster) -> (bool, &'static str, String) {
    let (cidrs, detected) = (&cluster.spec.cidrs, detected(cluster));
    if let Some(why) = malformed(cluster) {
        return (false, "InvalidCIDRsFormat", why);
    }
    if cidrs.is_empty() || detected.is_empty() {
        return (true, "Succeeded", "spec.cidrs are valid".into());
    }
    if let Some(why) = unconfigured(cluster) {
        return (false, "DetectedCIDRsUnconfigured", why);
    }
    let unused = Vec::from_iter(cidrs.iter().filter(|cidr| !overlaps(cidr, &detected)));
    if unused.is_empty() {
        return (
            true,
            "Succeeded",
            "spec.cidrs cover all detected clients".into(),
        );
    }
    let message = format!(
        "The storage has detected no client in {} of spec.cidrs. A fence blocks those addresses too.",
        words::list(&unused)
    );
    (true, UNDETECTED, message)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_spec_is_compared_with_the_detected_clients_by_address() {
        for (cidrs, detected, reason) in [
            ("", "10.1.0.5/32", "Succeeded"),
            ("10.1.0.0/24", "", "Succeeded"),
            ("10.1.0.9/24", "10.1.0.5/32,10.1.0.255/32", "Succeeded"),
            ("::/0 0.0.0.0/0", "fd00::1/128,10.1.0.5/32", "Succeeded"),
            ("10.1.0.0/24 10.3.0.0/24", "10.1.0.5/32", UNDETECTED),
            ("10.1.0.0/24", "10.1.1.0/32", "DetectedCIDRsUnconfigured"),
            ("10.1.0.0/24", "10.1.0.0/16", "DetectedCIDRsUnconfigured"),
            ("::/0", "10.1.0.5/32", "DetectedCIDRsUnconfigured"),
            ("10.1.0.0/33", "", "InvalidCIDRsFormat"),
            ("10.1.0.0/+8", "", "InvalidCIDRsFormat"),
            ("10.1.0.0", "", "InvalidCIDRsFormat"),
        ] {
            let cluster = serde_json::from_value(json!({
                "metadata": {"annotations": {DETECTED_CIDRS: detected}},
                "spec": {"s3ProfileName": "s3", "cidrs": Vec::from_iter(cidrs.split_whitespace())},
            }));
            assert_eq!(validate(&cluster.unwrap()).1, reason, "{cidrs} {detected}");
        }
    }
}
