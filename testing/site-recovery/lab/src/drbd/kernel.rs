//! The agent's [`Kernel`] over the simulated state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use farshore_agent::kernel::{Kernel, KernelError};
use farshore_lab::storage::{Storage, Volume};
use farshore_site_recovery_core::drbd::model::{ResourceConfig, ResourceState, Series, VerifyStep};
use farshore_site_recovery_core::drbd::tls::Obstacle;
use futures::future::BoxFuture;
use serde_json::json;
use tokio::sync::watch;

use super::Shared;
use super::metadata::Metadata;
use super::state::{Key, Place, State};

/// Where the kubelet of the lab shows a volume's device.
pub(super) const DEVICES: &str = "/dev/lab/";

/// The volume behind a device: `/dev/lab/<pv>`, or `/dev/lab/<pv>/<file>` for a loop device. Gives the PV's name too.
pub(super) fn behind<'a>(
    storage: &Storage,
    cluster: &str,
    device: &'a str,
) -> Option<(&'a str, Volume)> {
    let path = device.strip_prefix(DEVICES).unwrap_or(device);
    match path.split_once('/') {
        Some((pv, file)) => Some((pv, storage.volume(cluster, pv)?.file(file)?)),
        None => Some((path, storage.volume(cluster, path)?)),
    }
}

/// DRBD of one node.
pub(crate) struct NodeKernel {
    pub(super) shared: Arc<Shared>,
    pub(super) place: Place,
    version: watch::Receiver<u64>,
    seen: AtomicU64,
}

impl NodeKernel {
    pub(crate) fn new(shared: Arc<Shared>, place: Place, version: watch::Receiver<u64>) -> Self {
        Self {
            shared,
            place,
            version,
            seen: AtomicU64::new(0),
        }
    }

    fn key(&self, resource: &str) -> Key {
        (self.place.clone(), resource.to_string())
    }

    pub(super) fn up(&self) -> Result<(), KernelError> {
        if self.shared.lock().node_up(&self.place) {
            Ok(())
        } else {
            Err(KernelError::Other(format!(
                "node {} is down",
                self.place.node
            )))
        }
    }

    fn loaded(&self) -> Result<(), KernelError> {
        self.up()?;
        match self.shared.lock().node(&self.place).module {
            true => Ok(()),
            false => Err(KernelError::NoModule("the kernel module drbd is not loaded, and `modprobe drbd` failed (exit status: 1): modprobe: FATAL: Module drbd not found. Install DRBD 9 for the kernel that the node runs".into())),
        }
    }

    /// The volume behind a device path of this node.
    pub(super) fn device(&self, device: &str) -> Result<Volume, KernelError> {
        let (storage, Place { cluster, node }) = (&self.shared.storage, &self.place);
        behind(storage, cluster, device)
            .filter(|(pv, _)| storage.on_node(cluster, node, pv))
            .map(|(_, volume)| volume)
            .ok_or_else(|| KernelError::Other(format!("{device}: no such block device on {node}")))
    }

    fn change<T>(
        &self,
        change: impl FnOnce(&mut State) -> Result<T, KernelError>,
    ) -> Result<T, KernelError> {
        self.loaded()?;
        self.shared.change(change)
    }

    /// Waits while `blocked` says so, which it does at most until the peer counts as gone.
    async fn settled(&self, blocked: impl Fn(&State) -> bool) {
        let mut changes = self.shared.changes.listen();
        while blocked(&self.shared.lock()) {
            changes.next().await;
        }
    }
}

impl Kernel for NodeKernel {
    fn series(&self) -> Series {
        Series::V9
    }

    fn version(&self) -> Option<String> {
        // That of the default module loader.
        self.loaded().ok().map(|()| "9.3.4".into())
    }

