//! What the agent stores on a node: `.res` files, their records, and the stamp in DRBD's metadata.
//!
//! The lab's DRBD has no files, so the resources of a lab are given to the agent's real [`Host`] in a folder.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use farshore_agent::host::{Host, Options};
use farshore_agent::kernel::Kernel;
use farshore_lab::recording::Recording;
use farshore_site_recovery_core::drbd::model::ResourceConfig;
use serde_json::Value;

use farshore_lab::upgrade::recorded;

const VERSIONS: [&str; 2] = ["8.4.11", "9.2.12"];
const FOLDERS: [&str; 2] = ["var/lib/drbd/farshore", "stamps"];
/// `drbdadm adjust` detaches or disconnects a resource when one of these statements changes.
const DISRUPTIVE: &str =
    "resource on node-id address volume device disk meta-disk protocol shared-secret";

/// Today's agent, with the configuration that it derived from a release's objects, on that release's files.
pub async fn check(release: &Path, upgraded: &Recording) -> Result<()> {
    let resources = upgraded.below("drbd/resources/east").into_values();
    let configs = resources.map(|resource| serde_json::from_value(resource["config"].clone()));
    let configs: Vec<ResourceConfig> = configs.collect::<Result<_, _>>()?;
    ensure!(configs.len() == 3, "{configs:?}");
    for version in VERSIONS {
        let stored = release.join(format!("node/drbd-{version}"));
        if recorded::new_release().is_some() {
            record(&stored, version, &configs).await?;
        }
        let node = node(version)?;
        copy(&stored, node.path());
        let host = open(node.path()).await?;
        for config in &configs {
            let name = &config.name;
            let known = host.has_metadata(config).await?;
            ensure!(known, "the metadata of {name} would be created anew");
            host.adjust(config).await?;
            let read = |extension: &str| {
                let file = format!("{}/{name}.{extension}", FOLDERS[0]);
                [&*stored, node.path()].map(|root| recorded::read(&root.join(&file)))
            };
            let [was, is] = read("res");
            let same = disruptive(&was) == disruptive(&is);
            ensure!(same, "{name} would be disconnected:\n{was}\nnow:\n{is}");
            let [was, is] = read("json").map(|text| serde_json::from_str::<Value>(&text));
            let primary = [was?, is?].map(|record| record["history"]["lastPrimary"] == true);
            ensure!(
                primary == [true; 2],
                "{name} forgot that it was Primary last"
            );
        }
    }
    Ok(())
}

async fn record(stored: &Path, version: &str, configs: &[ResourceConfig]) -> Result<()> {
    let node = node(version)?;
    let host = open(node.path()).await?;
    for config in configs {
        host.create_metadata(config, true).await?;
        host.adjust(config).await?;
    }
    copy(node.path(), stored);
    Ok(())
}

fn copy(from: &Path, to: &Path) {
    for folder in FOLDERS {
        for file in recorded::entries(&from.join(folder)) {
            if !file.ends_with("lock") {
                let target = to.join(folder).join(file.file_name().unwrap());
                recorded::write(&target, &recorded::read(&file));
            }
        }
    }
}

/// The root of a node on which this version of the module is loaded.
fn node(version: &str) -> Result<tempfile::TempDir> {
    let root = tempfile::tempdir()?;
    let path = |path: &str| root.path().join(path);
    recorded::write(&path("proc/drbd"), &format!("version: {version}\n"));
    recorded::write(
        &path("sys/module/drbd/parameters/usermode_helper"),
        "disabled",
    );
    for folder in ["sys/module/drbd_transport_tcp", "stamps", "bin"] {
        fs::create_dir(path(folder))?;
    }
    let tools = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/upgrade/drbd-tools");
    for tool in ["drbdadm", "drbdsetup", "drbdmeta", "dd"] {
        std::os::unix::fs::symlink(&tools, path("bin").join(tool))?;
    }
    Ok(root)
}

async fn open(root: &Path) -> Result<Host> {
    let options = Options {
        root: root.into(),
        path: format!("{}/bin:/usr/bin:/bin", root.display()).into(),
        load_module: false,
        ..Options::default()
    };
    Ok(Host::open(options).await?)
}

fn disruptive(res_file: &str) -> BTreeSet<&str> {
    let statements = res_file.split([';', '{', '}']).map(str::trim);
    let counts = |statement: &&str| {
        let keyword = statement.split_once(' ').map(|(keyword, _)| keyword);
        DISRUPTIVE.split(' ').any(|word| Some(word) == keyword)
    };
    statements.filter(counts).collect()
}
