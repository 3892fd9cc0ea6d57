//! The volume policies of `spec.resourcePolicy`.

use serde_json::{Value, json};

use crate::api::Result;
use crate::filter::selects;
use crate::object::{Object, from_yaml, only_value};
use crate::process::Process;

const CONDITIONS: [&str; 5] = [
    "volumeTypes",
    "storageClass",
    "pvcLabels",
    "csi",
    "capacity",
];
/// The one range of `capacity` that is simulated. Only a volume without a PV, whose capacity is zero, is in it.
const BELOW_A_BYTE: &str = "0,1m";

pub struct Policy(Value);

impl Policy {
    pub async fn of(server: &Process, backup: &Value) -> Result<Self> {
        if !backup
            .text("spec.resourcePolicy.kind")
            .eq_ignore_ascii_case("configmap")
        {
            return Ok(Self(Value::Null));
        }
        let name = backup.text("spec.resourcePolicy.name");
        let invalid = |why: &str| {
            format!(
                "fail to read ResourcePolicies from ConfigMap {}/{name}: {why}",
                server.namespace
            )
        };
        let found = server
            .config_map(name)
            .await
            .map_err(|error| invalid(&error.message))?;
        let policy =
            from_yaml(only_value(&found).ok_or_else(|| invalid("it must have exactly one key"))?)
                .map_err(|why| invalid(&why))?;
        if policy["version"] != "v1" {
            return Err(invalid("incompatible version number").into());
        }
        for rule in policy.list("volumePolicies") {
            if !matches!(rule.text("action.type"), "skip" | "fs-backup" | "snapshot") {
                return Err(invalid("invalid action type").into());
            }
            if !["", BELOW_A_BYTE].contains(&rule.text("conditions.capacity")) {
                let why = format!("the simulated Velero knows only the capacity {BELOW_A_BYTE}");
                return Err(invalid(&why).into());
            }
            if rule["conditions"]
                .as_object()
                .into_iter()
                .flatten()
                .any(|(key, _)| !CONDITIONS.contains(&key.as_str()))
            {
                return Err(invalid(&format!(
                    "the simulated Velero knows only the conditions {CONDITIONS:?}"
                ))
                .into());
            }
        }
        Ok(Self(policy))
    }

    /// Whether the first rule that matches asks for file-system backup. `source` is a pod's volume or a PersistentVolume's spec.
    pub fn wants(&self, source: &Value, claim: &Value) -> Option<bool> {
        let matches = |rule: &&Value| {
            let (types, classes) = (
                rule.texts("conditions.volumeTypes"),
                rule.list("conditions.storageClass"),
            );
            let driver = rule.text("conditions.csi.driver");
            let has_driver = source.has("csi") && ["", source.text("csi.driver")].contains(&driver);
            (rule.at("conditions.csi").is_null() || has_driver)
                && (rule.at("conditions.capacity").is_null() || !source.has("capacity"))
                && (types.is_empty() || types.iter().any(|kind| source.has(kind)))
                && (classes.is_empty() || classes.contains(&source["storageClassName"]))
                && selects(
                    &json!({"matchLabels": rule.at("conditions.pvcLabels")}),
                    claim,
                ) == Ok(true)
        };
        Some(
            self.0
                .list("volumePolicies")
                .iter()
                .find(matches)?
                .text("action.type")
                == "fs-backup",
        )
    }
}
