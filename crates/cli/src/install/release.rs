//! Installs or upgrades one chart on one cluster. [`Change::plan`] only reads; [`Change::apply`] can be repeated after an
//! interruption.

use std::time::Duration;

use farshore_chart::record::Record;
use farshore_chart::{Chart, MONITORING_API, Release, api_versions, merged};
use farshore_common::object::{items, label, name, namespace, text};
use farshore_common::{migrate, words};
use serde_json::{Value, json};

use super::component::{Component, Package, VERSION, VERSION_LABEL};
use super::history::{History, downgrade};
use super::migrate::misnamed_refusal;
use super::objects::{self, Object, Objects};
use super::owner::{self, Installed};
use super::rollout::{Rollout, condition, obstacle};
use super::site::Site;
use super::{schema, webhook};
use crate::cluster::host;
use crate::exit::Exit;
use crate::rest;
use crate::wait::{self, Progress, line};

/// A chart that is wanted on a cluster.
pub struct Target {
    pub site: Site,
    pub component: Component,
    pub package: Package,
    pub chart: Chart,
    /// The release to create if the cluster has none of this chart.
    pub new: Release,
    /// Refuse a release in another namespace than that of `new`.
    pub keep_namespace: bool,
    pub reset_values: bool,
    /// Take over objects that belong to no release, such as what is left of plain manifests.
    pub adopt: bool,
}

/// The writes that bring a release up to date.
pub struct Change {
    pub target: Target,
    pub release: Release,
    /// With the chart's defaults.
    pub values: Value,
    /// The HelmRelease with which Flux manages it.
    pub flux: Option<String>,
    pub manifests: Vec<Value>,
    /// The plurals of the installed CRDs whose objects have yet to get the current format.
    pub unmigrated: Vec<String>,
    /// CRDs and objects that are missing or differ.
    crds: Vec<Object>,
    writes: Vec<Object>,
    deletions: Vec<Object>,
    history: History,
    /// `None` if the deployed revision is the wanted one.
    record: Option<Record>,
}

/// A release that exists or whose name is free, and its history. The last is the release of another chart that this chart's
/// objects name, as [`super::migrate`] explains.
type Found = (Release, History, Option<Release>);

impl Target {
    /// With the usual release, and the earlier values.
    pub fn usual(site: Site, component: Component, package: Package) -> anyhow::Result<Self> {
        Ok(Self {
            site,
            component,
            package,
            chart: Chart::embedded(package.chart)?,
            new: Release::new(package.namespace, package.release),
            keep_namespace: false,
            reset_values: false,
            adopt: false,
        })
    }

    fn refused(&self, why: impl std::fmt::Display) -> anyhow::Error {
        let (chart, cluster) = (self.package.chart, &self.site.cluster.name);
        Exit::Refused.because(format!(
            "nothing was changed: cannot install {chart} on {cluster}: {why}"
        ))
    }

    async fn find(&self, installed: &Installed) -> anyhow::Result<Found> {
        let client = &self.site.cluster.client;
        let marked = installed.release(&self.new.namespace, self.keep_namespace);
        let mut misnamed = None;
        if let Some(release) = marked.map_err(|why| self.refused(why))? {
            let history = History::read(client, &release).await?;
            if history.chart().is_none_or(|it| it == self.chart.name) {
                return Ok((release, history, misnamed));
            }
            if let Some(deployment) = installed.deployment(&release) {
                let why = misnamed_refusal(&release, deployment, &self.site.place);
                return Err(self.refused(why));
            }
            misnamed = Some(release);
        }
        let home = &misnamed.as_ref().unwrap_or(&self.new).namespace;
        let mut candidates = Vec::new();
        for name in [&self.new.name, self.package.release, self.package.chart] {
            let release = Release::new(home, name);
            let history = History::read(client, &release).await?;
            candidates.push((release, history));
        }
        // All objects of a release may have been deleted, and its record still has its values.
        candidates.sort_by_key(|(_, history)| history.chart().is_none());
        let usable = candidates
            .into_iter()
            .find(|(release, history)| match history.chart() {
                Some(chart) => chart == self.chart.name,
                None => !installed.is_taken(release),
            });
        let (release, history) = usable.ok_or_else(|| {
            self.refused(format!(
                "release {home}/{} is of another chart. Choose another --namespace",
                self.new.name
            ))
        })?;
        Ok((release, history, misnamed))
    }

    /// The refusal of a change to an operator whose values are unknown.
    fn without_record(&self, release: &Release, flux: Option<&str>) -> anyhow::Error {
        let way = flux.map_or("Upgrade it the way it was installed".into(), |it| {
            format!("Flux manages it: edit the HelmRelease {it}")
        });
        self.refused(format!(
            "release {release} has objects, but no current Helm record in its namespace, so its values are unknown and would be lost. {way}. To replace all of its values, give each again and add --reset-values"
        ))
    }

