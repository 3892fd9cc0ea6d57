//! The simulated volumes of a node. A Filesystem volume is mounted at the path that a block volume has for its device.

use std::collections::BTreeMap;

use farshore_agent::kernel::{Attachment, Done, KernelError, Owner, Volumes};
use farshore_lab::bandwidth::Channel;
use farshore_lab::storage::{DISK_IMAGE, Volume};
use farshore_site_recovery_api::drbd_resource::{BackingDisk, VolumeMode};
use farshore_site_recovery_core::drbd::model::{Disk, Holder};
use futures::future::BoxFuture;

use super::Device;
use super::kernel::{DEVICES, NodeKernel};
use super::rates::BLOCK;
use super::state::Place;
use crate::persistent_state;

fn bytes(volume: &Volume) -> i64 {
    (volume.blocks() * BLOCK).cast_signed()
}

fn image(folder: &str) -> String {
    format!("{folder}/{DISK_IMAGE}")
}

fn failed(error: std::io::Error) -> KernelError {
    KernelError::Other(error.to_string())
}

impl NodeKernel {
    fn disk(&self, of: &Attachment) -> Option<Disk> {
        let (storage, Place { cluster, node }) = (&self.shared.storage, &self.place);
        let volume = storage.volume(cluster, &of.pv);
        let volume = volume.filter(|_| storage.attached(cluster, node, &of.pod_uid, &of.pv))?;
        let path = format!("{DEVICES}{}", of.pv);
        if of.mode == VolumeMode::Block {
            return Some(Disk {
                device: Some(path),
                device_bytes: Some(bytes(&volume)),
                bytes: Some(bytes(&volume)),
                room: bytes(&volume),
                ..Disk::default()
            });
        }
        let file = volume.file(DISK_IMAGE);
        let allocated = file
            .as_ref()
            .map_or(0, |f| f.written(0, f.blocks()).len() as u64);
        let device = Some(image(&path));
        let device = device.filter(|d| self.shared.lock().node(&self.place).loops.contains_key(d));
        Some(Disk {
            folder: Some(path),
            device_bytes: device.as_ref().and(file.as_ref()).map(bytes),
            device,
            bytes: file.as_ref().map(bytes),
            room: (volume.free_bytes() + allocated * BLOCK).cast_signed(),
            read_only: false,
        })
    }

    fn content(&self, disk: &Disk) -> Result<Volume, KernelError> {
        let path = disk.folder.as_deref().map(image).or(disk.device.clone());
        self.device(&path.unwrap_or_default())
    }

    /// Opens a device as the file system tools do: not while it is mounted.
    fn open_alone(&self, minor: i32, by: &str) -> Result<Device, KernelError> {
        self.up()?;
        let states = self.shared.lock().status(&self.place);
        if states.iter().any(|s| s.minor == minor && s.open) {
            return Err(KernelError::Other(format!(
                "`{by}` failed: /dev/drbd{minor} is in use"
            )));
        }
        Device::open(&self.shared, &self.place, minor, by)
    }
}

