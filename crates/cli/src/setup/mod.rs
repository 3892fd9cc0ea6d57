//! `kubectl dr install`: installs or upgrades the embedded charts as Helm releases. Everything is read and checked on all
//! clusters before the first write. Only an upgrade proceeds without a site.

pub(crate) mod access;
mod internal_registry;
mod notices;
mod ramen;
pub mod renew;
mod revocation;
mod site_registry;
mod stand_in;
mod testudo;
pub mod uninstall;
mod unreachable;
mod values;
mod zone;
mod zone_flags;

use std::time::Duration;

use farshore_chart::{Chart, Release};
use serde_json::{Value, json};

use self::access::{Grant, PLANS_NAMESPACE};
use self::site_registry::Registries;
use self::unreachable::Unreachable;
use self::values::Setting;
use self::zone::{Wanted, Zone};
use self::zone_flags::ZoneFlags;
use crate::cluster::{Access, name};
use crate::exit::Exit;
use crate::install::component::{Component, Package, RAMEN_SITE};
use crate::install::release::{Change, Target};
use crate::install::site::{self, Site, SiteFlag};
use crate::output::Format;
use crate::{check, output, time};

/// Install or upgrade engines, recovery plans and the console, as Helm releases
#[derive(clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct Args {
    /// What to install
    #[arg(required = true, value_enum, value_name = "COMPONENT")]
    components: Vec<Component>,
    /// Registry that holds the images; an upgrade keeps the earlier one
    #[arg(long, value_name = "HOST/PATH")]
    registry: Option<String>,
    /// A workload cluster, with an administrator's context [default: NAME]; give it twice, the primary first
    #[arg(long, value_name = "NAME[=CONTEXT]", value_parser = site::parse)]
    site: Vec<SiteFlag>,
    /// Site Recovery and Ramen: the registry of a site that does not pull from --registry; can be repeated
    #[arg(long, value_name = "SITE=HOST/PATH", requires = "site")]
    site_registry: Vec<String>,
    /// Site Recovery: create this zone from the two sites, with their permissions and credentials
    #[arg(long, value_name = "NAME", value_parser = name, requires = "site")]
    zone: Option<String>,
    #[command(flatten)]
    zone_flags: ZoneFlags,
    /// Testudo and plans: create their ServiceAccounts on the sites, and store the tokens on the hub. Site Recovery alone:
    /// let the sites of an existing zone keep recovery points
    #[arg(long, requires = "site")]
    grant_access: bool,
    /// Testudo: let it install Velero on the sites that have none. This makes it a cluster administrator there
    #[arg(long, requires = "grant_access")]
    allow_velero_install: bool,
    /// Set a Helm value, in every chart that has it or in one component's; can be repeated
    #[arg(long, value_name = "[COMPONENT:]KEY=VALUE")]
    set: Vec<String>,
    /// As --set, but the value is always a string
    #[arg(long, value_name = "[COMPONENT:]KEY=VALUE")]
    set_string: Vec<String>,
    /// File of Helm values, or - for standard input; can be repeated
    #[arg(short = 'f', long, value_name = "[COMPONENT:]FILE")]
    values: Vec<String>,
    /// Discard the values of the installed releases, instead of keeping them
    #[arg(long)]
    reset_values: bool,
    /// Namespace of the releases [default: where each is installed, or its usual one]
    #[arg(short, long, value_parser = name)]
    namespace: Option<String>,
    /// Show each object that would be created, updated or deleted
    #[arg(long)]
    dry_run: bool,
    /// Install although `check --pre` fails
    #[arg(long)]
    skip_checks: bool,
    /// Do not wait for the operators to become ready
    #[arg(long, conflicts_with = "zone")]
    no_wait: bool,
    /// How long to wait for each release, and for the zone
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = time::duration)]
    timeout: Duration,
    /// Output format
    #[arg(short, long, default_value = "table", value_name = "FORMAT")]
    output: Format,
}

const EXAMPLES: &str = "Examples:
  kubectl dr install site-recovery --registry registry.example/dr --zone metro --site east --site west
  kubectl dr install site-recovery --zone metro --site east --site west --module-loader
  kubectl dr install testudo plans console --registry registry.example/dr --set console:ingress.host=dr.example
  kubectl dr install testudo --registry registry.example/dr --site east --site west --grant-access
  kubectl dr install ramen --registry registry.example/dr --site east --site west -f ramen.yaml
  kubectl dr install site-recovery --dry-run
  kubectl dr install site-recovery testudo ramen plans console --zone metro --site east --site west

To upgrade, repeat the command with the new program. If one site is unreachable, it upgrades the rest and exits with 3.";

/// Runs the command against the hub that `access` names.
pub async fn run(args: Args, access: &Access) -> anyhow::Result<()> {
    args.validate()?;
    let hub = site::hub(access).await?;
    let installed = Box::pin(args.install(&hub, access)).await;
    // Errors of a site already name that site.
    installed.map_err(|error| hub.cluster.failed(error))
}

