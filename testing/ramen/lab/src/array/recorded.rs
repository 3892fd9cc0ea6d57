//! The array's part of a [`Recording`](farshore_lab::recording::Recording).

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use farshore_lab::objects::{items, text};
use farshore_lab::recording::parse;
use serde_json::{Value, json};

use super::lineage::Copying;
use super::volume::{Replica, Volume, site};
use super::{Array, Start, Writer};

impl Array {
    /// The entries `volumes/<handle>`, `pods/<uid>`, `starts/<number>` and `copying`. A resync that waits will wait again.
    pub(crate) fn dump(&self) -> BTreeMap<String, Value> {
        let (state, mut dump) = (self.state(), BTreeMap::new());
        for (handle, volume) in &state.volumes {
            let copies = volume.copies.iter();
            let entry = json!({
                "copies": Vec::from_iter(copies.map(|(site, copy)| (site, copy.role, &copy.records))),
                "lun": volume.lun, "nextRecord": volume.next_record, "home": volume.home, "visited": volume.visited,
                "acknowledged": volume.acknowledged, "replicated": volume.replicated,
                "origin": volume.origin, "torn": volume.is_torn, "testNamespace": volume.test_namespace,
            });
            dump.insert(format!("volumes/{handle}"), entry);
        }
        for ((site, uid), pod) in &state.pods {
            let entry = json!({
                "site": site, "namespace": pod.namespace, "app": pod.app, "node": pod.node, "handles": pod.handles,
            });
            dump.insert(format!("pods/{uid}"), entry);
        }
        for (number, start) in state.starts.iter().enumerate() {
            let entry = json!({
                "site": start.site, "namespace": start.namespace, "app": start.app, "claim": start.claim,
                "handle": start.handle, "found": start.found, "acknowledged": start.acknowledged,
                "replicated": start.replicated, "origin": start.origin,
            });
            dump.insert(format!("starts/{number:04}"), entry);
        }
        dump.insert("copying".into(), state.copying.dump());
        dump
    }

    /// The array that was dumped.
    pub(crate) fn load(dump: &BTreeMap<&str, &Value>) -> Result<Self> {
        let array = Self::default();
        for (key, entry) in dump {
            let mut state = array.state();
            let string = |field: &str| text(&entry[field]).to_owned();
            match key.split_once('/') {
                Some(("volumes", handle)) => {
                    state.volumes.insert(handle.into(), volume(entry)?);
                }
                Some(("pods", uid)) => {
                    let pod = Writer {
                        namespace: string("namespace"),
                        app: string("app"),
                        node: string("node"),
                        handles: parse(&entry["handles"])?,
                    };
                    state.pods.insert((site(&entry["site"]), uid.into()), pod);
                }
                Some(("starts", _)) => state.starts.push(Start {
                    at: tokio::time::Instant::now(),
                    site: site(&entry["site"]),
                    namespace: string("namespace"),
                    app: string("app"),
                    claim: string("claim"),
                    handle: string("handle"),
                    origin: text(entry.get("origin").unwrap_or(&entry["handle"])).into(),
                    found: parse(&entry["found"])?,
                    acknowledged: parse(&entry["acknowledged"])?,
                    replicated: parse(&entry["replicated"])?,
                }),
                None if *key == "copying" => state.copying = Copying::load(entry)?,
                _ => bail!("the recording has an unknown entry array/{key}"),
            }
        }
        Ok(array)
    }
}

fn volume(entry: &Value) -> Result<Volume> {
    let mut copies = BTreeMap::new();
    for copy in items(&entry["copies"]) {
        let replica = Replica {
            role: parse(&copy[1])?,
            records: parse(&copy[2])?,
            resync_at: None,
        };
        copies.insert(site(&copy[0]), replica);
    }
    Ok(Volume {
        lun: parse(&entry["lun"])?,
        copies,
        next_record: parse(&entry["nextRecord"])?,
        home: site(&entry["home"]),
        visited: items(&entry["visited"]).map(site).collect(),
        acknowledged: parse(&entry["acknowledged"])?,
        replicated: parse(&entry["replicated"])?,
        origin: parse(&entry["origin"])?,
        is_torn: entry["torn"] == true,
        test_namespace: parse(&entry["testNamespace"])?,
        ..Volume::default()
    })
}
