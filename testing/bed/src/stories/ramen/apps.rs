//! The applications, and what their user does with them.

use anyhow::ensure;
use serde_json::{Value, json};

use super::world::World;
use crate::api::{CORE, OCM, RAMEN, text};
use crate::layout::Cluster::{self, East, Hub};
use crate::ramen_bed;
use crate::shell::{until, user};
use crate::stand_ins::gitops;

/// What the ConfigMap of a discovered application says at first.
pub const FIRST_NOTE: &str = "as deployed";
/// The interval of captures. None runs beside a step, unless the step asks for one.
pub const SELDOM: &str = "2h";
const SCHEDULING_DISABLED: &str =
    "cluster.open-cluster-management.io/experimental-scheduling-disable";

/// A Deployment with claims, in the namespace of its name.
pub struct App {
    pub name: String,
    /// The StorageClass of each claim.
    pub classes: &'static str,
    pub source: Source,
}

/// Where an application's resources come from on the other site.
#[derive(Clone, Copy, PartialEq)]
pub enum Source {
    Git,
    /// A capture by a label selector.
    Capture,
    /// A capture by the Recipe of the application's name.
    Recipe,
}

#[derive(Clone, Copy, Debug)]
pub enum Action {
    Failover,
    Relocate,
}

impl App {
    pub fn new(name: &str, classes: &'static str, source: Source) -> Self {
        Self {
            name: name.into(),
            classes,
            source,
        }
    }

    pub fn of_each_kind() -> [Self; 6] {
        [
            Self::new("volume", "volume", Source::Git),
            Self::new("group", "group group", Source::Git),
            Self::new("global-1", "global", Source::Git),
            Self::new("global-2", "global global", Source::Git),
            Self::new("discovered", "volume", Source::Capture),
            Self::new("recipe", "volume", Source::Recipe),
        ]
    }

    pub fn is_discovered(&self) -> bool {
        self.source != Source::Git
    }

    /// The namespace of its Placement, DRPC and VRGs.
    pub fn managed_in(&self) -> &str {
        if self.is_discovered() {
            "ramen-ops"
        } else {
            &self.name
        }
    }

    pub fn path(&self, group: &str, resource: &str) -> String {
        format!(
            "{group}/namespaces/{}/{resource}/{}",
            self.managed_in(),
            self.name
        )
    }

    fn settings(&self) -> String {
        format!("{CORE}/namespaces/{}/configmaps/settings", self.name)
    }

    fn placement(&self) -> Value {
        let annotations = if self.is_discovered() {
            json!({SCHEDULING_DISABLED: "true"})
        } else {
            json!({gitops::CLASSES: self.classes})
        };
        let east = json!({"requiredClusterSelector": {"labelSelector": {"matchLabels": {"name": "east"}}}});
        json!({
            "apiVersion": "cluster.open-cluster-management.io/v1beta1", "kind": "Placement",
            "metadata": {"name": self.name, "annotations": annotations},
            "spec": {"clusterSets": ["global"], "numberOfClusters": 1, "predicates": [east]},
        })
    }

    fn drpc(&self) -> Value {
        let policy = match self.classes.split(' ').next() {
            Some("global") => "policy-0m",
            Some("shared") => "policy-metro",
            _ => "policy-1m",
        };
        let selector = json!({"matchLabels": {"app": self.name}});
        let mut spec = json!({
            "drPolicyRef": {"name": policy}, "preferredCluster": "east", "pvcSelector": selector,
            "placementRef": {"kind": "Placement", "name": self.name, "namespace": self.managed_in()},
        });
        if self.is_discovered() {
            spec["protectedNamespaces"] = json!([self.name]);
            spec["kubeObjectProtection"] = json!({"captureInterval": SELDOM});
        }
        match self.source {
            Source::Git => {}
            Source::Capture => spec["kubeObjectProtection"]["kubeObjectSelector"] = selector,
            Source::Recipe => {
                spec["kubeObjectProtection"]["recipeRef"] =
                    json!({"name": self.name, "namespace": self.name})
            }
        }
        json!({"apiVersion": "ramendr.openshift.io/v1alpha1", "kind": "DRPlacementControl", "metadata": {"name": self.name}, "spec": spec})
    }
}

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
