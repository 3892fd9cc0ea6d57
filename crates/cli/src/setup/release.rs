//! Installs or upgrades one chart on one cluster. [`Change::plan`] only reads; [`Change::apply`] can be repeated after an
//! interruption.

use std::time::Duration;

use farshore_chart::record::{Record, Status};
use farshore_chart::{Chart, Release, merged};
use farshore_common::object::{items, name, namespace};
use farshore_common::words;
use serde_json::Value;

use super::history::{self, History};
use super::objects::{Object, Objects};
use super::schema;
use super::values::{self, Setting};
use crate::cluster::host;
use crate::exit::Exit;
use crate::install::component::{Component, Package};
use crate::install::rollout::{Rollout, condition, obstacle};
use crate::install::site::Site;
use crate::install::webhook;
use crate::wait::{self, Progress, line};
use crate::{install, rest};

/// A chart that is wanted on a cluster.
pub struct Target<'a> {
    pub site: &'a Site,
    pub component: Component,
    pub package: Package,
    pub chart: Chart,
}

/// What the command line says of all releases.
pub struct Options<'a> {
    pub settings: &'a [Setting],
    pub namespace: Option<&'a str>,
    pub reset_values: bool,
}

/// The writes that bring a release up to date.
pub struct Change<'a> {
    pub target: &'a Target<'a>,
    pub release: Release,
    /// With the chart's defaults.
    pub values: Value,
    manifests: Vec<Value>,
    /// CRDs and objects that are missing or differ.
    crds: Vec<Object>,
    writes: Vec<Object>,
    deletions: Vec<Object>,
    history: History,
    /// `None` if the deployed revision is the wanted one.
    record: Option<Record>,
}

impl Target<'_> {
    fn refused(&self, why: impl std::fmt::Display) -> anyhow::Error {
        let (chart, cluster) = (self.package.chart, &self.site.cluster.name);
        Exit::Refused.because(format!(
            "nothing was changed: cannot install {chart} on {cluster}: {why}"
        ))
    }
}

impl<'a> Change<'a> {
    /// `implied` are values that other releases of the command require of this one.
    pub async fn plan(
        target: &'a Target<'a>,
        options: &Options<'_>,
        implied: &Value,
    ) -> anyhow::Result<Self> {
        let (chart, client) = (&target.chart, &target.site.cluster.client);
        let deployments = format!("/apis/apps/v1/deployments?{}", target.package.query());
        let deployments = rest::list(client, &deployments).await?;
        let release = history::release(&target.package, &deployments, options.namespace);
        let release = release.map_err(|why| target.refused(why))?;
        let secrets = format!(
            "{}/{}/secrets?labelSelector=owner%3Dhelm,name%3D{}",
            rest::NAMESPACES,
            release.namespace,
            release.name
        );
        let secrets = rest::list(client, &secrets).await?;
        let history = History::new(secrets.iter().map(Record::read).collect::<Result<_, _>>()?);
        if let Some(why) = history.refusal(chart, &release) {
            return Err(target.refused(why));
        }

        let earlier = history.current().filter(|_| !options.reset_values);
        let own = earlier.map_or(&Value::Null, Record::values);
        let own = values::of_release(own, options.settings, target.component, &chart.values);
        let own = merged(&own, implied);
        // The charts' default is a name on Docker Hub that is not ours.
        if earlier.is_none() && own["image"]["registry"].as_str().is_none_or(str::is_empty) {
            return Err(Exit::Usage.because(format!(
                "{} needs the registry that holds its images. Add --registry",
                chart.name
            )));
        }
        let all = merged(&chart.values, &own);
        if let Some(why) = chart
            .values_schema()
            .and_then(|it| schema::violation(&it, &all, ""))
        {
            return Err(Exit::Usage.because(format!(
                "{}: {why}. See docs/reference/helm-values.md",
                chart.name
            )));
        }
        let manifests = chart.render(&release, &own);
        let manifests = manifests.map_err(|error| Exit::Usage.because(error.to_string()))?;
        let now = host::clock().now().to_string();
        let record = Record::first(chart, &release, &own, &manifests, &now);
        let record = match history.last() {
            Some(last) if last.is_deployed() && last.installs_the_same_as(&record) => None,
            Some(last) => Some(record.after(last)),
            None => Some(record),
        };
        let mut change = Self {
            target,
            release,
            values: all,
            manifests,
            crds: Vec::new(),
            writes: Vec::new(),
            deletions: Vec::new(),
            history,
            record,
        };
        change.compare().await?;
        Ok(change)
    }

