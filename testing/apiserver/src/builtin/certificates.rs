//! Certificate signing requests: who asked, who may change which part, and what a request must be.

use rustls::pki_types::{CertificateDer, CertificateSigningRequestDer, pem::PemObject};
use serde_json::{Value, json};

use super::{list, text};
use crate::auth::User;
use crate::field_error::FieldError;
use crate::go_base64;
use crate::meta;
use crate::names::{self, NameRule};
use crate::registry::ResourceInfo;
use crate::request::Endpoint;

/// Where the requests are stored.
pub(crate) const TABLE: &str = "certificatesigningrequests.certificates.k8s.io";
/// Conditions that only the endpoint for approval sets.
const DECISIONS: [&str; 2] = ["Approved", "Denied"];
/// What a certificate can be for.
const USAGES: [&str; 23] = [
    "any",
    "cert sign",
    "client auth",
    "code signing",
    "content commitment",
    "crl sign",
    "data encipherment",
    "decipher only",
    "digital signature",
    "email protection",
    "encipher only",
    "ipsec end system",
    "ipsec tunnel",
    "ipsec user",
    "key agreement",
    "key encipherment",
    "microsoft sgc",
    "netscape sgc",
    "ocsp signing",
    "s/mime",
    "server auth",
    "signing",
    "timestamping",
];
/// Seconds that a certificate lasts at least.
const LEAST: i64 = 600;

/// Writes down who asks; a request says nothing of that itself.
pub(crate) fn asked_by(resource: &ResourceInfo, user: &User, request: &mut Value) {
    if resource.table != TABLE {
        return;
    }
    meta::set_field(request, "status", json!({}));
    let spec = super::spec(request);
    for field in ["username", "uid", "groups", "extra"] {
        spec.remove(field);
    }
    spec.insert("username".into(), json!(user.name));
    spec.insert("groups".into(), json!(user.groups));
    if !user.uid.is_empty() {
        spec.insert("uid".into(), json!(user.uid));
    }
    if !user.extra.is_empty() {
        spec.insert("extra".into(), json!(user.extra));
    }
}

fn conditions(request: &Value) -> &[Value] {
    list(request, "status.conditions")
}

fn of_type<'v>(request: &'v Value, kind: &str) -> Vec<&'v Value> {
    let conditions = conditions(request).iter();
    conditions.filter(|c| text(c, "type") == kind).collect()
}

/// Puts back what of the status this endpoint does not change: `new` has the status that was sent.
pub(crate) fn keep_status(endpoint: Endpoint, new: &mut Value, old: &Value) {
    if endpoint == Endpoint::Approval {
        let decided = json!(conditions(new));
        new["status"] = old.get("status").cloned().unwrap_or_else(|| json!({}));
        new["status"]["conditions"] = decided;
        return;
    }
    for kind in DECISIONS {
        let before: Vec<Value> = of_type(old, kind).into_iter().cloned().collect();
        if before.len() != of_type(new, kind).len() {
            // One more or less is refused.
            continue;
        }
        let sent = new.pointer_mut("/status/conditions");
        let sent = sent.and_then(Value::as_array_mut).into_iter().flatten();
        let sent = sent.filter(|c| text(c, "type") == kind);
        sent.zip(before).for_each(|(new, old)| *new = old);
    }
}

/// Dates conditions that do not say since when they hold.
pub(crate) fn date_conditions(new: &mut Value, old: &Value, now: &str) {
    let sent = new.pointer_mut("/status/conditions");
    for condition in sent.and_then(Value::as_array_mut).into_iter().flatten() {
        let undated = |c: &Value, field: &str| text(c, field).is_empty();
        if undated(condition, "lastUpdateTime") {
            condition["lastUpdateTime"] = json!(now);
        }
        if undated(condition, "lastTransitionTime") {
            let same = |c: &&Value| ["type", "status"].iter().all(|f| c[*f] == condition[*f]);
            let before = conditions(old).iter().find(same);
            let since = before.map(|c| text(c, "lastTransitionTime"));
            condition["lastTransitionTime"] = json!(since.filter(|s| !s.is_empty()).unwrap_or(now));
        }
    }
}

fn bytes(request: &Value, path: &str) -> Vec<u8> {
    // What is no base64 was refused with its type.
    go_base64::decode(&meta::field_text(request, path))
}

