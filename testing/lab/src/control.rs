//! How `farshore fault` reaches a running lab: one line each way over a Unix socket in the lab's
//! folder.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use clap::Parser;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio_util::sync::CancellationToken;

use crate::faults::{WireArgs, WireCommand};
use crate::lab::Lab;
use crate::topology::CLUSTERS;

/// What `farshore fault` can do.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Fault {
    /// A site (API server and nodes) is lost or returns.
    Site { cluster: String, up: bool },
    /// The replication link between the sites is cut or healed.
    Link { up: bool },
    /// The object stores are lost or return.
    Store { up: bool },
    /// A node loses power or gets it back.
    Node {
        cluster: String,
        node: String,
        up: bool,
    },
    /// A node's DRBD module is missing or loaded.
    Module {
        cluster: String,
        node: String,
        loaded: bool,
    },
    /// Every process of a name is killed; it starts again by itself.
    Restart { process: String },
    /// Answers of a cluster's API server are late by so many milliseconds.
    Slow { cluster: String, millis: u64 },
    /// A cluster's API server shortens new tokens to so many hours.
    Tokens { cluster: String, hours: u16 },
    /// A change to the network faults.
    Wire(WireCommand),
}

/// What is accepted, for error messages.
const GRAMMAR: &str = "`<cluster> down|up`, `link cut|heal`, `store down|up`, `node <cluster>/<node> down|up`, `module <cluster>/<node> missing|loaded`, `restart <process>`, `slow <cluster> <ms>`, `tokens <cluster> <hours>` or `wire <kind>`";

impl std::str::FromStr for Fault {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let cluster = |name: &str| -> anyhow::Result<String> {
            if !CLUSTERS.contains(&name) {
                bail!(
                    "unknown cluster {name:?}; expected one of {}",
                    CLUSTERS.join(", ")
                );
            }
            Ok(name.to_string())
        };
        let power = |word: &str| match word {
            "up" => Ok(true),
            "down" => Ok(false),
            other => bail!("expected up or down, not {other:?}"),
        };
        match words.as_slice() {
            ["link", "cut"] => Ok(Self::Link { up: false }),
            ["link", "heal"] => Ok(Self::Link { up: true }),
            ["link", other] => bail!("expected cut or heal, not {other:?}"),
            ["store", state] => Ok(Self::Store { up: power(state)? }),
            ["node", place, state] => {
                let (name, node) = place
                    .split_once('/')
                    .context("expected <cluster>/<node>, such as east/east-1")?;
                Ok(Self::Node {
                    cluster: cluster(name)?,
                    node: node.into(),
                    up: power(state)?,
                })
            }
            ["module", place, state @ ("missing" | "loaded")] => {
                let (name, node) = place
                    .split_once('/')
                    .context("expected <cluster>/<node>, such as east/east-1")?;
                Ok(Self::Module {
                    cluster: cluster(name)?,
                    node: node.into(),
                    loaded: *state == "loaded",
                })
            }
            ["module", _, other] => bail!("expected missing or loaded, not {other:?}"),
            ["restart", process] => Ok(Self::Restart {
                process: (*process).into(),
            }),
            ["tokens", name, hours] => match hours.parse() {
                Ok(hours @ 1..) => Ok(Self::Tokens {
                    cluster: cluster(name)?,
                    hours,
                }),
                _ => bail!("expected a number of hours, not {hours:?}"),
            },
            ["slow", name, millis] => {
                let millis = millis
                    .parse()
                    .with_context(|| format!("{millis:?} is not a number of milliseconds"))?;
                Ok(Self::Slow {
                    cluster: cluster(name)?,
                    millis,
                })
            }
            ["wire", ..] => Ok(Self::Wire(WireArgs::try_parse_from(words)?.command()?)),
            [
                "link" | "store" | "node" | "module" | "restart" | "slow" | "tokens",
                ..,
            ] => {
                bail!("wrong number of arguments in {text:?}; expected {GRAMMAR}")
            }
            [name, state] => Ok(Self::Site {
                cluster: cluster(name)?,
                up: power(state)?,
            }),
            [] => bail!("no fault given; expected {GRAMMAR}"),
            _ => bail!("unknown fault {text:?}; expected {GRAMMAR}"),
        }
    }
}

impl Lab {
    /// Injects a fault in the syntax of `farshore fault`, such as `east down` or `restart velero`.
    pub async fn fault(&self, arguments: &str) -> anyhow::Result<String> {
        self.inject(&arguments.parse()?).await
    }

    /// Injects a fault, and returns a line about what was done.
    pub async fn inject(&self, fault: &Fault) -> anyhow::Result<String> {
        let state = |up: &bool| if *up { "up" } else { "down" };
        Ok(match fault {
            Fault::Site { cluster, up } => {
                self.set_site(cluster, *up).await?;
                format!("site {cluster} is {}", state(up))
            }
            Fault::Link { up } => {
                self.plugins().for_each(|p| p.set_link(*up));
                format!("the replication link is {}", state(up))
            }
            Fault::Node { cluster, node, up } => {
                self.set_node(cluster, node, *up).await?;
                format!("node {cluster}/{node} is {}", state(up))
            }
            Fault::Module {
                cluster,
                node,
                loaded,
            } => {
                self.require_node(cluster, node)?;
                self.inject_into_plugins(|p| p.set_module(cluster, node, *loaded))?;
                let state = if *loaded { "loaded" } else { "missing" };
                format!("the DRBD module of {cluster}/{node} is {state}")
            }
            Fault::Store { up } => {
                self.inject_into_plugins(|p| p.set_stores(*up))?;
                format!("the object store is {}", state(up))
            }
            Fault::Restart { process } => {
                let places = self.restart(process)?.join(", ");
                format!("killed {process} on {places}; it restarts automatically")
            }
            Fault::Slow { cluster, millis } => {
                let server = &self.cluster(cluster).server;
                server.set_latency(Duration::from_millis(*millis));
                match millis {
                    0 => format!("the API server of {cluster} is not delayed"),
                    _ => format!("the API server of {cluster} is delayed by {millis} ms"),
                }
            }
            Fault::Tokens { cluster, hours } => {
                let Some(server) = self.cluster(cluster).server.embedded() else {
                    bail!("a real API server cannot change its limit while it runs");
                };
                server.limit_tokens(u32::from(*hours) * 3600);
                format!("the API server of {cluster} shortens new tokens to {hours} h")
            }
            Fault::Wire(command) => self.faults().apply(command),
        })
    }

    fn restart(&self, process: &str) -> anyhow::Result<Vec<String>> {
        if let Some(places) = self.plugins().find_map(|p| p.restart(process)) {
            return Ok(places);
        }
        let registry = if process.contains('/') {
            ""
        } else {
            "farshore/"
        };
        let places = self.processes.restart(&format!("{registry}{process}"));
        if places.is_empty() {
            let running = self.processes.names().join(", ");
            bail!("process {process:?} is not running; these are: {running}");
        }
        Ok(places)
    }
}

/// What was done, or why not.
type Answer = Result<String, String>;

/// The socket in a lab's folder.
pub fn socket(dir: &Path) -> PathBuf {
    dir.join("control.sock")
}

/// Whether a lab is running in a folder.
pub async fn is_running(dir: &Path) -> bool {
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
            "no lab is running at {}; start one with `farshore up`, or select its folder with --dir",
            path.display()
        )
    })?;
    let text = serde_json::to_string(fault)? + "\n";
    stream.write_all(text.as_bytes()).await?;
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line).await?;
    let answer: Answer =
        serde_json::from_str(&line).context("the lab closed the connection without a response")?;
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
            ("east sideways", "up or down"),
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
