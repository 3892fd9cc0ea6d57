//! NetworkPolicies and Endpoints.

use std::net::IpAddr;

use serde_json::{Map, Value, json};

use super::{container, fallback, list, one_of, protocols, selectors, text};
use crate::field_error::FieldError;
use crate::meta;
use crate::names;

type Errors = Vec<FieldError>;

pub(super) fn network_policy(spec: &mut Map<String, Value>) {
    for list in ["ingress", "egress"] {
        let rules = spec.get_mut(list).and_then(Value::as_array_mut);
        for rule in rules.into_iter().flatten() {
            protocols(rule.get_mut("ports"));
        }
    }
    let egress = spec.get("egress").and_then(Value::as_array);
    let types = match egress.is_some_and(|e| !e.is_empty()) {
        true => json!(["Ingress", "Egress"]),
        false => json!(["Ingress"]),
    };
    fallback(spec, "policyTypes", || types);
}

/// Who may speak with whom.
pub(super) fn policy_rules(object: &Value, errors: &mut Errors) {
    if let Some(selector) = meta::field(object, "spec.podSelector") {
        selectors::label_selector("spec.podSelector", selector, errors);
    }
    for (direction, peers) in [("ingress", "from"), ("egress", "to")] {
        let path = format!("spec.{direction}");
        for (i, rule) in list(object, &path).iter().enumerate() {
            for (n, port) in list(rule, "ports").iter().enumerate() {
                policy_port(port, &format!("{path}[{i}].ports[{n}]"), errors);
            }
            for (n, peer) in list(rule, peers).iter().enumerate() {
                self::peer(peer, &format!("{path}[{i}].{peers}[{n}]"), errors);
            }
        }
    }
    let path = "spec.policyTypes";
    let types = list(object, path);
    if types.len() > 2 {
        let why = "may not specify more than two policyTypes";
        errors.push(FieldError::invalid(path, json!(types), why));
        return;
    }
    for (i, kind) in types.iter().enumerate() {
        if kind != "Ingress" && kind != "Egress" {
            let known = ["Ingress", "Egress"].map(str::to_owned);
            let path = format!("{path}[{i}]");
            errors.push(FieldError::not_supported(path, kind.clone(), &known));
        }
    }
}

/// A port, or all from one to another.
fn policy_port(port: &Value, at: &str, errors: &mut Errors) {
    let protocols = ["TCP", "UDP", "SCTP"];
    let path = format!("{at}.protocol");
    one_of(&path, text(port, "protocol"), &protocols, errors);
    let first = port.get("port").filter(|p| !p.is_null());
    if first.is_some() {
        container::port(first, &format!("{at}.port"), errors);
    }
    let Some(last) = port.get("endPort").and_then(Value::as_i64) else {
        return;
    };
    let (value, why) = match first.map(Value::as_i64) {
        None => (last, "may not be specified when `port` is not specified"),
        Some(None) => (last, "may not be specified when `port` is non-numeric"),
        Some(Some(first)) if last < first => (first, "must be greater than or equal to `port`"),
        Some(_) if last > 65535 => (last, container::PORT),
        Some(_) => return,
    };
    let path = format!("{at}.endPort");
    errors.push(FieldError::invalid(path, json!(value), why));
}

/// Who may speak: pods, or addresses.
fn peer(peer: &Value, at: &str, errors: &mut Errors) {
    let given = |field: &str| peer.get(field).filter(|v| v.is_object());
    let mut chosen = false;
    for field in ["podSelector", "namespaceSelector"] {
        if let Some(selector) = given(field) {
            chosen = true;
            selectors::label_selector(&format!("{at}.{field}"), selector, errors);
        }
    }
    match given("ipBlock") {
        Some(_) if chosen => {
            let why = "may not specify both ipBlock and another peer";
            errors.push(FieldError::forbidden(at, why));
        }
        Some(addresses) => block(addresses, &format!("{at}.ipBlock"), errors),
        None if chosen => {}
        None => errors.push(FieldError::required(at, "must specify a peer")),
    }
}