impl Volumes for NodeKernel {
    fn volume<'a>(
        &'a self,
        _: &'a Owner,
        attachment: &'a Attachment,
    ) -> BoxFuture<'a, Result<Option<Disk>, KernelError>> {
        Box::pin(async move { self.up().map(|()| self.disk(attachment)) })
    }

    fn pod_with(&self, pv: &str) -> Option<String> {
        let Place { cluster, node } = &self.place;
        self.shared.storage.pod_with(cluster, node, pv)
    }

    fn holders(&self, _: &str) -> Vec<Holder> {
        Vec::from_iter(self.shared.lock().storage_of(&self.place).backing_holder)
    }

    fn backing(&self, disk: &Disk, _: i32) -> BackingDisk {
        let backing = self.shared.lock().storage_of(&self.place).backing;
        let own = backing.sector_bytes.filter(|_| disk.folder.is_none());
        BackingDisk {
            sector_bytes: own.or(Some(512)),
            ..backing
        }
    }

    fn head<'a>(&'a self, _: &'a Disk, _: usize) -> BoxFuture<'a, Result<Vec<u8>, KernelError>> {
        let head = self.shared.lock().storage_of(&self.place).head;
        Box::pin(async move { self.up().map(|()| head) })
    }

    fn used_bytes<'a>(&'a self, folder: &'a str) -> BoxFuture<'a, Result<i64, KernelError>> {
        Box::pin(async move {
            self.up()?;
            let blocks = persistent_state::make_filesystem(&self.device(folder)?);
            Ok((blocks.len() as u64 * BLOCK).cast_signed())
        })
    }

    fn ensure_image<'a>(&'a self, folder: &'a str, bytes: i64) -> Done<'a> {
        Box::pin(async move {
            self.up()?;
            let bytes = bytes.unsigned_abs();
            self.device(folder)?
                .create_file(DISK_IMAGE, bytes)
                .grow(bytes);
            Ok(())
        })
    }

    fn attach_image<'a>(&'a self, owner: &'a Owner, folder: &'a str) -> Done<'a> {
        Box::pin(async move {
            self.up()?;
            self.device(&image(folder))?;
            let mut state = self.shared.lock();
            state
                .node(&self.place)
                .loops
                .insert(image(folder), owner.resource.clone());
            Ok(())
        })
    }

    fn copy<'a>(&'a self, from: &'a Disk, to: &'a Disk, offset: i64, bytes: i64) -> Done<'a> {
        Box::pin(async move {
            self.up()?;
            let (from, to) = (self.content(from)?, self.content(to)?);
            // The same disks read and write.
            let disks = [&self.place.node; 2].map(|node| Channel::disks(node));
            let transfer = self
                .shared
                .lock()
                .transfer(&disks, bytes.unsigned_abs(), None);
            if let Some(transfer) = transfer {
                transfer.finished().await;
            }
            let start = offset.unsigned_abs() / BLOCK;
            let end = (offset + bytes).unsigned_abs().div_ceil(BLOCK);
            for block in [from.written(start, end), to.written(start, end)].concat() {
                match from.read(block) {
                    Some(data) => to.write(block, data),
                    None => to.clear(block),
                }
            }
            Ok(())
        })
    }

    fn import_state<'a>(&'a self, folder: &'a str, minor: i32, _: i64) -> Done<'a> {
        Box::pin(async move {
            let device = self.open_alone(minor, "mke2fs")?;
            for (block, data) in persistent_state::make_filesystem(&self.device(folder)?) {
                device.write(block, data).await.map_err(failed)?;
            }
            Ok(())
        })
    }

    fn export_state<'a>(&'a self, folder: &'a str, minor: i32) -> Done<'a> {
        Box::pin(async move {
            let (device, mut blocks) = (self.open_alone(minor, "e2fsck")?, BTreeMap::new());
            for block in 0..device.size_blocks() {
                let data = device.read(block).await.map_err(failed)?;
                blocks.extend(data.map(|data| (block, data)));
            }
            let read = |block| blocks.get(&block).cloned();
            if !persistent_state::is_formatted(read) {
                return Err(KernelError::Other(format!(
                    "`e2fsck` failed: /dev/drbd{minor} has no file system"
                )));
            }
            persistent_state::export(read, &self.device(folder)?);
            Ok(())
        })
    }

    fn release<'a>(&'a self, owner: &'a Owner) -> Done<'a> {
        Box::pin(async move {
            self.up()?;
            let mut state = self.shared.lock();
            if state
                .resource(&(self.place.clone(), owner.resource.clone()))
                .is_err()
            {
                state
                    .node(&self.place)
                    .loops
                    .retain(|_, of| *of != owner.resource);
            }
            Ok(())
        })
    }
}
