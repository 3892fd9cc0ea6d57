//! Runs the commands of `docs/install/testudo.md` as they are printed.

use anyhow::ensure;

use crate::images::REGISTRY;
use crate::layout::{STORE, STORE_KEYS};
use crate::shell::{progress, user};

const PAGE: &str = include_str!("../../../docs/install/testudo.md");

/// What the page's first section has a user set. That section also builds and copies images, which the nodes have already.
fn variables() -> String {
    let [access, secret] = STORE_KEYS;
    format!(
        "export HUB=east NAMESPACE=shop REGISTRY={REGISTRY} VELERO_PASSWORD=bed-password
        export S3_ENDPOINT=http://{STORE} S3_PLAIN_HTTP=true S3_REGION=us-east-1 S3_BUCKET=testudo S3_ACCESS_KEY={access} S3_SECRET_KEY={secret}"
    )
}

pub async fn install() -> anyhow::Result<()> {
    follow(numbered_sections().count()).await
}

/// Leaves out the last section, which protects a namespace.
pub async fn install_without_instance() -> anyhow::Result<()> {
    follow(numbered_sections().count() - 1).await
}

async fn follow(sections: usize) -> anyhow::Result<()> {
    for (heading, blocks) in numbered_sections().take(sections).skip(1) {
        progress(&format!("  {heading}"));
        ensure!(
            !blocks.is_empty(),
            "docs/install/testudo.md has no commands below \"{heading}\""
        );
        for block in blocks {
            user(&format!("{}\n{block}", variables())).await?;
        }
    }
    Ok(())
}

/// Each heading with its shell blocks.
fn numbered_sections() -> impl Iterator<Item = (&'static str, Vec<&'static str>)> {
    let sections = PAGE
        .split("\n## ")
        .filter_map(|section| section.split_once('\n'));
    sections
        .filter(|(heading, _)| heading.starts_with(|first: char| first.is_ascii_digit()))
        .map(|(heading, text)| {
            let blocks = text
                .split("```")
                .filter_map(|block| block.strip_prefix("sh\n"));
            (heading, blocks.collect())
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bed_sets_the_variables_of_the_page_and_follows_it_to_a_protected_namespace() {
        let names = |exports: &str| -> Vec<String> {
            let settings = exports
                .split_whitespace()
                .filter_map(|word| word.split_once('='));
            settings.map(|(name, _)| name.into()).collect()
        };
        let sections: Vec<_> = numbered_sections().collect();
        assert_eq!(names(sections[0].1[0]), names(&variables()));
        assert!(sections.last().unwrap().1[0].contains("--for=condition=Protected"));
    }
}
