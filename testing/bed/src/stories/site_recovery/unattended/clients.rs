//! A client that knows only a name, and an observer that watches both guests whatever the name says.

use std::time::Duration;

use anyhow::{Context, bail, ensure};
use tokio::time::sleep;

use super::linux;
use crate::api::{Api, text, uid};
use crate::layout::Cluster;
use crate::stories::database::session::Session;
use crate::stories::database::{Database, SHOP, client, ledger};
use crate::{daemons, dns};

/// The name in the manual's examples.
pub const NAME: &str = "shop.example.com";

/// Starts both in place of the client that knows the sites. They survive every fault of the story.
pub async fn start() -> anyhow::Result<()> {
    client::pause().await?;
    daemons::start_independent("client-by-name", "farshore-bed client-by-name")?;
    daemons::start_independent("observer", "farshore-bed observer")
}

/// Resolves the name for each connection, and commits until that fails.
pub async fn commit_by_name() -> anyhow::Result<()> {
    client::repeat(NAME, async || {
        let address = dns::resolve(NAME).await?.to_string();
        // Only the ledger needs the site.
        let owns = |site: &Cluster| address.starts_with(&format!("{}.", site.service_prefix()));
        let site = Cluster::SITES.into_iter().find(owns);
        let site = site.with_context(|| format!("{address} is on neither site"))?;
        let written = client::write(&Database::at(site, SHOP, &address)).await;
        written.with_context(|| format!("writing to {address}"))
    })
    .await;
    Ok(())
}

/// Records every answer of a guest. It bypasses the Services, which would hide a guest that is not ready or is being deleted.
pub async fn observe() -> anyhow::Result<()> {
    let sites = Cluster::SITES.map(async |site| {
        let api = Api::new(site, "admin").await?;
        client::repeat(site.name(), async || {
            let guest = Guest::find(&api).await?;
            tokio::select! {
                failed = guest.note_answers(site) => failed,
                () = guest.replaced(&api) => bail!("the VM has another instance"),
            }
        })
        .await;
        anyhow::Ok(())
    });
    futures::future::try_join_all(sites).await.map(drop)
}

#[derive(PartialEq)]
struct Guest {
    instance: String,
    address: String,
}

impl Guest {
    async fn find(api: &Api) -> anyhow::Result<Self> {
        let instance = api.get(&linux::instance_path(SHOP)).await?;
        let address = text(&instance, "/status/interfaces/0/ipAddress");
        ensure!(!address.is_empty(), "the instance has no address");
        Ok(Self {
            instance: uid(&instance).into(),
            address: address.into(),
        })
    }

    /// The query needs no disk, so a guest whose writes wait still answers it. It has no timeout, so a paused guest
    /// answers as soon as it is resumed.
    async fn note_answers(&self, site: Cluster) -> anyhow::Result<()> {
        let mut session = Session::open(&Database::at(site, SHOP, &self.address))?;
        loop {
            session.ask("SELECT 1").await?;
            ledger::append("answer", site, &self.instance)?;
            sleep(Duration::from_secs(1)).await;
        }
    }

    async fn replaced(&self, api: &Api) {
        while !Self::find(api).await.is_ok_and(|now| now != *self) {
            sleep(Duration::from_secs(2)).await;
        }
    }
}
