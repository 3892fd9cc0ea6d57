//! What the support bundle shows of this node's DRBD. It only reads.

use std::collections::BTreeMap;

use farshore_site_recovery_core::drbd::model::Series;

use super::command::masked;
use super::{Drbd, status};

/// The newest lines of the kernel's log that are kept.
const KERNEL_LINES: usize = 200;

impl Drbd {
    /// File names with their texts, shared secrets masked. What cannot be read has the reason for its text.
    pub(super) async fn report(&self) -> BTreeMap<String, String> {
        let output = async |words: &[&str]| {
            self.runner
                .run("report", words)
                .await
                .map_err(|e| e.to_string())
        };
        let version = self.module.version().ok_or("not loaded".to_owned());
        let mut commands = vec![("events.txt", status::command(Series::V84))];
        match self.module.series() {
            // drbdsetup would load it.
            _ if version.is_err() => commands.clear(),
            Series::V84 => commands.push(("show.txt", &["drbdsetup", "show", "all"])),
            Series::V9 => commands.extend([
                ("status.json", status::command(Series::V9)),
                ("show.json", &["drbdsetup", "show", "--json"]),
            ]),
        }
        let mut files = vec![
            ("module-version".to_owned(), version),
            (
                "dmesg-drbd.txt".to_owned(),
                output(&["dmesg"]).await.map(|log| about_drbd(&log)),
            ),
        ];
        for (file, words) in commands {
            files.push((file.into(), output(words).await));
        }
        for name in self.store.names() {
            let text = std::fs::read_to_string(self.store.res_file(&name));
            files.push((format!("res/{name}.res"), text.map_err(|e| e.to_string())));
        }
        files
            .into_iter()
            .map(|(name, Ok(text) | Err(text))| (name, masked(&text)))
            .collect()
    }
}

fn about_drbd(log: &str) -> String {
    let lines: Vec<&str> = log.lines().filter(|line| line.contains("drbd")).collect();
    lines[lines.len().saturating_sub(KERNEL_LINES)..].join("\n")
}
