//! A node's DRBD state as one line of its agent's log. That is how it reaches the support bundle: reading a log takes no
//! `exec`, no open port and no write. It is compressed, or a node with many disks would rotate the rest of its log away.

use std::collections::BTreeMap;
use std::io::Read;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use flate2::Compression;
use flate2::read::{GzDecoder, GzEncoder};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// What stands before a report in a line of the log.
pub const MARK: &str = "DRBD report for gather: ";
/// Bytes that a report may unpack to.
const LARGEST: u64 = 32 << 20;

/// The state of DRBD on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// When it was so.
    pub at: Timestamp,
    /// Texts by file name.
    pub files: BTreeMap<String, String>,
}

impl NodeReport {
    /// [`MARK`], then JSON in gzip in base64.
    pub fn to_line(&self) -> std::io::Result<String> {
        let (json, mut packed) = (serde_json::to_vec(self)?, Vec::new());
        GzEncoder::new(&json[..], Compression::default()).read_to_end(&mut packed)?;
        Ok(format!("{MARK}{}", STANDARD.encode(packed)))
    }

    /// The report in a line of a log, if it holds a whole one.
    pub fn from_line(line: &str) -> Option<Self> {
        let packed = STANDARD.decode(line.split_once(MARK)?.1.trim()).ok()?;
        let mut json = Vec::new();
        GzDecoder::new(&packed[..])
            .take(LARGEST)
            .read_to_end(&mut json)
            .ok()?;
        serde_json::from_slice(&json).ok()
    }
}
