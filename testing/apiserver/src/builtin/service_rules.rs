//! What a Service must be (pkg/apis/core/validation).

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde_json::{Map, Value, json};

use super::service::{self, HEADLESS};
use super::{container, list, one_of, text};
use crate::field_error::FieldError;
use crate::names;
use crate::names::NameRule;

type Errors = Vec<FieldError>;

/// The rules of a Service; `old` is what it replaces.
pub(super) fn validate(new: &Value, old: Option<&Value>, errors: &mut Errors) {
    let nothing = Value::Null;
    let spec = new.get("spec").unwrap_or(&nothing);
    if let Some(was) = old.and_then(|o| o.get("spec")) {
        change(spec, was, errors);
    }
    let kind = text(spec, "type");
    let headless = service::is_headless(spec);
    if list(spec, "ports").is_empty() && !headless && kind != "ExternalName" {
        errors.push(FieldError::required("spec.ports", ""));
    }
    match kind {
        "LoadBalancer" | "NodePort" if headless => {
            let why = format!("may not be set to 'None' for {kind} services");
            errors.push(FieldError::invalid(
                "spec.clusterIPs[0]",
                json!(HEADLESS),
                why,
            ));
        }
        "ExternalName" => external(spec, errors),
        _ => {}
    }
    ports(spec, errors);
    names::labels(spec.get("selector"), "spec.selector", errors);
    affinity(spec, errors);
    addresses(spec, errors);
    for (i, ip) in list(spec, "externalIPs").iter().enumerate() {
        address(&format!("spec.externalIPs[{i}]"), ip, errors);
    }
    let kinds = ["ClusterIP", "ExternalName", "LoadBalancer", "NodePort"];
    one_of("spec.type", kind, &kinds, errors);
    ports_of_nodes(spec, errors);
    traffic(spec, errors);
}

/// A name elsewhere: no addresses here.
fn external(spec: &Value, errors: &mut Errors) {
    for field in ["clusterIPs", "ipFamilies", "ipFamilyPolicy"] {
        let given = spec
            .get(field)
            .is_some_and(|v| !v.is_null() && *v != json!([]));
        if given {
            let why = "may not be set for ExternalName services";
            errors.push(FieldError::forbidden(format!("spec.{field}"), why));
        }
    }
    let path = "spec.externalName";
    let name = text(spec, "externalName");
    match name.strip_suffix('.').unwrap_or(name) {
        "" => errors.push(FieldError::required(path, "")),
        name => {
            if let Some(why) = names::name_problem(NameRule::Subdomain, name) {
                errors.push(FieldError::invalid(path, json!(name), why));
            }
        }
    }
}

/// `ClusterIP` and its kin: well-formed, in line with their families and with each other.
fn addresses(spec: &Value, errors: &mut Errors) {
    if text(spec, "type") == "ExternalName" {
        return;
    }
    let path = "spec.clusterIPs";
    let all = list(spec, "clusterIPs");
    let first = text(spec, "clusterIP");
    let shown = || spec.get("clusterIPs").cloned().unwrap_or_default();
    if first.is_empty() {
        if !all.is_empty() {
            let why = "must be empty when `clusterIP` is not specified";
            errors.push(FieldError::invalid(path, shown(), why));
        }
    } else if all.is_empty() {
        errors.push(FieldError::required(path, ""));
    } else if all[0] != first {
        let why = "first value must match `clusterIP`";
        errors.push(FieldError::invalid(path, shown(), why));
    }
    let families = list(spec, "ipFamilies");
    for (i, family) in families.iter().enumerate() {
        let at = format!("spec.ipFamilies[{i}]");
        let known = ["IPv4", "IPv6"];
        if !known.iter().any(|k| family == k) {
            let known = known.map(str::to_owned);
            errors.push(FieldError::not_supported(
                at.clone(),
                family.clone(),
                &known,
            ));
        }
        if families[..i].contains(family) {
            errors.push(FieldError::duplicate(at, family.clone()));
        }
    }
    let policy = text(spec, "ipFamilyPolicy");
    if !policy.is_empty() {
        let known = ["PreferDualStack", "RequireDualStack", "SingleStack"];
        one_of("spec.ipFamilyPolicy", policy, &known, errors);
    }
    let before = errors.len();
    for (i, ip) in all.iter().enumerate() {
        if i == 0 && *ip == HEADLESS {
            if all.len() > 1 {
                let why = "'None' must be the first and only value";
                errors.push(FieldError::invalid(path, shown(), why));
            }
            continue;
        }
        address(&format!("{path}[{i}]"), ip, errors);
    }
    if all.len() > 2 {
        let why = "may only hold up to 2 values";
        errors.push(FieldError::invalid(path, shown(), why));
    }
    if errors.len() > before {
        return;
    }
    let is_v6 = |ip: &Value| ip.as_str().is_some_and(|ip| ip.contains(':'));
    if let [a, b] = all
        && is_v6(a) == is_v6(b)
    {
        let why = "may specify no more than one IP for each IP family";
        errors.push(FieldError::invalid(path, shown(), why));
    }
    if !service::is_headless(spec) {
        for (i, (ip, family)) in all.iter().zip(families).enumerate() {
            let fits = *family == if is_v6(ip) { "IPv6" } else { "IPv4" };
            if !fits && matches!(family.as_str(), Some("IPv4" | "IPv6")) {
                let family = family.as_str().unwrap_or_default();
                let why = format!("expected an {family} value as indicated by `ipFamilies[{i}]`");
                errors.push(FieldError::invalid(format!("{path}[{i}]"), ip.clone(), why));
            }
        }
    }
}

