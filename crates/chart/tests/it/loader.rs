//! The module loader of the node agents.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use farshore_chart::{Chart, Release, WORKLOAD_CONTROL_PLANE};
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
    ] {
        let pod =
            agent_pod(&json!({"enabled": true, "image": "loader", "driverToolkitImage": toolkit}));
        let containers = pod["initContainers"].as_array().unwrap();
        assert_eq!(
            Vec::from_iter(containers.iter().map(|c| c["image"].as_str().unwrap())),
            images
        );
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

#[test]
fn the_loader_does_nothing_beside_a_module_and_never_keeps_the_agent_from_starting() {
    let root =
        Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("loader-{}", std::process::id()));
    let pod = agent_pod(&json!({"enabled": true, "image": "loader"}));
    let mut script = pod["initContainers"][0]["command"][2]
        .as_str()
        .unwrap()
        .replace("$(uname -r)", "6.1");
    for path in ["/proc/", "/lib/", "/entry.sh"] {
        script = script.replace(path, &format!(".{path}"));
    }
    fs::create_dir_all(root.join("proc")).unwrap();
    fs::write(root.join("entry.sh"), "echo \"loading: $LB_HOW\"; exit 1").unwrap();
    fs::set_permissions(root.join("entry.sh"), fs::Permissions::from_mode(0o755)).unwrap();
    let run = || {
        let ran = Command::new("sh")
            .args(["-c", &script])
            .current_dir(&root)
            .output()
            .unwrap();
        assert!(ran.status.success(), "{ran:?}");
        String::from_utf8(ran.stdout).unwrap()
    };
    assert!(run().contains("loading: shipped_modules\nCannot load"));
    fs::create_dir_all(root.join("lib/modules/6.1/build")).unwrap();
    assert!(run().contains("loading: compile"));
    fs::write(root.join("proc/drbd"), "").unwrap();
    assert_eq!(run(), "A DRBD module is already loaded.\n");
    fs::remove_dir_all(&root).unwrap();
}
