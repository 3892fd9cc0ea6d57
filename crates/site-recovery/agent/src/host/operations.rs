//! Configuration, roles and connections: which commands do what the agent asks for, however often it asks.

use std::path::Path;

use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, ReplicationState, Role};
use farshore_site_recovery_core::drbd::model::{ResourceConfig, ResourceState, Series};
use farshore_site_recovery_core::drbd::res_file;

use super::store::{Draft, Record};
use super::{Drbd, status};
use crate::kernel::KernelError;

impl Drbd {
    pub(super) async fn adjust(&self, config: ResourceConfig) -> Result<(), KernelError> {
        let name = &config.name;
        self.install(&config).await?;
        if self.find(name).await?.is_none() {
            // After a boot the VM may start again; the split brain is found anew when the two meet.
            self.store.history(name, |h| h.split_brain = false);
        }
        // It does all that `up` does, which fails where a part of it is done already.
        self.drbdadm(name, &["adjust"]).await?;
        let grows = |state: ResourceState| {
            state.role == Role::Primary
                && state.replication_state == ReplicationState::Established
                && !state.verifying
                && state.size_bytes < config.size_bytes
        };
        if self.find(name).await?.is_some_and(grows) {
            // The drbdadm of 8.4 takes the option in this form alone.
            self.drbdadm(name, &["--", "--assume-clean", "resize"])
                .await?;
        }
        Ok(())
    }

    pub(super) async fn adjust_network(&self, config: ResourceConfig) -> Result<(), KernelError> {
        self.install(&config).await?;
        self.drbdadm(&config.name, &["adjust", "--skip-disk"]).await
    }

    /// Puts the `.res` file in place, when drbdadm has accepted it.
    pub(super) async fn install(&self, config: &ResourceConfig) -> Result<(), KernelError> {
        self.refuse_what_is_taken(config).await?;
        let mut text = res_file::render(config, self.series().await?);
        let file = self.store.res_file(&config.name);
        let before = std::fs::read_to_string(&file).ok();
        if let Some(before) = before.as_ref().filter(|before| **before != text)
            && (self.find(&config.name).await?).is_some_and(|state| state.role == Role::Primary)
        {
            text = farshore_site_recovery_core::migrate::node::with_activity_log_of(before, &text);
        }
        if before.as_ref() != Some(&text) {
            let draft = Draft::write(file, &text)?;
            // Unlike `dump`, it does not ask that the address be up already.
            self.drbdadm_with(
                &draft.path,
                &config.local.cluster,
                &config.name,
                &["sh-nop"],
            )
            .await?;
            draft.commit()?;
        }
        self.store.enter(config)
    }

    /// drbdadm reads one file and finds no conflict with another, and `--force` writes over a device that is in use.
    async fn refuse_what_is_taken(&self, config: &ResourceConfig) -> Result<(), KernelError> {
        let refuse = |why: String| Err(KernelError::Other(why));
        if config.disk == config.meta_disk {
            return refuse(format!(
                "data and metadata are both on {}; give each a volume of its own",
                config.disk
            ));
        }
        for other in self.status().await? {
            let name = &other.name;
            let disk = self
                .store
                .record(name)
                .map(|r| r.disk)
                .filter(|_| other.disk_state != DiskState::Diskless);
            let taken = if *name == config.name {
                other
                    .owner
                    .filter(|o| *o != config.owner)
                    .map(|_| "its name".to_owned())
            } else if other.minor == config.minor {
                Some(format!("/dev/drbd{}", config.minor))
            } else {
                disk.filter(|disk| [&config.disk, &config.meta_disk].contains(&disk))
            };
            if let Some(taken) = taken {
                return refuse(format!(
                    "{taken} is taken by another DRBD resource of this node. Run on that node: drbdsetup status {name}"
                ));
            }
        }
        Ok(())
    }

    pub(super) async fn primary(&self, name: String, force: bool) -> Result<(), KernelError> {
        let words: &[&str] = if force {
            &["primary", "--force"]
        } else {
            &["primary"]
        };
        self.drbdadm(&name, words).await
    }