    /// The manifests, if Helm would accept these values too. `all` has the chart's defaults.
    fn render(&self, release: &Release, own: &Value, all: &Value) -> anyhow::Result<Vec<Value>> {
        let chart = &self.chart;
        let schema = chart.values_schema().unwrap_or_default();
        if let Some(why) = schema::violation(&schema, all, "") {
            return Err(Exit::Usage.because(format!(
                "{}: {why}. See docs/reference/helm-values.md",
                chart.name
            )));
        }
        let manifests = chart.render(release, own);
        // Further lines quote the manifest, which may have a secret.
        manifests.map_err(|error| {
            Exit::Usage.because(error.to_string().lines().next().unwrap_or_default())
        })
    }
}

/// The HelmRelease that Flux has labelled an object with.
pub(super) fn helm_release(object: &Value) -> Option<String> {
    let name = label(object, "helm.toolkit.fluxcd.io/name");
    let namespace = label(object, "helm.toolkit.fluxcd.io/namespace");
    (!name.is_empty()).then(|| format!("{namespace}/{name}"))
}

impl Change {
    /// `values` makes the release's values from its earlier ones.
    pub async fn plan(
        mut target: Target,
        values: impl FnOnce(Value) -> Value,
    ) -> anyhow::Result<Self> {
        let served = rest::found(rest::get(&target.site.cluster.client, MONITORING_API).await)?;
        target.chart.api_versions = api_versions(&served.unwrap_or_default());
        let mut installed = Installed::read(&target.site.cluster.client, target.package).await?;
        if target.adopt {
            installed.ignore_deployments_outside(&target.new.namespace);
        }
        let (release, history, misnamed) = target.find(&installed).await?;
        let chart = &target.chart;
        let newer = installed
            .versions()
            .find_map(|it| downgrade(it, chart, &release));
        if let Some(why) = history.refusal(chart, &release).or(newer) {
            return Err(target.refused(why));
        }
        let deployment = installed.deployment(&release);
        let flux = deployment.and_then(helm_release);
        // A record that Flux did not write is from before Flux took the release over.
        let current = history.current().filter(|record| {
            let is_of_flux = |all: Vec<Value>| all.iter().any(|it| helm_release(it) == flux);
            flux.is_none() || record.manifests().is_ok_and(is_of_flux)
        });
        let lacks_record = current.is_none() && !target.reset_values;
        let are_values_unknown = lacks_record && deployment.is_some();

        let earlier = current.filter(|_| !target.reset_values);
        let own = earlier.map(Record::values).filter(|it| it.is_object());
        let own = values(own.cloned().unwrap_or_else(|| json!({})));
        let all = merged(&chart.values, &own);
        let registry = &all["image"]["registry"];
        if registry.is_null() || registry == "" {
            return Err(match are_values_unknown {
                true => target.without_record(&release, flux.as_deref()),
                false => Exit::Usage.because(format!(
                    "{} needs the registry that holds its images, and the value image.registry is empty. Add --registry",
                    chart.name
                )),
            });
        }
        let manifests = target.render(&release, &own, &all)?;
        let now = host::clock().now().to_string();
        let record = Record::first(chart, &release, &own, &manifests, &now);
        if !record.fits() {
            return Err(Exit::Usage.because(format!(
                "{}: the values are too large. Helm's record of a release holds at most 1 MiB",
                chart.name
            )));
        }
        let record = match history.last() {
            // A record would claim to know the values.
            _ if are_values_unknown => None,
            Some(last) if last.is_deployed() && last.installs_the_same_as(&record) => None,
            Some(last) => Some(record.after(last)),
            None => Some(record),
        };
        let mut change = Self {
            target,
            release,
            values: all,
            flux,
            manifests,
            unmigrated: Vec::new(),
            crds: Vec::new(),
            writes: Vec::new(),
            deletions: Vec::new(),
            history,
            record,
        };
        change.compare(misnamed.as_ref()).await?;
        let (target, release) = (&change.target, &change.release);
        // Without a Deployment, objects that stay as they are can be those of an interrupted installation.
        let overwrites =
            !target.adopt && misnamed.is_none() && change.writes.iter().any(|it| it.live.is_some());
        if are_values_unknown && change.has_writes() {
            return Err(target.without_record(release, change.flux.as_deref()));
        }
        if lacks_record && overwrites {
            return Err(target.refused(format!(
                "release {release} has objects, but neither a Deployment nor a Helm record, as after an installation that did not finish. Repeat this command with all values and --reset-values"
            )));
        }
        Ok(change)
    }

