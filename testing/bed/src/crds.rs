//! CRDs without schemas, for the kinds that a peer watches and `FARSHORE_UPSTREAM_CRDS` lacks.

use anyhow::Context;
use serde_json::{Value, json};

use crate::api::{Api, holds};
use crate::shell::until;

/// An API group, its versions, and its kinds. A `*` before a kind marks one without a namespace, and a `+` after it one
/// with a status subresource.
pub type Kinds = (&'static str, &'static str, &'static str);

/// Creates those that the cluster lacks, and waits until it serves all of its CRDs.
pub async fn complete(api: &Api, wanted: &[Kinds]) -> anyhow::Result<()> {
    let path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    for (group, versions, kinds) in wanted {
        for kind in kinds.split(' ') {
            api.ensure(path, schemaless(group, versions, kind)).await?;
        }
    }
    until("the CRDs", async || {
        let all = api.list(path).await?;
        let established = all.iter().all(|crd| holds(crd, "Established"));
        established.then_some(()).context("one is not established")
    })
    .await
}

fn schemaless(group: &str, versions: &str, kind: &str) -> Value {
    let (scope, kind) = kind
        .strip_prefix('*')
        .map_or(("Namespaced", kind), |kind| ("Cluster", kind));
    let (subresources, kind) = kind
        .strip_suffix('+')
        .map_or((json!({}), kind), |kind| (json!({"status": {}}), kind));
    let lower = kind.to_lowercase();
    let plural = match lower.strip_suffix('y') {
        _ if kind == "NetworkAttachmentDefinition" => "network-attachment-definitions".into(),
        Some(stem) => format!("{stem}ies"),
        None if lower.ends_with('s') => format!("{lower}es"),
        None => format!("{lower}s"),
    };
    let short_names = match kind {
        "VirtualMachine" => vec!["vm"],
        "VirtualMachineInstance" => vec!["vmi"],
        "DataVolume" => vec!["dv"],
        _ => vec![],
    };
    let versions = versions.split(' ').enumerate().map(|(at, version)| {
        json!({
            "name": version, "served": true, "storage": at == 0, "subresources": subresources,
            "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}},
        })
    });
    json!({
        "metadata": {"name": format!("{plural}.{group}"), "annotations": {"api-approved.kubernetes.io": "unapproved, a test bed"}},
        "spec": {
            "group": group, "scope": scope, "names": {"kind": kind, "plural": plural, "shortNames": short_names},
            "versions": Vec::from_iter(versions),
        },
    })
}
