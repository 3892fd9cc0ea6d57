//! The module loader of the node agents.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use farshore_chart::{Chart, Release, WORKLOAD_CONTROL_PLANE};
use farshore_needs::needs;
use serde_json::{Value, json};

fn agent_pod(loader: &Value) -> Value {
    let release = Release {
        name: "r".into(),
        namespace: "ns".into(),
    };
    let values =
        json!({"zone": {"name": "metro1"}, "cluster": {"name": "east"}, "moduleLoader": loader});
    let manifests = Chart::embedded(WORKLOAD_CONTROL_PLANE)
        .unwrap()
        .with_registry("farshore")
        .render(&release, &values)
        .unwrap();
    let agents = manifests.iter().find(|m| m["kind"] == "DaemonSet").unwrap();
    agents["spec"]["template"]["spec"].clone()
}

#[test]
fn the_headers_come_from_the_driver_toolkit_or_else_from_the_node() {
    assert!(agent_pod(&json!({}))["initContainers"].is_null());
    for (toolkit, images, volume) in [
        ("", vec!["loader"], "hostPath"),
        ("toolkit", vec!["toolkit", "loader"], "emptyDir"),
        ("old,new", vec!["old", "new", "loader"], "emptyDir"),
    ] {
        let pod =
            agent_pod(&json!({"enabled": true, "image": "loader", "driverToolkitImage": toolkit}));
        let containers = pod["initContainers"].as_array().unwrap();
        assert_eq!(
            Vec::from_iter(containers.iter().map(|c| c["image"].as_str().unwrap())),
            images
        );
        assert!(containers.windows(2).all(|c| c[0]["name"] != c[1]["name"]));
        let mut volumes = pod["volumes"].as_array().unwrap().iter();
        assert!(
            volumes.any(|v| v["name"] == "kernel-headers" && v[volume].is_object()),
            "{pod}"
        );
    }
}

#[test]
fn beside_the_loader_the_agent_loads_no_module() {
    for (enabled, loads) in [(false, "true"), (true, "false")] {
        let pod = agent_pod(&json!({"enabled": enabled, "image": "loader"}));
        let mut env = pod["containers"][0]["env"].as_array().unwrap().iter();
        let found = env.find(|e| e["name"] == "LOAD_MODULE").unwrap();
        assert_eq!(found["value"], loads);
    }
}

/// LINBIT's script. It can build while the file `online` exists.
const ENTRY: &str = r#"[ "$LB_HOW" = deps_only ] || [ -e "$ROOT/proc/drbd" ] && exit 0
echo "cannot reach http://anna:hunter2@proxy.invalid" >&2
echo "loading: $LB_HOW"
[ -z "$LB_SIGN" ] || echo "signing with $(cat "$LB_SIGN/signing_key.pem")"
[ -e "$ROOT/online" ] && mkdir "$ROOT/tmp/ko" && cd "$ROOT/tmp/ko" || exit 1
for module in drbd.ko drbd_transport_tcp.ko; do echo code >$module; done
touch "$ROOT/proc/drbd""#;
const INSMOD: &str = r#"[ ! -e "$ROOT/refuse-$1" ] && echo "insmod $*" && touch "$ROOT/proc/drbd""#;
const KEPT: &str = "Kept the module";
const FAILED: &str = "Cannot load the DRBD module";
const REUSED: &str =
    "insmod drbd.ko usermode_helper=disabled\ninsmod drbd_transport_tcp.ko\nLoaded the kept module";

/// A folder that stands for a node, with fake tools.
struct Node(tempfile::TempDir);

