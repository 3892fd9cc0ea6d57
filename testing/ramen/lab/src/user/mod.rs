//! What a user of Ramen does, as functions. Objects are plain JSON, and every step goes through the API.

mod inspect;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use farshore_lab::lab::{Lab, LabOptions, documents, namespace};
use farshore_lab::objects::{Objects, condition, items};
use farshore_lab::topology::CLUSTERS;
use futures::future::BoxFuture;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::classes::{PROVISIONER, SNAPSHOTS, SNAPSHOTS_LOCAL};
use super::simulators::gitops::SPARE_CLAIMS;
use super::{App, DRPC, Options, Ramen, Removal};

/// The DRClusters, and the DRPolicies `policy-0m` and `policy-5m`.
const POLICY: &str = include_str!("../../examples/ramen/1-policy.yaml");
/// How long a user waits for anything.
const TIMEOUT: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Both in the profile production, where data takes time.
const PRODUCTION_WAIT: (Duration, Duration) = (Duration::from_secs(1), Duration::from_hours(1));

/// A user of a Ramen lab.
pub struct User {
    /// The lab; it ends with its user.
    pub lab: Arc<Lab>,
    /// Its array, object stores, knobs and oracle.
    pub ramen: Arc<Ramen>,
}

impl std::ops::Deref for User {
    type Target = Lab;

    fn deref(&self) -> &Lab {
        &self.lab
    }
}

impl User {
    /// Starts a lab for Ramen.
    pub fn start(
        lab: LabOptions,
        options: Options,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, Result<Self>> {
        Box::pin(async move {
            let (lab, ramen) = Ramen::start(lab, options, shutdown).await?;
            Ok(Self { lab, ramen })
        })
    }

    /// The cluster that has the hub.
    pub fn hub(&self) -> &'static str {
        *self.ramen.hub.borrow()
    }

    /// From now on GitOps, the oracle and this user follow the hub on this cluster. That also happens by itself when a
    /// placement appears on a site. Open Cluster Management's agents stay with the first hub.
    pub fn move_hub(&self, cluster: &str) {
        let known = CLUSTERS.into_iter().find(|known| *known == cluster);
        let cluster = known.unwrap_or_else(|| panic!("the lab has no cluster {cluster}"));
        self.ramen.move_hub(cluster);
    }