impl Args {
    fn has(&self, component: Component) -> bool {
        self.components.contains(&component)
    }

    /// Whether --grant-access is about recovery points. Beside Testudo or plans it is a part of their usual upgrade.
    fn grants_points(&self) -> bool {
        self.grant_access && !self.has(Component::Testudo) && !self.has(Component::Plans)
    }

    /// ` --site east --site west`.
    fn site_flags(&self) -> String {
        match self.site.as_slice() {
            [] => " --site PRIMARY --site STANDBY".into(),
            sites => String::from_iter(sites.iter().map(|site| format!(" --site {site}"))),
        }
    }

    fn validate(&self) -> anyhow::Result<()> {
        let (has_sites, has_zone) = (!self.site.is_empty(), self.zone.is_some());
        let why = if has_zone && !self.has(Component::SiteRecovery) {
            "--zone is only for site-recovery"
        } else if has_zone && self.site.len() != 2 {
            "a zone has two sites. Give --site twice, the primary first"
        } else if has_sites && !has_zone && self.has(Component::SiteRecovery) {
            "with --site, site-recovery needs the name of the sites' zone. Add --zone NAME"
        } else if !self.site_registry.is_empty() && !has_zone && !self.has(Component::Ramen) {
            "--site-registry is only for site-recovery and ramen"
        } else if self.grants_points() && !has_zone {
            "--grant-access is only for testudo, plans and site-recovery"
        } else if self.allow_velero_install && !self.has(Component::Testudo) {
            "--allow-velero-install is only for testudo"
        } else if self.grant_access && self.site.len() != 2 {
            "--grant-access is for two sites. Give --site twice, the primary first"
        } else if has_sites && self.components.iter().all(|it| *it == Component::Console) {
            "the console has nothing on a site. Omit --site"
        } else {
            return Ok(());
        };
        Err(Exit::Usage.because(why))
    }

    /// The hub's charts, and then Ramen's on each site.
    async fn targets(&self, hub: &Site, sites: &[Site]) -> anyhow::Result<Vec<Target>> {
        let target = |site: &Site, component: Component, package: Package| {
            let home = self.namespace.as_deref().unwrap_or(package.namespace);
            anyhow::Ok(Target {
                new: Release::new(home, package.release),
                keep_namespace: self.namespace.is_some(),
                reset_values: self.reset_values,
                ..Target::usual(site.clone(), component, package)?
            })
        };
        let (mut on_hub, mut on_sites, mut is_hub_a_site) = (Vec::new(), Vec::new(), false);
        for site in sites.iter().filter(|_| self.has(Component::Ramen)) {
            // Two contexts can reach one cluster at different addresses.
            is_hub_a_site |= site.cluster.uid().await? == hub.cluster.uid().await?;
            on_sites.push(target(site, Component::Ramen, RAMEN_SITE)?);
        }
        for component in Component::ALL.into_iter().filter(|it| self.has(*it)) {
            let mut target = target(hub, component, component.package())?;
            // Both of Ramen's releases are usually called `ramen`.
            if is_hub_a_site && component == Component::Ramen {
                target.new.name = target.package.chart.into();
            }
            on_hub.push(target);
        }
        Ok(on_hub.into_iter().chain(on_sites).collect())
    }

    /// Refuses a setting that no chart has, or that one would misread. Warns of unknown keys below the top level.
    fn check_settings(&self, settings: &[Setting]) -> anyhow::Result<()> {
        let on_hub = self.components.iter().map(|it| (*it, it.package()));
        // One file of values serves both of Ramen's charts, also when only the hub's is installed.
        let on_sites = self
            .has(Component::Ramen)
            .then_some((Component::Ramen, RAMEN_SITE));
        let charts = on_hub
            .chain(on_sites)
            .map(|(component, package)| Ok((component, Chart::embedded(package.chart)?)));
        let charts = charts.collect::<anyhow::Result<Vec<_>>>()?;
        values::check(settings, &charts)?;
        for warning in values::unknown::warnings(settings, &charts) {
            output::note(&format!("warning: {warning}"));
        }
        Ok(())
    }

