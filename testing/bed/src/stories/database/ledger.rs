//! The record of acknowledged commits, of the guests' answers, and of the pods behind the Services. It is kept outside the nodes.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write;

use anyhow::{Context, bail, ensure};
use clap::ValueEnum;
use k8s_openapi::jiff::Timestamp;

use crate::layout::{self, Cluster};
pub use crate::shell::now;
use crate::shell::{progress, until};

pub fn append(event: &str, site: Cluster, subject: &str) -> anyhow::Result<()> {
    let mut file = File::options()
        .create(true)
        .append(true)
        .open(layout::state().join("ledger"))?;
    Ok(file.write_all(format!("{} {event} {} {subject}\n", now(), site.name()).as_bytes())?)
}

/// Empties it for another database.
pub fn clear() -> anyhow::Result<()> {
    Ok(fs::write(layout::state().join("ledger"), "")?)
}

/// Waits until the site has acknowledged ten more commits.
pub async fn writes(site: Cluster) -> anyhow::Result<()> {
    let since = now();
    until(&format!("commits on {}", site.name()), async || {
        let count = Ledger::read()?
            .commits_of(site)
            .filter(|commit| commit.time > since)
            .count();
        ensure!(count >= 10, "there are {count}");
        Ok(())
    })
    .await
}

/// Waits until the site's guest has answered the observer again.
pub async fn answers(site: Cluster) -> anyhow::Result<()> {
    let since = now();
    let what = format!("the guest on {} to answer the observer", site.name());
    until(&what, async || {
        let last = Ledger::read()?.last_answer(site)?;
        ensure!(last > since, "its last answer was at {last}");
        Ok(())
    })
    .await
}

struct Entry<T> {
    time: Timestamp,
    site: Cluster,
    subject: T,
}

#[derive(Default)]
pub struct Ledger {
    commits: Vec<Entry<i64>>,
    /// Each with the UID of the instance.
    answers: Vec<Entry<String>>,
    endpoints: Vec<Entry<String>>,
}

impl Ledger {
    pub fn read() -> anyhow::Result<Self> {
        Self::parse(&fs::read_to_string(layout::state().join("ledger"))?)
    }

    fn parse(text: &str) -> anyhow::Result<Self> {
        let mut ledger = Self::default();
        for line in text
            .split_inclusive('\n')
            .filter_map(|line| line.strip_suffix('\n'))
        {
            let [time, event, site, subject] = line.split(' ').collect::<Vec<_>>()[..] else {
                bail!("the ledger has an unreadable line: {line}");
            };
            let (time, site) = (
                time.parse()?,
                Cluster::from_str(site, false).map_err(anyhow::Error::msg)?,
            );
            if event == "commit" {
                ledger.commits.push(Entry {
                    time,
                    site,
                    subject: subject.parse()?,
                });
            } else {
                let entries = if event == "answer" {
                    &mut ledger.answers
                } else {
                    &mut ledger.endpoints
                };
                entries.push(Entry {
                    time,
                    site,
                    subject: subject.into(),
                });
            }
        }
        Ok(ledger)
    }

    fn commits_of(&self, site: Cluster) -> impl Iterator<Item = &Entry<i64>> {
        self.commits
            .iter()
            .filter(move |commit| commit.site == site)
    }

    pub fn committed_before(&self, point: Timestamp) -> BTreeSet<i64> {
        let earlier = self.commits.iter().filter(|commit| commit.time < point);
        earlier.map(|commit| commit.subject).collect()
    }

    pub fn first_commit(&self, site: Cluster) -> anyhow::Result<Timestamp> {
        let first = self.commits_of(site).next();
        Ok(first.context("the site has never served")?.time)
    }

    /// The commits of a site, and all from before its first one.
    pub fn history_of(&self, site: Cluster) -> BTreeSet<i64> {
        let inherited = self.commits.iter().take_while(|commit| commit.site != site);
        inherited
            .chain(self.commits_of(site))
            .map(|commit| commit.subject)
            .collect()
    }

    /// Checks that only one site at a time has acknowledged commits, in this order.
    pub fn served_in_turn(&self, expected: &[Cluster]) -> anyhow::Result<()> {
        let mut turns: Vec<_> = self.commits.iter().map(|commit| commit.site).collect();
        turns.dedup();
        ensure!(
            turns == expected,
            "the sites have served as {turns:?}, and not as {expected:?}"
        );
        progress("  ok  the sites have never served at the same time");
        Ok(())
    }

    /// Checks that no guest has answered after its successor did, not even a query that needs no disk.
    pub fn answered_in_turn(&self, expected: &[Cluster]) -> anyhow::Result<()> {
        let turns = self.answers.chunk_by(|one, next| one.site == next.site);
        let turns = Vec::from_iter(turns.map(|turn| (turn[0].site, turn[0].time)));
        ensure!(
            turns.iter().map(|(site, _)| site).eq(expected),
            "the guests have answered as {turns:?}, and not as {expected:?}"
        );
        progress("  ok  the two guests have never both answered");
        Ok(())
    }