    /// Giving way needs no file, and so does not fail for one.
    pub(super) async fn secondary(&self, name: String) -> Result<(), KernelError> {
        let state = self.state(&name).await?;
        if state.role == Role::Secondary {
            return Ok(());
        }
        let object = match self.series().await? {
            Series::V84 => state.minor.to_string(),
            Series::V9 => name.clone(),
        };
        self.drbdsetup(&name, "secondary", &object).await
    }

    pub(super) async fn force_secondary(&self, name: String) -> Result<(), KernelError> {
        tracing::warn!(resource = name, "demoting a frozen Primary by force");
        let connection = self.state(&name).await?.connection_state;
        if ![ConnectionState::Connected, ConnectionState::StandAlone].contains(&connection) {
            self.on_connection(name.clone(), "disconnect").await?;
        }
        let words = ["drbdsetup", "secondary", &name, "--force=yes"];
        self.runner.run(&name, &words).await.map(drop)
    }

    pub(super) async fn lift_quorum(&self, name: String) -> Result<(), KernelError> {
        tracing::info!(resource = name, "turning quorum off");
        // With quorum off, DRBD 9.3.3 still holds a diskless Primary's writes while the minimum redundancy is not met.
        let words = [
            "drbdsetup",
            "resource-options",
            &name,
            "--quorum=off",
            "--quorum-minimum-redundancy=off",
        ];
        self.runner.run(&name, &words).await.map(drop)
    }

    pub(super) async fn force_detach(&self, name: String) -> Result<(), KernelError> {
        tracing::warn!(resource = name, "detaching the disk by force");
        let minor = self.state(&name).await?.minor.to_string();
        // The attach that this ends may still hold the resource's turn.
        let subject = format!("detach {name}");
        let words = ["drbdsetup", "detach", &minor, "--force"];
        let ended = self.runner.attempt(&subject, &words, &[]).await?;
        let Some(lock) = ended.held_lock() else {
            return ended.success(&name).map(drop);
        };
        // Its drbdsetup also holds the device's lock file. It cannot be killed, and does nothing but wait for the state to change.
        let lock = self.options.root.join(lock.trim_start_matches('/'));
        std::fs::remove_file(&lock)
            .map_err(|e| KernelError::Other(format!("removing {}: {e}", lock.display())))?;
        self.runner.run(&subject, &words).await.map(drop)
    }

    /// Runs a command of drbdsetup that takes a minor number.
    pub(super) async fn on_device(&self, name: String, verb: &str) -> Result<(), KernelError> {
        // A new look would let writes pass between `resume-io` and the `suspend-io` after it.
        let last = self.reading.lock().await;
        let known = last.1.iter().find(|s| s.name == name).map(|s| s.minor);
        drop(last);
        let minor = known.ok_or_else(|| KernelError::NotFound {
            resource: name.clone(),
        })?;
        self.drbdsetup(&name, verb, &minor.to_string()).await
    }

    /// Runs a command of drbdsetup 9 that takes the peer's node id, if there is a connection. It needs no file.
    pub(super) async fn on_connection(&self, name: String, verb: &str) -> Result<(), KernelError> {
        let text = self
            .runner
            .run("status", status::command(Series::V9))
            .await?;
        let Some(peer) = status::peer_node_id(&text, &name).map_err(KernelError::Other)? else {
            return Ok(());
        };
        tracing::info!(resource = name, "drbdsetup {verb}");
        let words = ["drbdsetup", verb, &name, &peer.to_string()];
        self.runner.run(&name, &words).await.map(drop)
    }

    pub(super) async fn down(&self, name: String) -> Result<(), KernelError> {
        if self.find(&name).await?.is_some() {
            self.drbdsetup(&name, "down", &name).await?;
        }
        self.detach_images(&name).await?;
        // After a drain, only its record lets the last Primary return without its peer.
        match self.store.history(&name, |h| h.last_primary) {
            true => self.store.remove_res_file(&name),
            false => self.store.forget(&name),
        }
    }

