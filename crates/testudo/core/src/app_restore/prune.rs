//! The container that removes stale files. Velero overwrites files and never deletes one, so a standby would collect every
//! log segment that the source ever had. It rewrites each file of the backup: one with a ctime from before the pod is stale,
//! unless Kopia skips it.

use farshore_common::object::{find, phase};
use farshore_common::projection::{Claim, ContainerState, Pod};
use farshore_testudo_api::app_restore::Volume;
use serde_json::{Value, json};

const NAME: &str = "testudo-prune";
pub(super) const UNLINKER: &str = "testudo-unlink";

/// The container for a pod through which these volumes are restored.
pub fn container(volumes: &[&Volume]) -> Value {
    let size = |volume: &&Volume| format!("{}={}", name(volume), volume.bytes);
    let sizes: Vec<String> = volumes.iter().map(size).collect();
    json!({
        "name": NAME,
        // resolv.conf is written with the sandbox: after fsGroup has touched the files, before the first container.
        "command": ["sh", "-c", compact(include_str!("prune.sh")), NAME, "/volumes", "/etc/resolv.conf", "/dev/termination-log"],
        "env": [{"name": "TESTUDO_VOLUMES", "value": sizes.join(" ")}],
        "volumeMounts": mounts(volumes),
    })
}

/// The init container that separates the hard links in these volumes before they are restored.
pub(super) fn unlinker(volumes: &[&Volume]) -> Value {
    json!({
        "name": UNLINKER,
        "command": ["sh", "-c", compact(include_str!("unlink.sh")), UNLINKER, "/volumes"],
        "volumeMounts": mounts(volumes),
    })
}

/// Only an application makes hard links, and none has run on a PVC that is not bound yet.
pub(super) fn may_have_links(volume: &Volume, claims: &[Claim]) -> bool {
    find(claims, &volume.namespace, &volume.pvc).is_some_and(|claim| phase(claim) == "Bound")
}

/// Every pod's rule holds a copy, and a ConfigMap is small.
pub(super) fn compact(script: &str) -> String {
    let lines = script.lines().map(str::trim);
    let code: Vec<&str> = lines
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .collect();
    code.join("\n")
}

fn name(volume: &Volume) -> &str {
    volume.volume.as_deref().unwrap_or_default()
}

fn mounts(volumes: &[&Volume]) -> Value {
    let mount = |name| json!({"name": name, "mountPath": format!("/volumes/{name}")});
    volumes.iter().map(|volume| mount(name(volume))).collect()
}

/// The state of the [`unlinker`] while it runs, else that of the [`container`].
pub(super) fn state(pod: &Pod) -> Option<&ContainerState> {
    let found = (pod.container_statuses())
        .find(|c| c.name == NAME || (c.name == UNLINKER && c.state.running.is_some()));
    found.map(|status| &status.state)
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
    /// Stale files that are still there.
    pub left: i64,
    /// Bytes in the links, which Velero may or may not have counted.
    pub link_bytes: i64,
    /// Whether a part of the volume could not be read.
    pub incomplete: bool,
    /// Written files that share their contents with another name.
    pub hard_links: i64,
    /// Older symbolic links that led to something written. The restore follows a link where the source has a file or folder.
    pub followed_links: i64,
    /// Files named `.kopiaignore` that are not marked as accepted.
    pub ignore_files: i64,
}

