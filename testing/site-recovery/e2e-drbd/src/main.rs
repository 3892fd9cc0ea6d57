//! The node agent on a real kernel: two virtual machines under QEMU, each the node of an API server in this process.
//! It needs Debian's packages and no root, and stands in for manager, placement and kubelet. `cargo xtask e2e-drbd` runs it.

mod cluster;
mod data_path;
mod difference;
mod image;
mod machine;
mod one_moment;
mod pair;
mod restore;
mod site;
mod story;
mod strict;
mod takeover;
mod tls;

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
        [flag, parts @ ..]
            if flag == "--benchmark"
                && (parts.iter()).all(|part| data_path::PARTS.contains(&part.as_str())) =>
        {
            return data_path::run(&Image::for_benchmark(&folder.0)?, parts).await;
        }
        _ => anyhow::bail!(
            "usage: cargo xtask e2e-drbd [{} | --benchmark [{}]]",
            story::STEPS.join(" | "),
            data_path::PARTS.join(" | ")
        ),
    }
    let agent = std::env::current_exe()?.with_file_name("farshore-operator");
    anyhow::ensure!(
        agent.exists(),
        "{} is missing; `cargo xtask e2e-drbd` builds it",
        agent.display()
    );
    let image = Image::with_agent(&folder.0, &agent)?;
    // It changes the nodes' tools, and so has nodes of its own.
    let (tls, others): (Vec<_>, Vec<_>) = steps.iter().cloned().partition(|step| step == "tls");
    if steps.is_empty() || !others.is_empty() {
        run(&image, &others).await?;
    }
    if steps.is_empty() || !tls.is_empty() {
        if image.has_tls {
            run(&image, &["tls".into()]).await?;
        } else {
            println!(
                "        SKIPPED  tls: it needs DRBD 9, drbd-utils and tlshd, in the folder that FARSHORE_PEERS names"
            );
        }
    }
    Ok(())
}

/// Runs these steps, or the whole story, on two new sites.
async fn run(image: &Image, steps: &[String]) -> anyhow::Result<()> {
    let (east, west) = tokio::try_join!(Site::start(image, 0), Site::start(image, 1))?;
    let told = story::run(&east, &west, steps).await;
    if told.is_err() {
        for site in [&east, &west] {
            eprintln!("{}", site.evidence().await);
        }
    }
    told
}
