//! The kinds of csi-addons, Open Cluster Management and Argo CD. What Ramen writes has the real fields and rules; the
//! rest is left open.

use farshore_lab::simulators::crds::{self, open};
use serde_json::{Value, json};

use super::{Transport, VGR, VR};

/// Kind, short name, schema without `status`, and printer columns as name and path.
type Kind = (
    &'static str,
    &'static str,
    Value,
    &'static [(&'static str, &'static str)],
);

const STATES: &[(&str, &str)] = &[
    ("DesiredState", ".spec.replicationState"),
    ("CurrentState", ".status.state"),
];
const PROVISIONER: &[(&str, &str)] = &[("Provisioner", ".spec.provisioner")];

/// Those of csi-addons.
pub(super) fn site() -> Vec<Value> {
    let state = json!({ "type": "string", "enum": ["primary", "secondary", "resync"] });
    let off = json!({ "type": "boolean", "default": false });
    let strings = json!({ "type": "object", "additionalProperties": string() });
    let source = object(
        json!({ "apiGroup": string(), "kind": string(), "name": string() }),
        "kind name",
    );
    let replication = json!({
        "volumeReplicationClass": fixed(string(), "volumeReplicationClass"), "dataSource": fixed(source, "dataSource"),
        "replicationState": state, "autoResync": off, "replicationHandle": string(),
    });
    let expression = object(
        json!({ "key": string(), "operator": string(), "values": list(string()) }),
        "key operator",
    );
    let selector = object(
        json!({ "matchLabels": strings, "matchExpressions": list(expression) }),
        "",
    );
    let mut group = json!({
        "replicationState": state, "autoResync": off,
        // The message is upstream's.
        "external": fixed(off.clone(), "source"),
        "source": fixed(object(json!({ "selector": selector }), "selector"), "source"),
    });
    for name in [
        "volumeGroupReplicationClassName",
        "volumeReplicationClassName",
        "volumeReplicationName",
        "volumeGroupReplicationContentName",
    ] {
        group[name] = fixed(string(), name);
    }
    let class = json!({ "provisioner": fixed(string(), "provisioner"), "parameters": fixed(strings.clone(), "parameters") });
    let mut reference = object(
        json!({ "apiVersion": string(), "kind": string(), "name": string(), "namespace": string(), "uid": string(), "resourceVersion": string() }),
        "",
    );
    reference["x-kubernetes-validations"] = json!([{
        "rule": "has(self.name) && has(self.__namespace__) && has(self.uid)", "message": "name, namespace and uid must be set",
    }]);
    let content = json!({
        "volumeGroupReplicationRef": reference, "volumeGroupReplicationHandle": string(), "provisioner": string(),
        "volumeGroupReplicationClassName": string(), "volumeGroupAttributes": fixed(strings, "volumeGroupAttributes"),
        "source": object(json!({ "volumeHandles": list(string()) }), "volumeHandles"),
    });
    let spec = |fields: &Value, required| json!({ "spec": object(fields.clone(), required) });
    let kinds: [Kind; 5] = [
        (
            VR,
            "vr",
            spec(
                &replication,
                "autoResync dataSource replicationState volumeReplicationClass",
            ),
            STATES,
        ),
        (
            VGR,
            "vgr",
            spec(
                &group,
                "autoResync replicationState source volumeGroupReplicationClassName",
            ),
            STATES,
        ),
        (
            "VolumeReplicationClass",
            "vrc",
            spec(&class, "provisioner"),
            PROVISIONER,
        ),
        (
            "VolumeGroupReplicationClass",
            "vgrc",
            spec(&class, "provisioner"),
            PROVISIONER,
        ),
        (
            "VolumeGroupReplicationContent",
            "vgrcontent",
            spec(
                &content,
                "provisioner source volumeGroupReplicationClassName",
            ),
            PROVISIONER,
        ),
    ];
    let own = kinds.into_iter().map(definition);
    own.chain(crate::fence_crds::all()).collect()
}

/// Those by which applications are placed, and those of the transport.
pub(super) fn hub(transport: Transport) -> Vec<Value> {
    let any = || json!({ "spec": open() });
    let decision = object(
        json!({ "clusterName": string(), "reason": string() }),
        "clusterName reason",
    );
    let decisions =
        json!({ "status": object(json!({ "decisions": list(decision) }), "decisions") });
    const CLUSTERS: &[(&str, &str)] = &[("Cluster", ".status.decisions[*].clusterName")];
    let mut kinds: Vec<Kind> = vec![
        ("Placement", "", any(), &[]),
        ("PlacementDecision", "", decisions, CLUSTERS),
        ("PlacementRule", "plr", any(), CLUSTERS),
        ("ApplicationSet", "appset", any(), &[]),
    ];
    if transport == Transport::Ocm {
        const AVAILABLE: &str =
            ".status.conditions[?(@.type==\"ManagedClusterConditionAvailable\")].status";
        kinds.push(("ManagedCluster", "mcl", any(), &[("Available", AVAILABLE)]));
        kinds.push(("ManifestWork", "mw", any(), &[]));
        kinds.push(("ManagedClusterView", "mcv", any(), &[]));
    }
    kinds.into_iter().map(definition).collect()
}

fn definition((kind, short, mut fields, columns): Kind) -> Value {
    if fields["status"].is_null() {
        fields["status"] = open();
    }
    crds::definition(kind, short, &fields, &[columns, &[crds::AGE]].concat())
}

fn string() -> Value {
    json!({ "type": "string" })
}

fn list(items: Value) -> Value {
    json!({ "type": "array", "items": items })
}

fn object(properties: Value, required: &str) -> Value {
    let mut schema = json!({ "type": "object", "properties": properties });
    if !required.is_empty() {
        schema["required"] = required.split(' ').collect();
    }
    schema
}

fn fixed(mut schema: Value, name: &str) -> Value {
    schema["x-kubernetes-validations"] =
        json!([{ "rule": "self == oldSelf", "message": format!("{name} is immutable") }]);
    schema
}
