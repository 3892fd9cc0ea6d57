//! What the commands know of an installation, and the one way in which they install a chart: [`release::Change`].

pub mod component;
pub mod credentials;
pub mod health;
mod history;
mod migrate;
pub mod objects;
mod owner;
pub mod release;
pub mod removal;
pub mod rollout;
pub mod schema;
pub mod site;
#[cfg(test)]
mod tests;
pub mod velero;
pub mod webhook;

use std::time::Duration;

use anyhow::Context;
use farshore_chart::{Release, overlay};
use farshore_common::hub::rebuild::Operator;
use serde_json::Value;

use self::component::Component;
pub use self::objects::namespace;
use self::release::{Change, Target};
use self::site::{Place, Site};
use crate::cluster::Cluster;

/// How long an API server may take to serve new CRDs.
const CRD_TIMEOUT: Duration = Duration::from_mins(2);

/// Installs an operator on a hub that is rebuilt. It can be repeated after an interruption.
pub async fn chart(hub: &Cluster, operator: &Operator) -> anyhow::Result<()> {
    let change = plan(hub, operator).await?;
    Box::pin(change.apply(CRD_TIMEOUT)).await
}

/// What [`chart`] would write, or why it would refuse. A hub that has a release of this chart gets a new revision, with the
/// operator's values over its own.
pub async fn plan(hub: &Cluster, operator: &Operator) -> anyhow::Result<Change> {
    let (chart, values) = (operator.chart, &operator.values);
    let mut components = Component::ALL.into_iter();
    let component = components.find(|it| it.package().chart == chart);
    let component = component.with_context(|| format!("{chart} is no chart of the hub"))?;
    let (place, cluster) = (Place::new("hub", None), hub.clone());
    let target = Target {
        new: Release::new(&operator.namespace, operator.release),
        // These operators read their objects and Secrets only in their own namespace.
        keep_namespace: matches!(component, Component::Testudo | Component::Ramen),
        adopt: true,
        ..Target::usual(Site { place, cluster }, component, component.package())?
    };
    let over = |mut earlier: Value| {
        if values.is_object() {
            overlay(&mut earlier, values);
        }
        earlier
    };
    Box::pin(Change::plan(target, over)).await
}
