//! The files and containers of a cluster in a [`Recording`](crate::recording::Recording).

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use farshore_velero_sim::{File, Tree, Volume};
use serde_json::{Value, json};

use super::{Apps, Contents, Disk, Mount, Sandbox};
use crate::objects::text;
use crate::recording::parse;

impl Apps {
    /// The entries `disks/<pv>` and `pods/<uid>`. The files of an emptyDir are left out.
    pub(crate) fn dump(&self) -> BTreeMap<String, Value> {
        let (state, mut dump) = (self.state(), BTreeMap::new());
        for (pv, disk) in &state.disks {
            let file = |(path, f): (String, File)| {
                let content = String::from_utf8_lossy(&f.content);
                (path, json!([content, f.mtime, f.ctime]))
            };
            let claims = state.claims.iter().filter(|(_, own)| *own == pv);
            let entry = json!({
                "claims": Vec::from_iter(claims.map(|(claim, _)| claim)),
                "files": Value::from_iter(disk.volume.tree().into_iter().map(file)),
                "restored": disk.restored.as_ref().map(|c| (c.files, c.bytes, &c.checksum)),
            });
            dump.insert(format!("disks/{pv}"), entry);
        }
        for (uid, pod) in &state.pods {
            let mounts = pod.mounts.iter();
            let entry = json!({
                "namespace": pod.namespace, "name": pod.name, "node": pod.node, "started": pod.started,
                "mounts": BTreeMap::from_iter(mounts.map(|(name, m)| (name, (&m.claim, m.written)))),
                "containers": pod.containers,
            });
            dump.insert(format!("pods/{uid}"), entry);
        }
        dump
    }

    /// Reads a dump in the order of its keys, which has disks before the pods that mount them.
    pub(crate) fn load(&self, dump: &BTreeMap<&str, &Value>) -> Result<()> {
        let mut state = self.state();
        for (key, entry) in dump {
            match key.split_once('/') {
                Some(("disks", pv)) => {
                    for claim in parse::<Vec<_>>(&entry["claims"])? {
                        state.claims.insert(claim, pv.into());
                    }
                    state.disks.insert(pv.into(), disk(entry)?);
                }
                Some(("pods", uid)) => {
                    let pod = sandbox(entry, &state.disks)?;
                    state.pods.insert(uid.into(), pod);
                }
                _ => bail!("the recording has an unknown entry apps/{key}"),
            }
        }
        Ok(())
    }
}

fn disk(entry: &Value) -> Result<Disk> {
    let files: BTreeMap<String, (String, _, _)> = parse(&entry["files"])?;
    let files = files.into_iter().map(|(path, (content, mtime, ctime))| {
        let file = File::new(content, mtime);
        (path, File { ctime, ..file })
    });
    let volume = Volume::default();
    volume.with(|tree| *tree = Tree::from_iter(files));
    let restored = parse::<Option<_>>(&entry["restored"])?;
    let restored = restored.map(|(files, bytes, checksum)| Contents {
        files,
        bytes,
        checksum,
    });
    Ok(Disk { volume, restored })
}

fn sandbox(entry: &Value, disks: &BTreeMap<String, Disk>) -> Result<Sandbox> {
    let mount = |(claim, written): (Option<(String, String)>, bool)| {
        let disk = claim.as_ref().and_then(|(_, pv)| disks.get(pv));
        Mount {
            volume: disk.map(|disk| disk.volume.clone()).unwrap_or_default(),
            claim,
            written,
        }
    };
    let mounts = parse::<BTreeMap<String, _>>(&entry["mounts"])?.into_iter();
    Ok(Sandbox {
        namespace: text(&entry["namespace"]).into(),
        name: text(&entry["name"]).into(),
        node: text(&entry["node"]).into(),
        started: parse(&entry["started"])?,
        mounts: mounts.map(|(name, m)| (name, mount(m))).collect(),
        containers: parse(&entry["containers"])?,
    })
}
