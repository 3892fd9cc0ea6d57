//! The objects that a VM of a point needs in its namespace. They are stored together in one Secret, because some are Secrets.

use farshore_common::converge::{Decided, Reads};
use farshore_common::kind::{Kind, SECRET, SERVICE};
use farshore_common::object::{labels, name};
use k8s_openapi::ByteString;
use serde::Deserialize;
use serde_json::{Value, json};

use super::record::{Dependencies, VmRecord};
use crate::needs::{self, Need};

const KEY: &str = "objects";
/// A Secret holds at most 1 MiB.
const ROOM: usize = 1_000_000;

/// What the VM has now, and the Secret with this metadata that stores it.
pub(super) fn capture(
    reads: &Reads,
    of: &VmRecord,
    metadata: &Value,
) -> Decided<(Dependencies, Option<Value>)> {
    let mut found = Vec::new();
    for need in needs::of(&of.manifest)
        .into_iter()
        .filter(Need::is_portable)
    {
        let object = reads.get::<Value>(need.kind, &need.namespace, &need.name)?;
        if object.is_some() || !need.optional {
            found.push((need, object));
        }
    }
    for service in reads.list::<Value>(SERVICE, &of.vm.namespace, "")? {
        if needs::selects(&service, &of.manifest) {
            found.push((
                Need::service(&of.vm.namespace, name(&service), true),
                Some(service),
            ));
        }
    }
    let (mut kept, mut omitted, mut room) = (Vec::new(), Vec::new(), ROOM);
    for (need, object) in found {
        let manifest = object
            .filter(can_be_recreated)
            .map(|it| manifest(&need, &it));
        let left = manifest
            .as_ref()
            .and_then(|it| room.checked_sub(it.to_string().len()));
        match manifest.zip(left) {
            Some((manifest, left)) => {
                kept.push(manifest);
                room = left;
            }
            None => omitted.push(need.title()),
        }
    }
    let data = json!({KEY: ByteString(json!(kept).to_string().into_bytes())});
    let secret = (!kept.is_empty())
        .then(|| SECRET.manifest(json!({"metadata": metadata, "immutable": true, "data": data})));
    let stored = Dependencies {
        secret: secret.as_ref().map(|it| name(it).into()),
        omitted,
    };
    Ok((stored, secret))
}

/// A token dies with its account. A load balancer without its annotations could be public.
fn can_be_recreated(object: &Value) -> bool {
    object["type"] != "kubernetes.io/service-account-token"
        && object["spec"]["type"] != "LoadBalancer"
}

fn manifest(need: &Need, object: &Value) -> Value {
    let mut labels = labels(object).into_owned();
    labels.retain(|key, _| !key.starts_with("siterecovery.trilio.io/"));
    let mut manifest = need.kind.manifest(need.content(object));
    manifest["metadata"] = json!({"name": need.name, "labels": labels});
    manifest
}

/// The manifests in a VM's Secret, without a namespace. None if it is damaged.
pub fn read(of: &VmRecord, secret: &Value) -> Option<Vec<(Kind, Value)>> {
    let bytes = ByteString::deserialize(&secret["data"][KEY]).ok()?;
    let all: Vec<Value> = serde_json::from_slice(&bytes.0).ok()?;
    let needed = needs::of(&of.manifest)
        .into_iter()
        .filter(Need::is_portable);
    let kinds = Vec::from_iter(needed.map(|it| it.kind).chain([SERVICE]));
    all.into_iter()
        .map(|it| Some((*kinds.iter().find(|kind| it["kind"] == kind.kind)?, it)))
        .collect()
}
