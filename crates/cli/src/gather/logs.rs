//! The logs of a pod, and the report of DRBD that an agent leaves in its own.

use farshore_common::object::{items, name, namespace, text};
use farshore_runtime::node_report::{MARK, NodeReport};
use jiff::Timestamp;
use serde_json::Value;

use super::reader::{CORE, Reader};

/// Lines at the end of a log that are asked for.
const TAIL: usize = 50_000;

/// Keeps a list of pods, and their logs.
pub async fn of_pods(reader: &Reader<'_>, url: &str) {
    for pod in reader.copy_list(url).await.unwrap_or_default() {
        collect(reader, &pod, &format!("logs/{}", name(&pod))).await;
    }
}

/// Keeps the log of each container in a folder, and the previous one of those that were restarted. Returns the newest
/// report in them.
pub async fn collect(reader: &Reader<'_>, pod: &Value, folder: &str) -> Option<NodeReport> {
    let url = format!(
        "{CORE}/namespaces/{}/pods/{}/log",
        namespace(pod),
        name(pod)
    );
    let mut report = None;
    for status in items(&pod["status"]["containerStatuses"])
        .chain(items(&pod["status"]["initContainerStatuses"]))
    {
        let container = text(&status["name"]);
        for (life, previous) in [("current", false), ("previous", true)] {
            if previous && status["restartCount"] == 0 {
                continue;
            }
            let file = format!("{}/{folder}/{container}.{life}.log", reader.folder);
            // `--since` is applied here and not by the kubelet: the last report may be older.
            let url = format!(
                "{url}?container={container}&previous={previous}&timestamps=true&tailLines={TAIL}"
            );
            match reader.text(&url).await {
                Ok(log) => {
                    report = report.or_else(|| log.lines().rev().find_map(NodeReport::from_line));
                    let lines = readable(&log, reader.options.since);
                    reader.bundle.text(&file, &lines);
                }
                Err(error) => reader.missed(&file[reader.cluster.len() + 1..], &error),
            }
        }
    }
    report
}

/// The lines since a time, without colours and the kubelet's timestamps. Reports are taken out: what is packed cannot
/// be masked.
fn readable(log: &str, since: Option<Timestamp>) -> String {
    let mut kept = String::new();
    for line in log.lines().filter(|line| !line.contains(MARK)) {
        let stamped = line
            .split_once(' ')
            .and_then(|(at, rest)| Some((at.parse().ok()?, rest)));
        let (at, line) = stamped.unwrap_or((Timestamp::MAX, line));
        if since.is_none_or(|since| at >= since) {
            kept += &console::strip_ansi_codes(line);
            kept.push('\n');
        }
    }
    kept
}