fn address(path: &str, ip: &Value, errors: &mut Errors) {
    let is = ip.as_str().is_some_and(|ip| ip.parse::<IpAddr>().is_ok());
    if !is {
        let why = "must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)";
        errors.push(FieldError::invalid(path, ip.clone(), why));
    }
}

fn ports(spec: &Value, errors: &mut Errors) {
    let ports = list(spec, "ports");
    for (i, port) in ports.iter().enumerate() {
        let path = format!("spec.ports[{i}]");
        let name = text(port, "name");
        let at = format!("{path}.name");
        if name.is_empty() {
            if ports.len() > 1 {
                errors.push(FieldError::required(at, ""));
            }
        } else {
            if let Some(why) = names::name_problem(NameRule::Label, name) {
                errors.push(FieldError::invalid(at.clone(), json!(name), why));
            }
            if ports[..i].iter().any(|p| text(p, "name") == name) {
                errors.push(FieldError::duplicate(at, json!(name)));
            }
        }
        let number = port.get("port").and_then(Value::as_i64).unwrap_or(0);
        if !(1..=65535).contains(&number) {
            let at = format!("{path}.port");
            errors.push(FieldError::invalid(at, json!(number), container::PORT));
        }
        let at = format!("{path}.protocol");
        one_of(&at, text(port, "protocol"), &["SCTP", "TCP", "UDP"], errors);
        let at = format!("{path}.targetPort");
        container::port(port.get("targetPort"), &at, errors);
        if let Some(protocol) = port.get("appProtocol").and_then(Value::as_str)
            && let Some(why) = names::qualified_problem(protocol)
        {
            let at = format!("{path}.appProtocol");
            errors.push(FieldError::invalid(at, json!(protocol), why));
        }
    }
}

fn ports_of_nodes(spec: &Value, errors: &mut Errors) {
    let ports = list(spec, "ports");
    let number = |port: &Value, field: &str| port.get(field).and_then(Value::as_i64).unwrap_or(0);
    if text(spec, "type") == "ClusterIP" {
        for (i, _) in ports
            .iter()
            .enumerate()
            .filter(|(_, p)| number(p, "nodePort") != 0)
        {
            let path = format!("spec.ports[{i}].nodePort");
            let why = "may not be used when `type` is 'ClusterIP'";
            errors.push(FieldError::forbidden(path, why));
        }
    }
    // Of each port whether one before it has the same protocol and number.
    let again = |field: &str| -> Vec<bool> {
        let mut seen = BTreeSet::new();
        let key = |p| (text(p, "protocol"), number(p, field));
        ports.iter().map(|p| !seen.insert(key(p))).collect()
    };
    let twice = again("nodePort");
    for (i, port) in ports.iter().enumerate() {
        let asked = number(port, "nodePort");
        if asked != 0 && twice[i] {
            let path = format!("spec.ports[{i}].nodePort");
            errors.push(FieldError::duplicate(path, json!(asked)));
        }
    }
    let twice = again("port");
    for (i, port) in ports.iter().enumerate().filter(|(i, _)| twice[*i]) {
        let key = json!({"protocol": text(port, "protocol"), "port": number(port, "port")});
        errors.push(FieldError::duplicate(format!("spec.ports[{i}]"), key));
    }
}

