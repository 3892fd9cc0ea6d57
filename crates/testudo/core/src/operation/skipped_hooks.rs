//! What a last sync cannot do for a pod that has a backup hook. The pod has stopped, so that hook does not run. Its restore
//! hooks do not either: they may load a dump that is older than the volume.
//!
//! Nothing shows whether a hook dumps data or only freezes it. An emptyDir is a sign that the PVC has only a dump.

use farshore_common::object::{annotation, items, label, namespace};
use farshore_common::words;
use farshore_testudo_api::instance::VeleroHooks;
use serde_json::Value;

use crate::application::{has_backup_hook, has_restore_hook};
use crate::sync::last::HOOK_SKIPPED;
use crate::sync::source_pod::claims_of;

/// Annotation of a source pod with [`HOOK_SKIPPED`]: its original has a restore hook too.
const RESTORE_HOOK_SKIPPED: &str = "testudo.softcdata.com/restore-hook-skipped";
/// Annotation of such a pod: its original can write to an emptyDir.
const WRITES_EMPTY_DIR: &str = "testudo.softcdata.com/writes-empty-dir";

/// Notes on a source pod what is skipped of its original's hooks.
pub(super) fn mark(pod: &mut Value, original: &Value, hooks: Option<&VeleroHooks>) {
    let backup = hooks.and_then(|it| it.data_backup.as_ref());
    if !has_backup_hook(
        original,
        namespace(original),
        backup.unwrap_or(&Value::Null),
    ) {
        return;
    }
    pod["metadata"]["labels"][HOOK_SKIPPED] = "true".into();
    let restore = hooks.and_then(|it| it.data_restore.as_ref());
    if has_restore_hook(original, restore.unwrap_or(&Value::Null)) {
        pod["metadata"]["annotations"][RESTORE_HOOK_SKIPPED] = "true".into();
    }
    if writes_empty_dir(&original["spec"]) {
        pod["metadata"]["annotations"][WRITES_EMPTY_DIR] = "true".into();
    }
}

fn writes_empty_dir(spec: &Value) -> bool {
    let is_empty_dir = |name: &Value| {
        items(&spec["volumes"]).any(|it| it["name"] == *name && it["emptyDir"].is_object())
    };
    let mut mounts = items(&spec["containers"]).flat_map(|it| items(&it["volumeMounts"]));
    mounts.any(|mount| mount["readOnly"] != true && is_empty_dir(&mount["name"]))
}

/// The PVCs of the source pods with these annotations, if there are any. A pod from a template has no name.
fn claims(pods: &[Value], keys: &[&str]) -> Option<String> {
    let mut all = Vec::new();
    for pod in pods {
        if keys.iter().all(|key| !annotation(pod, key).is_empty()) {
            all.extend(claims_of(pod).map(|(_, claim)| format!("{}/{claim}", namespace(pod))));
        }
    }
    (!all.is_empty()).then(|| words::list(&all))
}

/// Whether any backup hook is skipped. It may have saved data that is only in memory.
pub(super) fn exist(pods: &[Value]) -> bool {
    pods.iter().any(|pod| !label(pod, HOOK_SKIPPED).is_empty())
}

/// The sentence on the PVCs that may have only an earlier dump of an emptyDir.
pub(super) fn stale_dumps(pods: &[Value]) -> Option<String> {
    let claims = claims(pods, &[WRITES_EMPTY_DIR])?;
    Some(format!(
        "The pod of PVC {claims} writes to an emptyDir, and no backup hook runs after the stop. If its hook dumps that data, the standby has an earlier dump."
    ))
}

/// The sentence on the restore hooks that do not run.
pub(super) fn restore_hooks(pods: &[Value]) -> Option<String> {
    let claims = claims(pods, &[RESTORE_HOOK_SKIPPED])?;
    Some(format!(
        "The restore hooks of the pod of PVC {claims} are skipped, because they could load an earlier dump. If the application needs them, run them yourself."
    ))
}

/// Why a last sync needs a consent: after it, the application may start without its data.
pub(super) fn refusal(pods: &[Value]) -> Option<String> {
    let claims = claims(pods, &[WRITES_EMPTY_DIR, RESTORE_HOOK_SKIPPED])?;
    Some(format!(
        "The pod of PVC {claims} writes to an emptyDir, and a last sync runs neither its backup hook nor its restore hook, so it could start empty. If all its data is in PVCs, set spec.lossless: true."
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::typed;

    /// The source pod of a pod that mounts an emptyDir.
    fn marked(hooks: Value, is_read_only: bool) -> [Value; 1] {
        let original = json!({
            "metadata": {"namespace": "shop", "labels": {"app": "db"}},
            "spec": {
                "containers": [{"volumeMounts": [{"name": "live", "readOnly": is_read_only}, {"name": "dump"}]}],
                "volumes": [{"name": "live", "emptyDir": {}}, {"name": "dump", "persistentVolumeClaim": {"claimName": "dump"}}],
            },
        });
        let hooks: VeleroHooks = typed(hooks);
        let mut pod = original.clone();
        mark(&mut pod, &original, Some(&hooks));
        [pod]
    }

    #[test]
    fn skipped_hooks_are_named_and_a_pod_that_could_start_empty_is_refused() {
        let backup = json!({"resources": [{"pre": [{}]}]});
        let restore = |app: &str| json!({"resources": [{"labelSelector": {"matchLabels": {"app": app}}, "postHooks": [{}]}]});
        let both = |app: &str| json!({"dataBackup": backup, "dataRestore": restore(app)});
        for (hooks, is_read_only, expected) in [
            (json!({"dataRestore": restore("db")}), false, [false; 4]),
            (both("web"), true, [true, false, false, false]),
            (both("web"), false, [true, true, false, false]),
            (both("db"), true, [true, false, true, false]),
            (both("db"), false, [true; 4]),
        ] {
            let pods = marked(hooks, is_read_only);
            let [stale, skipped, refused] =
                [stale_dumps(&pods), restore_hooks(&pods), refusal(&pods)]
                    .map(|said| said.is_some_and(|it| it.contains("PVC shop/dump")));
            assert_eq!(
                [exist(&pods), stale, skipped, refused],
                expected,
                "{pods:?}"
            );
        }
    }
}