    async fn install(&self, hub: &Site, access: &Access) -> anyhow::Result<()> {
        let settings = values::read(
            &self.values,
            self.registry.as_deref(),
            &self.set,
            &self.set_string,
        )?;
        self.check_settings(&settings)?;
        let mut sites = site::connect(&self.site, access).await?;
        let names = Vec::from_iter(sites.iter().map(|it| it.place.name.as_str()));
        let spec = self.zone_flags.spec(&names)?;
        let registries = site_registry::read(&self.site_registry, &names)?;
        let unreachable = Unreachable::take_from(&mut sites).await;
        // Without any site, the fault is more likely on this machine.
        if sites.is_empty() {
            unreachable.refuse()?;
        }
        let mut warnings = Vec::new();
        if !self.skip_checks {
            warnings = check::before_install(hub, &sites, &self.components, &spec).await?;
        }
        let mut changes = Vec::<Change>::new();
        for target in self.targets(hub, &sites).await? {
            let needs_access =
                target.package.chart == RAMEN_SITE.chart && changes.iter().any(access::is_direct);
            let (cluster, defaults) = (target.site.cluster.clone(), target.chart.values.clone());
            let component = target.component;
            let (mut velero_namespace, mut own_registry) = (None, None);
            if target.package.chart == RAMEN_SITE.chart {
                let found = ramen::velero_namespace(&cluster.client).await;
                velero_namespace = Some(found.map_err(|error| cluster.failed(error))?);
                own_registry = registries.get(&target.site.place.name);
            }
            let values = |earlier| {
                let mut own = values::of_release(earlier, &settings, component, &defaults);
                if needs_access {
                    own["directAccess"] = true.into();
                }
                if let Some(registry) = own_registry {
                    own["image"]["registry"] = json!(registry);
                }
                if let Some(namespace) = &velero_namespace {
                    ramen::set_velero_namespace(&mut own, namespace);
                }
                own
            };
            let change = Change::plan(target, values).await;
            changes.push(change.map_err(|error| cluster.failed(error))?);
        }
        for flux in changes.iter().filter_map(|it| it.flux.as_ref()) {
            output::note(&format!(
                "warning: Flux manages this release, and will revert what its HelmRelease {flux} does not have."
            ));
        }
        Box::pin(notices::review(&changes)).await?;
        let zone = self
            .plan_zone(spec, registries, &changes, hub, &sites)
            .await?;
        Box::pin(internal_registry::review(
            &changes,
            &sites,
            zone.as_ref(),
            self.skip_checks,
        ))
        .await?;
        let is_direct = changes.iter().any(access::is_direct);
        let allows_clear_text = match &zone {
            Some(zone) => zone.allows_clear_text().await?,
            None => false,
        };
        for warning in warnings {
            // The checks come before the values are known, so they may advise what is done.
            let is_done = (warning.check == check::OCM && is_direct)
                || (warning.check == check::TLS && allows_clear_text);
            if !is_done {
                output::note(&format!(
                    "warning: {}: {}",
                    warning.cluster,
                    warning.sentence()
                ));
            }
        }
        if changes.iter().any(Change::is_new) || zone.as_ref().is_some_and(|it| !it.exists) {
            unreachable.refuse()?;
        }
        let mut grants = Vec::new();
        for change in &changes {
            for site in &sites {
                let grant = Grant::plan(change, site, self.grant_access, self.allow_velero_install);
                grants.extend(grant.await?);
            }
        }
        match self.dry_run {
            true => self.print(&preview(&changes, &grants, zone.as_ref()))?,
            false => self.apply(&changes, &grants, zone.as_ref()).await?,
        }
        if !self.dry_run && unreachable.is_empty() {
            let state = if self.no_wait {
                "The operators are starting"
            } else {
                "Ready"
            };
            // Only the user's contexts reach Ramen's operators on the sites.
            let sites = if self.has(Component::Ramen) && !self.site.is_empty() {
                self.site_flags()
            } else {
                String::new()
            };
            let check = hub.place.command(&format!("check --wait{sites}"));
            output::note(&format!("{state}. Run: {check}"));
        }
        let result = json!({
            "dryRun": self.dry_run,
            "releases": Value::from_iter(changes.iter().map(Change::json)),
            "access": Value::from_iter(grants.iter().map(Grant::json)),
            "zone": zone.as_ref().map(Zone::json),
            "unreachable": unreachable.names(),
        });
        if !self.output.is_text() {
            self.output.print(&result, "")?;
        }
        unreachable.report()
    }