fn affinity(spec: &Value, errors: &mut Errors) {
    let is = text(spec, "sessionAffinity");
    one_of("spec.sessionAffinity", is, &["ClientIP", "None"], errors);
    let seconds = spec.pointer("/sessionAffinityConfig/clientIP/timeoutSeconds");
    if let Some(seconds) = seconds.and_then(Value::as_i64)
        && is == "ClientIP"
        && !(1..=86_400).contains(&seconds)
    {
        errors.push(FieldError::invalid(
            "spec.sessionAffinityConfig.clientIP.timeoutSeconds",
            json!(seconds),
            "must be greater than 0 and less than 86400",
        ));
    }
}

fn traffic(spec: &Value, errors: &mut Errors) {
    let kind = text(spec, "type");
    let balanced = kind == "LoadBalancer";
    let given = |field: &str| spec.get(field).filter(|v| !v.is_null());
    for field in ["allocateLoadBalancerNodePorts", "loadBalancerClass"] {
        if given(field).is_some() && !balanced {
            let why = "may only be used when `type` is 'LoadBalancer'";
            errors.push(FieldError::forbidden(format!("spec.{field}"), why));
        }
    }
    if let Some(class) = given("loadBalancerClass").and_then(Value::as_str)
        && balanced
        && let Some(why) = names::qualified_problem(class)
    {
        let path = "spec.loadBalancerClass";
        errors.push(FieldError::invalid(path, json!(class), why));
    }
    if !list(spec, "loadBalancerSourceRanges").is_empty() && !balanced {
        let why = "may only be used when `type` is 'LoadBalancer'";
        errors.push(FieldError::forbidden("spec.LoadBalancerSourceRanges", why));
    }
    let policies = ["Cluster", "Local"];
    let path = "spec.externalTrafficPolicy";
    let policy = text(spec, "externalTrafficPolicy");
    let external_ips = !list(spec, "externalIPs").is_empty();
    if service::is_reached_from_outside(kind, external_ips) {
        one_of(path, policy, &policies, errors);
    } else if !policy.is_empty() {
        let why = "may only be set for externally-accessible services";
        errors.push(FieldError::invalid(path, json!(policy), why));
    }
    let port = service::health_port(spec);
    if port != 0 && !service::has_health_port(spec) {
        let why =
            "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'";
        errors.push(FieldError::invalid(
            "spec.healthCheckNodePort",
            json!(port),
            why,
        ));
    }
    let path = "spec.internalTrafficPolicy";
    match given("internalTrafficPolicy").and_then(Value::as_str) {
        Some(policy) => one_of(path, policy, &policies, errors),
        None if !matches!(kind, "ClusterIP" | "NodePort" | "LoadBalancer") => {}
        None => errors.push(FieldError::required(path, "")),
    }
    let path = "spec.trafficDistribution";
    if let Some(spread) = given("trafficDistribution").and_then(Value::as_str) {
        let known = ["PreferClose", "PreferSameNode", "PreferSameZone"];
        one_of(path, spread, &known, errors);
    }
}

/// What a change may not touch.
fn change(spec: &Value, was: &Value, errors: &mut Errors) {
    let elsewhere = |spec: &Value| text(spec, "type") == "ExternalName";
    let both_here = !elsewhere(spec) && !elsewhere(was);
    let headless = (service::is_headless(was), service::is_headless(spec));
    let kept = |field: &str, errors: &mut Errors| {
        let (before, after) = (list(was, field), list(spec, field));
        let path = format!("spec.{field}[0]");
        let shown = spec.get(field).cloned().unwrap_or_default();
        if after.is_empty() && !before.is_empty() {
            let what = match field {
                "clusterIPs" => "clusterIP",
                _ => "ipFamily",
            };
            let why = format!("primary {what} can not be unset");
            errors.push(FieldError::invalid(path, shown, why));
        } else if !before.is_empty() && before[0] != after[0] {
            errors.push(FieldError::invalid(path, shown, "may not change once set"));
        }
    };
    if both_here && headless != (true, true) {
        kept("clusterIPs", errors);
    }
    if both_here && headless == (false, false) {
        kept("ipFamilies", errors);
    }
    let balanced = |spec: &Value| text(spec, "type") == "LoadBalancer";
    let class = |spec: &Value| spec.get("loadBalancerClass").cloned().unwrap_or_default();
    if balanced(spec) && balanced(was) && class(spec) != class(was) {
        let why = "may not change once set";
        errors.push(FieldError::invalid(
            "spec.loadBalancerClass",
            class(spec),
            why,
        ));
    }
    if service::has_health_port(spec)
        && service::has_health_port(was)
        && service::health_port(spec) != service::health_port(was)
    {
        let why = "field is immutable";
        errors.push(FieldError::forbidden("spec.healthCheckNodePort", why));
    }
}

