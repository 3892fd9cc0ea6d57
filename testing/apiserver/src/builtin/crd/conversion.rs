//! `spec.conversion` of a CustomResourceDefinition: its defaults, its rules, and where it leads.

use serde_json::{Value, json};

use crate::builtin::webhooks;
use crate::field_error::FieldError;
use crate::meta;
use crate::names;
use crate::registry::Webhook;

const REVIEW_VERSIONS: [&str; 2] = ["v1", "v1beta1"];

impl Webhook {
    /// Of a stored CRD; `None` where objects convert by their name alone.
    pub(crate) fn of(crd: &Value) -> Option<Self> {
        let conversion = meta::field(crd, "spec.conversion")?;
        if conversion["strategy"] != "Webhook" {
            return None;
        }
        let versions = conversion["webhook"]["conversionReviewVersions"].as_array()?;
        let known = |v: &Value| REVIEW_VERSIONS.into_iter().find(|k| v == k);
        Some(Self {
            client: conversion["webhook"]["clientConfig"].clone(),
            review: versions.iter().find_map(known)?,
        })
    }
}

/// Fills in what `spec.conversion` leaves out.
pub(crate) fn defaults(crd: &mut Value) {
    let service = crd.pointer_mut("/spec/conversion/webhook/clientConfig/service");
    if let Some(service) = service.and_then(Value::as_object_mut) {
        let port = service.entry("port").or_insert(Value::Null);
        if port.is_null() {
            *port = json!(443);
        }
    }
}

/// The rules of `spec.conversion`. `certified`: the certificates must be good too.
pub(crate) fn validate(crd: &Value, certified: bool, errors: &mut Vec<FieldError>) {
    let path = "spec.conversion";
    let conversion = meta::field(crd, path).cloned().unwrap_or_default();
    let webhook = conversion.get("webhook").filter(|w| !w.is_null());
    let client = webhook
        .and_then(|w| w.get("clientConfig"))
        .filter(|c| !c.is_null());
    let versions = webhook.and_then(|w| w["conversionReviewVersions"].as_array());
    let versions = versions.filter(|v| !v.is_empty());
    let client_path = format!("{path}.webhookClientConfig");
    let versions_path = format!("{path}.conversionReviewVersions");
    let strategy = conversion["strategy"].as_str().unwrap_or_default();
    match strategy {
        "None" | "Webhook" => {}
        "" => errors.push(FieldError::required(format!("{path}.strategy"), "")),
        other => errors.push(FieldError::not_supported(
            format!("{path}.strategy"),
            json!(other),
            &["None".to_owned(), "Webhook".to_owned()],
        )),
    }
    if strategy == "Webhook" {
        match client {
            None => errors.push(FieldError::required(
                client_path,
                "required when strategy is set to Webhook",
            )),
            Some(client) => {
                webhooks::client(&client_path, client, errors);
                if certified {
                    webhooks::certificates(&client_path, client, errors);
                }
            }
        }
        match versions {
            None => errors.push(FieldError::required(versions_path, "")),
            Some(versions) => review_versions(&versions_path, versions, errors),
        }
        return;
    }
    let why = "should not be set when strategy is not set to Webhook";
    if client.is_some() {
        errors.push(FieldError::forbidden(client_path, why));
    }
    if versions.is_some() {
        errors.push(FieldError::forbidden(versions_path, why));
    }
}

fn review_versions(path: &str, versions: &[Value], errors: &mut Vec<FieldError>) {
    for (i, version) in versions.iter().enumerate() {
        let path = format!("{path}[{i}]");
        let text = version.as_str().unwrap_or_default();
        if versions[..i].contains(version) {
            errors.push(FieldError::invalid(path, json!(text), "duplicate version"));
        } else if let Some(why) = names::label_1035_problems(text) {
            errors.push(FieldError::invalid(path, json!(text), why));
        }
    }
    let known = |v: &Value| REVIEW_VERSIONS.iter().any(|k| v == k);
    if !versions.iter().any(known) {
        let detail = format!(
            "must include at least one of {}",
            REVIEW_VERSIONS.join(", ")
        );
        errors.push(FieldError::invalid(path, json!(versions), detail));
    }
}

/// Whether the webhook's certificates, if it has any, can be read.
pub(crate) fn has_good_certificates(crd: &Value) -> bool {
    let client = meta::field(crd, "spec.conversion.webhook.clientConfig");
    let mut errors = Vec::new();
    webhooks::certificates("", client.unwrap_or(&Value::Null), &mut errors);
    errors.is_empty()
}
