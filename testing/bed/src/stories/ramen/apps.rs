//! What a user does with applications.

use anyhow::ensure;
use serde_json::json;

pub use super::app::*;
use super::world::World;
use crate::api::{CORE, OCM, RAMEN, text};
use crate::layout::Cluster;
use crate::layout::Cluster::{East, Hub};
use crate::ramen_bed;
use crate::shell::{until, user};
use crate::stand_ins::gitops;

/// Starts the applications on east. OCM's placement controller makes that decision for those that are in Git.
pub async fn deploy(world: &World, apps: &[App]) -> anyhow::Result<()> {
    let (hub, east) = (world.api(Hub), world.api(East));
    for app in apps {
        let (name, namespace) = (&app.name, app.managed_in());
        hub.ensure(
            &format!("{CORE}/namespaces"),
            json!({"metadata": {"name": namespace}}),
        )
        .await?;
        let binding = json!({
            "apiVersion": "cluster.open-cluster-management.io/v1beta2", "kind": "ManagedClusterSetBinding",
            "metadata": {"name": "global"}, "spec": {"clusterSet": "global"},
        });
        let bindings = format!(
            "/apis/cluster.open-cluster-management.io/v1beta2/namespaces/{namespace}/managedclustersetbindings"
        );
        hub.ensure(&bindings, binding).await?;
        hub.ensure(
            &format!("{OCM}/namespaces/{namespace}/placements"),
            app.placement(),
        )
        .await?;
        if app.is_discovered() {
            gitops::deploy(east, name, app.classes).await?;
            let settings = json!({"metadata": {"name": "settings", "labels": {"app": name}}, "data": {"note": FIRST_NOTE}});
            east.ensure(&format!("{CORE}/namespaces/{name}/configmaps"), settings)
                .await?;
        }
        if name == "recipe" {
            for site in Cluster::SITES {
                ramen_bed::apply(site, "recipe.yaml").await?;
            }
        }
    }
    world.running(apps, East).await
}

pub async fn protect(world: &World, apps: &[App]) -> anyhow::Result<()> {
    let hub = world.api(Hub);
    for app in apps {
        let handed_over = json!({"metadata": {"annotations": {SCHEDULING_DISABLED: "true"}}});
        hub.patch(&app.path(OCM, "placements"), handed_over).await?;
        hub.ensure(
            &format!(
                "{RAMEN}/namespaces/{}/drplacementcontrols",
                app.managed_in()
            ),
            app.drpc(),
        )
        .await?;
    }
    Ok(())
}

pub async fn request(
    world: &World,
    apps: &[App],
    action: Action,
    to: Cluster,
) -> anyhow::Result<()> {
    let field = match action {
        Action::Failover => "failoverCluster",
        Action::Relocate => "preferredCluster",
    };
    for app in apps {
        let patch = json!({"spec": {"action": format!("{action:?}"), field: to.name()}});
        world
            .api(Hub)
            .patch(&app.path(RAMEN, "drplacementcontrols"), patch)
            .await?;
    }
    Ok(())
}

/// Deletes the DRPCs, and waits until they and their VRGs are gone.
pub async fn unprotect(world: &World, apps: &[App]) -> anyhow::Result<()> {
    for app in apps {
        world
            .api(Hub)
            .remove(&app.path(RAMEN, "drplacementcontrols"))
            .await?;
    }
    until("the DRPCs and VRGs to go", async || {
        for (cluster, resource) in [
            (Hub, "drplacementcontrols"),
            (East, "volumereplicationgroups"),
            (East.peer(), "volumereplicationgroups"),
        ] {
            let left = world
                .api(cluster)
                .list(&format!("{RAMEN}/{resource}"))
                .await?;
            let first = left.first().map(crate::watch::key);
            ensure!(
                first.is_none(),
                "{} has {resource} {}",
                cluster.name(),
                first.unwrap_or_default()
            );
        }
        Ok(())
    })
    .await
}

/// Deletes unprotected applications, with their namespaces and volumes.
pub async fn remove(world: &World, apps: &[App]) -> anyhow::Result<()> {
    for app in apps {
        world.api(Hub).remove(&app.path(OCM, "placements")).await?;
    }
    let names: Vec<_> = apps.iter().map(|app| app.name.as_str()).collect();
    let names = names.join(" ");
    for cluster in Cluster::ALL {
        let context = cluster.name();
        user(&format!(
            "kubectl --context {context} delete namespace {names} --ignore-not-found --wait=false"
        ))
        .await?;
    }
    for cluster in Cluster::ALL {
        until("the namespaces and volumes to go", async || {
            let namespaces = world
                .api(cluster)
                .list(&format!("{CORE}/namespaces"))
                .await?;
            let volumes = world
                .api(cluster)
                .list(&format!("{CORE}/persistentvolumes"))
                .await?;
            let mut left = namespaces
                .iter()
                .filter(|namespace| crate::api::is_deleted(namespace))
                .chain(&volumes);
            let first = left.next().map(crate::api::name);
            ensure!(
                first.is_none(),
                "{} has {}",
                cluster.name(),
                first.unwrap_or_default()
            );
            Ok(())
        })
        .await?;
    }
    Ok(())
}

pub async fn capture_every(world: &World, apps: &[App], interval: &str) -> anyhow::Result<()> {
    for app in apps.iter().filter(|app| app.is_discovered()) {
        let patch = json!({"spec": {"kubeObjectProtection": {"captureInterval": interval}}});
        world
            .api(Hub)
            .patch(&app.path(RAMEN, "drplacementcontrols"), patch)
            .await?;
    }
    Ok(())
}

pub async fn write_note(
    world: &World,
    apps: &[App],
    site: Cluster,
    note: &str,
) -> anyhow::Result<()> {
    for app in apps.iter().filter(|app| app.is_discovered()) {
        world
            .api(site)
            .patch(&app.settings(), json!({"data": {"note": note}}))
            .await?;
    }
    Ok(())
}

pub async fn have_note(
    world: &World,
    apps: &[App],
    site: Cluster,
    note: &str,
) -> anyhow::Result<()> {
    for app in apps.iter().filter(|app| app.is_discovered()) {
        let settings = world.api(site).get(&app.settings()).await?;
        let found = text(&settings, "/data/note");
        ensure!(
            found == note,
            "the ConfigMap of {} on {} says {found:?}, not {note:?}",
            app.name,
            site.name()
        );
    }
    Ok(())
}