/// Settles of which families the addresses of a Service are. The server has those of IPv4.
pub(crate) fn families(new: &mut Value, old: Option<&Value>) -> Vec<FieldError> {
    let old = old.and_then(|o| o.get("spec"));
    let Some(spec) = new.get_mut("spec").filter(|s| s.is_object()) else {
        return Vec::new();
    };
    if text(spec, "type") == "ExternalName" {
        return Vec::new();
    }
    let count = |spec: &Value| {
        (
            list(spec, "clusterIPs").len(),
            list(spec, "ipFamilies").len(),
        )
    };
    let prefers = |spec: &Value| text(spec, "ipFamilyPolicy") == "PreferDualStack";
    if old.is_some_and(|old| prefers(old) && prefers(spec) && count(old) == count(spec)) {
        return Vec::new();
    }
    let selects = spec.get("selector").and_then(Value::as_object);
    let alone = text(spec, "clusterIP") == HEADLESS && selects.is_none_or(Map::is_empty);
    if text(spec, "ipFamilyPolicy").is_empty() {
        let before = old.map(|o| text(o, "ipFamilyPolicy")).unwrap_or_default();
        spec["ipFamilyPolicy"] = match before {
            "" if alone => json!("RequireDualStack"),
            "" => json!("SingleStack"),
            before => json!(before),
        };
    }
    let mut errors = Vec::new();
    addresses(spec, &mut errors);
    if !errors.is_empty() {
        return errors;
    }
    let policy = text(spec, "ipFamilyPolicy").to_owned();
    let single = policy == "SingleStack";
    let refuse = |path: &str, value: &str, why: &str| FieldError::invalid(path, json!(value), why);
    if single {
        for (field, what) in [("clusterIPs", "cluster IPs"), ("ipFamilies", "IP families")] {
            if list(spec, field).len() == 2 {
                let same = old.is_some_and(|old| old.get(field) == spec.get(field));
                match spec.get_mut(field).and_then(Value::as_array_mut) {
                    Some(both) if same => both.truncate(1),
                    _ => errors.push(refuse(
                        "spec.ipFamilyPolicy",
                        &policy,
                        &format!(
                            "must be 'RequireDualStack' or 'PreferDualStack' when multiple {what} are specified"
                        ),
                    )),
                }
            }
        }
    }
    if !errors.is_empty() {
        return errors;
    }
    let mut families: Vec<String> = list(spec, "ipFamilies")
        .iter()
        .filter_map(Value::as_str)
        .map(str::to_owned)
        .collect();
    if alone {
        if families.is_empty() {
            families.push("IPv4".into());
        }
        if families.len() == 1 && !single {
            let other = if families[0] == "IPv4" {
                "IPv6"
            } else {
                "IPv4"
            };
            families.push(other.into());
        }
        spec["ipFamilies"] = json!(families);
        return Vec::new();
    }
    if policy == "RequireDualStack" {
        let why = "this cluster is not configured for dual-stack services";
        errors.push(refuse("spec.ipFamilyPolicy", &policy, why));
    }
    for (i, family) in families.iter().enumerate().filter(|(_, f)| *f != "IPv4") {
        let path = format!("spec.ipFamilies[{i}]");
        errors.push(refuse(&path, family, "not configured on this cluster"));
    }
    for (i, address) in list(spec, "clusterIPs")
        .iter()
        .enumerate()
        .skip(families.len())
    {
        if address.as_str().is_some_and(|a| a.contains(':')) {
            let path = format!("spec.clusterIPs[{i}]");
            let why = "IPv6 is not configured on this cluster";
            errors.push(FieldError::invalid(path, spec["clusterIPs"].clone(), why));
        }
    }
    if errors.is_empty() && families.is_empty() {
        spec["ipFamilies"] = json!(["IPv4"]);
    }
    errors
}
