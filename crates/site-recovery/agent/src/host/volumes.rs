//! The node's volumes, as the agent asks for them.

use farshore_site_recovery_api::drbd_resource::{BackingDisk, VolumeMode};
use farshore_site_recovery_core::drbd::model::{Disk, Holder};
use futures::FutureExt;
use futures::future::BoxFuture;

use super::{Drbd, Host, backing, devices, holders, images};
use crate::kernel::{Attachment, Done, KernelError, Owner, Volumes};

impl Volumes for Host {
    fn volume<'a>(
        &'a self,
        owner: &'a Owner,
        attachment: &'a Attachment,
    ) -> BoxFuture<'a, Result<Option<Disk>, KernelError>> {
        self.drbd.volume(owner, attachment).boxed()
    }

    fn pod_with(&self, pv: &str) -> Option<String> {
        devices::pod_with(&self.drbd.options.root, pv)
    }

    fn holders(&self, device: &str) -> Vec<Holder> {
        holders::Stack::read(&self.drbd.options.root).holders(device.trim_start_matches("/dev/"))
    }

    fn backing(&self, disk: &Disk, minor: i32) -> BackingDisk {
        backing::describe(&self.drbd.options.root, disk, minor)
    }

    fn head<'a>(
        &'a self,
        disk: &'a Disk,
        bytes: usize,
    ) -> BoxFuture<'a, Result<Vec<u8>, KernelError>> {
        self.drbd.head(disk, bytes).boxed()
    }

    fn used_bytes<'a>(&'a self, folder: &'a str) -> BoxFuture<'a, Result<i64, KernelError>> {
        self.drbd.used_bytes(folder).boxed()
    }

    fn ensure_image<'a>(&'a self, folder: &'a str, bytes: i64) -> Done<'a> {
        self.drbd.ensure_image(folder, bytes).boxed()
    }

    fn attach_image<'a>(&'a self, owner: &'a Owner, folder: &'a str) -> Done<'a> {
        self.drbd.attach_image(owner, folder).boxed()
    }

    fn copy<'a>(&'a self, from: &'a Disk, to: &'a Disk, offset: i64, bytes: i64) -> Done<'a> {
        self.drbd.copy(from, to, offset, bytes).boxed()
    }

    fn import_state<'a>(&'a self, folder: &'a str, minor: i32, bytes: i64) -> Done<'a> {
        self.drbd.import_state(folder, minor, bytes).boxed()
    }

    fn export_state<'a>(&'a self, folder: &'a str, minor: i32) -> Done<'a> {
        self.drbd.export_state(folder, minor).boxed()
    }

    fn release<'a>(&'a self, owner: &'a Owner) -> Done<'a> {
        self.drbd.release(owner).boxed()
    }
}

impl Drbd {
    async fn volume(&self, owner: &Owner, of: &Attachment) -> Result<Option<Disk>, KernelError> {
        let root = &self.options.root;
        if of.mode == VolumeMode::Filesystem {
            return match devices::folder(root, &of.pod_uid, &of.pv)? {
                Some(folder) => Ok(Some(
                    self.image(owner, &of.claim_uid, &folder.to_string_lossy())
                        .await?,
                )),
                None => Ok(None),
            };
        }
        let Some(device) = devices::of_volume(root, &of.pod_uid, &of.pv)? else {
            return Ok(None);
        };
        self.check_identity(owner, of, &device)?;
        let bytes = devices::size(root, &device.name);
        Ok(Some(Disk {
            device: Some(device.name),
            device_bytes: bytes,
            bytes,
            room: bytes.unwrap_or(0),
            ..Disk::default()
        }))
    }

    fn check_identity(
        &self,
        owner: &Owner,
        of: &Attachment,
        device: &devices::Device,
    ) -> Result<(), KernelError> {
        let first = self.ledgers.change(owner, |ledger| {
            if let Some(identity) = &device.identity {
                let entry = ledger.identities.entry(of.claim_uid.clone());
                entry.or_insert_with(|| identity.clone());
            }
            ledger.identities.get(&of.claim_uid).cloned()
        })?;
        match first {
            Some(first) if device.identity.as_ref() != Some(&first) => {
                Err(KernelError::Other(format!(
                    "PV {} leads to {} ({}), which is not the disk that it was ({first}). Nothing is written to it. Attach the right disk. If the data was moved to this one, delete {} on the node",
                    of.pv,
                    device.name,
                    device.identity.as_deref().unwrap_or("no identity"),
                    self.ledgers.file(&owner.resource).display()
                )))
            }
            _ => Ok(()),
        }
    }

    async fn head(&self, disk: &Disk, bytes: usize) -> Result<Vec<u8>, KernelError> {
        // A device's cache may be older than what DRBD or another node has written. Not every file system has direct I/O.
        let (path, flags) = match &disk.folder {
            Some(folder) => (images::path(folder), "iflag=nofollow"),
            None => (disk.device.clone().unwrap_or_default(), "iflag=direct"),
        };
        let (from, size) = (format!("if={path}"), format!("bs={bytes}"));
        let words = ["dd", &from, &size, "count=1", flags, "status=none"];
        self.runner.attempt(&path, &words, &[]).await?.bytes(&path)
    }

    /// Each block is flushed as it is written: dirty pages would count against the pod's memory limit.
    async fn copy(
        &self,
        from: &Disk,
        to: &Disk,
        offset: i64,
        bytes: i64,
    ) -> Result<(), KernelError> {
        let path = |disk: &Disk| {
            let image = disk.folder.as_deref().map(images::path);
            image.or(disk.device.clone()).unwrap_or_default()
        };
        let words = [
            "dd",
            &format!("if={}", path(from)),
            &format!("of={}", path(to)),
            "bs=4M",
            &format!("skip={offset}"),
            &format!("seek={offset}"),
            &format!("count={bytes}"),
            "iflag=nofollow,fullblock,skip_bytes,count_bytes",
            "oflag=nofollow,dsync,seek_bytes",
            "conv=nocreat,notrunc,fsync",
            "status=none",
        ];
        self.runner.run(&path(to), &words).await.map(drop)
    }

    async fn release(&self, owner: &Owner) -> Result<(), KernelError> {
        let name = &owner.resource;
        let record = self.store.record(name).map(|r| r.owner);
        let ledger = self.ledgers.read(name).ok().map(|l| l.owner);
        let recorded = record.clone().or(ledger).filter(|uid| !uid.is_empty());
        if recorded.is_some_and(|uid| uid != owner.uid) {
            return Ok(());
        }
        match self.find(name).await {
            Ok(Some(_)) => return Ok(()),
            Ok(None) | Err(KernelError::NoModule(_)) => {}
            // The record is written before anything is asked of the kernel.
            Err(_) if record.is_none() => {}
            Err(error) => return Err(error),
        }
        self.detach_images(name).await?;
        self.store.forget(name)?;
        self.ledgers.forget(name)
    }
}