/// The rules of a request; `old` is what it replaces.
pub(super) fn validate(new: &Value, old: Option<&Value>, errors: &mut Vec<FieldError>) {
    if CertificateSigningRequestDer::from_pem_slice(&bytes(new, "spec.request")).is_err() {
        let sent = new.pointer("/spec/request").cloned().unwrap_or_default();
        let why = "PEM block type must be CERTIFICATE REQUEST";
        errors.push(FieldError::invalid("spec.request", sent, why));
    }
    let usages = list(new, "spec.usages");
    if usages.is_empty() {
        errors.push(FieldError::required("spec.usages", ""));
    }
    for (i, usage) in usages.iter().enumerate() {
        let path = format!("spec.usages[{i}]");
        if !usage.as_str().is_some_and(|u| USAGES.contains(&u)) {
            let supported = USAGES.map(str::to_owned);
            errors.push(FieldError::not_supported(&path, usage.clone(), &supported));
        }
        if usages[..i].contains(usage) {
            errors.push(FieldError::duplicate(path, usage.clone()));
        }
    }
    signer(&meta::field_text(new, "spec.signerName"), errors);
    let path = "spec.expirationSeconds";
    let seconds = meta::field(new, path).and_then(Value::as_i64);
    if let Some(seconds) = seconds.filter(|s| *s < LEAST) {
        let why = "may not specify a duration less than 600 seconds (10 minutes)";
        errors.push(FieldError::invalid(path, json!(seconds), why));
    }
    conditions_hold(new, errors);
    let certificate = bytes(new, "status.certificate");
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&certificate).collect();
    if !certificate.is_empty() && !found.is_ok_and(|found| !found.is_empty()) {
        let text = String::from_utf8_lossy(&certificate);
        let mut blocks = text
            .lines()
            .filter_map(|line| line.strip_prefix("-----BEGIN ")?.strip_suffix("-----"));
        let why = match blocks.find(|block| *block != "CERTIFICATE") {
            Some(other) => format!("only CERTIFICATE PEM blocks are allowed, found {other:?}"),
            None => "must contain at least one CERTIFICATE PEM block".into(),
        };
        let shown = json!("<certificate data>");
        errors.push(FieldError::invalid("status.certificate", shown, why));
    }
    let Some(old) = old else { return };
    for kind in DECISIONS.into_iter().chain(["Failed"]) {
        if of_type(new, kind).len() < of_type(old, kind).len() {
            let why = format!("updates may not remove a condition of type {kind:?}");
            errors.push(FieldError::forbidden("status.conditions", why));
        }
    }
}

/// What is wrong with a change of the status by its own endpoint: decisions have another.
pub(crate) fn status_problems(new: &Value, old: &Value) -> Vec<FieldError> {
    let mut errors = Vec::new();
    for kind in DECISIONS {
        if of_type(new, kind).len() > of_type(old, kind).len() {
            let why = format!("updates may not add a condition of type {kind:?}");
            errors.push(FieldError::forbidden("status.conditions", why));
        }
    }
    let path = "status.certificate";
    let before = meta::field_text(old, path);
    if !before.is_empty() && before != meta::field_text(new, path) {
        let why = "updates may not modify existing certificate content";
        errors.push(FieldError::forbidden(path, why));
    }
    errors
}

fn conditions_hold(request: &Value, errors: &mut Vec<FieldError>) {
    let all = conditions(request);
    for (i, condition) in all.iter().enumerate() {
        let path = format!("status.conditions[{i}]");
        let kind = text(condition, "type");
        if kind.is_empty() {
            errors.push(FieldError::required(format!("{path}.type"), ""));
        }
        let statuses: &[&str] = match kind {
            "Approved" | "Denied" | "Failed" => &["True"],
            _ => &["False", "True", "Unknown"],
        };
        let status = text(condition, "status");
        super::one_of(&format!("{path}.status"), status, statuses, errors);
        let before = |kind: &str| all[..i].iter().any(|c| text(c, "type") == kind);
        let other = match kind {
            "Approved" => "Denied",
            "Denied" => "Approved",
            _ => "",
        };
        if !other.is_empty() && before(other) {
            let why = "Approved and Denied conditions are mutually exclusive";
            errors.push(FieldError::invalid("status.conditions", json!(kind), why));
        }
        if before(kind) {
            errors.push(FieldError::duplicate(format!("{path}.type"), json!(kind)));
        }
    }
}

/// The name of a signer is a domain and a path: `example.com/signer`.
fn signer(name: &str, errors: &mut Vec<FieldError>) {
    const PATH: &str = "spec.signerName";
    let mut refuse = |part: &str, why: String| {
        errors.push(FieldError::invalid(PATH, json!(part), why));
    };
    if name.is_empty() {
        errors.push(FieldError::required(PATH, ""));
        return;
    }
    let Some((domain, path)) = name.split_once('/').filter(|(_, p)| !p.contains('/')) else {
        let why = "must be a fully qualified domain and path of the form 'example.com/signer-name'";
        return refuse(name, why.into());
    };
    let labels: Vec<&str> = domain.split('.').collect();
    for label in &labels {
        if let Some(why) = names::name_problem(NameRule::Label, label) {
            refuse(domain, format!("validating label {label:?}: {why}"));
        }
    }
    if labels.len() < 2 {
        let why = "should be a domain with at least two segments separated by dots";
        refuse(domain, why.into());
    }
    for label in path.split('.') {
        if let Some(why) = names::name_problem(NameRule::Subdomain, label) {
            refuse(path, format!("validating label {label:?}: {why}"));
        }
    }
}
