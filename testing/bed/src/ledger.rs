//! The record of acknowledged writes. It is kept outside the nodes, so it survives a site.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;

use anyhow::{bail, ensure};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpListener;

use crate::layout::{self, LEDGER};

/// Appends the guests' reports to one file, in the order of their arrival.
pub async fn serve() -> anyhow::Result<()> {
    let listener = TcpListener::bind(LEDGER).await?;
    loop {
        let mut file = File::options()
            .create(true)
            .append(true)
            .open(layout::state().join("ledger"))?;
        let mut lines = BufReader::new(listener.accept().await?.0).lines();
        tokio::spawn(async move {
            while let Some(line) = lines.next_line().await? {
                file.write_all(format!("{line}\n").as_bytes())?;
            }
            anyhow::Ok(())
        });
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Disk {
    /// The UID of the instance that opened the disk last.
    pub instance: String,
    /// How many blocks that instance started with.
    pub found: u64,
    pub acknowledged: u64,
}

/// What stands before the name of a test VM's disk.
pub const TEST: &str = "test:";

/// Whether a guest, which writes to its disks in turn, ever had these numbers of blocks on them.
pub fn is_one_moment(counts: &[u64]) -> bool {
    counts.is_sorted_by(|a, b| a >= b) && counts.iter().all(|count| count + 1 >= counts[0])
}

/// Lets the next instance find fewer blocks on a disk than were acknowledged, but at least these.
pub fn expect_restore(disk: &str, least: u64) -> anyhow::Result<()> {
    let mut file = File::options()
        .append(true)
        .open(layout::state().join("ledger"))?;
    Ok(file.write_all(format!("restore - {disk} {least}\n").as_bytes())?)
}

/// The state of each disk, by `<vm>/<volume>`.
///
/// # Errors
/// When an instance started without a block that was acknowledged, or two instances wrote at once.
pub fn read() -> anyhow::Result<BTreeMap<String, Disk>> {
    replay(&fs::read_to_string(layout::state().join("ledger"))?)
}

fn replay(ledger: &str) -> anyhow::Result<BTreeMap<String, Disk>> {
    let mut disks = BTreeMap::<String, Disk>::new();
    let mut restores = BTreeMap::new();
    for line in ledger
        .split_inclusive('\n')
        .filter_map(|line| line.strip_suffix('\n'))
    {
        let [event, instance, name, blocks] = line.split(' ').collect::<Vec<_>>()[..] else {
            bail!("the ledger has an unreadable line: {line}");
        };
        let blocks: u64 = blocks.parse()?;
        let disk = disks.entry(name.into()).or_default();
        if event == "restore" {
            restores.insert(name, blocks);
        } else if event == "found" {
            disk.acknowledged = restores.remove(name).unwrap_or(disk.acknowledged);
            ensure!(
                blocks >= disk.acknowledged,
                "data loss: instance {instance} found {blocks} blocks on {name}, and {} were acknowledged",
                disk.acknowledged
            );
            disk.instance = instance.into();
            disk.found = blocks;
        } else {
            ensure!(
                disk.instance == instance,
                "two instances ran at once: {instance} wrote to {name} after {} had started",
                disk.instance
            );
            disk.acknowledged = blocks;
        }
    }
    Ok(disks)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: &str = "found a db/root 0\nwrote a db/root 1\nwrote a db/root 2\n";

    #[test]
    fn a_block_that_was_written_but_not_acknowledged_may_be_there() {
        let disks = replay(&format!(
            "{FIRST}found b db/root 3\nwrote b db/root 4\nwrote b db/ro"
        ))
        .unwrap();
        assert_eq!(
            disks["db/root"],
            Disk {
                instance: "b".into(),
                found: 3,
                acknowledged: 4
            }
        );
    }

    #[test]
    fn a_later_disk_is_at_most_one_block_behind_and_never_ahead() {
        assert!(is_one_moment(&[8, 8, 7]));
        assert!(!is_one_moment(&[8, 7, 8]) && !is_one_moment(&[8, 7, 6]));
    }

    #[test]
    fn a_restore_goes_back_once_and_no_further_than_its_point() {
        let after = |rest: &str| replay(&format!("{FIRST}restore - db/root 1\n{rest}")).is_ok();
        assert!(after("wrote a db/root 3\nfound b db/root 1\n"));
        assert!(!after("found b db/root 0\n"));
        assert!(!after(
            "found b db/root 1\nwrote b db/root 2\nfound c db/root 1\n"
        ));
    }

    #[test]
    fn a_missing_block_is_data_loss() {
        let error = replay(&format!("{FIRST}found b db/root 1\nwrote b db/root 2\n")).unwrap_err();
        assert!(error.to_string().starts_with("data loss"), "{error}");
    }

    #[test]
    fn a_write_of_the_previous_instance_is_a_violation() {
        let error = replay(&format!("{FIRST}found b db/root 2\nwrote a db/root 3\n")).unwrap_err();
        assert!(error.to_string().starts_with("two instances"), "{error}");
    }
}
