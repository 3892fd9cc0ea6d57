//! The namespaces of a copy. A test writes only into those that it has created, and deletes only those with its label.

use std::collections::BTreeMap;

use farshore_common::converge::{Decided, Pending, Reads, Write, after};
use farshore_common::isolation::{self, POLICY};
use farshore_common::object::{is_deleted, label, name};
use farshore_common::users::{UserRanges, annotations_for_copy};
use farshore_common::words::list_by;
use farshore_ramen_api::test::{LABEL, NetworkIsolation};
use k8s_openapi::api::core::v1::Namespace;
use serde_json::{Value, json};

use super::subject::Observed;
use crate::kinds::NAMESPACE;

/// The labels and annotations that decide which pods are admitted, and on which nodes they run. Others could make a GitOps tool or a
/// network take the copy for the application.
const INHERITED: [&str; 3] = [
    "pod-security.kubernetes.io/",
    "openshift.io/node-selector",
    "scheduler.alpha.kubernetes.io/",
];

/// Ends when each namespace exists, with its NetworkPolicy.
pub(super) fn create(o: &Observed, reads: &Reads) -> Decided<()> {
    let is_isolated = o.test.spec.network_isolation == NetworkIsolation::Isolated;
    let mut due = Vec::new();
    for (original, copy) in &o.status.namespaces {
        match reads.get::<Value>(NAMESPACE, "", copy)? {
            None => {
                let model: Namespace = reads.get(NAMESPACE, "", original)?.unwrap_or_default();
                let mut cluster: Vec<Value> = Vec::new();
                if UserRanges::read(&model.metadata).is_some() {
                    cluster = reads.list(NAMESPACE, "", "")?;
                }
                let manifest = manifest(o, copy, model, is_isolated, &cluster);
                due.push(Write::Create(NAMESPACE, manifest));
            }
            Some(found) if label(&found, LABEL) != o.id() => {
                return Err(Pending::Failed(format!(
                    "namespace {copy} exists, and was not created by this test"
                )));
            }
            Some(found) if is_deleted(&found) => {
                return Err(Pending::Failed(format!("namespace {copy} was deleted")));
            }
            Some(_) if !is_isolated => {}
            Some(_) => {
                if reads.get::<Value>(POLICY, copy, isolation::NAME)?.is_none() {
                    let own = json!({LABEL: o.id()});
                    let peers = json!({"namespaceSelector": {"matchLabels": own}});
                    due.push(Write::Create(POLICY, isolation::policy(copy, &own, &peers)));
                }
            }
        }
    }
    after(due)
}

fn manifest(
    o: &Observed,
    name: &str,
    model: Namespace,
    is_isolated: bool,
    cluster: &[Value],
) -> Value {
    let ranges = annotations_for_copy(&model.metadata, cluster);
    let inherited = |all: Option<BTreeMap<String, String>>| {
        let mut all = all.unwrap_or_default();
        all.retain(|key, _| INHERITED.iter().any(|it| key.starts_with(it)));
        all
    };
    let mut labels = inherited(model.metadata.labels);
    labels.insert(LABEL.into(), o.id());
    if is_isolated {
        isolation::confine(&mut labels);
    }
    let mut annotations = inherited(model.metadata.annotations);
    annotations.extend(ranges);
    let metadata = json!({"name": name, "labels": labels, "annotations": annotations});
    NAMESPACE.manifest(json!({"metadata": metadata}))
}

/// The namespaces that the test has created and that still exist.
pub(super) fn existing(o: &Observed, reads: &Reads) -> Decided<Vec<Value>> {
    reads.list(NAMESPACE, "", &o.selector())
}

/// Ends when they are gone.
pub(super) fn delete(o: &Observed, reads: &Reads) -> Decided<()> {
    let all = existing(o, reads)?;
    let live = all.iter().filter(|it| !is_deleted(*it));
    after(live.map(|it| Write::delete(NAMESPACE, it)))?;
    if all.is_empty() {
        return Ok(());
    }
    let names = list_by(&all, |it| name(it).into());
    Err(Pending::Waiting(format!(
        "namespace {names} is being deleted"
    )))
}