    async fn compare(&mut self) -> anyhow::Result<()> {
        let (target, home) = (self.target, &self.release.namespace);
        let client = &target.site.cluster.client;
        let objects = Objects::new(client);
        // The zone controller applies its CRDs itself, and would revert those of another version.
        if target.component != Component::SiteRecovery {
            for crd in items(&(target.package.crds)()) {
                let crd = objects.read(crd, home).await?;
                if crd.differs(client).await? {
                    self.crds.push(crd);
                }
            }
        }
        let is_own = |live: &Value| history::owner(live).as_ref() == Some(&self.release);
        let mut seen = Vec::new();
        for manifest in &self.manifests {
            let object = objects.read(manifest, home).await?;
            if object.path.is_none() {
                return Err(target.refused(format!(
                    "the cluster does not serve the kind of {}. Install its CRD, or turn off the value that adds it",
                    object.title()
                )));
            }
            if object.live.as_ref().is_some_and(|live| !is_own(live)) {
                return Err(target.refused(format!(
                    "{} exists, and is not part of release {home}/{}. Uninstall what it belongs to",
                    object.title(),
                    self.release.name
                )));
            }
            seen.extend(
                object
                    .live
                    .iter()
                    .map(|live| live["metadata"]["uid"].clone()),
            );
            // A dry run does not show the fields that a new revision removes from such an object.
            let is_converted = self.record.is_some() && object.is_client_side();
            if is_converted || object.differs(client).await? {
                self.writes.push(object);
            }
        }
        for earlier in self
            .history
            .in_effect()
            .iter()
            .filter(|_| self.record.is_some())
        {
            for manifest in earlier
                .manifests()?
                .iter()
                .rev()
                .filter(|it| it.is_object())
            {
                let object = objects.read(manifest, home).await?;
                let live = object.live.as_ref().filter(|live| is_own(live));
                let uid = live.map(|live| live["metadata"]["uid"].clone());
                if let Some(uid) = uid.filter(|uid| !seen.contains(uid)) {
                    seen.push(uid);
                    self.deletions.push(object);
                }
            }
        }
        Ok(())
    }

    fn title(&self) -> String {
        let Release { name, namespace } = &self.release;
        format!(
            "release {namespace}/{name} on {}",
            self.target.site.cluster.name
        )
    }

    pub fn is_new(&self) -> bool {
        self.history.current().is_none()
    }

    /// One line, such as `release disaster-system/testudo on the hub installed (…)`.
    pub fn outcome(&self) -> String {
        let has_writes = !(self.crds.is_empty() && self.writes.is_empty());
        let verb = match &self.record {
            Some(_) if self.is_new() => "installed",
            Some(_) => "upgraded",
            None if has_writes => "repaired",
            None => "unchanged",
        };
        let revision = self.record.as_ref().or(self.history.last());
        let Chart { name, version, .. } = &self.target.chart;
        let revision = revision.map_or(0, Record::revision);
        format!(
            "{} {verb} ({name} {version}, revision {revision})",
            self.title()
        )
    }

