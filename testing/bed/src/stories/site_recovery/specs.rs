//! Compares the VMs with what their owner created.

use std::fs;
use std::path::PathBuf;

use anyhow::ensure;
use serde_json::{Value, json};

use super::disks::virtual_machine;
use crate::api::Api;
use crate::layout::{self, Cluster};
use crate::shell::{progress, until};

/// In a file, so that a story can be continued.
fn file(vm: &str) -> PathBuf {
    layout::state().join(format!("{vm}.json"))
}

async fn current(site: Cluster, vm: &str) -> anyhow::Result<Value> {
    Ok(virtual_machine(&Api::new(site, "admin").await?, "shop", vm).await?["spec"].take())
}

fn original(vm: &str) -> anyhow::Result<Value> {
    Ok(serde_json::from_slice(&fs::read(file(vm))?)?)
}

/// Stores a VM's spec, with what KubeVirt has added to it.
pub async fn remember(site: Cluster, vm: &str) -> anyhow::Result<()> {
    Ok(fs::write(file(vm), current(site, vm).await?.to_string())?)
}

/// Checks that the VM that its owner created is exactly as it was.
pub async fn unchanged(site: Cluster, vm: &str) -> anyhow::Result<()> {
    let (original, now) = (original(vm)?, current(site, vm).await?);
    ensure!(
        original == now,
        "the spec of {vm} was\n{original}\nand is\n{now}"
    );
    progress(&format!("  ok  the spec of {vm} is as it was"));
    Ok(())
}

/// Checks that a VM has all of its owner's settings but the sources of its disks. It may have more, such as a pin.
pub async fn kept(site: Cluster, vm: &str) -> anyhow::Result<()> {
    let mut original = original(vm)?;
    original["dataVolumeTemplates"] = Value::Null;
    original["template"]["spec"]["volumes"] = Value::Null;
    // RerunOnFailure comes back only once the instance exists.
    until(&format!("the run strategy of {vm}"), async || {
        let strategy = &current(site, vm).await?["runStrategy"];
        ensure!(*strategy == original["runStrategy"], "it is {strategy}");
        Ok(())
    })
    .await?;
    let lost = lost("spec", &original, &current(site, vm).await?);
    ensure!(
        lost.is_empty(),
        "{vm} on {}: {}",
        site.name(),
        lost.join("; ")
    );
    Ok(())
}

/// Checks that a former standby has its owner's settings, and no other node selector.
pub async fn given_back(site: Cluster, vm: &str) -> anyhow::Result<()> {
    kept(site, vm).await?;
    let selector = |spec: Value| json!(spec.pointer("/template/spec/nodeSelector"));
    let now = selector(current(site, vm).await?);
    ensure!(
        now == selector(original(vm)?),
        "{vm} is still pinned: {now}"
    );
    progress(&format!("  ok  {vm} has its owner's settings"));
    Ok(())
}

/// Each value of `original` that `now` does not have.
fn lost(path: &str, original: &Value, now: &Value) -> Vec<String> {
    match (original, now) {
        (Value::Object(fields), Value::Object(_)) => fields
            .iter()
            .flat_map(|(key, value)| lost(&format!("{path}.{key}"), value, &now[key]))
            .collect(),
        (Value::Array(old), Value::Array(new)) if old.len() == new.len() => (old.iter().zip(new))
            .flat_map(|(old, new)| lost(&format!("{path}[]"), old, new))
            .collect(),
        _ if original.is_null() || original == now => Vec::new(),
        _ => vec![format!("{path} was {original}, and is {now}")],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_may_be_added_but_not_changed_or_removed() {
        let original = json!({"tpm": {"persistent": true}, "rng": {}, "nics": [{"name": "a"}]});
        let more =
            json!({"tpm": {"persistent": true}, "rng": {}, "nics": [{"name": "a", "mac": "m"}]});
        assert_eq!(lost("spec", &original, &more), [""; 0]);
        let mut less = lost(
            "spec",
            &original,
            &json!({"tpm": {}, "nics": [{"name": "b"}]}),
        );
        less.sort();
        assert_eq!(
            less,
            [
                r#"spec.nics[].name was "a", and is "b""#,
                "spec.rng was {}, and is null",
                "spec.tpm.persistent was true, and is null"
            ]
        );
    }
}
