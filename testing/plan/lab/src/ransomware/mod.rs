//! The story of ransomware, which the demo prints and the simulation disturbs: the damage reaches the standby, tests find a
//! point from before it, and the plan restores that.

mod data;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use farshore_common::points::{Point, newest_before};
use farshore_common::{meta, words};
use farshore_lab::objects::{condition, items};
use farshore_lab::simulators::apps::Contents;
use farshore_lab::wait::eventually;
use farshore_plan_api::RecoveryRun;
use farshore_plan_api::plan::Mode;
use farshore_plan_api::run::{Phase, State};
use farshore_testudo_lab::NAMESPACE;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::sleep;

use self::data::{Disks, vm};
use crate::plans::{Planner, task};
use crate::workloads::{GROUP, SHOP, protect_in_group, protect_shop};
use crate::{CombinedLab, Engines};

/// The engines that the story needs, beside the plan operator.
pub const ENGINES: Engines = Engines {
    ramen: false,
    ..Engines::ALL
};
/// The steps with a workload.
const STEPS: [&str; 2] = ["db", "web"];
/// The times of points are whole seconds, so this keeps two events apart.
const PAUSE: Duration = Duration::from_secs(2);

/// A part of the story.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Part {
    /// Both workloads get a recovery point.
    Keep,
    /// They are scrambled, and get another.
    Attack,
    /// A test of the newest points.
    TestNewest,
    /// A test of those from before the attack.
    TestEarlier,
    /// Their restore.
    Restore,
}

impl Part {
    /// In their order.
    pub const ALL: [Self; 5] = [
        Self::Keep,
        Self::Attack,
        Self::TestNewest,
        Self::TestEarlier,
        Self::Restore,
    ];
}

/// Something that must hold.
pub struct Check {
    /// Its rule in the simulation.
    pub rule: &'static str,
    /// What was expected.
    pub text: String,
    /// Whether it held.
    pub holds: bool,
}

/// Protects the shop on east, and creates its plan. A probe fails after so many seconds.
pub async fn protect(lab: &CombinedLab, probe_seconds: u32) -> Result<()> {
    futures::try_join!(protect_in_group(lab, vm()), protect_shop(lab))?;
    let user = lab.site_recovery_user()?;
    farshore_site_recovery_lab::points::allow(user.lab).await?;
    let keep = json!({ "recoveryPoints": {} });
    lab.testudo_user()?
        .change("DisasterInstance", SHOP, keep)
        .await?;
    let steps = json!([
        { "name": "db", "protectionGroup": { "namespace": user.namespace(), "name": GROUP } },
        { "name": "web", "dependsOn": ["db"], "disasterInstance": { "namespace": NAMESPACE, "name": SHOP } },
        {
            "name": "db-answers", "dependsOn": ["db"], "timeoutSeconds": probe_seconds,
            "probe": { "namespace": GROUP, "vm": vm().name, "port": 5432 },
        },
        {
            "name": "web-answers", "dependsOn": ["web"], "timeoutSeconds": probe_seconds,
            "probe": { "namespace": SHOP, "host": "web", "port": 80 },
        },
    ]);
    Planner::on(&lab.lab, "hub").plan(steps).await?;
    Ok(())
}

/// The story of a [protected](protect) shop.
pub struct Story<'a> {
    lab: &'a CombinedLab,
    print: &'a dyn Fn(&str),
    /// The last write to each disk before the first point.
    written: BTreeMap<String, u64>,
    /// The application's volumes at its last sync before the attack.
    files: BTreeMap<String, Contents>,
    /// When the attack began.
    attack: Timestamp,
    /// The disks in the last point before it.
    undamaged: Disks,
    /// The checks so far.
    pub checks: Vec<Check>,
}

impl<'a> Story<'a> {
    /// `print` gets a line for each thing that has happened.
    pub fn new(lab: &'a CombinedLab, print: &'a dyn Fn(&str)) -> Self {
        Self {
            lab,
            print,
            written: BTreeMap::new(),
            files: BTreeMap::new(),
            attack: Timestamp::UNIX_EPOCH,
            undamaged: Disks::new(),
            checks: Vec::new(),
        }
    }

    /// Plays the next part. It fails if the story cannot go on.
    pub async fn play(&mut self, part: Part) -> Result<()> {
        match part {
            Part::Keep => Box::pin(self.keep()).await,
            Part::Attack => Box::pin(self.attack()).await,
            Part::TestNewest => Box::pin(self.test(false)).await,
            Part::TestEarlier => Box::pin(self.test(true)).await,
            Part::Restore => Box::pin(self.restore()).await,
        }
    }

