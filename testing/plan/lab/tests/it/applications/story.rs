//! One input's way through one engine: protect, test, change, fail over, change again, fail back.

use anyhow::{Context, Result, bail, ensure};
use farshore_lab::lab::Lab;
use farshore_lab::objects::{name_of, namespace_of, text};
use farshore_lab::scenario::pass;
use farshore_lab::topology::{SITES, peer_of};
use serde_json::Value;

use super::cluster::{Cluster, Id};
use super::engines::{Engine, Verdict};
use super::input::Input;
use super::install::{Application, CRD, provide};
use super::judge::{Judge, Standby, is_named};
use super::{change, ignored};

/// Seconds between two looks at the hub.
const POLL: u64 = 5;
/// The most looks while it is being protected.
const MOST_POLLS: u64 = 1000;
/// Seconds in which Kubernetes deletes the volume of a deleted PVC.
const RECLAIM: u64 = 35;
/// Seconds in which Velero learns of a new CRD. Until then its backups lack that kind.
const DISCOVERY: u64 = 300;

/// What a run has seen, other than a fault.
#[derive(Default)]
pub struct Notes {
    /// What the administrator has installed on the standby.
    pub provided: Vec<String>,
    /// What the product still reported then.
    pub findings: Vec<String>,
    /// Whether it refused to protect the application, or to fail it over.
    pub is_refused: bool,
}

/// `lost` is deleted behind the product's back after the first failover.
pub async fn run<E: Engine>(input: &Input, lost: Option<&Value>, notes: &mut Notes) -> Result<()> {
    let engine = E::start().await.context("starting the lab")?;
    let lab = &*engine.lab().lab;
    let judge = Judge::new(lab).await?;
    let app = install(&engine, input, notes)
        .await
        .context("installing it")?;
    let mut story = Story {
        engine: &engine,
        lab,
        judge,
        app,
        notes,
        granted: Vec::new(),
    };
    let mut standby = Standby::watch(lab, "west", &story.app);
    story.protect().await.context("protecting it")?;
    if story.verdict().await?.is_protected {
        story.test().await.context("testing it")?;
    }
    for (round, to, step) in [(1, "west", "failing over"), (2, "east", "failing back")] {
        if story.notes.is_refused {
            break;
        }
        let named = story.change(peer_of(to), round).await;
        let named = named.with_context(|| format!("changing it before {step}"))?;
        standby.end()?;
        story.fail_over(to, &named, lost).await.context(step)?;
        let idle = if story.notes.is_refused {
            to
        } else {
            peer_of(to)
        };
        standby = Standby::watch(lab, idle, &story.app);
    }
    pass(POLL).await;
    standby.end()?;
    engine.lab().check_invariants()
}

async fn install(engine: &impl Engine, input: &Input, notes: &mut Notes) -> Result<Application> {
    let lab = &engine.lab().lab;
    let mut app = Application::prepare(lab, input).await?;
    // The manual asks for these before anything is protected.
    for class in app
        .platform
        .extract_if(.., |it| it["kind"] == "StorageClass")
    {
        for site in SITES {
            lab.apply(site, &engine.storage_class(site, &class)).await?;
        }
        notes.provided.push(Id::of(&class).to_string());
    }
    app.install(lab).await?;
    app.runs(lab, "east", &[]).await?;
    change::add(lab, "east", &app, 0).await?;
    engine.write(&app, "east");
    Ok(app)
}

struct Story<'a, E> {
    engine: &'a E,
    lab: &'a Lab,
    judge: Judge<'a>,
    app: Application,
    notes: &'a mut Notes,
    /// The permissions that the product has asked for on a standby. They are no part of the application.
    granted: Vec<Id>,
}

