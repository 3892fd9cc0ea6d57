//! The objects that a VM of a point needs in its namespace. They are stored together in one Secret, because some are Secrets.
//!
//! A copy for each point could fill etcd. So the points of a VM share the Secret while those objects stay the same. Each is an
//! owner of it, and Kubernetes deletes it with the last.

use farshore_common::converge::{Decided, Reads, Write};
use farshore_common::isolation::POLICY;
use farshore_common::kind::{Kind, SECRET, SERVICE};
use farshore_common::object::{items, labels, name, resource_version, uid};
use k8s_openapi::ByteString;
use serde::Deserialize;
use serde_json::{Value, json};

use super::record::{Dependencies, NAMESPACE, POINT, VmRecord};
use crate::needs::{self, Need};
use farshore_common::digest;

const KEY: &str = "objects";
/// A Secret holds at most 1 MiB.
const ROOM: usize = 1_000_000;

/// What the VM has now, and the write that stores it for the point with this owner reference.
pub(super) fn capture(
    reads: &Reads,
    of: &VmRecord,
    owner: &Value,
) -> Decided<(Dependencies, Option<Write>)> {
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
    // Before the Services, which must not take their room.
    for policy in reads.list::<Value>(POLICY, &of.vm.namespace, "")? {
        if needs::selects(&policy, &of.manifest) {
            found.push((Need::policy(&of.vm.namespace, name(&policy)), Some(policy)));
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
    // A hash of the contents would let a reader of the name guess a password.
    let versions = found
        .iter()
        .filter_map(|(_, it)| it.as_ref())
        .map(|it| [uid(it), resource_version(it)]);
    let id = format!(
        "point-dependencies-{}",
        digest::of(&json!([of.vm, Vec::from_iter(versions)]))
    );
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
    if kept.is_empty() {
        return Ok((
            Dependencies {
                secret: None,
                omitted,
            },
            None,
        ));
    }
    let write = store(reads, &id, &kept, owner)?;
    Ok((
        Dependencies {
            secret: Some(id),
            omitted,
        },
        write,
    ))
}

fn store(reads: &Reads, id: &str, manifests: &[Value], owner: &Value) -> Decided<Option<Write>> {
    let Some(secret) = reads.get::<Value>(SECRET, NAMESPACE, id)? else {
        // The label is what the admission policy guards.
        let metadata = json!({"namespace": NAMESPACE, "name": id, "labels": {POINT: "shared"}, "ownerReferences": [owner]});
        let data = json!({KEY: ByteString(json!(manifests).to_string().into_bytes())});
        let secret = json!({"metadata": metadata, "immutable": true, "data": data});
        return Ok(Some(Write::Create(SECRET, SECRET.manifest(secret))));
    };
    Ok(add_owner(&secret, owner))
}

fn add_owner(secret: &Value, owner: &Value) -> Option<Write> {
    let mut owners = Vec::from_iter(items(&secret["metadata"]["ownerReferences"]));
    if owners.iter().any(|it| it["uid"] == owner["uid"]) {
        return None;
    }
    owners.push(owner);
    Some(Write::patch(
        SECRET,
        secret,
        json!({"metadata": {"ownerReferences": owners}}),
    ))
}

/// Makes a point an owner of the Secret that its record names. Another point may have created that at the same time.
pub(super) fn share(reads: &Reads, stored: &Dependencies, owner: &Value) -> Decided<Option<Write>> {
    let secret = reads.get::<Value>(
        SECRET,
        NAMESPACE,
        stored.secret.as_deref().unwrap_or_default(),
    )?;
    Ok(secret.and_then(|it| add_owner(&it, owner)))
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
    let kinds = Vec::from_iter(needed.map(|it| it.kind).chain([POLICY, SERVICE]));
    all.into_iter()
        .map(|it| Some((*kinds.iter().find(|kind| it["kind"] == kind.kind)?, it)))
        .collect()
}
