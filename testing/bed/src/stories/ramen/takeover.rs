//! One product takes the protected applications over from the other.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, ensure};
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

use super::apps::{self, Action, App};
use super::products::{self, GO_BACK, Product, TAKE_OVER};
use super::requests;
use super::world::World;
use crate::api::{Api, RAMEN, REPLICATION, condition, items, text, uid};
use crate::layout::Cluster::{self, Hub};
use crate::ramen_bed;
use crate::shell::{now, progress, until, user};
use crate::stand_ins::array::Array;
use crate::watch::key;

/// Two rounds of the view agent: what the new operators do about the state that they find has come back by then.
const QUIET: Duration = Duration::from_secs(65);

/// The other product captures a note. Velero then stops on the applications' site, so that the new product can only
/// restore that capture.
pub async fn switch(world: &World, to: Product, apps: &[App], home: Cluster) -> anyhow::Result<()> {
    let from = if to == Product::Farshore {
        Product::Original
    } else {
        Product::Farshore
    };
    apps::write_note(world, apps, home, &note(from)).await?;
    let written = now();
    let drpc = world
        .api(Hub)
        .get(&apps[0].path(RAMEN, "drplacementcontrols"))
        .await?;
    let phase = text(&drpc, "/status/phase");
    apps::capture_every(world, apps, "3m").await?;
    captured_after(world, apps, home, written).await?;
    apps::capture_every(world, apps, apps::SELDOM).await?;
    world.settled(apps, home, phase).await?;
    user(&format!(
        "kubectl --context {} delete deployment velero --namespace velero --cascade=foreground",
        home.name()
    ))
    .await?;
    let (before, array) = (running_parts(world, home).await?, Array::read()?);
    match to {
        Product::Farshore => products::follow_the_manual(TAKE_OVER, ..).await?,
        Product::Original => {
            requests::none_was_forbidden()?;
            products::follow_the_manual(GO_BACK, ..1).await?
        }
    }
    until("the new operators to write each status", async || {
        for app in apps {
            let vrg = world
                .api(home)
                .get(&app.path(RAMEN, "volumereplicationgroups"))
                .await?;
            for object in [&vrg, &*world.drpc(app)?] {
                let writer = last_status_writer(object);
                ensure!(
                    writer == Some(to),
                    "{} {} was last written by {writer:?}",
                    object["kind"],
                    key(object)
                );
            }
        }
        Ok(())
    })
    .await?;
    if to == Product::Original {
        // Helm deletes the roles while the pods are ending.
        let late = requests::forbidden()?.len();
        progress(&format!(
            "  {late} requests were forbidden during the uninstallation"
        ));
        products::follow_the_manual(GO_BACK, 1..).await?;
    }
    tokio::time::sleep(QUIET).await;
    // The others are not Protected without Velero.
    let in_git = &apps[..apps.partition_point(|app| !app.is_discovered())];
    world.settled(in_git, home, phase).await?;
    let after = running_parts(world, home).await?;
    let changed: Vec<_> = before.symmetric_difference(&after).collect();
    ensure!(
        changed.is_empty(),
        "these were replaced or changed: {changed:#?}"
    );
    ensure!(
        Array::read()? == array,
        "the storage has changed from {array:?}"
    );
    progress(&format!(
        "  {} pods and replications are untouched, and so is the storage",
        after.len()
    ));
    Ok(())
}

pub async fn fail_over(
    world: &World,
    captured_by: Product,
    apps: &[App],
    to: Cluster,
) -> anyhow::Result<()> {
    apps::request(world, apps, Action::Failover, to).await?;
    world.available(apps, to, "FailedOver").await?;
    apps::have_note(world, apps, to, &note(captured_by)).await?;
    progress(&format!(
        "  Both discovered applications have the note \"{}\"",
        note(captured_by)
    ));
    ramen_bed::apply(to.peer(), "velero.yaml").await?;
    world.settled(apps, to, "FailedOver").await?;
    super::world::volumes_have_had(
        apps,
        if captured_by == Product::Original {
            2
        } else {
            3
        },
    )
}

/// Helm 3 keeps the CRDs that it finds, as `--skip-crds` does. Farshore must say at once what to apply, and work after that.
pub async fn install_on_the_originals_crds() -> anyhow::Result<()> {
    products::apply_the_originals_crds().await?;
    for cluster in Cluster::ALL {
        let (context, chart) = (cluster.name(), chart(cluster));
        user(&format!(
            "helm --kube-context {context} install ramen {chart} --skip-crds --namespace ramen-system --create-namespace \
                --values testing/bed/files/ramen/values.yaml"
        ))
        .await?;
        ramen_bed::apply(cluster, "secret.yaml").await?;
    }
    ramen_bed::apply(Hub, "policies.yaml").await?;
    let hub = Api::new(Hub, "admin").await?;
    let message = until("a DRCluster to name the CRDs", async || {
        let east = hub.get(&format!("{RAMEN}/drclusters/east")).await?;
        let validated = condition(&east, "Validated");
        let message = text(validated, "/message");
        ensure!(
            validated["status"] == "False" && message.contains("/crds"),
            "Validated is {validated}"
        );
        Ok(message.to_owned())
    })
    .await?;
    progress(&format!("  {message}"));
    for cluster in Cluster::ALL {
        let (context, chart) = (cluster.name(), chart(cluster));
        user(&format!(
            "kubectl --context {context} apply --server-side --force-conflicts -f {chart}/crds"
        ))
        .await?;
    }
    products::create_policies().await
}

fn chart(cluster: Cluster) -> &'static str {
    if cluster == Hub {
        "charts/ramen-hub"
    } else {
        "charts/ramen-dr-cluster"
    }
}

fn note(product: Product) -> String {
    format!("captured by {product:?}")
}

async fn captured_after(
    world: &World,
    apps: &[App],
    site: Cluster,
    time: Timestamp,
) -> anyhow::Result<()> {
    until("a new capture", async || {
        for app in apps.iter().filter(|app| app.is_discovered()) {
            let vrg = world
                .api(site)
                .get(&app.path(RAMEN, "volumereplicationgroups"))
                .await?;
            let began = text(
                &vrg,
                "/status/kubeObjectProtection/captureToRecoverFrom/startTime",
            );
            let began: Timestamp = began
                .parse()
                .with_context(|| format!("{} has none", app.name))?;
            ensure!(began > time, "that of {} began at {began}", app.name);
        }
        Ok(())
    })
    .await
}

/// The pods, and the replications with the state that is asked of them.
async fn running_parts(world: &World, site: Cluster) -> anyhow::Result<BTreeSet<String>> {
    let pods = world.pods(site)?;
    let mut parts: BTreeSet<_> = pods
        .iter()
        .map(|(app, uid)| format!("pod of {app} {uid}"))
        .collect();
    for resource in [
        "volumereplications",
        "volumegroupreplications",
        "volumegroupreplicationcontents",
    ] {
        for object in world
            .api(site)
            .list(&format!("{REPLICATION}/{resource}"))
            .await?
        {
            let state = text(&object, "/spec/replicationState");
            parts.insert(format!(
                "{resource} {} {} {state}",
                key(&object),
                uid(&object)
            ));
        }
    }
    Ok(parts)
}

fn last_status_writer(object: &Value) -> Option<Product> {
    let writers = items(object, "/metadata/managedFields")
        .iter()
        .filter(|entry| entry["subresource"] == "status");
    let last = writers.max_by_key(|entry| text(entry, "/time"))?;
    // The original's field manager is the name of its program.
    Some(if last["manager"] == "ramen" {
        Product::Original
    } else {
        Product::Farshore
    })
}
