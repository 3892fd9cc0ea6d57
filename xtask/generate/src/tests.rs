//! Charts, generated files, the Containerfile and the page about them agree.

use std::collections::BTreeSet;

use farshore_chart::{Chart, Release};
use serde_json::json;

use crate::repo::root;

use crate::manifests::{self, IMAGES};
use crate::{crd_docs, openapi};

fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).unwrap()
}

fn files_below(path: &str) -> BTreeSet<String> {
    let Ok(entries) = std::fs::read_dir(root().join(path)) else {
        return [path.into()].into();
    };
    entries
        .flat_map(|e| files_below(&format!("{path}/{}", e.unwrap().file_name().display())))
        .collect()
}

/// The instructions of a target of the Containerfile.
fn target(name: &str) -> String {
    let file = read("Containerfile");
    let (_, rest) = file.split_once(&format!(" AS {name}\n")).expect(name);
    rest.split("\nFROM ").next().unwrap().into()
}

#[test]
fn the_generated_manifests_are_in_step_with_the_types_and_the_chart() {
    let wanted = manifests::render().unwrap();
    let there = manifests::FOLDERS.into_iter().flat_map(files_below);
    assert_eq!(
        Vec::from_iter(there),
        Vec::from_iter(wanted.keys().cloned()),
        "run `cargo xtask manifests`"
    );
    for (path, text) in wanted {
        assert!(read(&path) == text, "{path}: run `cargo xtask manifests`");
    }
}

#[test]
fn each_container_of_the_charts_has_an_image_that_starts_its_process_as_the_right_user() {
    let release = Release {
        name: "r".into(),
        namespace: "n".into(),
    };
    let values = json!({"zone": {"name": "z"}, "cluster": {"name": "c"}});
    let mut rest = BTreeSet::from(IMAGES);
    rest.extend([
        "testudo-operator",
        "ramen-hub",
        "ramen-dr-cluster",
        "plan-operator",
    ]);
    for chart in Chart::names() {
        let objects = Chart::embedded(&chart)
            .unwrap()
            .with_registry("farshore")
            .render(&release, &values)
            .unwrap();
        let pods = objects
            .iter()
            .filter_map(|o| o.pointer("/spec/template/spec/containers")?.as_array());
        for container in pods.flatten() {
            let name = container["image"]
                .as_str()
                .unwrap()
                .split(['/', ':'])
                .nth(1)
                .unwrap();
            assert!(rest.remove(name), "{name}");
            assert!(container["command"].is_null(), "{name}");
            let user = if container["securityContext"]["privileged"] == true {
                0
            } else {
                65532
            };
            let process = if name == "console" {
                farshore_console::NAME
            } else {
                name
            };
            assert!(
                target(name).contains(&format!("USER {user}:{user}\nENTRYPOINT [\"/{process}\"]")),
                "{name}"
            );
            assert!(
                target("operator").contains(&format!(" {process}")),
                "{name}"
            );
        }
    }
    assert_eq!(rest, ["anchor", "must-gather"].into());
    assert!(rest.iter().all(|name| target(name).contains("USER 65532")));
}

#[test]
fn the_containerfile_and_the_pages_name_the_current_images_and_versions() {
    assert!(read("Containerfile").contains(concat!("rust:", env!("CARGO_PKG_RUST_VERSION"), "-")));
    assert!(target("olm-files").contains(manifests::REGISTRY));
    for (key, value) in manifests::bundle_labels() {
        assert!(
            target("olm-bundle").contains(&format!("LABEL {key}={value}\n")),
            "{key}"
        );
    }
    let pages = ["site-recovery", "testudo", "ramen", "plans", "console"]
        .map(|name| read(&format!("docs/install/{name}.md")))
        .concat()
        + &read("docs/operations/support-bundle.md");
    for image in pages
        .split_whitespace()
        // `$image` stands for Velero's, which have versions of their own.
        .filter(|word| word.contains("$REGISTRY/") && *word != "$REGISTRY/$image")
    {
        assert!(image.ends_with(env!("CARGO_PKG_VERSION")), "{image}");
    }
}

fn bundle_objects() -> Vec<serde_json::Value> {
    let mut bundle = manifests::render().unwrap();
    bundle.retain(|path, _| path.starts_with("deploy/olm/manifests/"));
    let parse = |text: &String| serde_saphyr::from_str::<serde_json::Value>(text).unwrap();
    Vec::from_iter(bundle.values().map(parse))
}

/// `opm alpha bundle validate` refuses one that does.
#[test]
fn no_object_of_the_bundle_names_a_namespace() {
    let objects = bundle_objects();
    assert!(objects.iter().any(|object| object["kind"] == "Service"));
    for object in objects {
        assert!(object["metadata"]["namespace"].is_null(), "{object}");
    }
}

/// `operator-sdk bundle validate` refuses a bundle with the file of a Deployment's account.
#[test]
fn olm_creates_the_account_of_every_deployment_in_the_bundle() {
    let objects = bundle_objects();
    let of_kind = |kind: &str| objects.iter().find(|object| object["kind"] == kind);
    assert_eq!(of_kind("ServiceAccount"), None);
    let install = &of_kind("ClusterServiceVersion").unwrap()["spec"]["install"]["spec"];
    let granted =
        ["permissions", "clusterPermissions"].map(|list| &install[list][0]["serviceAccountName"]);
    for deployment in install["deployments"].as_array().unwrap() {
        let account = &deployment["spec"]["template"]["spec"]["serviceAccountName"];
        assert!(
            account.is_string() && granted.contains(&account),
            "{account}"
        );
    }
}

#[test]
fn the_reference_of_kinds_is_in_step_with_the_types() {
    let written = std::fs::read_to_string(crd_docs::path()).unwrap();
    assert!(
        written == crd_docs::render().unwrap(),
        "run `cargo xtask docs`"
    );
}

#[test]
fn the_description_of_the_consoles_api_is_in_step_with_its_routes() {
    let written = std::fs::read_to_string(openapi::path()).unwrap();
    assert!(
        written == openapi::render().unwrap(),
        "run `cargo xtask docs`, then `npm --prefix ui run types`"
    );
}
