//! How people ask for faults on the wire, and how they are told what is in force.

use std::fmt;
use std::time::Duration;

use anyhow::bail;
use clap::ValueEnum;
use clap::builder::PossibleValuesParser;
use serde::{Deserialize, Serialize};

use super::{Fault, Faults, What, Whom, short};
use crate::lab::CLUSTERS;
use crate::processes::OURS;
use crate::wire::STORE;

/// What `farshore fault wire` understands.
#[derive(Clone, Debug, clap::Parser)]
pub struct Words {
    /// What goes wrong; `heal` ends everything at once. Without a word, what is in force is said.
    kind: Option<Kind>,
    #[command(flatten)]
    options: Options,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
struct Options {
    #[command(flatten)]
    whom: Whom,
    /// How many of a hundred requests are hit; all unless told.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=100))]
    percent: Option<u64>,
    /// With `latency`, how much longer each way takes; 200ms unless told.
    #[arg(long, value_parser = time)]
    delay: Option<Duration>,
    /// After which time it ends by itself, such as 30s or 5m; 30s unless told.
    #[arg(long = "for", value_name = "TIME", value_parser = time)]
    lasts: Option<Duration>,
    /// A number that decides which requests are hit: the same number, the same choice; 0 unless told.
    #[arg(long)]
    seed: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Kind {
    /// Requests and answers take longer.
    Latency,
    /// The server answers 500 or 503 and does nothing.
    ServerError,
    /// The server answers 429, come again in a second, and does nothing.
    TooManyRequests,
    /// The connection breaks before the request has arrived.
    Dropped,
    /// The server does what it is asked, and the connection breaks before the answer.
    AnswerLost,
    /// Nothing passes in either direction.
    Partition,
    /// Watches tell what happens only when it is over.
    StaleWatch,
    /// Watches fall silent for good, without an error.
    SilentWatch,
    /// Watches end with 410 Expired and must begin anew.
    ExpiredWatch,
    /// Updates and patches are answered 409, as if somebody else had been faster.
    Conflict,
    /// End all faults on the wire.
    Heal,
}

/// What a lab is to do about its wire.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Order {
    /// Say what is in force.
    Tell,
    /// End all faults.
    Heal,
    /// One fault more.
    Hurt {
        /// What the draws begin from.
        seed: u64,
        /// The fault.
        fault: Fault,
    },
}

/// Names of our processes.
pub(super) fn processes() -> PossibleValuesParser {
    PossibleValuesParser::new(OURS.map(short))
}

/// Names of what they call.
pub(super) fn servers() -> PossibleValuesParser {
    PossibleValuesParser::new(CLUSTERS.into_iter().chain([STORE]))
}

/// A time in words.
fn time(text: &str) -> anyhow::Result<Duration> {
    const LONGEST: Duration = Duration::from_secs(24 * 3600);
    let time = text.parse::<jiff::SignedDuration>().ok();
    match time.and_then(|time| Duration::try_from(time).ok()) {
        Some(time) if time >= Duration::from_millis(1) && time <= LONGEST => Ok(time),
        _ => bail!("say a number and its unit, such as 200ms, 30s or 5m, up to 24h"),
    }
}

impl Words {
    /// What is asked for.
    pub fn order(self) -> anyhow::Result<Order> {
        let Options {
            whom,
            percent,
            delay,
            lasts,
            seed,
        } = self.options.clone();
        let share = percent.unwrap_or(100);
        let what = match self.kind {
            None | Some(Kind::Heal) if self.options != Options::default() => {
                bail!("say what goes wrong before the options; `heal` ends everything and has none")
            }
            None => return Ok(Order::Tell),
            Some(Kind::Heal) => return Ok(Order::Heal),
            Some(Kind::Latency) => {
                let ms = delay.map_or(200, |delay| delay.as_millis() as u64);
                What::Latency {
                    min_ms: ms,
                    max_ms: ms,
                }
            }
            Some(Kind::ServerError) => What::ServerError { percent: share },
            Some(Kind::TooManyRequests) => What::TooManyRequests {
                percent: share,
                retry_after_seconds: 1,
            },
            Some(Kind::Dropped) => What::Dropped { percent: share },
            Some(Kind::AnswerLost) => What::AnswerLost { percent: share },
            Some(Kind::Partition) => What::Partition,
            Some(Kind::StaleWatch) => What::StaleWatch,
            Some(Kind::SilentWatch) => What::SilentWatch,
            Some(Kind::ExpiredWatch) => What::ExpiredWatch { percent: share },
            Some(Kind::Conflict) => What::Conflict { percent: share },
        };
        if delay.is_some() && !matches!(what, What::Latency { .. }) {
            bail!("--delay belongs to `latency` alone; leave it out");
        }
        if percent.is_some() && what.hits_all() {
            bail!("this fault hits all requests, not a share of them; leave --percent out");
        }
        let lasts = lasts.unwrap_or(Duration::from_secs(30));
        Ok(Order::Hurt {
            seed: seed.unwrap_or_default(),
            fault: Fault {
                from_ms: 0,
                to_ms: lasts.as_millis() as u64,
                whom,
                what,
            },
        })
    }
}

impl What {
    fn hits_all(&self) -> bool {
        matches!(
            self,
            Self::Latency { .. } | Self::Partition | Self::StaleWatch | Self::SilentWatch
        )
    }
}

impl Faults {
    /// Does as it is told, and says what is in force then, a fault on each line.
    pub fn obey(&self, order: &Order) -> String {
        match order {
            Order::Tell => {}
            Order::Heal => self.set(0, &[]),
            Order::Hurt { seed, fault } => self.add(*seed, std::slice::from_ref(fault)),
        }
        let ahead = self.ahead();
        if ahead.is_empty() {
            return "nothing is wrong on the wire".into();
        }
        let told = ahead.iter().map(|(fault, left)| {
            let seconds = left.as_millis().div_ceil(1000);
            format!("{}: {}; ends in {seconds} s", fault.whom, fault.what)
        });
        told.collect::<Vec<_>>().join("\n")
    }
}

impl fmt::Display for Whom {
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

impl fmt::Display for What {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latency { min_ms, max_ms } if min_ms == max_ms => {
                write!(f, "each way takes {min_ms} ms longer")
            }
            Self::Latency { min_ms, max_ms } => {
                write!(f, "each way takes {min_ms} to {max_ms} ms longer")
            }
            Self::ServerError { percent } => write!(f, "{percent} % are answered 500 or 503"),
            Self::TooManyRequests { percent, .. } => write!(f, "{percent} % are answered 429"),
            Self::Dropped { percent } => write!(f, "{percent} % do not arrive"),
            Self::AnswerLost { percent } => write!(f, "{percent} % are done, but not answered"),
            Self::Partition => write!(f, "nothing passes"),
            Self::StaleWatch => write!(f, "watches tell nothing until it ends"),
            Self::SilentWatch => write!(f, "watches fall silent for good"),
            Self::ExpiredWatch { percent } => {
                write!(f, "open watches, and {percent} % of new ones, end with 410")
            }
            Self::Conflict { percent } => {
                write!(f, "{percent} % of updates and patches are answered 409")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    fn order(text: &str) -> anyhow::Result<Order> {
        let words = ["wire"].into_iter().chain(text.split_whitespace());
        Words::try_parse_from(words)?.order()
    }

    #[test]
    fn a_fault_is_read_with_whom_it_hits_how_often_and_how_long() {
        let text =
            "answer-lost --process tsr-manager --on hub --to east --percent 20 --for 5m --seed 7";
        let fault = Fault {
            from_ms: 0,
            to_ms: 300_000,
            whom: Whom {
                process: Some("tsr-manager".into()),
                on: Some("hub".into()),
                to: Some("east".into()),
            },
            what: What::AnswerLost { percent: 20 },
        };
        assert_eq!(order(text).unwrap(), Order::Hurt { seed: 7, fault });
        assert_eq!(order("").unwrap(), Order::Tell);
        assert_eq!(order("heal").unwrap(), Order::Heal);
    }

    #[test]
    fn every_kind_has_an_end_without_being_told() {
        for kind in Kind::value_variants() {
            let name = kind.to_possible_value().unwrap().get_name().to_owned();
            match order(&name).unwrap() {
                Order::Hurt { fault, .. } => assert_eq!(fault.to_ms, 30_000, "{name}"),
                other => assert_eq!((other, *kind), (Order::Heal, Kind::Heal)),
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
            (
                "dropped --process manager",
                "protectionzone, tsr-manager, workload-manager",
            ),
            ("dropped --on north", "hub, east, west"),
            ("dropped --to north", "hub, east, west"),
            ("dropped --percent 0", "1..=100"),
            ("dropped --percent 101", "1..=100"),
            ("dropped --for 30", "30s or 5m"),
            ("dropped --for 0s", "30s or 5m"),
            ("dropped --for 25h", "up to 24h"),
            ("dropped --delay 1s", "leave it out"),
            ("partition --percent 5", "leave --percent out"),
            ("heal --to east", "`heal` ends everything"),
            ("--to east", "say what goes wrong"),
        ] {
            let error = order(text).unwrap_err().to_string();
            assert!(error.contains(hint), "{text}: {error}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn what_is_in_force_is_said_until_it_ends_or_is_healed() {
        let faults = Faults::default();
        let obey = |text: &str| faults.obey(&order(text).unwrap());
        obey("partition --on hub --for 10s");
        tokio::time::sleep(Duration::from_secs(4)).await;
        assert_eq!(
            obey("conflict --process tsr-manager --to east --percent 20"),
            "requests of all processes on hub to all clusters: nothing passes; ends in 6 s\n\
             requests of tsr-manager to east: 20 % of updates and patches are answered 409; ends in 30 s"
        );
        tokio::time::sleep(Duration::from_secs(6)).await;
        assert_eq!(obey("").lines().count(), 1);
        assert_eq!(obey("heal"), "nothing is wrong on the wire");
    }
}