    pub fn last_answer(&self, site: Cluster) -> anyhow::Result<Timestamp> {
        let last = self.answers.iter().rfind(|answer| answer.site == site);
        Ok(last.context("the site's guest has never answered")?.time)
    }

    /// The last commit of the site that served before, and the first of the one that serves now.
    pub fn last_takeover(&self) -> anyhow::Result<(Timestamp, Timestamp)> {
        let mut pairs = self.commits.windows(2);
        let pair = pairs.rfind(|pair| pair[0].site != pair[1].site);
        let pair = pair.context("no site has taken over")?;
        Ok((pair[0].time, pair[1].time))
    }

    /// Checks how many pods have ever been behind the site's Services before its application was started.
    pub fn endpoints_before(
        &self,
        site: Cluster,
        start: Timestamp,
        expected: usize,
    ) -> anyhow::Result<()> {
        let early = self
            .endpoints
            .iter()
            .filter(|endpoint| endpoint.site == site && endpoint.time < start);
        let pods: BTreeSet<_> = early.map(|endpoint| &endpoint.subject).collect();
        let name = site.name();
        ensure!(
            pods.len() == expected,
            "before {start}, the Services on {name} had the pods {pods:?}"
        );
        progress(&format!(
            "  ok  no Service on {name} had a pod while it was the standby"
        ));
        Ok(())
    }

    /// The seconds between the site's first commit and the one before it.
    pub fn outage(&self, site: Cluster) -> anyhow::Result<i64> {
        let pair = self
            .commits
            .windows(2)
            .find(|pair| pair[1].site == site)
            .context("the site has never taken over")?;
        Ok(pair[1].time.duration_since(pair[0].time).as_secs())
    }

    /// The most seconds between two commits, of which the second came after `start`.
    pub fn longest_outage_since(&self, start: Timestamp) -> anyhow::Result<i64> {
        let pairs = self.commits.windows(2).filter(|pair| pair[1].time > start);
        let gaps = pairs.map(|pair| pair[1].time.duration_since(pair[0].time).as_secs());
        gaps.max().context("nothing was committed")
    }

    /// Shows what the lost site's successor lacks.
    ///
    /// # Errors
    /// Unless those are the site's last commits.
    pub fn print_loss(
        &self,
        lost: Cluster,
        rows: &BTreeSet<i64>,
        reported: Timestamp,
    ) -> anyhow::Result<()> {
        let tail: Vec<_> = self
            .commits_of(lost)
            .skip_while(|commit| rows.contains(&commit.subject))
            .collect();
        ensure!(
            tail.iter().all(|commit| !rows.contains(&commit.subject)),
            "the database has a commit that follows a lost one"
        );
        let (first, last) = tail
            .first()
            .zip(tail.last())
            .context("nothing was lost, so the story has not tested the recovery point")?;
        progress(&format!(
            "  ok  {} commits are lost, those of the last {} s; the reported recovery point allows {} s",
            tail.len(),
            last.time.duration_since(first.time).as_secs(),
            last.time.duration_since(reported).as_secs(),
        ));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::Cluster::{East, West};

    fn second(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn ledger(entries: &[&str]) -> Ledger {
        let lines = (0..)
            .zip(entries)
            .map(|(at, entry)| format!("{} {entry}\n", second(at)));
        Ledger::parse(&lines.collect::<String>()).unwrap()
    }

    #[test]
    fn a_commit_of_the_source_after_the_target_has_served_is_a_violation() {
        let both = ledger(&[
            "commit east 1",
            "commit west 2",
            "commit east 3",
            "commit west 4",
        ]);
        assert!(both.served_in_turn(&[East, West]).is_err());
        assert_eq!(both.history_of(West), [1, 2, 4].into());
    }

    #[test]
    fn an_answer_of_the_old_guest_after_its_successor_is_a_violation() {
        let mut entries = vec!["answer east a", "answer east a", "answer west b"];
        assert!(ledger(&entries).answered_in_turn(&[East, West]).is_ok());
        entries.push("answer east a");
        assert!(ledger(&entries).answered_in_turn(&[East, West]).is_err());
    }

    #[test]
    fn a_pod_behind_a_service_of_the_standby_is_a_violation() {
        let ledger = ledger(&["endpoint east db-0/a", "endpoint west db-0/b"]);
        assert!(ledger.endpoints_before(West, second(1), 0).is_ok());
        assert!(ledger.endpoints_before(West, second(2), 0).is_err());
    }

    #[test]
    fn an_outage_counts_in_the_step_in_which_it_ends() {
        let ledger = ledger(&[
            "commit east 1",
            "endpoint west a",
            "commit west 2",
            "commit west 3",
        ]);
        let since = |start| ledger.longest_outage_since(second(start)).ok();
        assert_eq!([1, 2, 3].map(since), [Some(2), Some(1), None]);
    }

    #[test]
    fn only_the_last_commits_may_be_lost() {
        let ledger = ledger(&["commit west 1", "commit west 2", "commit west 3"]);
        assert!(ledger.print_loss(West, &[1].into(), second(0)).is_ok());
        assert!(ledger.print_loss(West, &[1, 3].into(), second(0)).is_err());
    }
}
