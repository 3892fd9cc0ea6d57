//! What a story waits for: DRPCs, pods and the storage must all agree.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::{Value, json};

use super::app::App;
use super::consent;
use crate::api::{Api, CORE, RAMEN, condition, is_deleted, namespace, text, uid};
use crate::layout::Cluster;
use crate::shell::{progress, until_every};
use crate::stand_ins::array::{Array, Role, Volume};
use crate::stand_ins::gitops;
use crate::watch::{Changes, Watch};

const POLL: Duration = Duration::from_millis(500);

pub struct World {
    apis: Vec<Api>,
    pods: Vec<Watch>,
    drpcs: Watch,
    /// The progressions of each DRPC that a wait has seen, in their order.
    progressions: RefCell<BTreeMap<String, Vec<String>>>,
}

impl World {
    pub async fn watch() -> anyhow::Result<Self> {
        let apis =
            futures::future::try_join_all(Cluster::ALL.map(|cluster| Api::new(cluster, "admin")))
                .await?;
        let changes = Changes::default();
        Ok(Self {
            pods: apis
                .iter()
                .map(|api| changes.watch(api, format!("{CORE}/pods")))
                .collect(),
            drpcs: changes.watch(&apis[0], format!("{RAMEN}/drplacementcontrols")),
            apis,
            progressions: RefCell::default(),
        })
    }

    pub fn api(&self, cluster: Cluster) -> &Api {
        &self.apis[cluster as usize - 1]
    }

    pub fn drpc(&self, app: &App) -> anyhow::Result<Arc<Value>> {
        let drpc = self
            .drpcs
            .all()?
            .remove(&format!("{}/{}", app.managed_in(), app.name));
        drpc.with_context(|| format!("{} has no DRPC", app.name))
    }

    /// The UID of each application's running pod.
    pub fn pods(&self, site: Cluster) -> anyhow::Result<BTreeMap<String, String>> {
        let pods = self.pods[site as usize - 1].all()?;
        let running = pods
            .values()
            .filter(|pod| pod["status"]["phase"] == "Running" && !is_deleted(pod))
            .filter(|pod| pod["metadata"]["labels"]["app"] == namespace(pod));
        Ok(running
            .map(|pod| (namespace(pod).into(), uid(pod).into()))
            .collect())
    }

    /// Waits until each application runs on the site, on the volumes that it was given first.
    pub async fn running(&self, apps: &[App], site: Cluster) -> anyhow::Result<()> {
        self.wait(
            apps,
            site,
            &format!("the applications to run on {}", site.name()),
            |_, _| Ok(()),
        )
        .await
    }

    /// Waits until, beyond that, each DRPC has this phase and is Available.
    pub async fn available(&self, apps: &[App], site: Cluster, phase: &str) -> anyhow::Result<()> {
        self.wait(apps, site, phase, |app, _| {
            self.reports(app, phase, &["Available"])
        })
        .await
    }

    /// Waits until, beyond that, each is protected again and the other site is clean.
    pub async fn settled(&self, apps: &[App], site: Cluster, phase: &str) -> anyhow::Result<()> {
        let peer = site.peer();
        self.wait(
            apps,
            site,
            &format!("{phase} and Protected"),
            |app, array| {
                self.reports(app, phase, &["Available", "PeerReady", "Protected"])?;
                let drpc = self.drpc(app)?;
                let progression = text(&drpc, "/status/progression");
                ensure!(
                    progression == "Completed",
                    "the progression is {progression}"
                );
                for (name, volume) in
                    volumes(array, app).filter(|(_, volume)| volume.kind != "shared")
                {
                    let follows =
                        volume.role(peer) == Some(Role::Secondary) && volume.stale.is_none();
                    ensure!(
                        follows,
                        "{name} is not mirrored to {}: {volume:?}",
                        peer.name()
                    );
                }
                Ok(())
            },
        )
        .await?;
        let left = self.pods(peer)?;
        for app in apps {
            ensure!(
                !left.contains_key(&app.name),
                "{} still runs on {}",
                app.name,
                peer.name()
            );
        }
        Ok(())
    }

    fn reports(&self, app: &App, phase: &str, conditions: &[&str]) -> anyhow::Result<()> {
        let drpc = self.drpc(app)?;
        for kind in conditions {
            let found = condition(&drpc, kind);
            let is_current = found["observedGeneration"] == drpc["metadata"]["generation"];
            ensure!(found["status"] == "True" && is_current, "{kind} is {found}");
        }
        ensure!(
            drpc["status"]["phase"] == phase,
            "the phase is {}",
            drpc["status"]["phase"]
        );
        Ok(())
    }

