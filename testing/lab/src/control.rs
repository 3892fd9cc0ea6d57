//! How `farshore fault` reaches a running lab: one line each way over a Unix socket in the lab's
//! folder.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use clap::Parser;
use farshore_velero_sim::Velero;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio_util::sync::CancellationToken;

use crate::faults::{Order, Words};
use crate::lab::{CLUSTERS, Lab};
use crate::ramen::SITES;

/// What `farshore fault` can do.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Fault {
    /// A site (API server and nodes) is lost or returns.
    Site { cluster: String, up: bool },
    /// The replication link between the sites is cut or healed.
    Link { up: bool },
    /// The object stores of a lab for Testudo or Ramen are lost or return.
    Store { up: bool },
    /// A node loses power or gets it back.
    Node {
        cluster: String,
        node: String,
        up: bool,
    },
    /// Every process of a name is killed; it starts again by itself.
    Restart { process: String },
    /// Answers of a cluster's API server are late by so many milliseconds.
    Slow { cluster: String, millis: u64 },
    /// Requests of the lab's processes suffer on their way.
    Wire(Order),
}

/// What is accepted, for error messages.
const GRAMMAR: &str = "`<cluster> down|up`, `link cut|heal`, `store down|up`, `node <cluster>/<node> down|up`, `restart <process>`, `slow <cluster> <ms>` or `wire <kind>`";

impl std::str::FromStr for Fault {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let cluster = |name: &str| -> anyhow::Result<String> {
            if !CLUSTERS.contains(&name) {
                bail!(
                    "there is no cluster {name:?}; the lab has {}",
                    CLUSTERS.join(", ")
                );
            }
            Ok(name.to_string())
        };
        let power = |word: &str| match word {
            "up" => Ok(true),
            "down" => Ok(false),
            other => bail!("{other:?} is neither up nor down"),
        };
        match words.as_slice() {
            ["link", "cut"] => Ok(Self::Link { up: false }),
            ["link", "heal"] => Ok(Self::Link { up: true }),
            ["link", other] => bail!("the link can be cut or heal, not {other:?}"),
            ["store", state] => Ok(Self::Store { up: power(state)? }),
            ["node", place, state] => {
                let (name, node) = place
                    .split_once('/')
                    .context("a node is named <cluster>/<node>, for example east/east-1")?;
                Ok(Self::Node {
                    cluster: cluster(name)?,
                    node: node.into(),
                    up: power(state)?,
                })
            }
            ["restart", process] => Ok(Self::Restart {
                process: (*process).into(),
            }),
            ["slow", name, millis] => {
                let millis = millis
                    .parse()
                    .with_context(|| format!("{millis:?} is not a number of milliseconds"))?;
                Ok(Self::Slow {
                    cluster: cluster(name)?,
                    millis,
                })
            }
            ["wire", ..] => Ok(Self::Wire(Words::try_parse_from(words)?.order()?)),
            ["link" | "store" | "node" | "restart" | "slow", ..] => {
                bail!("{text:?} says too little or too much; say {GRAMMAR}")
            }
            [name, state] => Ok(Self::Site {
                cluster: cluster(name)?,
                up: power(state)?,
            }),
            [] => bail!("no fault is named; say {GRAMMAR}"),
            _ => bail!("{text:?} is no fault; say {GRAMMAR}"),
        }
    }
}

impl Lab {
    /// Injects a fault; the answer says what was done.
    pub async fn inject(&self, fault: &Fault) -> anyhow::Result<String> {
        match fault {
            Fault::Site { cluster, up } => {
                self.set_site(cluster, *up).await?;
                Ok(format!(
                    "site {cluster} is {}",
                    if *up { "back" } else { "lost" }
                ))
            }
            Fault::Link { up } => {
                self.world.link(*up);
                if let Ok(ramen) = self.ramen() {
                    ramen.array.set_link(*up);
                }
                Ok(format!(
                    "the replication link is {}",
                    if *up { "healed" } else { "cut" }
                ))
            }
            Fault::Node { cluster, node, up } => {
                self.set_node(cluster, node, *up).await?;
                Ok(format!(
                    "node {cluster}/{node} is {}",
                    if *up { "up" } else { "down" }
                ))
            }
            Fault::Store { up } => {
                match self.ramen() {
                    Ok(ramen) => SITES.iter().for_each(|site| ramen.set_store(site, *up)),
                    Err(_) => self.testudo()?.store.set_down(!up),
                }
                Ok(format!(
                    "the object store is {}",
                    if *up { "up" } else { "down" }
                ))
            }
            Fault::Restart { process } if process == "velero" || process == "node-agent" => {
                let part = if process == "velero" {
                    Velero::restart_server
                } else {
                    Velero::restart_node_agents
                };
                let places = self.testudo()?.restart(part).join(", ");
                Ok(format!(
                    "killed {process} on {places}; it starts again by itself"
                ))
            }
            Fault::Restart { process } => {
                let image = if process.contains('/') {
                    process.clone()
                } else {
                    format!("farshore/{process}")
                };
                let places = self.processes.restart(&image);
                if places.is_empty() {
                    bail!(
                        "no process {process:?} runs; running are {}",
                        self.processes.names().join(", ")
                    );
                }
                Ok(format!(
                    "killed {process} on {}; it starts again by itself",
                    places.join(", ")
                ))
            }
            Fault::Slow { cluster, millis } => {
                self.cluster(cluster)
                    .server
                    .set_latency(Duration::from_millis(*millis));
                Ok(match millis {
                    0 => format!("the API server of {cluster} answers without delay"),
                    _ => format!("the API server of {cluster} answers {millis} ms late"),
                })
            }
            Fault::Wire(order) => Ok(self.faults().obey(order)),
        }
    }
}

