//! Runs `pgctl` and `kubectl dr` inside the lab's process, over the lab's wire and on its clock.

use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Context, Result, bail};
use farshore_cli::pgctl::{Host, call};
use farshore_lab::fence::Fence;
use farshore_lab::lab::Lab;
use farshore_lab::topology::CLUSTERS;
use farshore_lab::wire::Wire;
use farshore_runtime::ConnectError;
use futures::FutureExt;
use kube::config::Kubeconfig;
use kube::{Client, Config};
use secrecy::ExposeSecret;

/// The name of the command on the wire.
pub const PGCTL: &str = "pgctl";

/// Runs `pgctl --context CONTEXT ARGS…` as the administrator of all clusters, and returns what it printed. Its requests
/// meet the faults of a process on the cluster `context`. A command that asks needs `--yes`.
pub async fn pgctl(lab: &Lab, context: &str, args: &[&str]) -> Result<String> {
    let printed = Arc::new(Mutex::new(String::new()));
    let text = printed.clone();
    let print = move |lines: &str| {
        *text.lock().unwrap_or_else(PoisonError::into_inner) += &format!("{lines}\n");
    };
    let ended = run(lab, &Fence::of(PGCTL, context), args, print).await;
    let printed = printed.lock().unwrap_or_else(PoisonError::into_inner);
    ended.with_context(|| format!("pgctl {} failed after:\n{printed}", args.join(" ")))?;
    Ok(printed.clone())
}

/// As [`pgctl`], in the context of the fence's cluster. It prints as it goes, and is interrupted when the fence is killed.
pub async fn run(
    lab: &Lab,
    fence: &Fence,
    args: &[&str],
    print: impl Fn(&str) + Send + Sync + 'static,
) -> Result<()> {
    let host = host(lab, fence, print)?;
    let words = [&[PGCTL, "--context", fence.who().1], args].concat();
    futures::select_biased! {
        () = fence.dead().fuse() => bail!("interrupted"),
        ended = call(host, &words).fuse() => ended,
    }
}

/// Runs `kubectl dr WORDS…` as the administrator of all clusters. Its requests meet the faults of a process on the hub.
pub async fn dr(
    lab: &Lab,
    words: &[&str],
    print: impl Fn(&str) + Send + Sync + 'static,
) -> Result<()> {
    let fence = Fence::of(PGCTL, "hub");
    farshore_cli::dr::call(host(lab, &fence, print)?, words).await
}

fn host(lab: &Lab, fence: &Fence, print: impl Fn(&str) + Send + Sync + 'static) -> Result<Host> {
    let access = CLUSTERS.map(|name| (name, lab.cluster(name).token.as_str()));
    let (wire, own) = (lab.wire.clone(), fence.clone());
    Ok(Host {
        kubeconfig: Kubeconfig::from_yaml(&lab.wire.kubeconfig(&access)?)?,
        connect: Box::new(move |config| {
            connect(&wire, &own, config).map_err(|why| ConnectError::Invalid(format!("{why:#}")))
        }),
        connector: lab.wire.connector(fence),
        clock: lab.clock.clone(),
        print: Arc::new(print),
    })
}

fn connect(wire: &Wire, fence: &Fence, config: &Config) -> Result<Client> {
    let url = config.cluster_url.to_string();
    let is_it = |name: &&str| {
        wire.endpoint(name)
            .is_some_and(|at| at.url == url.trim_end_matches('/'))
    };
    let cluster = CLUSTERS.into_iter().find(is_it);
    let cluster = cluster.with_context(|| format!("the lab has no server {url}"))?;
    let token = config.auth_info.token.as_ref().context("no token")?;
    let client = wire.client(cluster, token.expose_secret(), fence);
    client
        .now_or_never()
        .context("making a client must not wait")?
}