    async fn wait(
        &self,
        apps: &[App],
        site: Cluster,
        what: &str,
        check: impl Fn(&App, &Array) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        until_every(POLL, what, async || {
            self.follow_progressions(apps, site.peer()).await?;
            let (array, pods) = (Array::read()?, self.pods(site)?);
            for app in apps {
                let runs = || {
                    check(app, &array)?;
                    ensure!(pods.contains_key(&app.name), "no pod runs");
                    for (name, volume) in volumes(&array, app) {
                        ensure!(
                            array.is_writable(site, name),
                            "{name} is not writable: {volume:?}"
                        );
                    }
                    Ok(())
                };
                runs().with_context(|| app.name.clone())?;
            }
            Ok(())
        })
        .await?;
        let array = Array::read()?;
        ensure!(
            array.faults.is_empty(),
            "the storage reports: {}",
            array.faults.join("; ")
        );
        for app in apps {
            let (count, claims) = (volumes(&array, app).count(), app.classes.split(' ').count());
            ensure!(
                count == claims,
                "{} has {count} volumes for {claims} claims",
                app.name
            );
        }
        Ok(())
    }

    /// Notes each new progression. The user of a discovered application deletes it on the old site when asked to.
    async fn follow_progressions(&self, apps: &[App], old: Cluster) -> anyhow::Result<()> {
        let drpcs = self.drpcs.all().unwrap_or_default();
        for app in apps {
            let Some(drpc) = drpcs.get(&format!("{}/{}", app.managed_in(), app.name)) else {
                continue;
            };
            let now = text(drpc, "/status/progression");
            if now == "WaitOnUserToCleanUp"
                && self
                    .pods(old)
                    .is_ok_and(|pods| pods.contains_key(&app.name))
            {
                let vrg = self
                    .api(old)
                    .get(&app.path(RAMEN, "volumereplicationgroups"))
                    .await?;
                if gitops::expects_deletion(&vrg) {
                    gitops::undeploy(self.api(old), &app.name).await?;
                }
            }
            self.consent_to_resync(drpc, old).await?;
            let mut all = self.progressions.borrow_mut();
            let seen = all.entry(app.name.clone()).or_default();
            if !now.is_empty() && seen.last().is_none_or(|last| last != now) {
                seen.push(now.into());
            }
        }
        Ok(())
    }

    /// Does what the DRPC's command would. A process of kubectl for each PVC would distort the benchmark.
    async fn consent_to_resync(&self, drpc: &Value, old: Cluster) -> anyhow::Result<()> {
        let Some(command) = consent::command(drpc) else {
            return Ok(());
        };
        let words = Vec::from_iter(command.split([' ', '=']));
        let [
            ..,
            "-n",
            namespace,
            "annotate",
            "--overwrite",
            "pvc",
            name,
            key,
            uid,
        ] = words[..]
        else {
            anyhow::bail!("the DRPC asks for an unknown command: {command}");
        };
        let path = format!("{CORE}/namespaces/{namespace}/persistentvolumeclaims/{name}");
        let patch = json!({"metadata": {"annotations": {key: uid}}});
        self.api(old).patch(&path, patch).await.map(drop)
    }

    pub fn print_progressions(&self) {
        for (app, seen) in self.progressions.take() {
            progress(&format!("  {app}: {}", seen.join(", ")));
        }
    }
}

fn volumes<'a>(
    array: &'a Array,
    app: &App,
) -> impl Iterator<Item = (&'a String, &'a Volume)> + use<'a> {
    let prefix = format!("{}/", app.name);
    array
        .volumes
        .iter()
        .filter(move |(_, volume)| volume.claim.starts_with(&prefix))
}

/// Each volume was copied in full once. Only a failover may force a promotion and cause a resync: a relocation that did
/// would have lost writes.
pub fn volumes_have_had(apps: &[App], failovers: u32) -> anyhow::Result<()> {
    let array = Array::read()?;
    for (name, volume) in apps.iter().flat_map(|app| volumes(&array, app)) {
        let counts = (volume.full_copies, volume.forced_promotions, volume.resyncs);
        ensure!(
            counts == (1, failovers, failovers),
            "{name}, after {failovers} failovers: {volume:?}"
        );
    }
    Ok(())
}