impl<E: Engine> Story<'_, E> {
    /// Protects the application while the standby is bare. The administrator then installs what the product names.
    async fn protect(&mut self) -> Result<()> {
        self.engine.protect(&self.app).await?;
        let mut rounds = 0..MOST_POLLS;
        let (mut needed, mut others): (Vec<_>, Vec<_>) =
            (self.app.platform.iter().cloned()).partition(|it| is_needed(&self.app, it));
        let mut waited = 0;
        while !needed.is_empty() {
            pass(POLL).await;
            let said = self.engine.verdict(&self.app).await?.findings.join(" ");
            // A VM's surroundings are compared once its disks are in sync.
            if !said.contains("(InitialSync)") {
                waited += POLL;
            }
            let west = Cluster::connect(self.lab, "west").await?;
            let (mut named, mut open) = (Vec::new(), Vec::new());
            for object in needed {
                let mut instances = self.app.platform.iter().filter(|it| defines(&object, it));
                if is_named(&said, &object) || instances.any(|it| is_named(&said, it)) {
                    named.push(object);
                } else if west.get(&object).await?.is_null() {
                    open.push(object);
                } else {
                    others.push(object);
                }
            }
            needed = open;
            if !named.is_empty() {
                self.provide(&named).await?;
                self.engine.sync(&self.app).await?;
                waited = 0;
            } else if waited > E::NOTICE || rounds.next().is_none() {
                let names = Vec::from_iter(needed.iter().map(|it| Id::of(it).to_string()));
                bail!(
                    "west lacks {}, which is not named. The hub reports: {said}",
                    names.join(", ")
                );
            }
        }
        self.provide(&others).await?;
        if self.app.platform.iter().any(|it| it["kind"] == CRD) {
            pass(DISCOVERY).await;
        }
        Ok(())
    }

    async fn provide(&mut self, objects: &[Value]) -> Result<()> {
        let names = objects.iter().map(|it| Id::of(it).to_string());
        self.notes.provided.extend(names);
        provide(self.lab, "west", objects).await
    }

    /// The hub's report once it has no finding, or once it has had the time to drop them.
    async fn verdict(&mut self) -> Result<Verdict> {
        let mut verdict = self.engine.verdict(&self.app).await?;
        for _ in 0..2 * E::NOTICE / POLL {
            if verdict.is_protected && verdict.findings.is_empty() {
                return Ok(verdict);
            }
            pass(POLL).await;
            verdict = self.engine.verdict(&self.app).await?;
        }
        ensure!(
            !verdict.findings.is_empty(),
            "it is not protected, and the hub reports no cause"
        );
        self.notes.is_refused |= !verdict.is_protected;
        for finding in &verdict.findings {
            if !self.notes.findings.contains(finding) {
                self.notes.findings.push(finding.clone());
            }
        }
        Ok(verdict)
    }

    async fn test(&self) -> Result<()> {
        let test = self.judge.begin_test().await?;
        let namespaces = self.engine.begin_test(&self.app).await?;
        if namespaces.is_empty() {
            return Ok(());
        }
        self.app.runs(self.lab, "west", &namespaces).await?;
        self.engine.end_test(&self.app).await?;
        pass(RECLAIM).await;
        let faults = Vec::from_iter(test.faults(&namespaces).await?).join("; ");
        ensure!(faults.is_empty(), "outside the test's namespace: {faults}");
        Ok(())
    }

    /// Returns what the product reports afterwards.
    async fn change(&mut self, site: &'static str, round: u32) -> Result<String> {
        change::change(self.lab, site, &mut self.app, round).await?;
        self.app.runs(self.lab, site, &[]).await?;
        self.engine.sync(&self.app).await?;
        pass(E::NOTICE).await;
        let granted = self.engine.grant(&self.app).await?;
        let names = granted.iter().map(Id::to_string);
        self.notes.provided.extend(names);
        self.granted.extend(granted);
        // A sync reports what it has found, and the next one that it is gone.
        self.engine.sync(&self.app).await?;
        if !self.engine.verdict(&self.app).await?.findings.is_empty() {
            self.engine.sync(&self.app).await?;
        }
        pass(E::NOTICE).await;
        let granted = self.engine.grant(&self.app).await?;
        if !granted.is_empty() {
            self.notes
                .provided
                .extend(granted.iter().map(Id::to_string));
            self.granted.extend(granted);
            self.engine.sync(&self.app).await?;
        }
        self.engine.write(&self.app, site);
        Ok(self.verdict().await?.findings.join(" "))
    }

    async fn fail_over(
        &mut self,
        to: &'static str,
        named: &str,
        lost: Option<&Value>,
    ) -> Result<()> {
        let (app, from) = (&self.app, peer_of(to));
        let before = self.judge.objects(from, app).await?;
        let data = self.engine.data(app, from).await?;
        if let Err(refusal) = self.engine.fail_over(app, &before, to).await {
            if named.is_empty() {
                return Err(refusal);
            }
            self.notes.is_refused = true;
            return app.runs(self.lab, from, &[]).await.context(refusal);
        }
        app.runs(self.lab, to, &[]).await?;
        if let Some(object) = lost {
            Cluster::connect(self.lab, to).await?.delete(object).await?;
        }
        let after = self.judge.objects(to, app).await?;
        let mut faults = Vec::new();
        for difference in self.judge.compare(app, &before, &after) {
            let object = before.get(&difference.id).or(after.get(&difference.id));
            if !object.is_some_and(|it| is_named(named, it))
                && !self.granted.contains(&difference.id)
            {
                faults.push(format!("{} {}", difference.id, difference.how));
            }
        }
        let arrived = self.engine.data(app, to).await?;
        for (volume, _) in data
            .iter()
            .filter(|(key, it)| arrived.get(*key) != Some(it))
        {
            let found = arrived.get(volume).map_or("nothing", String::as_str);
            faults.push(format!("volume {volume} has other data: {found}"));
        }
        ensure!(
            faults.is_empty(),
            "not named beforehand: {}",
            faults.join("; ")
        );
        self.engine.protect_again(app).await
    }
}

/// Whether the product must name an administrator's object that the standby lacks. It need not name a CRD that has no
/// object, a network that nothing uses, how the nodes provide a network, or what stands in other namespaces.
fn is_needed(app: &Application, object: &Value) -> bool {
    let (home, name) = (namespace_of(object), name_of(object));
    match text(&object["kind"]) {
        CRD => (app.manifests.iter().chain(&app.platform))
            .any(|it| defines(object, it) && is_needed(app, it)),
        "Namespace" | "ClusterUserDefinedNetwork" | "NodeNetworkConfigurationPolicy" => false,
        _ if ignored::has_object(object, &app.manifests) => false,
        "NetworkAttachmentDefinition" => app.manifests.iter().any(|it| {
            let content = it.to_string();
            content.contains(&format!("{home}/{name}"))
                || (namespace_of(it) == home && content.contains(name))
        }),
        _ => home.is_empty() || app.namespaces.iter().any(|it| it == home),
    }
}

fn defines(definition: &Value, object: &Value) -> bool {
    let spec = &definition["spec"];
    spec["names"]["kind"] == object["kind"] && spec["group"] == Id::of(object).group.as_str()
}