    fn check(&mut self, rule: &'static str, holds: bool, text: &str) {
        let text = text.into();
        self.checks.push(Check { rule, text, holds });
    }

    fn now(&self) -> Timestamp {
        meta::time(self.lab.lab.clock.now()).0
    }

    async fn points(&self, step: &str) -> Result<Vec<Point>> {
        let workload = match step {
            "db" => {
                self.lab
                    .site_recovery_user()?
                    .hub("ProtectionGroup")
                    .get(GROUP)
                    .await?
            }
            _ => {
                self.lab
                    .testudo_user()?
                    .hub("DisasterInstance")
                    .get(SHOP)
                    .await?
            }
        };
        let all = items(&workload["status"]["recoveryPoints"]).map(Point::deserialize);
        Ok(all.collect::<Result<Vec<_>, _>>()?)
    }

    /// Syncs the application, and waits until both workloads have a point that was begun at this time or later.
    async fn points_since(&self, since: Timestamp) -> Result<()> {
        self.lab
            .testudo_user()?
            .operate(SHOP, "synconce", json!({}))
            .await?;
        for step in STEPS {
            let name = eventually(&format!("a point of {step}"), || async {
                let all = self.points(step).await?;
                let newest = newest_before(&all, self.now()).filter(|it| it.time.0 >= since);
                Ok(newest.map(|it| it.name.clone()))
            })
            .await?;
            (self.print)(&format!("{step} has the point {name}"));
        }
        Ok(())
    }

    async fn keep(&mut self) -> Result<()> {
        let (vms, apps) = (self.lab.site_recovery_user()?, self.lab.testudo_user()?);
        sleep(PAUSE).await;
        let (ledger, key, since) = (vms.lab.guests.ledger(), vm().key(), self.now());
        for (disk, _) in vm().disks {
            let last = ledger.last_acknowledged(&key, &disk);
            self.written.insert(disk, last);
        }
        let groups = vms.hub("ProtectionGroup");
        let keep = json!({ "spec": { "recoveryPoints": { "schedule": "@every 1m", "retention": "24h" } } });
        // A webhook is away while its process restarts.
        eventually("the schedule", || async {
            Ok(Some(groups.patch(GROUP, keep.clone()).await?))
        })
        .await?;
        // The application rests, so that the files of its point are known. The VM keeps writing.
        apps.writing(false);
        self.files = apps.files("east", SHOP);
        self.points_since(since).await?;
        apps.writing(true);

        let points = self.points("db").await?;
        let first = points.first().context("the point is gone")?;
        let (disks, last_writes) = data::snapshots(self.lab, &first.name).await?;
        self.check(
            "one-moment",
            disks.len() == vm().disks.len() && ledger.skew(&key, &last_writes).is_none(),
            "The point has both disks of the VM from one moment, although the VM kept writing.",
        );
        Ok(())
    }

    async fn attack(&mut self) -> Result<()> {
        self.attack = self.now();
        sleep(PAUSE).await;
        data::scramble(self.lab).await?;
        (self.print)(&format!(
            "db01 and {SHOP} were scrambled after {}",
            words::moment(self.attack)
        ));
        sleep(PAUSE).await;
        self.points_since(self.now()).await?;
        let damage = data::damage(self.lab, "west").await?;
        let text = "The damage reached every disk and volume of the standby.";
        self.check("data", damage == [true; 4], text);

        let points = self.points("db").await?;
        let last = newest_before(&points, self.attack).context("the earlier point is gone")?;
        self.undamaged = data::snapshots(self.lab, &last.name).await?.0;
        Ok(())
    }

    async fn run(
        &self,
        name: &str,
        mode: Mode,
        before: Timestamp,
        end: Phase,
    ) -> Result<RecoveryRun> {
        let planner = Planner::on(&self.lab.lab, "hub");
        let spec =
            json!({ "planRef": { "name": "shop" }, "mode": mode, "before": meta::time(before) });
        let run = json!({ "metadata": { "name": name }, "spec": spec });
        eventually("the run", || async {
            Ok(Some(planner.runs.create(run.clone()).await?))
        })
        .await?;
        let run = planner.ends(name, end).await?;
        let message = run.status.as_ref().and_then(|s| s.message.as_deref());
        (self.print)(message.unwrap_or_default());
        Ok(run)
    }

