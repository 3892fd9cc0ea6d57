//! The kinds by which csi-addons fences. NetworkFence, which Ramen writes, has the real fields and rules.

use farshore_lab::simulators::crds::{AGE, definition, open};
use serde_json::{Value, json};

pub(super) fn all() -> [Value; 3] {
    let string = json!({ "type": "string" });
    let fixed = |mut schema: Value| {
        schema["x-kubernetes-validations"] =
            json!([{ "rule": "self == oldSelf", "message": "the field is immutable" }]);
        schema
    };
    let spec = json!({
        "type": "object", "required": ["cidrs", "fenceState"],
        "properties": {
            "networkFenceClassName": fixed(string.clone()), "driver": fixed(string.clone()),
            "fenceState": { "type": "string", "enum": ["Fenced", "Unfenced"], "default": "Fenced" },
            "cidrs": { "type": "array", "items": string },
            "secret": fixed(json!({ "type": "object", "properties": { "name": string, "namespace": string } })),
            "parameters": fixed(json!({ "type": "object", "additionalProperties": string })),
        },
        "x-kubernetes-validations": [{
            "rule": "has(self.networkFenceClassName) || (has(self.driver) && has(self.secret))",
            "message": "set a class, or a driver and a secret",
        }],
    });
    let columns = [
        ("FenceState", ".spec.fenceState"),
        ("Result", ".status.result"),
        AGE,
    ];
    let any = json!({ "spec": open(), "status": open() });
    [
        definition(
            "NetworkFence",
            "",
            &json!({ "spec": spec, "status": open() }),
            &columns,
        ),
        definition("NetworkFenceClass", "", &any, &[AGE]),
        definition("CSIAddonsNode", "", &any, &[AGE]),
    ]
}