impl Node {
    fn new() -> Self {
        let node = Self(tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap());
        for folder in ["bin", "proc", "tmp", "var/lib/drbd/modules"] {
            fs::create_dir_all(node.path(folder)).unwrap();
        }
        for (tool, script) in [
            ("entry.sh", ENTRY),
            ("bin/insmod", INSMOD),
            ("bin/rmmod", r#"rm "$ROOT/proc/drbd""#),
            ("bin/uname", "echo $KERNEL"),
            ("bin/chcon", "exit 1"),
        ] {
            // Written by a child: a fork of another test would inherit the open file, and make it busy.
            let mut write = Command::new("sh");
            write.args(["-c", r#"printf '#!/bin/sh\n%s\n' "$0" >"$1""#, script]);
            assert!(write.arg(node.path(tool)).status().unwrap().success());
            fs::set_permissions(node.path(tool), fs::Permissions::from_mode(0o755)).unwrap();
        }
        node
    }

    /// A node that has built the module for kernel 6.1 with the image `v1`.
    fn built() -> Self {
        let node = Self::new();
        fs::write(node.path("online"), "").unwrap();
        assert!(node.boot("6.1", "v1").contains(KEPT));
        node
    }

    fn path(&self, path: &str) -> PathBuf {
        self.0.path().join(path)
    }

    fn boot(&self, kernel: &str, image: &str) -> String {
        for folder in ["proc", "tmp"] {
            fs::remove_dir_all(self.path(folder)).unwrap();
            fs::create_dir(self.path(folder)).unwrap();
        }
        self.run_loader(kernel, image)
    }

    /// Returns the loader's log.
    fn run_loader(&self, kernel: &str, image: &str) -> String {
        let pod = agent_pod(&json!({"enabled": true, "image": image}));
        let loader = &pod["initContainers"][0];
        let mut script = loader["command"][2].as_str().unwrap().to_owned();
        for path in [
            "/proc/",
            "/lib/modules",
            "/var/",
            "/tmp/",
            "/entry.sh",
            "/drbd.tar",
        ] {
            script = script.replace(path, &format!("$ROOT{path}"));
        }
        let env = loader["env"].as_array().unwrap().iter();
        let ran = Command::new("sh")
            .args(["-c", &format!("exec 2>&1; PATH=$ROOT/bin:$PATH\n{script}")])
            .envs(env.filter_map(|e| e["name"].as_str().zip(e["value"].as_str())))
            .env("ROOT", self.0.path())
            .env("KERNEL", kernel)
            .output()
            .unwrap();
        assert!(ran.status.success(), "{ran:?}");
        String::from_utf8(ran.stdout).unwrap()
    }
}

#[needs(linux)]
#[test]
fn the_loader_does_nothing_beside_a_module_and_never_keeps_the_agent_from_starting() {
    let node = Node::new();
    let run = || node.run_loader("6.1", "v1");
    assert!(run().contains("loading: shipped_modules\nCannot load"));
    fs::create_dir_all(node.path("lib/modules/6.1/build")).unwrap();
    assert!(run().contains("loading: compile"));
    fs::write(node.path("proc/drbd"), "").unwrap();
    assert_eq!(run(), "A DRBD module is already loaded.\n");
}

#[needs(linux)]
#[test]
fn a_reboot_builds_nothing_for_the_last_three_kernels() {
    let node = Node::built();
    for kernel in ["6.2", "6.3", "6.4"] {
        assert!(node.boot(kernel, "v1").contains(KEPT));
    }
    fs::remove_file(node.path("online")).unwrap();
    for kernel in ["6.2", "6.3", "6.4"] {
        let log = node.boot(kernel, "v1");
        assert!(log.starts_with(REUSED), "{log}");
    }
    assert!(node.boot("6.1", "v1").contains(FAILED));
}

#[needs(linux)]
#[test]
fn a_torn_or_unloadable_module_is_built_again() {
    for emptied in [
        "var/lib/drbd/modules/6.1/drbd.ko",
        "var/lib/drbd/modules/6.1/SHA256SUMS",
        "refuse-drbd.ko",
        "refuse-drbd_transport_tcp.ko",
    ] {
        let node = Node::built();
        fs::write(node.path(emptied), "").unwrap();
        let log = node.boot("6.1", "v1");
        assert!(log.contains(KEPT), "{emptied}: {log}");
    }
}

#[needs(linux)]
#[test]
fn another_image_builds_again_and_falls_back_to_the_kept_module() {
    let node = Node::built();
    assert!(node.boot("6.1", "v2").contains(KEPT));
    fs::remove_file(node.path("online")).unwrap();
    let log = node.boot("6.1", "v3");
    assert!(log.contains(REUSED) && log.contains("one: v2"), "{log}");
}

#[needs(linux)]
#[test]
fn the_proxy_comes_from_an_optional_secret_and_its_password_is_not_logged() {
    let pod = agent_pod(&json!({"enabled": true, "image": "loader"}));
    let env = pod["initContainers"][0]["env"].as_array().unwrap();
    for key in ["http_proxy", "https_proxy", "no_proxy", "SPAAS_URL"] {
        let from = json!({"name": "drbd-module-loader", "key": key, "optional": true});
        assert!(env.contains(&json!({"name": key, "valueFrom": {"secretKeyRef": from}})));
    }
    let log = Node::new().boot("6.1", "v1");
    assert!(log.contains("http://***@proxy.invalid"), "{log}");
}

#[needs(linux)]
#[test]
fn a_build_is_signed_once_the_optional_secret_has_a_key() {
    let pod = agent_pod(&json!({"enabled": true, "image": "loader"}));
    let signing_key = |list: &Value| {
        let mut all = list.as_array().unwrap().iter();
        all.find(|it| it["name"] == "signing-key").cloned()
    };
    let secret = &signing_key(&pod["volumes"]).unwrap()["secret"];
    assert_eq!(secret["secretName"], "drbd-signing-key");
    assert_eq!(secret["optional"], true);
    assert_eq!(signing_key(&pod["containers"][0]["volumeMounts"]), None);

    let node = Node::new();
    let mount = signing_key(&pod["initContainers"][0]["volumeMounts"]).unwrap();
    let folder = node.path(&mount["mountPath"].as_str().unwrap()[1..]);
    fs::create_dir_all(&folder).unwrap();
    fs::create_dir_all(node.path("lib/modules/6.1/build")).unwrap();
    assert!(!node.boot("6.1", "v1").contains("signing"));
    fs::write(folder.join("signing_key.pem"), "ours").unwrap();
    assert!(node.boot("6.1", "v1").contains("signing with ours"));
    // Without headers there is no tool to sign with.
    assert!(!node.boot("6.2", "v1").contains("signing"));
}