fn block(block: &Value, at: &str, errors: &mut Errors) {
    const CIDR: &str = "must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)";
    let cidr = text(block, "cidr");
    let whole = network(cidr);
    let path = format!("{at}.cidr");
    if cidr.is_empty() {
        errors.push(FieldError::required(path, ""));
    } else if whole.is_none() {
        errors.push(FieldError::invalid(path, json!(cidr), CIDR));
    }
    for (i, except) in list(block, "except").iter().enumerate() {
        let part = network(except.as_str().unwrap_or_default());
        let why = match (whole, part) {
            (_, None) => CIDR,
            (Some(whole), Some(part)) if !is_inside(part, whole) => {
                "must be a strict subset of `cidr`"
            }
            _ => continue,
        };
        let path = format!("{at}.except[{i}]");
        errors.push(FieldError::invalid(path, except.clone(), why));
    }
}

/// The first address of a network, and how many of its bits all others share.
fn network(cidr: &str) -> Option<(IpAddr, u32)> {
    let (address, bits) = cidr.split_once('/')?;
    let (address, bits) = (address.parse::<IpAddr>().ok()?, bits.parse().ok()?);
    (bits <= length(address)).then_some((address, bits))
}

fn length(address: IpAddr) -> u32 {
    if address.is_ipv4() { 32 } else { 128 }
}

fn is_inside((part, more): (IpAddr, u32), (whole, bits): (IpAddr, u32)) -> bool {
    let number = |address| match address {
        IpAddr::V4(ip) => u128::from(u32::from(ip)),
        IpAddr::V6(ip) => u128::from(ip),
    };
    let shared = |address| {
        let rest = length(address) - bits;
        number(address).checked_shr(rest).unwrap_or(0)
    };
    part.is_ipv4() == whole.is_ipv4() && more > bits && shared(part) == shared(whole)
}

/// Blocks that are told by an address inside of them may be meant as that address.
pub(super) fn warnings(object: &Value) -> Vec<String> {
    let mut told = Vec::new();
    for (direction, peers) in [("ingress", "from"), ("egress", "to")] {
        for (i, rule) in list(object, &format!("spec.{direction}"))
            .iter()
            .enumerate()
        {
            for (n, peer) in list(rule, peers).iter().enumerate() {
                let at = format!("spec.{direction}[{i}].{peers}[{n}].ipBlock");
                let block = peer.get("ipBlock");
                let whole = block.map_or("", |b| text(b, "cidr"));
                told.extend(ambiguous(whole, format!("{at}.cidr")));
                let except = block.map_or(&[][..], |b| list(b, "except"));
                for (m, part) in except.iter().enumerate() {
                    let part = part.as_str().unwrap_or_default();
                    told.extend(ambiguous(part, format!("{at}.except[{m}]")));
                }
            }
        }
    }
    told
}

fn ambiguous(cidr: &str, at: String) -> Option<String> {
    let (address, bits) = network(cidr)?;
    let all = length(address);
    let rest = all - bits;
    let cut = |number: u128| number.checked_shr(rest).map_or(0, |n| n << rest);
    let first = match address {
        IpAddr::V4(ip) => IpAddr::V4((cut(u32::from(ip).into()) as u32).into()),
        IpAddr::V6(ip) => IpAddr::V6(cut(ip.into()).into()),
    };
    (first != address).then(|| {
        format!(
            "{at}: CIDR value {cidr:?} is ambiguous in this context (should be \"{first}/{bits}\" or \"{address}/{all}\"?)"
        )
    })
}

pub(super) fn slice_defaults(slice: &mut Value) {
    protocols(slice.get_mut("ports"));
    let ports = slice.get_mut("ports").and_then(Value::as_array_mut);
    for port in ports.into_iter().flatten().filter_map(Value::as_object_mut) {
        fallback(port, "name", || json!(""));
    }
}