    /// Only reads. `spec` has the fields that the flags set.
    async fn plan_zone<'a>(
        &'a self,
        spec: Value,
        registries: Registries,
        changes: &[Change],
        hub: &'a Site,
        sites: &'a [Site],
    ) -> anyhow::Result<Option<Zone<'a>>> {
        let Some(name) = &self.zone else {
            return Ok(None);
        };
        let is = |part: &str, enabled: bool| {
            changes
                .iter()
                .any(|it| it.values["workload"][part]["enabled"] == enabled)
        };
        let monitoring = if is("monitoring", true) || is("dashboard", true) {
            Some(true)
        } else {
            is("monitoring", false).then_some(false)
        };
        let wanted = Wanted {
            spec,
            registries,
            clear_text: self.zone_flags.clear_text,
            points: self.grants_points(),
            monitoring,
            command: format!("install site-recovery --zone {name}{}", self.site_flags()),
        };
        let zone = Box::pin(Zone::plan(name, wanted, hub, sites)).await?;
        if let Some(note) = zone.points_note() {
            output::note(&note);
        }
        Ok(Some(zone))
    }

    /// For a script, text is progress: stdout has only the one document at the end.
    fn print(&self, text: &str) -> anyhow::Result<()> {
        match self.output.is_text() {
            true => output::print(text)?,
            false => output::note(text),
        }
        Ok(())
    }

    async fn apply(
        &self,
        changes: &[Change],
        grants: &[Grant<'_>],
        zone: Option<&Zone<'_>>,
    ) -> anyhow::Result<()> {
        if let Some(zone) = zone {
            zone.grant().await?;
            // Or the new manager would begin to switch running VMs.
            zone.store_policy().await?;
        }
        for grant in grants {
            grant.apply().await?;
        }
        let direct = changes.iter().find(|change| access::is_direct(change));
        for change in changes {
            let applied = change.apply(self.timeout).await;
            applied.map_err(|error| change.target.site.cluster.failed(error))?;
            self.print(&change.outcome())?;
            if let Some(hub) = direct.filter(|_| change.target.package.chart == RAMEN_SITE.chart) {
                access::store_for_ramen(hub, change).await?;
            }
        }
        for grant in grants {
            grant.store().await?;
            self.print(&grant.outcome())?;
        }
        for change in changes.iter().filter(|_| !self.no_wait) {
            change.await_ready(self.timeout).await?;
        }
        if let Some(zone) = zone {
            zone.store().await?;
            self.print(&zone.outcome())?;
            self.print(&zone.details("applied").join("\n"))?;
            zone.await_ready(self.timeout).await?;
            zone.store_policy().await?;
        }
        for step in changes.iter().filter_map(|change| self.next_step(change)) {
            output::note(&step);
        }
        let is_testudo = |component| component == Component::Testudo;
        let of_testudo = Vec::from_iter(grants.iter().filter(|it| is_testudo(it.component)));
        if let Some(release) = changes.iter().find(|it| is_testudo(it.target.component))
            && self.grant_access
            && let [primary, standby] = of_testudo[..]
            && !(primary.is_registered && standby.is_registered)
        {
            self.print(&testudo::next_commands(release, [primary, standby]))?;
        }
        Ok(())
    }

    /// What the user still has to do after a first installation, or after an upgrade without the sites.
    fn next_step(&self, change: &Change) -> Option<String> {
        let target = &change.target;
        if target.package.chart == RAMEN_SITE.chart {
            return None;
        }
        let sites = self.site_flags();
        let again = |flags: &str| {
            let words = format!("install {}{sites}{flags}", target.component.name());
            format!("Run: {}", target.site.place.command(&words))
        };
        if !change.is_new() {
            let flags = match target.component {
                Component::SiteRecovery => " --zone NAME",
                _ => "",
            };
            let is_left = self.site.is_empty() && change.changes_version();
            return (is_left && target.component != Component::Console)
                .then(|| format!("The sites also need the upgrade. {}", again(flags)));
        }
        Some(match target.component {
            Component::SiteRecovery if self.zone.is_some() => return None,
            Component::SiteRecovery => format!("Site Recovery has no zone yet. {}", again(" --zone NAME")),
            Component::Testudo if self.grant_access => return None,
            Component::Testudo => format!("Next, give Testudo access to the sites. {}", again(" --grant-access")),
            Component::Ramen if self.site.is_empty() => format!("Ramen also runs on the sites. {}", again("")),
            Component::Ramen => {
                "Next, create the Secrets of Ramen's stores and label the storage classes: docs/install/ramen.md".into()
            }
            Component::Plans if self.grant_access => {
                format!("Next, write a plan in the namespace {PLANS_NAMESPACE}: docs/plans.md")
            }
            Component::Plans => format!(
                "Next, give the plans access to the sites. It lets them create Jobs in every namespace. {}",
                again(" --grant-access")
            ),
            Component::Console => {
                "Next, set up the console's login and its users: docs/install/console.md".into()
            }
        })
    }
}

fn preview(changes: &[Change], grants: &[Grant<'_>], zone: Option<&Zone<'_>>) -> String {
    let mut lines = Vec::new();
    for change in changes {
        lines.push(format!("{} (dry run)", change.outcome()));
        for (verb, object) in change.details() {
            lines.push(format!("  {verb} {}", object.title()));
        }
    }
    lines.extend(
        grants
            .iter()
            .map(|it| format!("{} (dry run)", it.outcome())),
    );
    if let Some(zone) = zone {
        lines.push(format!("{} (dry run)", zone.outcome()));
        lines.extend(zone.details("apply"));
        lines.push("  store a token of each site on the hub, unless it has one".into());
    }
    lines.join("\n")
}
