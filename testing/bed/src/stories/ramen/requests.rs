//! The operators' requests, from the API servers' audit logs.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Seek, SeekFrom};

use anyhow::ensure;
use serde::{Deserialize, Serialize};

use crate::layout::{Cluster, state};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Request {
    verb: String,
    #[serde(rename = "requestURI")]
    path: String,
    response_status: Status,
}

#[derive(Deserialize)]
struct Status {
    code: u16,
}

/// A position in the logs of all clusters.
#[derive(Default, Deserialize, Serialize)]
pub struct Requests([u64; 3]);

impl Requests {
    /// The reads and the writes since the last call, without watches and Leases.
    pub fn count(&mut self) -> anyhow::Result<(usize, usize)> {
        let mut all = self.read()?;
        all.retain(|request| request.verb != "watch" && !request.path.contains("/leases"));
        let reads = all
            .iter()
            .filter(|request| matches!(request.verb.as_str(), "get" | "list"))
            .count();
        Ok((reads, all.len() - reads))
    }

    fn read(&mut self) -> anyhow::Result<Vec<Request>> {
        let (mut all, mut line) = (Vec::new(), String::new());
        for (cluster, position) in Cluster::ALL.into_iter().zip(&mut self.0) {
            let mut log = BufReader::new(File::open(cluster.folder().join("audit.json"))?);
            log.seek(SeekFrom::Start(*position))?;
            while log.read_line(&mut line)? > 0 && line.ends_with('\n') {
                *position += line.len() as u64;
                all.push(serde_json::from_str(&line)?);
                line.clear();
            }
            line.clear();
        }
        Ok(all)
    }
}

/// The requests that were forbidden since the last call, which may have been in another process.
pub fn forbidden() -> anyhow::Result<BTreeSet<String>> {
    let file = state().join("requests-checked");
    let mut position: Requests = match file.exists() {
        true => serde_json::from_slice(&fs::read(&file)?)?,
        false => Requests::default(),
    };
    let mut all = position.read()?;
    fs::write(file, serde_json::to_vec(&position)?)?;
    all.retain(|request| request.response_status.code == 403);
    let line = |request: &Request| format!("{} {}", request.verb, request.path);
    Ok(all.iter().map(line).collect())
}

/// The charts' roles allow all that Farshore asks for. The original is a cluster administrator.
pub fn none_was_forbidden() -> anyhow::Result<()> {
    let forbidden = forbidden()?;
    ensure!(
        forbidden.is_empty(),
        "these requests were forbidden: {forbidden:#?}"
    );
    Ok(())
}
