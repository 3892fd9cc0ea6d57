//! Starts a lab for Site Recovery.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use farshore_chart::PROTECTIONZONE_CONTROLLER;
use farshore_lab::lab::{Lab, LabOptions, Plugin};
use farshore_lab::objects::condition;
use farshore_lab::processes::{Program, account_token};
use farshore_lab::recording::Recording;
use farshore_lab::simulators::{quotas, snapshots};
use farshore_lab::storage::Storage;
use farshore_lab::topology::SITES;
use farshore_site_recovery_api::meta::images;
use futures::future::BoxFuture;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use crate::drbd::{self, Drbd};
use crate::guests::Guests;
use crate::{kubevirt, recorded};

/// Namespace of the zone controller on the hub.
pub const SYSTEM_NAMESPACE: &str = "site-recovery-system";
/// The images of Site Recovery's processes.
pub const IMAGES: [&str; 4] = [
    images::PROTECTIONZONE,
    images::TSR_MANAGER,
    images::WORKLOAD_MANAGER,
    images::DRBD_NODE_AGENT,
];

/// Site Recovery's programs without the node agent, which needs the DRBD of a [`SiteRecoveryLab`].
pub fn programs() -> [Program; 3] {
    [
        Program::new(images::PROTECTIONZONE, |process, _| {
            farshore_zone::run(process)
        }),
        Program::new(images::TSR_MANAGER, |process, _| {
            farshore_manager::run(process)
        }),
        Program::new(images::WORKLOAD_MANAGER, |process, _| {
            farshore_workload::run(process)
        }),
    ]
}

/// The images of its pods on the sites.
pub const SITE_IMAGES: [&str; 3] = [
    images::WORKLOAD_MANAGER,
    images::DRBD_NODE_AGENT,
    images::ANCHOR,
];

/// Site Recovery's part of a lab that has not started yet.
pub struct Prepared {
    drbd: Drbd,
    guests: Guests,
    writes_files: bool,
}

/// A lab whose sites have KubeVirt and DRBD.
pub struct SiteRecoveryLab {
    /// Its clusters.
    pub base: Arc<Lab>,
    /// DRBD on all nodes.
    pub drbd: Drbd,
    /// The guests of all VMs.
    pub guests: Guests,
}

impl std::ops::Deref for SiteRecoveryLab {
    type Target = Lab;

    fn deref(&self) -> &Lab {
        &self.base
    }
}

