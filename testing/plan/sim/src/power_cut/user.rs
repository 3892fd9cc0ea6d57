//! A user who knows nothing but what `kubectl dr status` prints.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use farshore_lab::objects::{items, text};
use farshore_site_recovery_api::meta::annotations::ALLOW_SINGLE_SITE;
use serde_json::Value;
use tokio::time::sleep;

use super::lab::{Run, command};

/// Between two looks at the status.
const PAUSE: Duration = Duration::from_secs(20);
/// After this time the user interrupts a command that waits, and looks at the status again.
const PATIENCE: Duration = Duration::from_mins(3);
/// How often the user runs a command that the status keeps printing.
const TRIES: u32 = 4;
/// So many of a command's last lines are reported.
const LINES: usize = 6;

/// The commands of a status, in order.
fn commands(status: &Value) -> Vec<String> {
    let mut all = Vec::new();
    for site in items(&status["lostSites"]) {
        all.extend(items(&site["commands"]).map(text));
    }
    // The user knows that the lost site is off, which is the condition of this command.
    for problem in items(&status["problems"]) {
        let command = text(&problem["message"]).rsplit_once("Run: ");
        let command = command.map(|(_, command)| command);
        all.extend(command.filter(|it| it.contains(ALLOW_SINGLE_SITE)));
    }
    // These two only read.
    let acts = |it: &&str| !it.contains(" wait ") && !it.contains(" explain ");
    all.extend(status["next"]["command"].as_str().filter(acts));
    all.into_iter().map(String::from).collect()
}

impl Run {
    /// Runs the commands of the status for as long as it is polled, and notes each with its result.
    pub async fn follow_status(&self, notes: &mut Vec<String>) {
        let mut tries = BTreeMap::<String, u32>::new();
        let mut note = |what: String| {
            self.trace.event(&what);
            notes.push(format!("{:.1} {what}", self.trace.seconds()));
        };
        loop {
            sleep(PAUSE).await;
            // It also fails after it has printed a status that is incomplete.
            let (ended, printed) = self.dr(&command("status -o json"), PATIENCE).await;
            let status = (printed.iter()).find_map(|it| serde_json::from_str::<Value>(it).ok());
            let Some(status) = status else {
                note(format!("there is no status: {ended:?}"));
                continue;
            };
            // The user knows of the cut, and waits until the status does too.
            if status["lostSites"][0].is_null() {
                continue;
            }
            for line in commands(&status) {
                let count = tries.entry(line.clone()).or_default();
                *count += 1;
                if *count > TRIES {
                    continue;
                }
                note(format!("$ {line}"));
                let (ended, printed) = self.type_in(&line).await;
                let mut lines = Vec::from_iter(printed.iter().flat_map(|it| it.lines()));
                lines.drain(..lines.len().saturating_sub(LINES));
                let end = ended.map_or_else(|error| format!("error: {error:#}"), |()| "ok".into());
                note(format!("{}\n{end}", lines.join("\n")));
            }
        }
    }

    /// Runs a command that the status has printed.
    async fn type_in(&self, line: &str) -> (Result<()>, Vec<String>) {
        let words = Vec::from_iter(line.split_whitespace());
        if let ["kubectl", "--context", site, "uncordon", node] = words[..] {
            let uncordon = async {
                self.engines
                    .site_recovery_user()?
                    .cordon(site, node, false)
                    .await
            };
            return (uncordon.await, Vec::new());
        }
        let request = words
            .iter()
            .skip_while(|it| **it != "protectionrequest")
            .nth(1);
        if let Some(name) = request.filter(|_| line.contains(ALLOW_SINGLE_SITE)) {
            return (
                self.annotate(name, ALLOW_SINGLE_SITE, "true").await,
                Vec::new(),
            );
        }
        self.dr(line, PATIENCE).await
    }

    /// The status as a person reads it.
    pub async fn status(&self) -> String {
        let (ended, mut printed) = self.dr(&command("status"), PATIENCE).await;
        printed.extend(ended.err().map(|error| format!("error: {error:#}")));
        format!("$ kubectl dr status\n{}", printed.join("\n"))
    }
}
