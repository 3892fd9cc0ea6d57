//! What every verb starts with: the hub, and the flags that narrow it.

use farshore_common::{meta, spelling};
use farshore_site_recovery_api::{ProtectionZone, names};

use super::inventory::Inventory;
use super::name::Name;
use super::object::Object;
use super::scope::{Scope, Selector};
use crate::cluster::{Access, host};
use crate::commands::options::GlobalOptions;
use crate::commands::plugin;
use crate::commands::session::{Hub, Session};
use crate::exit::{Exit, advise};
use crate::output;
use crate::resources::{Resources, by_cause};
use crate::wait::bounded;

/// The hub, and the part of it that a command is about.
pub struct Context {
    pub hub: Hub,
    pub scope: Scope,
    pub selector: Option<String>,
}

impl Context {
    /// Nothing is sent yet.
    pub async fn new(access: &Access, scope: &Scope, selector: &Selector) -> anyhow::Result<Self> {
        // The commands that we print name their objects in full, and -n could hide those.
        let globals = GlobalOptions {
            zone: None,
            namespace: None,
            ..scope.globals(access)
        };
        Ok(Self {
            hub: Hub::connect(globals).await?,
            scope: scope.clone(),
            selector: selector.selector.clone(),
        })
    }

    /// One reading of the hub, for a caller that retries.
    pub async fn poll(&self) -> anyhow::Result<Inventory> {
        // A user may have a role in the zone's namespace alone.
        let zone = self.scope.zone.as_deref().map(names::zone_namespace);
        let (hub, namespace) = (
            &self.hub.cluster,
            zone.as_deref().or(self.scope.namespace()),
        );
        let resources = Resources::read(hub, namespace, self.selector.as_deref()).await?;
        let mut inventory = Inventory::of(resources, host::clock().now());
        inventory.narrow(|object| self.scope.has(object));
        Ok(inventory)
    }

    /// Reads the hub. If that is unreachable, the error has the command that rebuilds it.
    pub async fn read(&self) -> anyhow::Result<Inventory> {
        let read = bounded(&self.hub.cluster, self.poll()).await;
        read.map_err(|error| match Exit::of(&error) {
            Exit::Unreachable if !crate::exit::is_certificate(&error) => advise(
                &error,
                "If the hub is lost, rebuild it on a site that is left. Run: kubectl dr recover --context SITE --from SITE",
            ),
            _ => error,
        })
    }

    /// As [`Self::read`], for a command that takes all objects unless it is given names. Warns of those that are missing.
    pub async fn read_for(&self, names: &[Name]) -> anyhow::Result<Inventory> {
        let inventory = self.read().await?;
        if let Some(zone) = &self.scope.zone
            && inventory.selected().next().is_none()
        {
            let zones = inventory.resources.all::<ProtectionZone>();
            let zones = Vec::from_iter(zones.map(|it| meta::name(&it.metadata)));
            if !zones.contains(&zone.as_str()) && inventory.resources.unread.is_empty() {
                let choices = spelling::choices(zone, zones);
                output::note(&format!("warning: found no zone {zone} {choices}."));
            }
        }
        if names.is_empty() {
            if inventory.all().is_empty() {
                inventory.ensure_complete()?;
            }
            for (kinds, cause) in by_cause(&inventory.resources.unread) {
                output::note(&format!("warning: some {kinds} may be left out: {cause}."));
            }
        }
        Ok(inventory)
    }

    /// The zone of one of Site Recovery's objects.
    pub async fn zone_of(&self, object: &Object) -> anyhow::Result<Session> {
        self.hub.within(&object.namespace).session().await
    }

    /// The flags that narrow this command, for one that must cover the same objects.
    pub fn flags(&self) -> String {
        plugin::flags([
            ("-n", self.scope.namespace()),
            ("--zone", self.scope.zone.as_deref()),
            ("-l", self.selector.as_deref()),
        ])
    }
}