/// What was done, or why not.
type Answer = Result<String, String>;

/// The socket in a lab's folder.
pub fn socket(dir: &Path) -> PathBuf {
    dir.join("control.sock")
}

/// Whether a lab answers in a folder.
pub async fn answers(dir: &Path) -> bool {
    UnixStream::connect(socket(dir)).await.is_ok()
}

/// Serves faults until the lab ends.
pub fn serve(
    lab: Arc<Lab>,
    path: PathBuf,
    shutdown: CancellationToken,
) -> BoxFuture<'static, anyhow::Result<()>> {
    Box::pin(listen(lab, path, shutdown))
}

async fn listen(lab: Arc<Lab>, path: PathBuf, shutdown: CancellationToken) -> anyhow::Result<()> {
    let _ = std::fs::remove_file(&path);
    let listener =
        UnixListener::bind(&path).with_context(|| format!("opening {}", path.display()))?;
    loop {
        let stream = tokio::select! {
            biased;
            () = shutdown.cancelled() => break,
            accepted = listener.accept() => accepted?.0,
        };
        let lab = lab.clone();
        tokio::spawn(async move {
            if let Err(error) = answer(&lab, stream).await {
                tracing::warn!(%error, "a fault could not be answered");
            }
        });
    }
    let _ = std::fs::remove_file(&path);
    Ok(())
}

async fn answer(lab: &Lab, stream: UnixStream) -> anyhow::Result<()> {
    let (read, mut write) = stream.into_split();
    let mut line = String::new();
    BufReader::new(read).read_line(&mut line).await?;
    let done = match serde_json::from_str(&line) {
        Ok(fault) => lab.inject(&fault).await,
        Err(error) => Err(error.into()),
    };
    let done: Answer = done.map_err(|error| format!("{error:#}"));
    let text = serde_json::to_string(&done)? + "\n";
    Ok(write.write_all(text.as_bytes()).await?)
}

/// Sends one fault to a running lab and returns its answer.
pub async fn send(dir: &Path, fault: &Fault) -> anyhow::Result<String> {
    let path = socket(dir);
    let mut stream = UnixStream::connect(&path).await.with_context(|| {
        format!(
            "no lab answers at {}; start one with `farshore up`, or name its folder with --dir",
            path.display()
        )
    })?;
    let text = serde_json::to_string(fault)? + "\n";
    stream.write_all(text.as_bytes()).await?;
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line).await?;
    let answer: Answer =
        serde_json::from_str(&line).context("the lab closed the connection without an answer")?;
    answer.map_err(anyhow::Error::msg)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_are_read_as_documented() {
        let cases = [
            (
                "east down",
                Fault::Site {
                    cluster: "east".into(),
                    up: false,
                },
            ),
            ("store down", Fault::Store { up: false }),
            ("link cut", Fault::Link { up: false }),
            (
                "node west/west-1 up",
                Fault::Node {
                    cluster: "west".into(),
                    node: "west-1".into(),
                    up: true,
                },
            ),
            (
                "restart tsr-manager",
                Fault::Restart {
                    process: "tsr-manager".into(),
                },
            ),
            (
                "slow hub 200",
                Fault::Slow {
                    cluster: "hub".into(),
                    millis: 200,
                },
            ),
        ];
        for (text, expect) in cases {
            assert_eq!(text.parse::<Fault>().unwrap(), expect);
        }
    }

    #[test]
    fn what_is_no_fault_is_refused_with_what_is_one() {
        for (text, hint) in [
            ("north down", "hub, east, west"),
            ("east sideways", "neither up nor down"),
            ("link bla", "cut or heal"),
            ("link", "`link cut|heal`"),
            ("node east/east-1", "node <cluster>/<node> down|up"),
            ("restart", "restart <process>"),
            ("slow hub", "slow <cluster> <ms>"),
            ("", "slow <cluster>"),
            ("wire bla", "answer-lost"),
        ] {
            let error = text.parse::<Fault>().unwrap_err().to_string();
            assert!(error.contains(hint), "{text}: {error}");
        }
    }
}
