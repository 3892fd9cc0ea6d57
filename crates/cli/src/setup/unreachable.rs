//! The sites that an upgrade leaves for later. The hub and the other site must not wait for one that is down.

use farshore_common::words;
use futures::future::join_all;

use crate::exit::Exit;
use crate::install::site::Site;

/// Each site's name, and its error.
pub struct Unreachable(Vec<(String, anyhow::Error)>);

impl Unreachable {
    /// Takes the unreachable sites out. Their other errors are left to the checks.
    pub async fn take_from(sites: &mut Vec<Site>) -> Self {
        let responses = join_all(sites.iter().map(|it| it.cluster.uid())).await;
        let mut all = Vec::new();
        for (site, response) in std::mem::take(sites).into_iter().zip(responses) {
            match response {
                Err(error) if Exit::of(&error) == Exit::Unreachable => {
                    all.push((site.place.name, error))
                }
                _ => sites.push(site),
            }
        }
        Self(all)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn names(&self) -> Vec<&str> {
        self.0.iter().map(|(name, _)| name.as_str()).collect()
    }

    /// Fails if a site is unreachable, for work that needs all of them.
    pub fn refuse(&self) -> anyhow::Result<()> {
        self.fail("nothing was changed, because a cluster is unreachable")
    }

    /// Fails with what is left to do, if anything is.
    pub fn report(&self) -> anyhow::Result<()> {
        let names = words::list(&self.names());
        self.fail(&format!(
            "cluster {names} is left out: it keeps its permissions, CRDs and programs. You can still fail over away from it. When it is back, repeat this command"
        ))
    }

    fn fail(&self, summary: &str) -> anyhow::Result<()> {
        if self.is_empty() {
            return Ok(());
        }
        let causes = String::from_iter(self.0.iter().map(|(_, why)| format!("\n  {why:#}")));
        Err(Exit::Unreachable.because(format!("{summary}:{causes}")))
    }
}