    /// A line for each write.
    pub fn details(&self) -> Vec<String> {
        let writes = self.crds.iter().chain(&self.writes).map(|object| {
            let verb = if object.live.is_some() {
                "update"
            } else {
                "create"
            };
            format!("{verb} {}", object.title())
        });
        let deletions = self
            .deletions
            .iter()
            .map(|it| format!("delete {}", it.title()));
        writes.chain(deletions).collect()
    }

    /// The record comes last: until it is written, the earlier one still names what must be deleted.
    pub async fn apply(&self, timeout: Duration) -> anyhow::Result<()> {
        let cluster = &self.target.site.cluster;
        let client = &cluster.client;
        for crd in &self.crds {
            crd.apply(client).await?;
        }
        if !self.crds.is_empty() {
            self.until(timeout, "CRDs", async || self.unserved().await)
                .await?;
        }
        if self.record.is_some() {
            install::namespace(cluster, &self.release.namespace).await?;
        }
        for object in &self.writes {
            object.apply(client).await?;
        }
        for object in &self.deletions {
            object.delete(client).await?;
        }
        if let Some(secret) = self.record.as_ref().map(Record::secret) {
            // Not applied: of two installations at once, one must fail.
            rest::create(client, &rest::collection_of(&secret), &secret).await?;
        }
        let newest = self
            .record
            .as_ref()
            .or(self.history.last())
            .map(Record::revision);
        for old in self
            .history
            .deployed()
            .filter(|it| Some(it.revision()) != newest)
        {
            let secret = old.clone().with(Status::Superseded).secret();
            rest::patch(client, &rest::path_of(&secret), &secret).await?;
        }
        Ok(())
    }

    /// Waits until its pods are ready, its CRDs are served and its webhook can be called.
    pub async fn await_ready(&self, timeout: Duration) -> anyhow::Result<()> {
        self.until(timeout, "Starting", async || self.unready().await)
            .await
    }

    async fn until(
        &self,
        timeout: Duration,
        state: &str,
        waits: impl AsyncFn() -> kube::Result<Option<String>>,
    ) -> anyhow::Result<()> {
        let site = self.target.site;
        let look = site
            .place
            .run(&format!("-n {} describe pods", self.release.namespace));
        let next = format!(
            "What was applied is kept. Fix the cause if there is one, and repeat this command. {look}"
        );
        wait::until(&site.cluster, timeout, &next, async || {
            let waits = waits().await?;
            Ok(Progress {
                end: waits.is_none().then_some(()),
                lines: Vec::from_iter(waits.map(|why| line(&self.title(), state, Some(why)))),
            })
        })
        .await
    }

    async fn unserved(&self) -> kube::Result<Option<String>> {
        let mut missing = Vec::new();
        for crd in items(&(self.target.package.crds)()) {
            let live = rest::get_opt(&self.target.site.cluster.client, &rest::path_of(crd)).await?;
            if condition(&live.unwrap_or_default(), "Established")["status"] != "True" {
                missing.push(name(crd).to_owned());
            }
        }
        Ok((!missing.is_empty()).then(|| format!("not served yet: {}", words::list(&missing))))
    }

    async fn unready(&self) -> kube::Result<Option<String>> {
        let client = &self.target.site.cluster.client;
        for manifest in self
            .manifests
            .iter()
            .filter(|it| it["kind"] == "Deployment")
        {
            let live = rest::get(client, &rest::path_of(manifest)).await?;
            let rollout = Rollout::of(&live);
            if !rollout.is_complete() {
                let pods = format!("{}/{}/pods", rest::NAMESPACES, namespace(&live));
                let why = obstacle(&live, &rest::list(client, &pods).await?);
                return Ok(Some(why.unwrap_or_else(|| rollout.to_string())));
            }
        }
        match self.target.component {
            // Its pod is ready before the API server trusts its certificate.
            Component::Plans => match self.unserved().await? {
                None => webhook::failure(client, Component::Plans, &self.release.namespace).await,
                waits => Ok(waits),
            },
            _ => self.unserved().await,
        }
    }
}