    fn tls_obstacle(&self) -> BoxFuture<'_, Option<Obstacle>> {
        Box::pin(async { self.shared.lock().node(&self.place).tls_obstacle.clone() })
    }

    fn changed(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            let mut version = self.version.clone();
            let seen = self.seen.load(Ordering::Relaxed);
            let now = version.wait_for(|v| *v != seen).await.map(|v| *v);
            match now {
                Ok(now) => self.seen.store(now, Ordering::Relaxed),
                Err(_) => std::future::pending().await,
            }
        })
    }

    fn status(&self) -> BoxFuture<'_, Result<Vec<ResourceState>, KernelError>> {
        Box::pin(async {
            self.loaded()?;
            Ok(self.shared.lock().status(&self.place))
        })
    }

    fn report(&self) -> BoxFuture<'_, BTreeMap<String, String>> {
        Box::pin(async {
            let state = self.shared.lock();
            let own = state
                .resources
                .iter()
                .filter(|((on, _), _)| *on == self.place);
            let configs = Vec::from_iter(own.map(|(_, resource)| &resource.config));
            BTreeMap::from([
                ("module-version".into(), "simulated\n".into()),
                ("show.json".into(), format!("{:#}\n", json!(configs))),
                (
                    "status.json".into(),
                    format!("{:#}\n", json!(state.status(&self.place))),
                ),
            ])
        })
    }

    fn module(&self) -> BoxFuture<'_, Result<Series, KernelError>> {
        Box::pin(async { self.loaded().map(|()| Series::V9) })
    }

    fn has_metadata(&self, config: &ResourceConfig) -> BoxFuture<'_, Result<bool, KernelError>> {
        let device = config.meta_disk.clone();
        Box::pin(async move {
            self.loaded()?;
            Ok(self
                .device(&device)?
                .driver_state(|slot: &mut Option<Metadata>| slot.is_some()))
        })
    }

    fn create_metadata(
        &self,
        config: &ResourceConfig,
        first: bool,
    ) -> BoxFuture<'_, Result<(), KernelError>> {
        let config = config.clone();
        Box::pin(async move {
            let data = self.device(&config.disk)?;
            let meta = self.device(&config.meta_disk)?;
            self.change(|state| {
                if state.resource(&self.key(&config.name)).is_ok() {
                    return Err(KernelError::Other(format!(
                        "Device '{}' is configured!",
                        config.minor
                    )));
                }
                let mut fresh = Metadata::fresh(data.blocks());
                if first {
                    fresh.begins(state.number());
                }
                meta.driver_state(|slot: &mut Option<Metadata>| *slot = Some(fresh));
                Ok(())
            })
        })
    }

    fn invalidate_peer(&self, config: &ResourceConfig) -> BoxFuture<'_, Result<(), KernelError>> {
        let (key, device) = (self.key(&config.name), config.meta_disk.clone());
        Box::pin(async move {
            let meta = self.device(&device)?;
            self.change(|state| {
                if state.resource(&key).is_ok() {
                    return Err(KernelError::Other(format!("DRBD resource {} is up", key.1)));
                }
                let new = state.number();
                meta.driver_state(|slot: &mut Option<Metadata>| {
                    slot.as_mut().map(|it| it.invalidate_peer(new))
                })
                .ok_or_else(|| KernelError::Other("No valid meta data found".into()))
            })
        })
    }

    fn adjust(&self, config: &ResourceConfig) -> BoxFuture<'_, Result<(), KernelError>> {
        let config = config.clone();
        Box::pin(async move {
            let data = self.device(&config.disk)?;
            let meta = self.device(&config.meta_disk)?;
            self.change(|state| state.adjust(&self.place, &config, data, meta))
        })
    }

    fn adjust_network(&self, config: &ResourceConfig) -> BoxFuture<'_, Result<(), KernelError>> {
        let (key, config) = (self.key(&config.name), config.clone());
        Box::pin(async move { self.change(|state| state.adjust_network(&key, config)) })
    }

    fn primary(&self, resource: &str, force: bool) -> BoxFuture<'_, Result<(), KernelError>> {
        let key = self.key(resource);
        Box::pin(async move {
            self.settled(|state| state.in_doubt(&key)).await;
            self.change(|state| state.promote(&key, force))
        })
    }

    fn secondary(&self, resource: &str) -> BoxFuture<'_, Result<(), KernelError>> {
        let key = self.key(resource);
        Box::pin(async move {
            self.loaded()?;
            self.shared.lock().held_open(&key)?;
            self.settled(|state| state.busy(&key)).await;
            self.change(|state| {
                state.held_open(&key)?;
                state.demote(&key)
            })
        })
    }

    fn force_secondary(&self, resource: &str) -> BoxFuture<'_, Result<(), KernelError>> {
        let key = self.key(resource);
        Box::pin(async move {
            self.change(|state| {
                if state.resource(&key)?.connection.is_none() {
                    state.disconnect(&key)?;
                }
                state.demote(&key)
            })
        })
    }

    fn pause_writers(
        &self,
        paused: &[i32],
        resumed: &[i32],
    ) -> BoxFuture<'_, Result<(), KernelError>> {
        let (paused, resumed) = (paused.to_vec(), resumed.to_vec());
        Box::pin(async move {
            self.change(|state| {
                let here = state
                    .resources
                    .iter_mut()
                    .filter(|((place, _), _)| *place == self.place);
                for (_, own) in here {
                    let minor = &own.config.minor;
                    own.writers_paused =
                        paused.contains(minor) || own.writers_paused && !resumed.contains(minor);
                }
                Ok(())
            })
        })
    }

    fn kill_writers(&self, minors: &[i32]) -> BoxFuture<'_, Result<(), KernelError>> {
        let minors = minors.to_vec();
        Box::pin(async move {
            self.change(|state| {
                for ((place, _), own) in &mut state.resources {
                    if *place == self.place && minors.contains(&own.config.minor) {
                        own.writers_killed = true;
                    }
                }
                Ok(())
            })
        })
    }

    fn lift_quorum(&self, resource: &str) -> BoxFuture<'_, Result<(), KernelError>> {
        let key = self.key(resource);
        Box::pin(async move { self.change(|state| state.lift_quorum(&key)) })
    }

    fn suspend_io(&self, resource: &str) -> BoxFuture<'_, Result<(), KernelError>> {
        let key = self.key(resource);
        Box::pin(async move { self.change(|state| state.suspend(&key, true)) })
    }

    fn resume_io(&self, resource: &str) -> BoxFuture<'_, Result<(), KernelError>> {
        let key = self.key(resource);
        Box::pin(async move { self.change(|state| state.suspend(&key, false)) })
    }

    fn new_generation(&self, resource: &str) -> BoxFuture<'_, Result<(), KernelError>> {
        let key = self.key(resource);
        Box::pin(async move {
            self.change(|state| {
                state.resource(&key)?;
                state.new_generation(&key);
                Ok(())
            })
        })
    }

    fn detach(&self, resource: &str) -> BoxFuture<'_, Result<(), KernelError>> {
        let key = self.key(resource);
        Box::pin(async move {
            self.change(|state| {
                state.resource(&key)?;
                state.detach(&key, 0);
                Ok(())
            })
        })
    }

    fn outdate(&self, resource: &str) -> BoxFuture<'_, Result<(), KernelError>> {
        let key = self.key(resource);
        Box::pin(async move { self.change(|state| state.outdate(&key)) })
    }

    fn delete_connection(&self, resource: &str) -> BoxFuture<'_, Result<(), KernelError>> {
        let key = self.key(resource);
        Box::pin(async move { self.change(|state| state.delete_connection(&key)) })
    }

    fn verify(&self, resource: &str, step: VerifyStep) -> BoxFuture<'_, Result<(), KernelError>> {
        let key = self.key(resource);
        Box::pin(async move { self.change(|state| state.verify(&key, step)) })
    }

    fn disconnect(&self, resource: &str) -> BoxFuture<'_, Result<(), KernelError>> {
        let key = self.key(resource);
        Box::pin(async move {
            self.change(|state| {
                state.may_part(&key)?;
                state.disconnect(&key)
            })
        })
    }

    fn stand_alone(&self, resource: &str) -> BoxFuture<'_, Result<(), KernelError>> {
        let key = self.key(resource);
        Box::pin(async move {
            self.change(|state| {
                if state.resource(&key)?.connection.is_some() {
                    return Ok(());
                }
                state.disconnect(&key)
            })
        })
    }

    fn drop_connections(&self, resources: &[String]) -> BoxFuture<'_, Result<(), KernelError>> {
        let keys: Vec<Key> = resources.iter().map(|r| self.key(r)).collect();
        Box::pin(async move {
            self.change(|state| {
                keys.iter().try_for_each(|key| {
                    // Forced apart, DRBD does not tell its peer.
                    state.part(key, false);
                    state.disconnect(key)
                })
            })
        })
    }

    fn disconnect_together(&self, resources: &[String]) -> BoxFuture<'_, Result<(), KernelError>> {
        let keys: Vec<Key> = resources.iter().map(|r| self.key(r)).collect();
        Box::pin(async move {
            self.change(|state| {
                for key in &keys {
                    if state.resource(key)?.connection.is_none() {
                        return Err(KernelError::Other(format!("{} is not connected", key.1)));
                    }
                }
                keys.iter().try_for_each(|key| state.disconnect(key))
            })
        })
    }

    fn connect(
        &self,
        resource: &str,
        discard_my_data: bool,
    ) -> BoxFuture<'_, Result<(), KernelError>> {
        let key = self.key(resource);
        Box::pin(async move { self.change(|state| state.connect(&key, discard_my_data)) })
    }

    fn down(&self, resource: &str) -> BoxFuture<'_, Result<(), KernelError>> {
        let key = self.key(resource);
        Box::pin(async move {
            self.loaded()?;
            if self.shared.lock().resource(&key).is_err() {
                let mut state = self.shared.lock();
                state.node(&key.0).loops.retain(|_, owner| *owner != key.1);
                return Ok(());
            }
            self.shared.lock().held_open(&key)?;
            self.settled(|state| state.busy(&key)).await;
            self.change(|state| {
                if state.resource(&key).is_ok() {
                    state.held_open(&key)?;
                    state.may_part(&key)?;
                    state.down(&key);
                    state.node(&key.0).loops.retain(|_, owner| *owner != key.1);
                }
                Ok(())
            })
        })
    }
}