    async fn compare(&mut self, misnamed: Option<&Release>) -> anyhow::Result<()> {
        let (target, home) = (&self.target, &self.release.namespace);
        let client = &target.site.cluster.client;
        let mut objects = Objects::new(client);
        for crd in items(&(target.package.crds)()) {
            let crd = objects.read(crd, home).await?;
            if let Some(live) = &crd.live {
                migrate::check_crd(live).map_err(|why| target.refused(why))?;
                if migrate::format_of_crd(live) < migrate::FORMAT {
                    self.unmigrated
                        .push(text(&live["spec"]["names"]["plural"]).into());
                }
            }
            // The zone controller decides which of its CRDs the hub needs, and would revert those of another version.
            if target.component != Component::SiteRecovery
                && (crd.live.is_none() || crd.dry_run(client).await?)
            {
                self.crds.push(crd);
            }
        }
        let is_own = |live: &Value| owner::of(live).as_ref() == Some(&self.release);
        let may_write = |live: &Value| match owner::of(live) {
            Some(other) if Some(&other) == misnamed => target.package.has(live),
            Some(_) => is_own(live),
            None => target.adopt,
        };
        let mut seen = Vec::new();
        for manifest in &self.manifests {
            let object = objects.read(manifest, home).await?;
            if object.path.is_none() {
                return Err(target.refused(format!(
                    "the cluster does not serve the kind of {}. Install its CRD, or turn off the value that adds it",
                    object.title()
                )));
            }
            if object.live.as_ref().is_some_and(|live| !may_write(live)) {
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
            // The namespace of a new object may not exist yet.
            if rest::found(object.dry_run(client).await)? != Some(false) || is_converted {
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
        let cluster = &self.target.site.cluster.name;
        format!("release {} on {cluster}", self.release)
    }

    pub fn is_new(&self) -> bool {
        self.history.current().is_none() && self.record.is_some()
    }

    /// Whether it replaces an operator of another version.
    pub fn changes_version(&self) -> bool {
        let live = self.writes.iter().filter_map(|it| it.live.as_ref());
        let mut deployments = live.filter(|it| it["kind"] == "Deployment");
        deployments.any(|it| label(it, VERSION_LABEL) != VERSION)
    }

    fn has_writes(&self) -> bool {
        !(self.crds.is_empty() && self.writes.is_empty())
    }

    fn result(&self) -> &'static str {
        match &self.record {
            Some(_) if self.is_new() => "installed",
            Some(_) => "upgraded",
            None if self.has_writes() => "repaired",
            None => "unchanged",
        }
    }

    /// The revision that is deployed afterwards.
    fn revision(&self) -> Option<u64> {
        Some(self.record.as_ref().or(self.history.last())?.revision())
    }

    /// One line, such as `release disaster-system/testudo on the hub installed (…)`.
    pub fn outcome(&self) -> String {
        let (Chart { name, version, .. }, verb) = (&self.target.chart, self.result());
        let revision = self.revision().map(|it| format!("revision {it}"));
        let revision = revision.as_deref().unwrap_or("no Helm record");
        format!("{} {verb} ({name} {version}, {revision})", self.title())
    }

    /// Each write: its verb and its object.
    pub fn details(&self) -> impl Iterator<Item = (&'static str, &Object)> {
        let writes = self.crds.iter().chain(&self.writes);
        let writes = writes.map(|it| (it.live.as_ref().map_or("create", |_| "update"), it));
        writes.chain(self.deletions.iter().map(|it| ("delete", it)))
    }

    /// The outcome and the writes, for scripts. It has no values, which may be secret.
    pub fn json(&self) -> Value {
        let changes = self.details().map(|(verb, Object { manifest, .. })| {
            json!({ "action": verb, "kind": manifest["kind"], "namespace": namespace(manifest), "name": name(manifest) })
        });
        json!({
            "cluster": self.target.site.place.name, "namespace": self.release.namespace, "name": self.release.name,
            "chart": self.target.chart.name, "version": self.target.chart.version, "revision": self.revision(),
            "result": self.result(), "changes": Value::from_iter(changes),
        })
    }

    /// The record follows the objects: until it is written, the earlier one still names what must be deleted. Only a new
    /// Deployment comes after it, because a chart counts as installed once its Deployment exists.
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
            objects::namespace(cluster, &self.release.namespace).await?;
        }
        let is_last = |it: &&Object| it.live.is_none() && it.manifest["kind"] == "Deployment";
        let (last, first): (Vec<_>, Vec<_>) = self.writes.iter().partition(is_last);
        // Else the record would keep a value that the server refuses, and a webhook might be left without its pod.
        for object in &last {
            object.dry_run(client).await?;
        }
        for object in first {
            object.apply(client).await?;
        }
        for object in &self.deletions {
            object.delete(client).await?;
        }
        let driver = self.history.driver();
        if let Some(stored) = self.record.as_ref().map(|it| it.stored_by(driver)) {
            // Not applied: of two installations at once, one must fail.
            rest::create_manifest(client, &stored).await?;
        }
        for old in self
            .history
            .deployed()
            .filter(|it| Some(it.revision()) != self.revision())
        {
            let stored = old.clone().superseded().stored_by(driver);
            rest::patch(client, &rest::path_of(&stored), &stored).await?;
        }
        for object in last {
            object.apply(client).await?;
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
        let site = &self.target.site;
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