impl Report {
    /// The line about a volume in the termination message.
    pub fn parse(message: &str, volume: &str) -> Option<Self> {
        let line = message
            .lines()
            .find_map(|line| line.strip_prefix(volume)?.strip_prefix(' '))?;
        let numbers: Option<Vec<i64>> = line.split(' ').map(|n| n.parse().ok()).collect();
        let column = crate::migrate::prune_columns(numbers?)?;
        Some(Self {
            files: column[0],
            bytes: column[1],
            removed: column[2],
            left: column[3],
            link_bytes: column[4],
            incomplete: column[5] > 0,
            hard_links: column[6],
            followed_links: column[7],
            ignore_files: column[8],
        })
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use farshore_common::object::text;
    use farshore_needs::needs;

    use super::*;

    /// A ctime cannot be set, so the file system's clock is awaited.
    const TICK: &str = r#"set -e
        tick() { touch was is; while [ "$(stat -c %Z is)" = "$(stat -c %Z was)" ]; do sleep 0.05; touch is; done; }
    "#;

    const SCENE: &str = r#"
        mkdir -p outside v/data/gone/deep v/data/emptied v/data/always-empty v/data/kept v/empty/sub v/unwritten
        for file in outside/file v/data/gone/deep/file v/data/emptied/file v/data/kept/file v/data/-rf 'v/data/a *' \
            "$(printf 'v/data/x\nnew')" v/empty/sub/file v/unwritten/only-copy; do echo old >"$file"; done
        ln -s ../../outside v/data/link
        tick; touch pod; tick
        mkdir v/data/.velero; touch v/data/.velero/done
        echo 1234 >v/data/kept/file; echo 12 >v/data/new; ln -s new v/data/latest
        touch -t 200101010000 v/data/kept/file v/data/emptied"#;

    /// A former primary's volume: four names of one file, and what Kopia skips.
    const LINKED: &str = r#"
        mkdir -p v/data/sub v/data/cache; cd v/data
        echo old >a; chmod 640 a; ln a 'sub/b *'; ln a sub/stale; ln a stale; ln -s a latest
        echo old >cache/CACHEDIR.TAG; echo old >ignored; mkfifo pipe
        cd ../..; tick; touch pod; tick"#;

    /// In place, as Kopia writes.
    const RESTORE: &str = "cd v/data; echo 1111 >a; echo 2222 >'sub/b *'; touch sub cache";

    /// Volumes in a folder, and a shell.
    struct Node<'a>(&'a [&'a str], tempfile::TempDir);

    impl<'a> Node<'a> {
        fn with(shell: &'a [&'a str], scene: &str) -> Self {
            let node = Self(shell, tempfile::tempdir().unwrap());
            node.run(&format!("{TICK}{scene}"));
            node
        }

        fn run(&self, script: &str) -> String {
            self.run_with(script, "")
        }

        fn run_with(&self, script: &str, volumes: &str) -> String {
            let mut command = Command::new(self.0[0]);
            command
                .args(&self.0[1..])
                .args(["-c", script, NAME, "v", "pod", "report"]);
            command.env("TESTUDO_VOLUMES", volumes).env("LC_ALL", "C");
            let output = command.current_dir(&self.1).output().unwrap();
            assert!(
                output.status.success() && output.stderr.is_empty(),
                "{output:?}"
            );
            String::from_utf8(output.stdout).unwrap().trim().into()
        }

        fn prune(&self, volumes: &str) -> String {
            self.run_with(text(&container(&[])["command"][2]), volumes);
            self.run("cat report")
        }
    }

    #[needs(linux)]
    #[test]
    fn the_script_removes_what_the_restore_did_not_write_and_nothing_else() {
        prunes_with(&["sh"]);
    }

    #[needs(linux)]
    #[test]
    fn hard_links_are_separated_before_a_restore_or_reported_after_it() {
        unlinks_with(&["sh"]);
    }

    /// BusyBox's shell prefers its own tools.
    #[needs(linux, busybox)]
    #[test]
    fn the_scripts_do_the_same_in_busybox() {
        prunes_with(&["busybox", "sh"]);
        unlinks_with(&["busybox", "sh"]);
        scans_with(&["busybox", "sh"]);
        spares_with(&["busybox", "sh"]);
    }

    #[needs(linux)]
    #[test]
    fn what_kopia_skips_is_never_removed() {
        spares_with(&["sh"]);
    }

    fn spares_with(shell: &[&str]) {
        let scene = r"mkdir -p v/data; cd v/data; mkdir -p cache/deep unsigned sub/logs sub/top top x/y
            printf 'Signature: 8a477f597d28d172789f06886806bc55' >cache/CACHEDIR.TAG; echo other >unsigned/CACHEDIR.TAG
            touch cache/deep/a unsigned/a sub/logs/a logs sub/a.tmp sub/synced.tmp top/a sub/top/a x/z x/y/z x/a sub/own own
            cd ../..; tick; touch pod; tick; cd v/data
            printf '# own\nlogs/\n*.tmp\n!synced.tmp\n/top\nx/**/z' >.kopiaignore; echo own >sub/.kopiaignore";
        let node = Node::with(shell, scene);
        let report = Report::parse(&node.prune("data=1"), "data").unwrap();
        assert_eq!(
            node.run("cd v/data; find . -type f ! -name .kopiaignore | sort | xargs"),
            "./cache/CACHEDIR.TAG ./cache/deep/a ./sub/a.tmp ./sub/logs/a ./sub/own ./top/a ./x/y/z ./x/z"
        );
        assert_eq!((report.removed, report.left), (7, 0));
    }

    #[needs(linux)]
    #[test]
    fn ignore_files_are_counted_unless_they_are_empty_or_accepted() {
        let scene = r"mkdir -p v/data/a v/data/b; touch pod; tick; cd v/data
            echo log >a/.kopiaignore; touch b/.kopiaignore; printf 'log\n# testudo: accepted\n' >.kopiaignore";
        let report = Node::with(&["sh"], scene).prune("data=28");
        assert_eq!(Report::parse(&report, "data").unwrap().ignore_files, 1);
    }

    #[needs(linux)]
    #[test]
    fn the_scan_names_markers_in_effect_and_a_search_that_failed() {
        scans_with(&["sh"]);
    }

    fn scans_with(shell: &[&str]) {
        let scene = r"mkdir -p 'v/a/x y' v/b/nested v/c v/d v/e/unsigned v/e/cache; cd v
            echo 'Signature: 8a477f597d28d172789f06886806bc55' | tee b/CACHEDIR.TAG b/nested/CACHEDIR.TAG >'a/x y/CACHEDIR.TAG'
            echo '# testudo: accepted' | tee b/.kopiaignore >>b/CACHEDIR.TAG
            { head -c 43 b/CACHEDIR.TAG; cat b/.kopiaignore; } >e/cache/CACHEDIR.TAG
            echo log >d/rules; ln -s rules d/.kopiaignore; ln -s ../b/nested/CACHEDIR.TAG e/CACHEDIR.TAG
            echo other >e/unsigned/CACHEDIR.TAG; echo '.*' >c/.kopiaignore";
        let node = Node::with(shell, scene);
        let container = crate::app_restore::scan::container(&json!({}));
        let script = text(&container["command"][2]);
        for (setup, report) in [
            (
                "",
                "a ./x y/CACHEDIR.TAG\nc ./.kopiaignore\nd ./.kopiaignore",
            ),
            ("timeout() { return 124; }", "a ?\nc ?\nd ?\ne ?"),
        ] {
            node.run(&format!("set -- v 60 report\n{setup}\n{script}"));
            assert_eq!(node.run("cat report"), report);
        }
    }

    fn prunes_with(shell: &[&str]) {
        let node = Node::with(shell, SCENE);
        let (report, none) = (node.prune("data=8 empty=0 unwritten=4"), Report::default());
        assert_eq!(
            node.run("cd v; find ../outside * -mindepth 1 | sort | xargs"),
            "../outside/file data/.velero data/.velero/done data/always-empty data/emptied data/kept data/kept/file \
                 data/latest data/new unwritten/only-copy"
        );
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

    fn unlinks_with(shell: &[&str]) {
        let node = Node::with(shell, LINKED);
        node.run(text(&unlinker(&[])["command"][2]));
        // Should the restore never begin, the standby still has its data.
        assert_eq!(
            node.run(
                "cd v/data; { cat a stale sub/*; stat -c '%h %a' a stale sub/*; } | sort -u | xargs"
            ),
            "1 640 old"
        );
        node.run(RESTORE);
        let report = Report::parse(&node.prune("data=10"), "data").unwrap();
        let expected = Report {
            files: 2,
            bytes: 10,
            removed: 6,
            followed_links: 1,
            ..Report::default()
        };
        assert_eq!(report, expected);
        assert_eq!(
            node.run("cd v/data; { cat a sub/*; find . -mindepth 1 | sort; } | xargs"),
            "1111 2222 ./a ./cache ./sub ./sub/b *"
        );

        let node = Node::with(shell, LINKED);
        node.run(RESTORE);
        let report = Report::parse(&node.prune("data=10"), "data").unwrap();
        assert_eq!(report.hard_links, 4);
    }
}
