//! What the commands know of an installation, and the one way in which they install a chart: [`release::Change`].

pub mod component;
pub mod credentials;
pub mod health;
mod history;
pub mod objects;
mod owner;
pub mod release;
pub mod rollout;
pub mod schema;
pub mod site;
#[cfg(test)]
mod tests;
pub mod webhook;

use std::time::Duration;

use anyhow::Context;
use farshore_chart::{Chart, Release, overlay};
use serde_json::Value;

use self::component::Component;
pub use self::objects::namespace;
use self::release::{Change, Options, Target};
use self::site::{Place, Site};
use crate::cluster::Cluster;

/// How long an API server may take to serve new CRDs.
const CRD_TIMEOUT: Duration = Duration::from_mins(2);

/// Installs an operator on a hub that is rebuilt. It can be repeated after an interruption.
pub async fn chart(
    cluster: &Cluster,
    chart: &str,
    release: &Release,
    values: &Value,
) -> anyhow::Result<()> {
    let change = plan(cluster, chart, release, values).await?;
    Box::pin(change.apply(CRD_TIMEOUT)).await
}

/// What [`chart`] would write, or why it would refuse. `release` is for a hub that has none of this chart. One that it has gets
/// a new revision, with `values` over its own.
pub async fn plan(
    cluster: &Cluster,
    chart: &str,
    release: &Release,
    values: &Value,
) -> anyhow::Result<Change> {
    let mut components = Component::ALL.into_iter();
    let component = components.find(|it| it.package().chart == chart);
    let component = component.with_context(|| format!("{chart} is no chart of the hub"))?;
    let target = Target {
        site: Site {
            place: Place::new("hub", None),
            cluster: cluster.clone(),
        },
        component,
        package: component.package(),
        chart: Chart::embedded(chart)?,
        new: release.clone(),
    };
    let options = Options {
        // These operators read their objects and Secrets only in their own namespace.
        keep_namespace: matches!(component, Component::Testudo | Component::Ramen),
        reset_values: false,
        adopt: true,
    };
    let over = |mut earlier: Value| {
        if values.is_object() {
            overlay(&mut earlier, values);
        }
        earlier
    };
    Box::pin(Change::plan(target, &options, over)).await
}
