//! Installs or upgrades the operators of a hub with all engines and plans, on any cluster.

use anyhow::Result;
use farshore_chart::PROTECTIONZONE_CONTROLLER;
use farshore_lab::lab::Lab;
use farshore_plan_api::{NAMESPACE, OPERATOR};
use farshore_ramen_api as ramen;
use farshore_site_recovery_lab::SYSTEM_NAMESPACE;
use farshore_testudo_api as testudo;
use serde_json::{Value, json};

use crate::CombinedLab;

/// A chart, and how it is installed.
pub struct Release<'a> {
    pub chart: &'static str,
    pub name: &'a str,
    pub namespace: &'a str,
    pub values: Value,
}

/// A hub's releases, as a lab in virtual time with the direct transport has them.
pub fn releases(lab: &CombinedLab) -> Result<[Release<'static>; 4]> {
    let release = |chart, name, namespace, values| Release {
        chart,
        name,
        namespace,
        values,
    };
    let zone = json!({ "restrictForce": false });
    let direct = json!({ "config": lab.ramen_user()?.ramen.config, "transport": "direct" });
    let testudo = farshore_testudo_lab::NAMESPACE;
    Ok([
        release(
            PROTECTIONZONE_CONTROLLER,
            "site-recovery",
            SYSTEM_NAMESPACE,
            zone,
        ),
        release("testudo-operator", "testudo", testudo, json!({})),
        release("ramen-hub", "ramen-hub", ramen::meta::NAMESPACE, direct),
        release(OPERATOR, "plans", NAMESPACE, json!({})),
    ])
}

/// Applies today's CRDs and charts. It writes no Helm record, and does not wait.
pub async fn install(lab: &Lab, cluster: &str, releases: &[Release<'_>]) -> Result<()> {
    let definitions = [
        testudo::crds::all(),
        ramen::crds::hub(),
        farshore_plan_api::crds(),
    ];
    for definition in definitions.iter().flatten() {
        lab.apply(cluster, &json!(definition)).await?;
    }
    upgrade(lab, cluster, releases).await
}

/// Applies today's charts, but not their CRDs, as `helm upgrade` does.
pub async fn upgrade(lab: &Lab, cluster: &str, releases: &[Release<'_>]) -> Result<()> {
    for release in releases {
        let place = (release.name, release.namespace);
        lab.install_chart(cluster, release.chart, place, &release.values)
            .await?;
    }
    Ok(())
}