    /// Waits until an object (`null` while it is absent) is as wanted, and returns it. The error describes the lab.
    pub fn until<'a>(
        &'a self,
        objects: Objects,
        name: &'a str,
        wanted: impl Fn(&Value) -> bool + Send + Sync + 'a,
    ) -> BoxFuture<'a, Result<Value>> {
        self.wait(objects, name, Box::new(wanted))
    }

    fn wait<'a>(
        &'a self,
        objects: Objects,
        name: &'a str,
        wanted: Box<dyn Fn(&Value) -> bool + Send + Sync + 'a>,
    ) -> BoxFuture<'a, Result<Value>> {
        Box::pin(async move {
            let pace = match self.lab.profile.is_quick() {
                true => (POLL_INTERVAL, TIMEOUT),
                false => PRODUCTION_WAIT,
            };
            match objects.until(name, pace, &*wanted).await {
                Err(error) => bail!("{error}\n{}", self.describe().await),
                found => found,
            }
        })
    }

    /// Creates the DRClusters `east` and `west` and the DRPolicies `policy-0m` and `policy-5m`, or `policy-metro` in a metro
    /// lab, and waits until these have peer classes.
    pub async fn register(&self) -> Result<()> {
        let mut manifests = documents(POLICY)?;
        if self.ramen.options.metro {
            manifests.retain(|manifest| manifest["kind"] != "DRPolicy");
            manifests.push(json!({
                "apiVersion": "ramendr.openshift.io/v1alpha1", "kind": "DRPolicy", "metadata": { "name": "policy-metro" },
                "spec": { "drClusters": super::SITES, "schedulingInterval": "0m" },
            }));
        }
        self.apply_each(self.hub(), &manifests).await?;
        for policy in manifests
            .iter()
            .filter(|manifest| manifest["kind"] == "DRPolicy")
        {
            self.until(
                self.objects(self.hub(), "DRPolicy", ""),
                farshore_lab::objects::name_of(policy),
                |policy| {
                    let peers = |sort: &str| policy["status"][sort]["peerClasses"][0].is_object();
                    condition(policy, "Validated")["status"] == "True"
                        && (peers("async") || peers("sync"))
                },
            )
            .await?;
        }
        Ok(())
    }

    /// Creates VolSync's classes on both sites, installs it on these, and waits until `policy-5m` has the new classes.
    pub async fn add_volsync(&self, sites: &[&'static str]) -> Result<()> {
        for site in super::SITES {
            self.ramen.install_snapshots(&self.lab, site).await?;
        }
        for site in sites {
            self.ramen.install_volsync(&self.lab, site).await?;
        }
        let has_classes = |policy: &Value| {
            let peers = &policy["status"]["async"]["peerClasses"];
            let has = |class| items(peers).any(|peer| peer["storageClassName"] == class);
            has(SNAPSHOTS) && has(SNAPSHOTS_LOCAL)
        };
        let policies = self.objects(self.hub(), "DRPolicy", "");
        self.until(policies, "policy-5m", has_classes)
            .await
            .map(drop)
    }

    /// Creates an available PV with the data of somebody else. Its name is also its handle.
    pub async fn add_foreign_volume(
        &self,
        site: &'static str,
        name: &str,
        class: &str,
    ) -> Result<()> {
        self.ramen.array.create_foreign(site, name);
        let spec = json!({
            "storageClassName": class, "capacity": { "storage": "1Gi" }, "accessModes": ["ReadWriteOnce"],
            "persistentVolumeReclaimPolicy": "Delete", "csi": { "driver": PROVISIONER, "volumeHandle": name },
        });
        let volume = json!({ "apiVersion": "v1", "kind": super::PV, "metadata": { "name": name }, "spec": spec });
        self.apply(site, &volume).await
    }

    /// Creates an application's placement. Unless `scheduled`, it runs nowhere before its DRPC decides.
    pub async fn declare(&self, app: &App, scheduled: bool) -> Result<()> {
        self.apply(self.hub(), &namespace(&app.namespace)).await?;
        self.apply(self.hub(), &app.placement(scheduled)).await
    }

    /// Lets GitOps deploy an application without protection, and waits until it runs.
    pub async fn deploy(&self, app: &App) -> Result<()> {
        self.declare(app, true).await?;
        self.runs(app, &app.cluster).await
    }

    /// Deploys applications, creates their DRPCs, and waits until they are Deployed, Completed and Protected.
    pub async fn protect(&self, apps: &[App]) -> Result<()> {
        for app in apps {
            self.declare(app, true).await?;
        }
        for app in apps {
            self.runs(app, &app.cluster).await?;
        }
        for app in apps {
            self.apply(self.hub(), &app.drpc()).await?;
        }
        self.settled(apps, "Deployed").await
    }

    /// Merges fields into the spec of a DRPC.
    pub async fn change(&self, app: &App, spec: Value) -> Result<Value> {
        Ok(self
            .objects(self.hub(), DRPC, &app.namespace)
            .patch(&app.name, json!({ "spec": spec }))
            .await?)
    }

    /// Asks for the action `Failover` or `Relocate` to a cluster, and does not wait.
    pub async fn ask(&self, app: &App, action: &str, cluster: &str) -> Result<()> {
        let field = if action == "Failover" {
            "failoverCluster"
        } else {
            "preferredCluster"
        };
        self.change(app, json!({ "action": action, field: cluster }))
            .await
            .map(drop)
    }

    /// Fails applications over and waits until they run on a cluster. The source may be lost; see [`Self::settled`] for the rest.
    pub async fn fail_over(&self, apps: &[App], cluster: &str) -> Result<()> {
        for app in apps {
            self.ask(app, "Failover", cluster).await?;
        }
        for app in apps {
            self.until_drpc(app, |drpc| {
                is_in(drpc, "FailedOver") && condition(drpc, "Available")["status"] == "True"
            })
            .await?;
            self.runs(app, cluster).await?;
        }
        Ok(())
    }

    /// Relocates applications and waits until they run on a cluster and are settled.
    pub async fn relocate(&self, apps: &[App], cluster: &str) -> Result<()> {
        for app in apps {
            self.ask(app, "Relocate", cluster).await?;
        }
        self.settled(apps, "Relocated").await?;
        for app in apps {
            self.runs(app, cluster).await?;
        }
        Ok(())
    }

    /// Deletes an application's DRPC and does not wait. With `leave` it does not stay for the rest of its global group.
    pub async fn begin_disable(&self, app: &App, leave: bool) -> Result<()> {
        let controls = self.objects(self.hub(), DRPC, &app.namespace);
        if leave {
            let annotations = json!({ "ramendr.openshift.io/leave-global-group": "true" });
            controls
                .patch(
                    &app.name,
                    json!({ "metadata": { "annotations": annotations } }),
                )
                .await?;
        }
        Ok(controls.delete(&app.name).await?)
    }

    /// Deletes the DRPCs of applications and waits until they are gone, which takes all members of a global group.
    pub async fn disable(&self, apps: &[App]) -> Result<()> {
        for app in apps {
            self.begin_disable(app, false).await?;
        }
        for app in apps {
            self.until_drpc(app, Value::is_null).await?;
        }
        Ok(())
    }

    /// Scales an application's Deployment on a site, and does not wait.
    pub async fn scale(&self, app: &App, site: &str, replicas: u32) -> Result<()> {
        let deployments = self.objects(site, "Deployment", app.site_namespace());
        let patch = json!({ "spec": { "replicas": replicas } });
        Ok(deployments.patch(&app.name, patch).await.map(drop)?)
    }

    /// Sets how GitOps removes an application from a cluster.
    pub async fn set_removal(&self, app: &App, removal: Removal) -> Result<()> {
        let placements = self.objects(self.hub(), app.placement_kind(), &app.namespace);
        Ok(placements
            .patch(&app.name, removal.patch())
            .await
            .map(drop)?)
    }

    /// Sets the claims that GitOps creates for an application beside those that it mounts. It deletes none for this.
    pub async fn set_spare_claims(&self, app: &App, names: &[String]) -> Result<()> {
        let placements = self.objects(self.hub(), app.placement_kind(), &app.namespace);
        let patch = json!({ "metadata": { "annotations": { SPARE_CLAIMS: names.join(",") } } });
        Ok(placements.patch(&app.name, patch).await.map(drop)?)
    }

    /// Waits until an application's DRPC is as wanted, and returns it.
    pub fn until_drpc<'a>(
        &'a self,
        app: &'a App,
        wanted: impl Fn(&Value) -> bool + Send + Sync + 'a,
    ) -> BoxFuture<'a, Result<Value>> {
        self.until(
            self.objects(self.hub(), DRPC, &app.namespace),
            &app.name,
            wanted,
        )
    }

    /// Waits until an application's VRG on a site is as wanted, and returns it.
    pub fn until_vrg<'a>(
        &'a self,
        site: &str,
        app: &'a App,
        wanted: impl Fn(&Value) -> bool + Send + Sync + 'a,
    ) -> BoxFuture<'a, Result<Value>> {
        self.until(
            self.objects(site, super::VRG, app.site_namespace()),
            &app.name,
            wanted,
        )
    }

    /// Waits until the VGR `global-replication-group-01` on a site is as wanted, and returns it.
    pub fn until_vgr<'a>(
        &'a self,
        site: &str,
        wanted: impl Fn(&Value) -> bool + Send + Sync + 'a,
    ) -> BoxFuture<'a, Result<Value>> {
        self.until(
            self.objects(site, super::VGR, super::NAMESPACE),
            super::GROUP,
            wanted,
        )
    }

    /// Waits until a DRPC has a progression for its present spec, and returns it.
    pub async fn progressed(&self, app: &App, progression: &str) -> Result<Value> {
        self.until_drpc(app, |drpc| {
            is_current(drpc) && drpc["status"]["progression"] == progression
        })
        .await
    }

    /// Waits until DRPCs are in a phase for their present spec, Completed, Available, PeerReady and Protected.
    pub async fn settled(&self, apps: &[App], phase: &str) -> Result<()> {
        let well = |drpc: &Value| {
            ["Available", "PeerReady", "Protected"]
                .iter()
                .all(|kind| condition(drpc, kind)["status"] == "True")
        };
        for app in apps {
            self.until_drpc(app, |drpc| {
                is_in(drpc, phase) && drpc["status"]["progression"] == "Completed" && well(drpc)
            })
            .await?;
        }
        Ok(())
    }

    /// Waits until an application is ready on a site, and writes there.
    pub async fn runs(&self, app: &App, site: &str) -> Result<()> {
        let deployments = self.objects(site, "Deployment", app.site_namespace());
        let ready = |deployment: &Value| {
            deployment["status"]["readyReplicas"] == 1 && self.places(app).contains(&site)
        };
        self.until(deployments, &app.name, ready).await.map(drop)
    }

    /// Fails with what the oracle has seen, if anything.
    pub fn check_invariants(&self) -> Result<()> {
        let violations = self.ramen.oracle.take_violations();
        ensure!(violations.is_empty(), "{}", violations.join("\n"));
        Ok(())
    }
}

fn is_current(object: &Value) -> bool {
    object["status"]["observedGeneration"] == object["metadata"]["generation"]
}

fn is_in(drpc: &Value, phase: &str) -> bool {
    is_current(drpc) && drpc["status"]["phase"] == phase
}
