//! Resumes what a release has recorded of all engines and a plan, and upgrades it. See docs/development/releases.md.

use anyhow::{Context, Result, bail};
use farshore_chart::record::Record;
use farshore_lab::lab::LabOptions;
use farshore_lab::objects::{label, name_of, namespace_of};
use farshore_lab::recording::Recording;
use farshore_lab::topology::{CLUSTERS, SITES};
use farshore_lab::upgrade::{recorded, restart_operators_on, states};
use farshore_ramen_api as ramen;
use farshore_ramen_lab::Transport;
use serde_json::json;
use tokio_util::sync::CancellationToken;

use crate::dns::external_dns;
use crate::hub::{self, Release};
use crate::{CombinedLab, Engines, Options, plans};

/// The story's folder in a release.
pub const STORY: &str = "plans";

/// The state with this name, such as `ready`, of each release that has the story.
pub fn each_state(name: &str) -> Result<Vec<Recording>> {
    let suffix = format!("-{name}.json");
    let mut found = Vec::new();
    for release in recorded::releases_with(STORY) {
        let mut all = states(&release, STORY)?.into_iter();
        let state = all.find(|(file, _)| file.ends_with(&suffix));
        let (_, state) = state.with_context(|| format!("{} lacks {name}", release.display()))?;
        found.push(state);
    }
    Ok(found)
}

/// The cluster that is the hub in a state.
pub fn hub_of(state: &Recording) -> &'static str {
    match state.objects("west", "RecoveryPlan").is_empty() {
        true => "hub",
        false => "west",
    }
}

/// Resumes a state, and upgrades its sites and its hub.
pub async fn upgraded(state: &Recording) -> Result<CombinedLab> {
    let lab = resume(state).await?;
    upgrade(&lab, state, &SITES).await?;
    Ok(lab)
}

/// Upgrades these sites of a resumed state, and its hub.
pub async fn upgrade(lab: &CombinedLab, state: &Recording, sites: &[&str]) -> Result<()> {
    upgrade_access(lab, sites).await?;
    let hub = hub_of(state);
    let (mut clusters, mut releases) = (Vec::from(sites), hub::releases(lab)?);
    if hub == "hub" {
        clusters.push(hub);
    } else {
        lose_hub(lab).await?;
        for release in &mut releases {
            *release = helm_release(state, hub, release.chart)?;
        }
    }
    hub::upgrade(&lab.lab, hub, &releases).await?;
    restart_operators_on(&lab.lab, state, &clusters).await?;
    // A step of the upgrade: the recorded application has neither snapshots nor hooks.
    for instance in state.objects(hub, "DisasterInstance") {
        let accept = json!({ "metadata": { "annotations": { "farshore.io/accept": "LiveCopy" } } });
        let instances = lab
            .lab
            .objects(hub, "DisasterInstance", namespace_of(instance));
        instances.patch(name_of(instance), accept).await?;
    }
    Ok(())
}

/// Resumes a state whose hub is lost before its upgrade, so the copies are as the release wrote them. The sites are
/// upgraded, and the simulators expect the next hub on west.
pub async fn without_hub(state: &Recording) -> Result<CombinedLab> {
    let lab = resume(state).await?;
    upgrade_access(&lab, &SITES).await?;
    lose_hub(&lab).await?;
    restart_operators_on(&lab.lab, state, &SITES).await?;
    Ok(lab)
}

/// Powers the cluster `hub` off. The simulators expect the next hub on west.
pub async fn lose_hub(lab: &CombinedLab) -> Result<()> {
    lab.lab.set_site("hub", false).await?;
    lab.testudo_user()?.testudo.move_hub(&lab.lab, "west");
    lab.ramen_user()?.move_hub("west");
    Ok(())
}

/// The recorded operators are idle until they are replaced.
pub async fn resume(state: &Recording) -> Result<CombinedLab> {
    let own = Options {
        transport: Transport::Direct,
        bare: true,
        plans: false,
    };
    let options = LabOptions::resuming(state)?;
    let lab = CombinedLab::start(options, Engines::ALL, own, CancellationToken::new()).await?;
    lab.lab.processes.add([plans::program(&lab.dns)]);
    external_dns::resume(state, &lab.dns);
    for cluster in CLUSTERS {
        external_dns::start(&lab.lab, cluster, &lab.dns).await?;
    }
    Ok(lab)
}

/// The sites get today's access manifests and Ramen's chart.
pub async fn upgrade_access(lab: &CombinedLab, sites: &[&str]) -> Result<()> {
    let values = json!({ "config": lab.ramen_user()?.ramen.config, "directAccess": true });
    for site in sites {
        lab.lab.apply_all(site, plans::ACCESS).await?;
        let (chart, within) = ("ramen-dr-cluster", ramen::meta::NAMESPACE);
        lab.lab
            .install_chart(site, chart, (chart, within), &values)
            .await?;
    }
    Ok(())
}

/// A release as `pgctl recover` has installed it on a cluster.
fn helm_release<'a>(
    state: &'a Recording,
    cluster: &str,
    chart: &'static str,
) -> Result<Release<'a>> {
    let secrets = state.objects(cluster, "Secret").into_iter();
    for secret in secrets.filter(|secret| label(secret, "owner") == "helm") {
        let record = Record::read(secret)?;
        if record.is_deployed() && record.chart()["name"] == chart {
            return Ok(Release {
                chart,
                name: label(secret, "name"),
                namespace: namespace_of(secret),
                values: record.values().clone(),
            });
        }
    }
    bail!("{cluster} has no Helm record of {chart}")
}
