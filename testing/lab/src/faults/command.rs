//! The arguments and the output of `farshore fault wire`.

use std::fmt;
use std::time::Duration;

use anyhow::bail;
use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use super::{Fault, FaultKind, Faults, Selector};

/// The arguments of `farshore fault wire`.
#[derive(Clone, Debug, clap::Parser)]
pub struct WireArgs {
    /// The fault to inject. Without one, list the active faults.
    kind: Option<Kind>,
    #[command(flatten)]
    options: Options,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
struct Options {
    #[command(flatten)]
    selector: Selector,
    /// Percentage of the requests to affect. Default: 100.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=100))]
    percent: Option<u64>,
    /// For `latency`: the delay in each direction. Default: 200ms.
    #[arg(long, value_parser = time)]
    delay: Option<Duration>,
    /// How long the fault lasts, such as 30s or 5m. Default: 30s.
    #[arg(long = "for", value_name = "TIME", value_parser = time)]
    lasts: Option<Duration>,
    /// Seed for the choice of the affected requests. Default: 0.
    #[arg(long)]
    seed: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Kind {
    /// Delay requests and responses.
    Latency,
    /// Reject requests with 500 or 503.
    ServerError,
    /// Reject requests with 429 and `Retry-After: 1`.
    TooManyRequests,
    /// Drop requests before they reach the server.
    Dropped,
    /// Execute requests, then drop their responses.
    AnswerLost,
    /// Block all traffic in both directions.
    Partition,
    /// Hold back watch events until the fault ends.
    StaleWatch,
    /// Stop open watches permanently, without an error.
    SilentWatch,
    /// End watches with 410 Expired.
    ExpiredWatch,
    /// Reject updates and patches with 409 Conflict.
    Conflict,
    /// End all network faults.
    Heal,
}

/// A change to the network faults of a lab.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum WireCommand {
    /// List the active faults.
    List,
    /// End all faults.
    Heal,
    /// Add a fault.
    Add {
        /// Seed for the choice of requests.
        seed: u64,
        /// The fault.
        fault: Fault,
    },
}

/// Parses a duration.
fn time(text: &str) -> anyhow::Result<Duration> {
    const LONGEST: Duration = Duration::from_secs(24 * 3600);
    let time = text.parse::<jiff::SignedDuration>().ok();
    match time.and_then(|time| Duration::try_from(time).ok()) {
        Some(time) if time >= Duration::from_millis(1) && time <= LONGEST => Ok(time),
        _ => bail!("expected a duration such as 200ms, 30s or 5m, up to 24h"),
    }
}

impl WireArgs {
    /// What is asked for.
    pub fn command(self) -> anyhow::Result<WireCommand> {
        let Options {
            selector,
            percent,
            delay,
            lasts,
            seed,
        } = self.options.clone();
        let share = percent.unwrap_or(100);
        let what = match self.kind {
            None | Some(Kind::Heal) if self.options != Options::default() => {
                bail!("these options need a fault to inject; `heal` takes none")
            }
            None => return Ok(WireCommand::List),
            Some(Kind::Heal) => return Ok(WireCommand::Heal),
            Some(Kind::Latency) => {
                let ms = delay.map_or(200, |delay| delay.as_millis() as u64);
                FaultKind::Latency {
                    min_ms: ms,
                    max_ms: ms,
                }
            }
            Some(Kind::ServerError) => FaultKind::ServerError { percent: share },
            Some(Kind::TooManyRequests) => FaultKind::TooManyRequests {
                percent: share,
                retry_after_seconds: 1,
            },
            Some(Kind::Dropped) => FaultKind::Dropped { percent: share },
            Some(Kind::AnswerLost) => FaultKind::AnswerLost { percent: share },
            Some(Kind::Partition) => FaultKind::Partition,
            Some(Kind::StaleWatch) => FaultKind::StaleWatch,
            Some(Kind::SilentWatch) => FaultKind::SilentWatch,
            Some(Kind::ExpiredWatch) => FaultKind::ExpiredWatch { percent: share },
            Some(Kind::Conflict) => FaultKind::Conflict { percent: share },
        };
        if delay.is_some() && !matches!(what, FaultKind::Latency { .. }) {
            bail!("--delay applies only to `latency`");
        }
        if percent.is_some() && what.hits_all() {
            bail!("--percent does not apply: this fault affects all requests");
        }
        let lasts = lasts.unwrap_or(Duration::from_secs(30));
        Ok(WireCommand::Add {
            seed: seed.unwrap_or_default(),
            fault: Fault {
                from_ms: 0,
                to_ms: lasts.as_millis() as u64,
                selector,
                what,
            },
        })
    }
}

impl FaultKind {
    fn hits_all(&self) -> bool {
        matches!(
            self,
            Self::Latency { .. } | Self::Partition | Self::StaleWatch | Self::SilentWatch
        )
    }
}

impl Faults {
    /// Carries out a command, and returns the active faults, one per line.
    pub fn apply(&self, command: &WireCommand) -> String {
        match command {
            WireCommand::List => {}
            WireCommand::Heal => self.set(0, &[]),
            WireCommand::Add { seed, fault } => self.add(*seed, std::slice::from_ref(fault)),
        }
        let ahead = self.ahead();
        if ahead.is_empty() {
            return "no network faults are active".into();
        }
        let told = ahead.iter().map(|(fault, left)| {
            let seconds = left.as_millis().div_ceil(1000);
            format!("{}: {}; ends in {seconds} s", fault.selector, fault.what)
        });
        told.collect::<Vec<_>>().join("\n")
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "requests of {}",
            self.process.as_deref().unwrap_or("all processes")
        )?;
        if let Some(on) = &self.on {
            write!(f, " on {on}")?;
        }
        write!(f, " to {}", self.to.as_deref().unwrap_or("all clusters"))
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latency { min_ms, max_ms } if min_ms == max_ms => {
                write!(f, "delayed by {min_ms} ms each way")
            }
            Self::Latency { min_ms, max_ms } => {
                write!(f, "delayed by {min_ms} to {max_ms} ms each way")
            }
            Self::ServerError { percent } => write!(f, "{percent} % fail with 500 or 503"),
            Self::TooManyRequests { percent, .. } => write!(f, "{percent} % fail with 429"),
            Self::Dropped { percent } => write!(f, "{percent} % are dropped"),
            Self::AnswerLost { percent } => write!(f, "{percent} % lose their response"),
            Self::Partition => write!(f, "blocked"),
            Self::StaleWatch => write!(f, "watch events are held back"),
            Self::SilentWatch => write!(f, "open watches stop without an error"),
            Self::ExpiredWatch { percent } => {
                write!(f, "open watches, and {percent} % of new ones, end with 410")
            }
            Self::Conflict { percent } => {
                write!(f, "{percent} % of updates and patches fail with 409")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    fn command(text: &str) -> anyhow::Result<WireCommand> {
        let words = ["wire"].into_iter().chain(text.split_whitespace());
        WireArgs::try_parse_from(words)?.command()
    }

    #[test]
    fn a_fault_is_read_with_what_it_hits_how_often_and_how_long() {
        let text =
            "answer-lost --process tsr-manager --on hub --to east --percent 20 --for 5m --seed 7";
        let fault = Fault {
            from_ms: 0,
            to_ms: 300_000,
            selector: Selector {
                process: Some("tsr-manager".into()),
                on: Some("hub".into()),
                to: Some("east".into()),
            },
            what: FaultKind::AnswerLost { percent: 20 },
        };
        assert_eq!(command(text).unwrap(), WireCommand::Add { seed: 7, fault });
        assert_eq!(command("").unwrap(), WireCommand::List);
        assert_eq!(command("heal").unwrap(), WireCommand::Heal);
    }

    #[test]
    fn every_kind_has_an_end_without_being_told() {
        for kind in Kind::value_variants() {
            let name = kind.to_possible_value().unwrap().get_name().to_owned();
            match command(&name).unwrap() {
                WireCommand::Add { fault, .. } => assert_eq!(fault.to_ms, 30_000, "{name}"),
                other => assert_eq!((other, *kind), (WireCommand::Heal, Kind::Heal)),
            }
        }
    }

    #[test]
    fn wrong_words_are_answered_with_the_right_ones() {
        for (text, hint) in [
            (
                "lost",
                "latency, server-error, too-many-requests, dropped, answer-lost",
            ),
            ("dropped --on north", "hub, east, west"),
            ("dropped --to north", "hub, east, west"),
            ("dropped --percent 0", "1..=100"),
            ("dropped --percent 101", "1..=100"),
            ("dropped --for 30", "30s or 5m"),
            ("dropped --for 0s", "30s or 5m"),
            ("dropped --for 25h", "up to 24h"),
            ("dropped --delay 1s", "applies only to `latency`"),
            ("partition --percent 5", "--percent does not apply"),
            ("heal --to east", "`heal` takes none"),
            ("--to east", "need a fault"),
        ] {
            let error = command(text).unwrap_err().to_string();
            assert!(error.contains(hint), "{text}: {error}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn what_is_in_force_is_said_until_it_ends_or_is_healed() {
        let faults = Faults::default();
        let apply = |text: &str| faults.apply(&command(text).unwrap());
        apply("partition --on hub --for 10s");
        tokio::time::sleep(Duration::from_secs(4)).await;
        assert_eq!(
            apply("conflict --process tsr-manager --to east --percent 20"),
            "requests of all processes on hub to all clusters: blocked; ends in 6 s\n\
             requests of tsr-manager to east: 20 % of updates and patches fail with 409; ends in 30 s"
        );
        tokio::time::sleep(Duration::from_secs(6)).await;
        assert_eq!(apply("").lines().count(), 1);
        assert_eq!(apply("heal"), "no network faults are active");
    }
}