    async fn test(&mut self, is_earlier: bool) -> Result<()> {
        let (run, probes, text) = match is_earlier {
            true => (
                self.run("earlier", Mode::Test, self.attack, Phase::Completed)
                    .await?,
                State::Completed,
                "The earlier points passed both probes, and only they are verified.",
            ),
            false => (
                self.run("newest", Mode::Test, self.now(), Phase::Failed)
                    .await?,
                State::Failed,
                "The newest points failed both probes, and are not verified.",
            ),
        };
        let chosen = run.status.as_ref().and_then(|s| s.points.as_ref());
        let mut holds = true;
        for step in STEPS {
            let tested = chosen
                .and_then(|all| all.get(step))
                .context("a step has no point")?;
            let points = self.points(step).await?;
            let verified = points.iter().filter(|it| it.verified_at.is_some());
            holds &= verified
                .map(|it| &it.name)
                .eq(is_earlier.then_some(&tested.name));
            holds &= task(&run, &format!("probe/{step}-answers"))?.state == probes;
        }
        self.check("verified", holds, text);
        Ok(())
    }

    /// The disks on west just before the VM runs there, and whether the application on east has stopped by then.
    async fn start_on_west(&self) -> Result<(Disks, bool)> {
        let guests = &self.lab.site_recovery_user()?.lab.guests;
        let mut before = Disks::new();
        loop {
            // The restore gives each claim another volume, and the claim is missing in between.
            let replicas = data::replicas(self.lab, "west").await.unwrap_or_default();
            let now = Disks::from_iter(
                replicas
                    .iter()
                    .map(|(name, disk)| (name.clone(), disk.copy())),
            );
            if guests.places(&vm().key()) == ["west"] {
                return Ok((before, !self.lab.testudo_user()?.apps("east").runs(SHOP)));
            }
            before = now;
            // Far less than a boot takes.
            sleep(Duration::from_millis(100)).await;
        }
    }

    async fn restore(&mut self) -> Result<()> {
        let (vms, apps) = (self.lab.site_recovery_user()?, self.lab.testudo_user()?);
        let run = async {
            self.run("restore", Mode::Restore, self.attack, Phase::Completed)
                .await?;
            ensure!(
                vms.lab.guests.places(&vm().key()) == ["west"] && apps.places(SHOP) == ["west"],
                "the restore has completed, but the shop does not run on west alone"
            );
            anyhow::Ok(())
        };
        let ((disks, had_stopped), ()) = futures::try_join!(self.start_on_west(), run)?;
        let text = "The scrambled application stopped before the restored database started.";
        self.check("order", had_stopped, text);

        let (ledger, key) = (vms.lab.guests.ledger(), vm().key());
        let has_writes = disks.iter().all(|(name, disk)| {
            (1..=self.written[name])
                .all(|n| ledger.holds(&key, name, n, |block| disk.read(block), disk.blocks()))
        });
        let writes: u64 = self.written.values().sum();
        let holds = writes > 0 && has_writes && data::are_equal(&disks, &self.undamaged);
        let text = format!(
            "The VM started on exactly its point, with all {writes} writes from before the first point."
        );
        self.check("data", holds, &text);
        let starts = apps.apps("west").starts().into_iter();
        let starts = starts.filter(|start| start.namespace == SHOP);
        let holds = self.files == BTreeMap::from_iter(starts.map(|it| (it.claim, it.found)));
        self.check(
            "data",
            holds,
            "The application started on exactly the files of its point.",
        );

        // East gets the restored disks in the background.
        vms.protected(&vm()).await?;
        vms.group_ready(GROUP).await?;
        let instances = apps.hub("DisasterInstance");
        eventually("the instance to be protected on east", || async {
            let it = instances.get(SHOP).await?;
            let is_protected = condition(&it, "Protected")["status"] == "True";
            ensure!(
                is_protected && it["status"]["primaryCluster"] == "west",
                "{}",
                it["status"]
            );
            Ok(Some(()))
        })
        .await?;
        let damage = [
            data::damage(self.lab, "west").await?,
            data::damage(self.lab, "east").await?,
        ];
        let text = "The shop is protected again, and only its undo points have any of the damage.";
        self.check("data", damage.concat() == [false; 8], text);
        Ok(())
    }
}