impl SiteRecoveryLab {
    /// Starts a lab, and returns when its zone controller is available.
    pub fn start(
        options: LabOptions,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, Result<Self>> {
        Box::pin(async move {
            let webhooks = options.webhooks;
            let lab = Self::bare(options, shutdown).await?;
            lab.install_zone_controller(webhooks).await?;
            Ok(lab)
        })
    }

    /// Starts a lab without the zone controller.
    pub fn bare(
        options: LabOptions,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, Result<Self>> {
        Box::pin(async move {
            let prepared = Self::prepare(&options, &shutdown)?;
            let base = Lab::start(options, &|_| None, shutdown).await?;
            Self::install(base, prepared).await
        })
    }

    /// Creates the simulators that must exist before the lab starts.
    pub fn prepare(options: &LabOptions, shutdown: &CancellationToken) -> Result<Prepared> {
        let (storage, guests) = (options.storage.clone(), Guests::default());
        let drbd = Drbd::new(storage.clone(), drbd::Options::default(), shutdown.clone())
            .with_profile(options.profile, &options.bandwidth);
        if let Some(recording) = &options.recording {
            recorded::restore(recording, &storage, &drbd, &guests, &options.timings)?;
        }
        Ok(Prepared {
            drbd,
            guests,
            writes_files: options.dir.is_some(),
        })
    }

    /// Installs KubeVirt and DRBD into a lab, without the zone controller.
    pub fn install(base: Lab, prepared: Prepared) -> BoxFuture<'static, Result<Self>> {
        Box::pin(async move {
            let Prepared {
                drbd,
                guests,
                writes_files,
            } = prepared;
            let kernels = drbd.clone();
            let mut agent = Program::new(images::DRBD_NODE_AGENT, move |process, cluster| {
                let kernel = kernels.kernel(cluster, process.node.as_deref().unwrap_or_default());
                farshore_agent::run(process, kernel)
            });
            agent.in_process_only = true;
            let (probed, loader) = (drbd.clone(), drbd.clone());
            agent.readiness = Some(Arc::new(move |cluster, node| {
                probed.has_module(cluster, node)
            }));
            agent.init = Some(Arc::new(move |cluster, node| {
                loader.set_module(cluster, node, true)
            }));
            base.processes.add(programs().into_iter().chain([agent]));
            let plugin = Simulators {
                storage: base.storage.clone(),
                drbd: drbd.clone(),
                guests: guests.clone(),
            };
            let lab = Self {
                base: base.with_plugin(Arc::new(plugin)),
                drbd,
                guests,
            };
            for site in SITES {
                let sim = &lab.cluster(site).sim;
                kubevirt::start(sim, &lab.drbd, &lab.guests).await?;
                snapshots::start(sim).await?;
                quotas::start(sim);
                lab.apply_all(site, CONTROLLERS).await?;
                lab.apply_each(site, &farshore_chart::zone_access()?)
                    .await?;
                if writes_files {
                    lab.write_file(
                        &format!("zone-{site}.kubeconfig"),
                        &lab.zone_kubeconfig(site).await?,
                    )?;
                }
            }
            Ok(lab)
        })
    }

    /// A site's kubeconfig for a zone's Secret. It has the permissions that a zone needs, and no more.
    pub async fn zone_kubeconfig(&self, cluster: &str) -> Result<String> {
        let admin = &self.cluster(cluster).admin;
        let token = account_token(admin, "site-recovery-access", "site-recovery").await?;
        self.wire.kubeconfig(&[(cluster, &token)])
    }

    /// Installs the zone controller, and waits until it is available.
    pub async fn install_zone_controller(&self, webhooks: bool) -> Result<()> {
        // In a simulation every user is an administrator.
        let values = json!({ "webhooks": webhooks, "restrictForce": !self.clock.is_virtual() });
        let release = ("site-recovery", SYSTEM_NAMESPACE);
        self.install_chart("hub", PROTECTIONZONE_CONTROLLER, release, &values)
            .await?;
        let definitions = self.objects("hub", "CustomResourceDefinition", "");
        let established = |crd: &Value| condition(crd, "Established")["status"] == "True";
        let poll = (Duration::from_millis(20), Duration::from_secs(120));
        let served =
            definitions.until("protectionzones.siterecovery.trilio.io", poll, &established);
        served.await.context("starting the zone controller")?;
        self.until_all("hub", "Deployment", "Available").await
    }
}

/// Kubernetes lets these controllers delete anything, and an admission policy may ask for that. The embedded API server runs
/// them without a role.
const CONTROLLERS: &str = "
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: lab-controllers}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects:
  - {kind: ServiceAccount, namespace: kube-system, name: namespace-controller}
  - {kind: ServiceAccount, namespace: kube-system, name: generic-garbage-collector}
";

struct Simulators {
    storage: Storage,
    drbd: Drbd,
    guests: Guests,
}

impl Plugin for Simulators {
    fn record(&self, recording: &mut Recording) {
        recorded::record(recording, &self.storage, &self.drbd, &self.guests);
    }

    fn set_node(&self, cluster: &str, node: &str, up: bool) {
        self.drbd.set_node(cluster, node, up);
        if !up {
            self.guests.kill_on(cluster, node);
        }
    }

    fn set_module(&self, cluster: &str, node: &str, loaded: bool) -> Result<()> {
        self.drbd.set_module(cluster, node, loaded);
        Ok(())
    }

    fn set_link(&self, up: bool) {
        self.drbd.link(up);
    }
}
