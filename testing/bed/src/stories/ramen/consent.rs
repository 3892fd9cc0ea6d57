//! The bed's mirrored storage has no snapshots, so the resync of a former primary waits for the user's consent.

use serde_json::Value;

use crate::api::{condition, text};

/// The command that a DRPC asks for: `kubectl --context SITE -n NAMESPACE annotate --overwrite pvc NAME KEY=UID`.
pub fn command(drpc: &Value) -> Option<&str> {
    let saved = condition(drpc, "UnreplicatedDataSaved");
    let (_, command) = text(saved, "/message").rsplit_once(" Run: ")?;
    (saved["reason"] == "ConsentNeeded").then_some(command)
}
