//! An administrator's access to a workload cluster. It is used for one command, and never stored.

use std::path::PathBuf;

use super::kubeconfig::Kubeconfig;
use crate::cluster::{Access, Cluster};
use crate::{exit, rest};

#[derive(clap::Args)]
pub struct Source {
    /// Kubeconfig with administrator access to the workload cluster [default: the hub's file]
    #[arg(long, value_name = "FILE")]
    source_kubeconfig: Option<PathBuf>,
    /// Context with administrator access to the workload cluster
    #[arg(long, value_name = "NAME")]
    source_context: Option<String>,
}

impl Source {
    /// This context of the hub's kubeconfig.
    pub fn context(name: &str) -> Self {
        Self {
            source_kubeconfig: None,
            source_context: Some(name.into()),
        }
    }

    pub fn is_named(&self) -> bool {
        self.source_kubeconfig.is_some() || self.source_context.is_some()
    }

    /// Without a flag, it is the context that has the cluster's name.
    pub async fn connect(&self, hub: &Access, cluster: &str) -> anyhow::Result<Cluster> {
        let access = match self.is_named() {
            true => Access {
                kubeconfig: self.source_kubeconfig.clone().or(hub.kubeconfig.clone()),
                context: self.source_context.clone(),
            },
            false => hub.with_context(cluster),
        };
        let connected = access.connect(&format!("cluster {cluster}")).await;
        connected.map_err(|error| exit::advise(&error, AS_ADMINISTRATOR))
    }

    /// Without a flag, the cluster as its stored credential opens it.
    pub async fn or_stored(
        &self,
        hub: &Access,
        cluster: &str,
        stored: &Kubeconfig,
    ) -> anyhow::Result<Cluster> {
        if self.is_named() {
            return self.connect(hub, cluster).await;
        }
        let advise = |error: anyhow::Error| exit::advise(&error, AS_ADMINISTRATOR);
        let own = stored.connect(cluster).map_err(advise)?;
        let uid = rest::identity(&own.client).await;
        let Err(error) = uid.map_err(anyhow::Error::from) else {
            return Ok(own);
        };
        let rejected = stored.rejected(&error, cluster);
        Err(rejected.map_or_else(|| own.failed(error), advise))
    }
}

pub const AS_ADMINISTRATOR: &str = "Select administrator access to the workload cluster with --source-context or --source-kubeconfig.";