/// All addresses of an EndpointSlice are of one type; those that it had are not looked at again.
pub(super) fn slice(new: &Value, old: Option<&Value>, errors: &mut Errors) {
    let kind = text(new, "addressType");
    one_of("addressType", kind, &["FQDN", "IPv4", "IPv6"], errors);
    let had = old.map_or(&[][..], |old| list(old, "endpoints"));
    let all = list(new, "endpoints").iter().enumerate();
    for (i, endpoint) in all.filter(|(_, endpoint)| !had.contains(endpoint)) {
        let path = format!("endpoints[{i}].addresses");
        let addresses = list(endpoint, "addresses");
        if addresses.is_empty() {
            let why = "must contain at least 1 address";
            errors.push(FieldError::required(path.clone(), why));
        }
        for (n, address) in addresses.iter().enumerate() {
            if kind == "FQDN" {
                let name = address.as_str().unwrap_or_default();
                let why = match names::subdomain_problems(name) {
                    None if !name.contains('.') => Some(
                        "should be a domain with at least two segments separated by dots".into(),
                    ),
                    problem => problem,
                };
                let path = format!("{path}[{n}]");
                errors.extend(why.map(|why| FieldError::invalid(path, address.clone(), why)));
                continue;
            }
            self::address(address, format!("{path}[{n}]"), errors);
            let Ok(ip) = address.as_str().unwrap_or_default().parse::<IpAddr>() else {
                continue;
            };
            if (kind == "IPv4") != ip.is_ipv4() {
                let why = format!("must be an {kind} address");
                errors.push(FieldError::invalid(path.clone(), address.clone(), why));
            }
            // Who answers to the server itself may do so on its machine alone.
            if let Some(why) = special(ip).filter(|_| !ip.is_loopback()) {
                let path = format!("{path}[{n}]");
                let why = match ip.is_unspecified() {
                    true => format!("may not be unspecified ({ip})"),
                    false => why.into(),
                };
                errors.push(FieldError::invalid(path, address.clone(), why));
            }
        }
    }
}

/// Addresses that mean something else on each node.
fn special(ip: IpAddr) -> Option<&'static str> {
    match ip {
        ip if ip.is_unspecified() => Some("may not be unspecified (0.0.0.0 or ::)"),
        ip if ip.is_loopback() => Some("may not be in the loopback range (127.0.0.0/8, ::1/128)"),
        IpAddr::V4(ip) if ip.is_link_local() => {
            Some("may not be in the link-local range (169.254.0.0/16, fe80::/10)")
        }
        _ => None,
    }
}

/// An address, of which Kubernetes gives examples.
pub(super) fn address(ip: &Value, at: String, errors: &mut Errors) {
    if ip.as_str().is_none_or(|ip| ip.parse::<IpAddr>().is_err()) {
        let why = "must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)";
        let ip = ip.as_str().unwrap_or_default();
        errors.push(FieldError::invalid(at, json!(ip), why));
    }
}

/// Endpoints are addresses.
pub(super) fn endpoints(object: &Value, errors: &mut Errors) {
    for (i, subset) in list(object, "subsets").iter().enumerate() {
        let some = ["addresses", "notReadyAddresses"].map(|f| list(subset, f).len());
        if some == [0, 0] {
            let why = "must specify `addresses` or `notReadyAddresses`";
            errors.push(FieldError::required(format!("subsets[{i}]"), why));
        }
        for (n, port) in list(subset, "ports").iter().enumerate() {
            let path = format!("subsets[{i}].ports[{n}].port");
            container::port(port.get("port"), &path, errors);
        }
        for field in ["addresses", "notReadyAddresses"] {
            for (j, address) in list(subset, field).iter().enumerate() {
                let ip = text(address, "ip");
                let path = format!("subsets[{i}].{field}[{j}].ip");
                let parsed = ip.parse::<IpAddr>().ok();
                let own = super::service::is_own(object);
                let parsed = parsed.filter(|ip| !(own && ip.is_loopback()));
                if let Some(why) = parsed.and_then(special) {
                    errors.push(FieldError::invalid(path.clone(), json!(ip), why));
                }
                if ip.parse::<IpAddr>().is_err() {
                    for why in [
                        "must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)",
                        "must be a valid IP address",
                    ] {
                        errors.push(FieldError::invalid(path.clone(), json!(ip), why));
                    }
                }
            }
        }
    }
}
