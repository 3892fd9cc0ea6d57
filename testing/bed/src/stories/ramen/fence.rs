//! An application on shared storage fails over only after csi-addons has fenced its site.

use anyhow::ensure;
use serde_json::{Value, json};

use super::apps::{self, Action, App, Source};
use super::world::World;
use crate::api::{CORE, RAMEN, condition, holds, name, text};
use crate::layout::Cluster::{self, East, Hub, West};
use crate::ramen_bed;
use crate::shell::{progress, until};
use crate::stand_ins::array::{Array, clients};

const FENCES: &str = "/apis/csiaddons.openshift.io/v1alpha1/networkfences";

pub async fn fence_and_unfence(world: &World) -> anyhow::Result<()> {
    let apps = &[App::new("metro", "shared", Source::Git)];
    add_shared_storage(world).await?;
    apps::deploy(world, apps).await?;
    apps::protect(world, apps).await?;
    world.settled(apps, East, "Deployed").await?;

    apps::request(world, apps, Action::Failover, West).await?;
    until("the failover to wait for the fence", async || {
        let drpc = world.drpc(&apps[0])?;
        let progression = text(&drpc, "/status/progression");
        ensure!(
            progression == "WaitForFencing",
            "the progression is {progression}"
        );
        Ok(())
    })
    .await?;
    ensure!(
        !world.pods(West)?.contains_key("metro"),
        "the application runs on west before east is fenced"
    );
    set_fence(world, "Fenced", "Fenced").await?;
    ensure!(
        Array::read()?.fenced == [clients(East)].into(),
        "the storage has not fenced east, and east alone"
    );
    progress("  East is fenced");
    world.available(apps, West, "FailedOver").await?;

    set_fence(world, "Unfenced", "Clean").await?;
    ensure!(
        Array::read()?.fenced.is_empty(),
        "the storage still fences a site"
    );
    until("the NetworkFence to go", async || {
        ensure!(
            world.api(West).list(FENCES).await?.is_empty(),
            "it is still there"
        );
        Ok(())
    })
    .await?;
    progress("  East is unfenced");
    world.settled(apps, West, "FailedOver").await?;
    apps::unprotect(world, apps).await?;
    // Reclaiming the old site's PersistentVolume would destroy the volume that both sites share.
    for volume in world
        .api(East)
        .list(&format!("{CORE}/persistentvolumes"))
        .await?
    {
        let policy = text(&volume, "/spec/persistentVolumeReclaimPolicy");
        ensure!(
            policy == "Retain",
            "east's PersistentVolume has the policy {policy}"
        );
        world
            .api(East)
            .delete(&format!("{CORE}/persistentvolumes/{}", name(&volume)))
            .await?;
    }
    apps::remove(world, apps).await
}

/// The replicated classes and their policies stay beside it.
async fn add_shared_storage(world: &World) -> anyhow::Result<()> {
    let hub = world.api(Hub);
    for site in Cluster::SITES {
        ramen_bed::apply(site, "metro.yaml").await?;
        hub.patch(
            &format!("{RAMEN}/drclusters/{}", site.name()),
            json!({"spec": {"cidrs": [clients(site)]}}),
        )
        .await?;
    }
    let policy = json!({
        "apiVersion": "ramendr.openshift.io/v1alpha1", "kind": "DRPolicy", "metadata": {"name": "policy-metro"},
        "spec": {"drClusters": ["east", "west"], "schedulingInterval": ""},
    });
    hub.ensure(&format!("{RAMEN}/drpolicies"), policy).await?;
    until("all policies to be valid", async || {
        let policies = hub.list(&format!("{RAMEN}/drpolicies")).await?;
        let shares = |policy: &Value| {
            text(policy, "/status/sync/peerClasses/0/storageClassName") == "shared"
        };
        ensure!(
            policies.iter().any(shares),
            "none has found the shared class"
        );
        for policy in &policies {
            ensure!(
                holds(policy, "Validated"),
                "{}",
                condition(policy, "Validated")
            );
        }
        Ok(())
    })
    .await
}

async fn set_fence(world: &World, state: &str, until_true: &str) -> anyhow::Result<()> {
    let (hub, east) = (world.api(Hub), format!("{RAMEN}/drclusters/east"));
    hub.patch(&east, json!({"spec": {"clusterFence": state}}))
        .await?;
    until(&format!("east to be {state}"), async || {
        let cluster = hub.get(&east).await?;
        let has_arrived = cluster["status"]["phase"] == state && holds(&cluster, until_true);
        ensure!(has_arrived, "{}", condition(&cluster, until_true));
        Ok(())
    })
    .await
}
