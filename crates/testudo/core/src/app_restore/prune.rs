//! The container that removes stale files. Velero overwrites files and never deletes one, so a standby would collect every
//! log segment that the source ever had. It rewrites each file of the backup: one with a ctime from before the pod is stale.

use farshore_common::object::{items, text};
use farshore_testudo_api::app_restore::Volume;
use serde_json::{Value, json};

const NAME: &str = "testudo-prune";

/// The container for a pod through which these volumes are restored.
pub fn container(volumes: &[&Volume]) -> Value {
    // Every pod's rule holds a copy, and a ConfigMap is small.
    let lines = include_str!("prune.sh").lines().map(str::trim);
    let script: Vec<&str> = lines
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .collect();
    let (mut sizes, mut mounts) = (Vec::new(), Vec::new());
    for volume in volumes {
        let name = volume.volume.as_deref().unwrap_or_default();
        sizes.push(format!("{name}={}", volume.bytes));
        mounts.push(json!({"name": name, "mountPath": format!("/volumes/{name}")}));
    }
    json!({
        "name": NAME,
        // resolv.conf is written with the sandbox: after fsGroup has touched the files, before the first container.
        "command": ["sh", "-c", script.join("\n"), NAME, "/volumes", "/etc/resolv.conf", "/dev/termination-log"],
        "env": [{"name": "TESTUDO_VOLUMES", "value": sizes.join(" ")}],
        "volumeMounts": mounts,
    })
}

/// The state of the container in a pod's status; null if it has none yet.
pub(super) fn state(pod: &Value) -> &Value {
    let status = items(&pod["status"]["containerStatuses"]).find(|c| text(&c["name"]) == NAME);
    status.map_or(&Value::Null, |status| &status["state"])
}

/// What the container found in one volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Files and links that the restore wrote.
    pub files: i64,
    /// Bytes in those files.
    pub bytes: i64,
    /// Older files that were removed.
    pub removed: i64,
    /// Older files that are still there.
    pub left: i64,
    /// Bytes in the links, which Velero may or may not have counted.
    pub link_bytes: i64,
    /// Whether a part of the volume could not be read.
    pub incomplete: bool,
}

impl Report {
    /// The line about a volume in the termination message.
    pub fn parse(message: &str, volume: &str) -> Option<Self> {
        let line = message
            .lines()
            .find_map(|line| line.strip_prefix(volume)?.strip_prefix(' '))?;
        let numbers: Option<Vec<i64>> = line.split(' ').map(|n| n.parse().ok()).collect();
        let [files, bytes, removed, left, link_bytes, errors] = numbers?[..] else {
            return None;
        };
        Some(Self {
            files,
            bytes,
            removed,
            left,
            link_bytes,
            incomplete: errors > 0,
        })
    }
}

// Two attributes: clippy recognizes test code by a plain `cfg(test)` only.
#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::process::Command;

    use super::*;

    /// A ctime cannot be set, so the file system's clock is awaited.
    const SCENE: &str = r#"set -e
        tick() { touch was is; while [ "$(stat -c %Z is)" = "$(stat -c %Z was)" ]; do sleep 0.05; touch is; done; }
        mkdir -p outside v/data/gone/deep v/data/emptied v/data/always-empty v/data/kept v/empty/sub v/unwritten
        for file in outside/file v/data/gone/deep/file v/data/emptied/file v/data/kept/file v/data/-rf 'v/data/a *' \
            "$(printf 'v/data/x\nnew')" v/empty/sub/file v/unwritten/only-copy; do echo old >"$file"; done
        ln -s ../../outside v/data/link
        tick; touch pod; tick
        mkdir v/data/.velero; touch v/data/.velero/done
        echo 1234 >v/data/kept/file; echo 12 >v/data/new; ln -s new v/data/latest
        touch -t 200101010000 v/data/kept/file v/data/emptied"#;

    #[test]
    fn the_script_removes_what_the_restore_did_not_write_and_nothing_else() {
        prunes_with(&["sh"]);
    }

    /// BusyBox's shell prefers its own tools.
    #[farshore_needs::needs(busybox)]
    #[test]
    fn the_script_does_the_same_in_busybox() {
        prunes_with(&["busybox", "sh"]);
    }

    fn prunes_with(shell: &[&str]) {
        let container = container(&[]);
        let folder = tempfile::tempdir().unwrap();
        let run = |script: &str| {
            let mut command = Command::new(shell[0]);
            command
                .args(&shell[1..])
                .args(["-c", script, NAME, "v", "pod", "report"]);
            command
                .env("TESTUDO_VOLUMES", "data=8 empty=0 unwritten=4")
                .env("LC_ALL", "C");
            let output = command.current_dir(&folder).output().unwrap();
            assert!(
                output.status.success() && output.stderr.is_empty(),
                "{output:?}"
            );
            String::from_utf8(output.stdout).unwrap()
        };
        run(SCENE);
        run(text(&container["command"][2]));
        assert_eq!(
            run("cd v; find ../outside * -mindepth 1 | sort | xargs").trim(),
            "../outside/file data/.velero data/.velero/done data/always-empty data/emptied data/kept data/kept/file \
                 data/latest data/new unwritten/only-copy"
        );
        let (report, none) = (run("cat report"), Report::default());
        let of = |volume| Report::parse(&report, volume).unwrap();
        assert_eq!(
            of("data"),
            Report {
                files: 3,
                bytes: 8,
                removed: 6,
                link_bytes: 3,
                ..none
            }
        );
        assert_eq!(of("empty"), Report { removed: 1, ..none });
        assert_eq!(of("unwritten"), Report { left: 1, ..none });
    }
}
