//! The application gets a recovery point, is damaged, and is restored.

use std::collections::{BTreeMap, BTreeSet};

use farshore_lab::objects::{items, text};
use farshore_lab::simulators::apps::Contents;
use farshore_lab::topology::peer_of;
use farshore_simulation::invariant;
use farshore_simulation::outcome::Broken;
use farshore_simulation::steps::retry;
use farshore_testudo_api::operation::DisasterOperationSpec;
use farshore_testudo_api::operation::OperationType::SyncOnce;
use farshore_testudo_lab::SITES;
use serde_json::{Value, json};

use super::{TestudoRun, completed};
use crate::{SHOP, SYNCS};

/// The file that each volume gets after the point.
const DAMAGE: &str = "pay-here";

/// The point from before the damage.
pub(super) struct Point {
    name: String,
    /// What each claim held.
    files: BTreeMap<String, Contents>,
}

impl TestudoRun {
    /// Takes a point of a healthy application, and syncs later damage to the standby.
    pub(super) async fn damage(&self, seed: u64) -> Result<Value, Broken> {
        let mended = self.user.lab.clock.now();
        self.recover(seed).await?;
        self.verify_sync(seed, mended).await?;
        let keep = json!({ "recoveryPoints": {} });
        retry(|| self.user.change("DisasterInstance", SHOP, keep.clone())).await?;
        self.until("points to be kept", || {
            self.instance()["recoveryPointsSince"].is_string()
        })
        .await?;
        // The application rests, so that the files of its point are known.
        self.user.writing(false);
        completed(&self.operate(SyncOnce, &[]).await?)?;
        let backup = self.status(SYNCS[0].0, SYNCS[0].1)["lastSuccess"]["backupName"].take();
        let name = || {
            let instance = self.instance();
            let point = items(&instance["recoveryPoints"]).find(|it| it["dataBackup"] == backup)?;
            Some(text(&point["name"]).to_owned())
        };
        self.until("a recovery point", || name().is_some()).await?;
        self.point.get_or_init(|| Point {
            name: name().unwrap_or_default(),
            files: self.user.files(self.primary(), SHOP),
        });
        self.user.writing(true);
        for volume in self.user.apps(self.primary()).claims(SHOP).values() {
            volume.write(DAMAGE, DAMAGE, self.user.lab.clock.now());
        }
        self.operate(SyncOnce, &[]).await
    }

    /// The target must start on exactly the point's files. The source keeps its own until an undo point has them.
    pub(super) async fn restore(&self, force: bool) -> Result<Value, Broken> {
        // A shortened schedule may lack the step that takes it.
        let Some(point) = self.point.get() else {
            return Ok(self.instance());
        };
        let (name, source) = (self.name("restore"), self.primary());
        let target = self.user.apps(peer_of(source));
        let earlier = target.starts().len();
        let mut spec = DisasterOperationSpec::restore(SHOP, &point.name).smallest();
        spec["force"] = force.into();
        self.create("DisasterOperation", &name, spec).await?;
        let status = self.ended("DisasterOperation", &name).await?;
        if status["state"] == "Completed" {
            let starts = target.starts();
            let starts = starts[earlier..].iter().filter(|it| it.namespace == SHOP);
            let found = BTreeMap::from_iter(starts.map(|it| (it.claim.clone(), it.found.clone())));
            invariant!(
                found == point.files,
                "restored-data",
                "{name} has started on {found:?}, and the point has {:?}",
                point.files
            );
        }
        self.until("the instance's release", || {
            self.instance()["currentOperation"]["name"] != name
        })
        .await?;
        let has_undo_point =
            items(&self.instance()["recoveryPoints"]).any(|it| it["reason"] == "BeforeRestore");
        invariant!(
            has_undo_point || !self.damaged(source).contains(&false),
            "one-complete-copy",
            "{name} has overwritten {source} without an undo point"
        );
        Ok(status)
    }

    /// Whether each volume of a site has the damage.
    fn damaged(&self, site: &str) -> BTreeSet<bool> {
        let claims = self.user.apps(site).claims(SHOP);
        claims
            .values()
            .map(|volume| volume.tree().contains_key(DAMAGE))
            .collect()
    }

    /// The application never runs with one volume from the point and another from after it.
    pub(super) fn runs_on_one_state(&self) -> Result<(), Broken> {
        if self.point.get().is_none() {
            return Ok(());
        }
        for site in SITES {
            invariant!(
                !self.user.apps(site).runs(SHOP) || self.damaged(site).len() < 2,
                "no-mix",
                "the application runs on {site} with restored and with damaged volumes"
            );
        }
        Ok(())
    }
}
