//! The folders that Kopia skipped in a backup of the application's own pods. They arrive empty, so the standby cannot tell,
//! and a pod that searched the source would have to mount volumes in use. The node agents' logs name them.

use std::collections::BTreeMap;

use farshore_common::object::{annotation, name, text};
use farshore_common::{Cause, CauseKind, Problem, meta, words};
use farshore_testudo_api::Cluster;
use farshore_testudo_api::app_restore::Volume;
use farshore_testudo_api::instance::{ACCEPT_SKIPPED, DisasterInstance};
use farshore_velero::agent_log;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Observed, Report, Severity};
use crate::app_restore::fits;
use crate::location;
use crate::volumes::claim_name;

/// Folders that are recorded for one PVC. A rule in a `.kopiaignore` can match thousands.
const MOST_FOLDERS: usize = 10;

/// What the logs have about a data sync. PVCs are `namespace/name`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Skipped {
    /// Its Velero Backup.
    pub backup: String,
    /// The folders of each PVC that were not accepted, as `namespace/pvc/folder`.
    folders: BTreeMap<String, Vec<String>>,
    /// Why a PVC may have others.
    unread: BTreeMap<String, String>,
}

/// The backup of one PVC.
pub struct Upload {
    claim: String,
    /// Its PodVolumeBackup.
    name: String,
    /// When it began, by its node's clock.
    pub since: String,
}

fn key(volume: &Volume) -> String {
    format!("{}/{}", volume.namespace, volume.pvc)
}

fn is_accepted(instance: &DisasterInstance, folder: &str) -> bool {
    let mut patterns = meta::annotation(&instance.metadata, ACCEPT_SKIPPED).split(',');
    patterns.any(|pattern| fits(pattern.trim(), folder))
}

/// Whether a cluster's Velero is known to log skipped folders.
pub fn is_logged(cluster: Option<Cluster>) -> bool {
    let version = cluster.and_then(|it| location::version(&it.status?.velero_version?));
    version >= Some(agent_log::NAMES_FOLDERS_SINCE)
}

impl Skipped {
    /// Moves on to a backup with these PodVolumeBackups. Returns what to look for in the log of each node.
    pub fn begin(
        &mut self,
        backup: &str,
        volumes: &[Volume],
        copies: &[Value],
    ) -> BTreeMap<String, Vec<Upload>> {
        let mut nodes = BTreeMap::<String, Vec<Upload>>::new();
        self.backup = backup.into();
        self.unread.clear();
        for volume in volumes.iter().filter(|it| it.state.is_carried()) {
            let Some(id) = volume.snapshot_id.as_deref() else {
                continue;
            };
            if let Some(copy) = copies.iter().find(|it| it["status"]["snapshotID"] == id) {
                // That is a clone, which its pod has searched.
                if !["", volume.pvc.as_str()].contains(&annotation(copy, "velero.io/pvc-name")) {
                    continue;
                }
                let node = nodes.entry(text(&copy["spec"]["node"]).into());
                node.or_default().push(Upload {
                    claim: key(volume),
                    name: name(copy).into(),
                    since: text(&copy["status"]["startTimestamp"]).into(),
                });
            }
            let why = "the node agent's log lacks the backup (it was rotated, or its level is above info)";
            self.unread.insert(key(volume), why.into());
        }
        self.folders
            .retain(|claim, _| self.unread.contains_key(claim));
        nodes
    }

    /// Takes a node's log. Only one that has the entire upload clears what an earlier one named.
    pub fn note(
        &mut self,
        instance: &DisasterInstance,
        upload: &Upload,
        log: Result<&str, &Cause>,
    ) {
        let claim = &upload.claim;
        let found = agent_log::upload(log.unwrap_or_default(), &upload.name);
        if let Err(why) = log {
            let why = match why.kind {
                CauseKind::Forbidden => {
                    "the credential may not get pods/log (apply charts/testudo-access.yaml)".into()
                }
                _ => why.to_string(),
            };
            self.unread.insert(claim.clone(), why);
        } else if found.is_complete {
            self.unread.remove(claim);
            self.folders.remove(claim);
        }
        let folders: Vec<String> = (found.skipped.iter())
            .map(|folder| format!("{claim}/{folder:.200}"))
            .filter(|folder| !is_accepted(instance, folder))
            .take(MOST_FOLDERS)
            .collect();
        if !folders.is_empty() {
            self.folders.insert(claim.clone(), folders);
        }
    }
}

/// Comes last: that a log was not read must not displace the command of a problem.
pub(super) fn judge(seen: &Observed, report: &mut Report) {
    let Skipped {
        folders, unread, ..
    } = &seen.needs.skipped;
    let mut folders = Vec::from_iter(folders.values().flatten());
    folders.retain(|folder| !is_accepted(seen.instance, folder));
    if !folders.is_empty() {
        let fact = format!("The files in {} are not copied", words::list(&folders));
        let cause = "Velero skips a folder that has a CACHEDIR.TAG, or that a .kopiaignore names";
        let problem = Problem::new(fact, cause).advise(format!(
            "Delete that file, then sync. Or list the folder in the instance's annotation {ACCEPT_SKIPPED}"
        ));
        report.add(Severity::LeftOut, problem);
    }
    let mut volumes = Vec::from_iter(&seen.data.volumes);
    volumes.retain(|volume| unread.contains_key(&key(volume)));
    if let Some(first) = volumes.first()
        && report.findings.is_empty()
    {
        let claims = words::list_by(&volumes, |volume| claim_name(volume));
        let fact = format!("Cannot tell whether Velero skips folders of {claims}");
        let pod = first.pod.as_deref().unwrap_or_default();
        let search = format!("exec {pod} -- find / -name CACHEDIR.TAG -o -name .kopiaignore");
        let problem = Problem::new(fact, unread[&key(first)].as_str())
            .advise("Search each pod that mounts one")
            .run(words::kubectl(seen.source, &first.namespace, &search));
        report.add(Severity::Note, problem);
    }
}
