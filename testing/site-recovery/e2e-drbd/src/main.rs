//! The node agent on a real kernel: two virtual machines under QEMU, each the node of an API server in this process.
//! It needs Debian's packages and no root, and stands in for manager, placement and kubelet. `cargo xtask e2e-drbd` runs it.

mod cluster;
mod data_path;
mod image;
mod machine;
mod one_moment;
mod pair;
mod restore;
mod site;
mod story;
mod strict;
mod takeover;

use image::{Image, Scratch};
use site::Site;

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let folder = Scratch::within(&std::env::temp_dir())?;
    let steps = Vec::from_iter(std::env::args().skip(1));
    match &steps[..] {
        steps
            if steps
                .iter()
                .all(|step| story::STEPS.contains(&step.as_str())) => {}
        [one] if one == "--benchmark" => {
            return data_path::run(&Image::for_benchmark(&folder.0)?).await;
        }
        _ => anyhow::bail!(
            "usage: cargo xtask e2e-drbd [{} | --benchmark]",
            story::STEPS.join(" | ")
        ),
    }
    let agent = std::env::current_exe()?.with_file_name("farshore-operator");
    anyhow::ensure!(
        agent.exists(),
        "{} is missing; `cargo xtask e2e-drbd` builds it",
        agent.display()
    );
    let image = Image::with_agent(&folder.0, &agent)?;
    let (east, west) = tokio::try_join!(Site::start(&image, 0), Site::start(&image, 1))?;
    let told = story::run(&east, &west, &steps).await;
    if told.is_err() {
        for site in [&east, &west] {
            eprintln!("{}", site.evidence().await);
        }
    }
    told
}
