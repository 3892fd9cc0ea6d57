//! What both tools need to offer the shared commands: their examples, their small groups of verbs, and their connection.

use clap::Subcommand;

use super::options::GlobalOptions;
use super::session::{Hub, Session};
use super::{evacuate, protect, repair};

/// Without the name of a tool.
const SHARED_EXAMPLES: &str = "preview shop --to west
abort shop --wait
group list
group show shop
group create shop --vm db01,web01 --in-order
group add shop --vm cache01 --start-order 1
group remove shop --vm cache01
group start shop --wait
group stop shop --wait
group delete shop
vm list -o wide
vm replace-node shop/db01 --wait
node evacuate east-1 --cluster east
node evacuate west-1 --cluster west --within-site --dry-run
split-brain resolve shop/db01 --keep west --wait
zone list
zone create metro --primary east --dr west --wait
zone take-over metro --wait
zone delete metro --wait
readiness
readiness shop -o wide
run start shop --mode planned --dry-run
run start shop --mode unplanned --wait
run start shop --mode test --wait
run status shop --wait
run list
run approve shop
run pause shop
run resume shop --wait
run abort shop --wait
whatif --lose site east
whatif --lose node east/east-1
whatif --lose hub --lose site=east -o json
completion bash
version";

/// A tool's own examples, and the shared ones under its name.
pub fn examples(tool: &str, own: &str) -> String {
    let shared = SHARED_EXAMPLES.lines();
    shared.fold(own.into(), |all, words| format!("{all}\n{tool} {words}"))
}

#[derive(Subcommand)]
pub enum Vm {
    /// List the protected VMs
    List,
    /// Move a VM's standby or primary to another node of its site
    ReplaceNode(repair::ReplaceNode),
}

#[derive(Subcommand)]
pub enum Node {
    /// Fail over the groups with VMs on a node, or move its replicas, and wait until it can be drained
    Evacuate(evacuate::Evacuate),
}

#[derive(Subcommand)]
pub enum SplitBrain {
    /// Keep one cluster's data and discard what the other wrote since the split
    Resolve(repair::Resolve),
}

impl Vm {
    pub async fn run(self, session: &Session) -> anyhow::Result<()> {
        match self {
            Self::List => protect::list(session).await,
            Self::ReplaceNode(replace) => replace.run(session).await,
        }
    }
}

impl Node {
    pub async fn run(self, session: &Session) -> anyhow::Result<()> {
        let Self::Evacuate(evacuate) = self;
        evacuate.run(session).await
    }
}

impl SplitBrain {
    pub async fn run(self, session: &Session) -> anyhow::Result<()> {
        let Self::Resolve(resolve) = self;
        resolve.run(session).await
    }
}

/// Connects to the hub, and runs a command whose errors name that hub.
pub async fn on_hub<T>(
    globals: GlobalOptions,
    arguments: T,
    run: impl AsyncFnOnce(T, &Hub) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let hub = Hub::connect(globals).await?;
    run(arguments, &hub)
        .await
        .map_err(|error| hub.failed(error))
}

/// As [`on_hub`], in the zone that the flags select.
pub async fn in_zone<T>(
    globals: GlobalOptions,
    arguments: T,
    run: impl AsyncFnOnce(T, &Session) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let hub = Hub::connect(globals).await?;
    let done = async { run(arguments, &hub.session().await?).await };
    done.await.map_err(|error| hub.failed(error))
}
