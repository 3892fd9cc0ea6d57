//! Each operation on an application is started during each other, and after each withdrawal. Every pair has an application
//! of its own in one lab, whose syncs take long enough to be met.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use farshore_lab::objects::{items, text};
use farshore_ramen_lab::classes::VOLUME;
use farshore_ramen_lab::{App, DRPC, Options, PV, PVC, Role, SITES, Transport, marks, peer_of};
use futures::StreamExt;
use futures::future::join_all;
use kube::runtime::watcher::Event;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::steps::{said, tells};
use super::{CheckedUser, pass, production_lab};

#[derive(Clone, Copy, Debug, PartialEq, clap::ValueEnum)]
enum Operation {
    Protect,
    Failover,
    Relocate,
    AddPvc,
    RemovePvc,
    Capture,
    Unprotect,
}

use Operation::*;

/// When the second operation starts.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Moment {
    During,
    Resyncing,
    Withdrawn,
}

impl Operation {
    fn moments(self) -> &'static [Moment] {
        match self {
            Failover => &[Moment::During, Moment::Resyncing, Moment::Withdrawn],
            Relocate | AddPvc | Capture => &[Moment::During, Moment::Withdrawn],
            // A deletion is final, and to withdraw a protection is Unprotect.
            Protect | RemovePvc | Unprotect => &[Moment::During],
        }
    }

    fn is_under_way(self, drpc: &Value) -> bool {
        let reports = |part| said(drpc, "Protected")[2].contains(part);
        match self {
            Protect | AddPvc => reports("lastGroupSyncTime"),
            Failover => drpc["status"]["progression"] == "WaitForReadiness",
            Relocate => drpc["status"]["progression"] == "EnsuringVolumesAreSecondary",
            Capture => reports("capturing"),
            RemovePvc | Unprotect => true,
        }
    }
}

fn protected_pvcs(drpc: &Value) -> Vec<&str> {
    let vrg = &drpc["status"]["resourceConditions"]["resourceMeta"];
    items(&vrg["protectedpvcs"]).map(text).collect()
}

/// An application, and what its user expects of it.
struct Case<'a> {
    user: &'a CheckedUser,
    app: App,
    protected: bool,
    captured: bool,
    site: &'static str,
    spares: Vec<String>,
    removed: Vec<String>,
    /// Whether a failover or relocation was requested.
    moved: bool,
}