    pub(super) async fn disconnect(&self, name: String) -> Result<(), KernelError> {
        let state = self.state(&name).await?;
        self.part(&state, &["disconnect"]).await?;
        self.outdate(&state).await
    }

    pub(super) async fn stand_alone(&self, name: String) -> Result<(), KernelError> {
        let state = self.state(&name).await?;
        // The peer has returned meanwhile.
        if state.connection_state == ConnectionState::Connected {
            return Ok(());
        }
        self.part(&state, &["disconnect"]).await
    }

    /// 8.4 refuses to disconnect what is StandAlone.
    pub(super) async fn part(
        &self,
        state: &ResourceState,
        words: &[&str],
    ) -> Result<(), KernelError> {
        match state.connection_state {
            ConnectionState::StandAlone => Ok(()),
            _ => self.drbdadm(&state.name, words).await,
        }
    }

    /// Marks the data of a side that has left a Primary as old. DRBD 9 does so unless it is forced apart, and 8.4 never.
    pub(super) async fn outdate(&self, before: &ResourceState) -> Result<(), KernelError> {
        let followed =
            before.peer_role == Role::Primary && before.disk_state == DiskState::UpToDate;
        // Consistent: the Primary has left first.
        if !followed && before.disk_state != DiskState::Consistent {
            return Ok(());
        }
        // `drbdadm outdate` of 9.22 names the device wrongly.
        self.drbdsetup(&before.name, "outdate", &before.minor.to_string())
            .await
    }

    pub(super) async fn connect(
        &self,
        name: String,
        discard_my_data: bool,
    ) -> Result<(), KernelError> {
        let state = self.state(&name).await?;
        if state.connection_state == ConnectionState::Connected {
            return Ok(());
        }
        // One that looks for its peer already takes no new order.
        self.part(&state, &["disconnect"]).await?;
        // Before, not after: the next split brain may be found before the command has ended.
        self.store.history(&name, |h| h.split_brain = false);
        let words: &[&str] = if discard_my_data {
            &["connect", "--discard-my-data"]
        } else {
            &["connect"]
        };
        let done = self.drbdadm(&name, words).await;
        done.inspect_err(|_| {
            self.store
                .history(&name, |h| h.split_brain |= state.split_brain)
        })
    }

    pub(super) async fn find(&self, name: &str) -> Result<Option<ResourceState>, KernelError> {
        Ok(self.status().await?.into_iter().find(|s| s.name == name))
    }

    pub(super) async fn state(&self, name: &str) -> Result<ResourceState, KernelError> {
        self.find(name).await?.ok_or_else(|| KernelError::NotFound {
            resource: name.into(),
        })
    }

    pub(super) fn record(&self, name: &str) -> Result<Record, KernelError> {
        self.store.record(name).ok_or_else(|| {
            KernelError::Other(format!("the agent has lost its files of {name}. Delete its pod while replication is not paused: the next pod recreates them"))
        })
    }

    async fn drbdsetup(&self, name: &str, verb: &str, object: &str) -> Result<(), KernelError> {
        tracing::info!(resource = name, "drbdsetup {verb}");
        self.runner
            .run(name, &["drbdsetup", verb, object])
            .await
            .map(drop)
    }

    pub(super) async fn drbdadm(&self, name: &str, words: &[&str]) -> Result<(), KernelError> {
        tracing::info!(resource = name, "drbdadm {}", words.join(" "));
        let (file, side) = (self.store.res_file(name), self.record(name)?.local.cluster);
        self.drbdadm_with(&file, &side, name, &[words, &[name]].concat())
            .await
    }

    async fn drbdadm_with(
        &self,
        file: &Path,
        side: &str,
        name: &str,
        words: &[&str],
    ) -> Result<(), KernelError> {
        let file = file.to_string_lossy();
        let words = [&["drbdadm", "-c", &file], words].concat();
        // The file calls the hosts after their clusters.
        let ended = self
            .runner
            .attempt(name, &words, &[("__DRBD_NODE__", side)])
            .await?;
        ended.success(name).map(drop)
    }
}
