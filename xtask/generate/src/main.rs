//! `cargo xtask docs` and `cargo xtask manifests`. They are apart from xtask because they compile the product.

mod crd_docs;
mod manifests;
mod openapi;
mod reach;
mod repo;
#[cfg(test)]
mod tests;

use anyhow::{Context, bail};

fn main() -> anyhow::Result<()> {
    match std::env::args().nth(1).as_deref() {
        Some("docs") => {
            for (path, text) in [
                (crd_docs::path(), crd_docs::render()?),
                (openapi::path(), openapi::render()?),
            ] {
                std::fs::write(&path, text)
                    .with_context(|| format!("writing {}", path.display()))?;
            }
            println!("Wrote crds.md and openapi.json in docs/reference.");
        }
        Some("manifests") => {
            manifests::write()?;
            println!(
                "Wrote {} and the charts' reach.yaml.",
                manifests::FOLDERS.join(", ")
            );
        }
        _ => bail!("usage: cargo xtask docs|manifests"),
    }
    Ok(())
}