impl Case<'_> {
    async fn until(&self, what: &str, wanted: impl Fn(&Value) -> bool) -> Result<()> {
        let mut events = self.user.objects("hub", DRPC, &self.app.namespace).events();
        let seen = async {
            while !matches!(events.next().await, Some(Event::Apply(it) | Event::InitApply(it)) if wanted(&it))
            {
            }
        };
        let waited = timeout(Duration::from_mins(3), seen).await;
        waited.with_context(|| format!("it was never {what}"))
    }

    /// An edit of a DRPC that is being deleted has no effect, and may come too late.
    async fn change(&self, spec: Value) -> Result<()> {
        match self.user.change(&self.app, spec).await {
            Err(error) if self.protected => Err(error),
            _ => Ok(()),
        }
    }

    async fn start(&mut self, operation: Operation) -> Result<()> {
        let (user, app) = (self.user, &self.app.clone());
        match operation {
            Protect if self.protected => {
                let mut rival = app.drpc();
                rival["metadata"]["name"] = json!("rival");
                user.apply("hub", &rival).await?;
                self.until("refused", |it| {
                    tells(it, "Available", "False", &["belongs to DRPC"])
                })
                .await?;
                Ok(user
                    .objects("hub", DRPC, &app.namespace)
                    .delete("rival")
                    .await?)
            }
            Protect => {
                self.protected = true;
                user.until_drpc(app, Value::is_null).await?;
                user.apply("hub", &app.drpc()).await
            }
            Failover | Relocate => {
                let target = peer_of(self.site);
                self.moved = true;
                if self.protected {
                    self.site = target;
                }
                self.change(match operation {
                    Failover => json!({"action": "Failover", "failoverCluster": target}),
                    _ => json!({"action": "Relocate", "preferredCluster": target}),
                })
                .await
            }
            AddPvc => {
                self.spares
                    .push(format!("spare-{}", self.spares.len() + self.removed.len()));
                user.set_spare_claims(app, &self.spares).await
            }
            RemovePvc => {
                self.removed.extend(self.spares.pop());
                user.set_spare_claims(app, &self.spares).await?;
                self.prune().await
            }
            Capture => {
                let interval = if self.captured { "2h" } else { "1h" };
                self.captured = true;
                self.change(json!({"kubeObjectProtection": {"captureInterval": interval}}))
                    .await
            }
            Unprotect => {
                self.protected = false;
                user.begin_disable(app, false).await
            }
        }
    }

    async fn withdraw(&mut self, operation: Operation) -> Result<()> {
        match operation {
            Failover => self.start(Failover).await,
            Relocate => {
                self.site = peer_of(self.site);
                self.change(json!({"action": null})).await
            }
            AddPvc => self.start(RemovePvc).await,
            Capture => {
                self.captured = false;
                self.change(json!({"kubeObjectProtection": null})).await
            }
            Protect | RemovePvc | Unprotect => unreachable!("{operation:?} has no withdrawal"),
        }
    }

    /// Deletes the removed PVCs wherever the application is deployed, as GitOps would.
    async fn prune(&self) -> Result<()> {
        for site in self.user.places(&self.app) {
            for name in &self.removed {
                self.user
                    .objects(site, PVC, &self.app.namespace)
                    .delete(name)
                    .await?;
            }
        }
        Ok(())
    }

    /// A cancelled promotion leaves PVCs behind, and Protected has the command for them.
    async fn delete_leftovers(&self, drpc: &Value) -> Result<()> {
        let command = said(drpc, "Protected")[2].rsplit("--context ").next();
        let words = Vec::from_iter(command.unwrap_or_default().split(' '));
        if let [site, "-n", namespace, "delete", "pvc", names @ ..] = &words[..] {
            for name in names {
                self.user.objects(site, PVC, namespace).delete(name).await?;
            }
        }
        Ok(())
    }

    /// Whether the DRPC reports the expected end, and the clusters and the array agree.
    async fn has_ended(&self, drpc: &Value) -> Result<()> {
        let (user, app) = (self.user, &self.app);
        let mut claims = [vec![format!("{}-0", app.name)], self.spares.clone()].concat();
        // Around a failover or relocation, a deleted PVC is restored. It must then be protected too.
        for name in &self.removed {
            let claim = user
                .objects(self.site, PVC, &app.namespace)
                .get(name)
                .await?;
            if claim.is_object() {
                ensure!(self.moved, "{name} is not deleted");
                claims.push(name.clone());
            }
        }
        claims.sort();
        if self.protected {
            for type_ in ["Available", "PeerReady", "Protected"] {
                ensure!(
                    tells(drpc, type_, "True", &[]),
                    "{type_}: {:?}",
                    said(drpc, type_)
                );
            }
            let status = &drpc["status"];
            let listed = protected_pvcs(drpc);
            ensure!(listed == claims, "it protects {listed:?}");
            ensure!(status["progression"] == "Completed");
            ensure!(status["lastKubeObjectProtectionTime"].is_string() == self.captured);
            ensure!(status["progress"].is_null() && status["rollbackTime"].is_null());
            ensure!(user.places(app) == [self.site]);
        } else {
            ensure!(drpc.is_null(), "{:?}", said(drpc, "Available"));
            for site in SITES {
                ensure!(user.vrg(site, app).await?.is_null());
            }
        }
        let places = user.places(app);
        ensure!(places.len() == 1, "it runs on {places:?}");
        for name in &claims {
            let claim = user
                .objects(places[0], PVC, &app.namespace)
                .get(name)
                .await?;
            ensure!(claim["status"]["phase"] == "Bound", "{name} is not bound");
            ensure!(
                marks(&claim).is_empty() != self.protected,
                "{name} has the marks {:?}",
                marks(&claim)
            );
            let volume = user
                .objects(places[0], PV, "")
                .get(text(&claim["spec"]["volumeName"]))
                .await?;
            let handle = text(&volume["spec"]["csi"]["volumeHandle"]);
            let replica = user.ramen.array.role(peer_of(places[0]), handle);
            ensure!(
                (replica == Some(Role::Secondary)) == self.protected,
                "the replica of {name} is {replica:?}"
            );
        }
        Ok(())
    }

    async fn run(mut self, first: Operation, moment: Moment, second: Operation) -> Result<()> {
        // Only a sync of over ten seconds sets the condition Syncing.
        if moment != Moment::Resyncing {
            self.app.size = Some("300Mi".into());
        }
        let (user, app) = (self.user, &self.app.clone());
        user.deploy(app).await?;
        let handle = user.handle(app);
        for operation in [first, second] {
            if operation == RemovePvc {
                self.start(AddPvc).await?;
            }
        }
        if first != Protect {
            self.start(Protect).await?;
            self.until("protected", |it| tells(it, "Protected", "True", &[]))
                .await?;
        }
        self.start(first).await?;
        if moment == Moment::Resyncing {
            self.until("resyncing", |it| said(it, "Syncing")[1] == "Resync")
                .await?;
        } else if !first.is_under_way(&Value::Null) {
            self.until("under way", |it| first.is_under_way(it)).await?;
        }
        if moment == Moment::Withdrawn {
            self.withdraw(first).await?;
            self.until("withdrawn", |it| {
                it["status"]["observedGeneration"] == it["metadata"]["generation"]
            })
            .await?;
        }
        if let Some(name) = self.removed.last() {
            // The storage takes another second to delete the replica.
            self.until("removing", |it| {
                !protected_pvcs(it).contains(&name.as_str())
            })
            .await?;
            sleep(Duration::from_millis(200)).await;
        }
        self.start(second).await?;

        let mut ended = Ok(());
        for _ in 0..12 {
            pass(10).await;
            let drpc = user.drpc(app).await?;
            ended = self.has_ended(&drpc).await;
            if ended.is_ok() {
                break;
            }
            self.delete_leftovers(&drpc).await?;
            // A failover that overtakes the first capture asks whether to go on without the resources.
            if (first, second) == (Capture, Failover)
                && said(&drpc, "Available")[2].contains("remove spec.kubeObjectProtection")
            {
                self.withdraw(Capture).await?;
            }
        }
        ensure!(user.handle(app) == handle, "it has lost its volume");
        ended
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "long, so the gate runs it apart: cargo xtask verify pairs"]
async fn each_operation_during_each_other_ends_with_a_true_result_in_virtual_time() -> Result<()> {
    let options = Options {
        transport: Transport::Direct,
        velero: true,
        volume_unprotection: true,
        ..Options::default()
    };
    let user = &production_lab(options).await?;
    // Each volume keeps its own rate, so that the pairs do not wait for each other.
    user.bandwidth.set_link_rate(None);
    let all = <Operation as clap::ValueEnum>::value_variants();
    let mut cases = Vec::new();
    for &first in all {
        for &moment in first.moments() {
            for &second in all {
                let name = format!("{first:?}-{moment:?}-{second:?}").to_lowercase();
                let case = Case {
                    user,
                    app: App::of(&name, VOLUME),
                    protected: false,
                    captured: false,
                    site: "east",
                    spares: Vec::new(),
                    removed: Vec::new(),
                    moved: false,
                };
                cases.push(async move {
                    let ended = Box::pin(case.run(first, moment, second)).await;
                    ended.err().map(|error| format!("{name}: {error:#}"))
                });
            }
        }
    }
    let mut failures = Vec::from_iter(join_all(cases).await.into_iter().flatten());
    failures.extend(user.ramen.oracle.take_violations());
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}
