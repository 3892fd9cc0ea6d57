//! external-dns v0.22 with `--source=crd --provider=rfc2136 --policy=upsert-only --events`, and its TXT registry.
//! It publishes a load balancer of AWS as it would on Route 53.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use farshore_lab::lab::Lab;
use farshore_lab::objects::{items, name_of, namespace_of, text};
use farshore_lab::recording::Recording;
use farshore_lab::simulators::{Requeue, Sim, crds, drive};
use serde_json::{Value, json};

use super::zone::{OWNER, RecordSet, State, Zone, is_in_zone, owner_text};

const KIND: &str = "DNSEndpoint";
/// From a change of a DNSEndpoint to the next sync: `--min-event-sync-interval`.
const DELAY: Duration = Duration::from_secs(5);
/// Between two syncs without a change: `--interval`.
const INTERVAL: Duration = Duration::from_secs(60);

/// Installs its CRD on a cluster, and starts it.
pub async fn start(lab: &Lab, cluster: &str, zone: &Zone) -> Result<()> {
    lab.apply(cluster, &definition()).await?;
    let (sim, zone) = (&lab.cluster(cluster).sim, zone.clone());
    drive(sim, sim.controller(KIND), move |sim, _| {
        sync(sim, zone.clone())
    });
    Ok(())
}

/// A recording lacks the zone, so this publishes the recorded DNSEndpoints again.
pub fn resume(state: &Recording, zone: &Zone) {
    for (.., object) in state.objects_of(&[KIND]) {
        publish_all(zone, object);
    }
}

/// It has only the fields that plans use, so the API server refuses a misspelled one.
fn definition() -> Value {
    let of = |type_: &str| json!({ "type": type_ });
    let object = |fields: Value| json!({ "type": "object", "properties": fields });
    let list = |item: Value| json!({ "type": "array", "items": item });
    let endpoint = object(json!({
        "dnsName": of("string"), "recordType": of("string"), "recordTTL": of("integer"), "targets": list(of("string")),
        "providerSpecific": list(object(json!({ "name": of("string"), "value": of("string") }))),
    }));
    let fields = json!({
        "spec": object(json!({ "endpoints": list(endpoint) })),
        "status": object(json!({ "observedGeneration": of("integer") })),
    });
    let mut definition = crds::definition(KIND, "", &fields, &[]);
    let approval = "https://github.com/kubernetes-sigs/external-dns/pull/2007";
    definition["metadata"]["annotations"] = json!({ "api-approved.kubernetes.io": approval });
    definition
}

async fn sync(sim: Arc<Sim>, zone: Zone) -> Requeue {
    tokio::time::sleep(DELAY).await;
    for object in sim.objects(KIND, "").list("").await? {
        // It reports the generation when it has read it, whatever becomes of the records.
        let generation = &object["metadata"]["generation"];
        if object["status"]["observedGeneration"] != *generation {
            let status = json!({ "observedGeneration": generation });
            let objects = sim.objects(KIND, namespace_of(&object));
            objects.merge_status(name_of(&object), status).await?;
        }
        publish_all(&zone, &object);
    }
    Ok(Some(INTERVAL - DELAY))
}

fn publish_all(zone: &Zone, object: &Value) {
    let resource = format!("crd/{}/{}", namespace_of(object), name_of(object));
    for endpoint in items(&object["spec"]["endpoints"]) {
        publish(&mut zone.state(), endpoint, &resource);
    }
}

fn owner_key(name: &str, type_: &str) -> (String, String) {
    (format!("{}-{name}", type_.to_lowercase()), "TXT".into())
}

/// Whether every address or alias of a name is this owner's.
fn may_change(state: &State, name: &str) -> bool {
    let label = format!("external-dns/owner={OWNER}");
    let is_owned = |type_: &str| {
        let marks = state.records.get(&owner_key(name, type_));
        let mut texts = marks.iter().flat_map(|set| &set.data);
        texts.any(|text| text.split(',').any(|it| it == label))
    };
    let exists = |type_: &&str| state.records.contains_key(&(name.into(), (*type_).into()));
    ["A", "AAAA", "CNAME"]
        .into_iter()
        .filter(exists)
        .all(is_owned)
}

/// The addresses that Route 53 would serve for a CNAME, if external-dns makes an alias of it.
fn alias_addresses(state: &State, endpoint: &Value) -> Option<BTreeSet<String>> {
    let target = text(&endpoint["targets"][0]);
    let declined = json!({ "name": "alias", "value": "false" });
    if !target.ends_with(".elb.amazonaws.com")
        || items(&endpoint["providerSpecific"]).any(|property| *property == declined)
    {
        return None;
    }
    let addresses = state.records.get(&(target.into(), "A".into()));
    Some(addresses.cloned().unwrap_or_default().data)
}

fn publish(state: &mut State, endpoint: &Value, resource: &str) {
    let (name, type_) = (text(&endpoint["dnsName"]), text(&endpoint["recordType"]));
    let ttl = endpoint["recordTTL"].as_u64().unwrap_or_default() as u32;
    let targets = BTreeSet::from_iter(items(&endpoint["targets"]).map(|it| text(it).to_owned()));
    let (type_, targets) = match alias_addresses(state, endpoint) {
        Some(addresses) => ("A", addresses),
        None => (type_, targets),
    };
    // A server takes no CNAME beside an address.
    let conflicting = if type_ == "CNAME" { "A" } else { "CNAME" };
    if state
        .records
        .contains_key(&(name.into(), conflicting.into()))
    {
        return;
    }
    // Without a zone transfer it sees no record, and so creates each anew. RFC 2136 adds that to those that exist.
    let only_adds = state.without_axfr;
    if !is_in_zone(name) || !(only_adds || may_change(state, name)) {
        return;
    }
    let mark = BTreeSet::from([owner_text(Some(resource))]);
    for (key, data) in [
        ((name.into(), type_.into()), targets),
        (owner_key(name, type_), mark),
    ] {
        let set = state.records.entry(key).or_default();
        let kept = if only_adds { &set.data | &data } else { data };
        *set = RecordSet { ttl, data: kept };
    }
}
