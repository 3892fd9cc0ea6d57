//! The `disk.img` of a Filesystem volume, and the loop device over it.
//!
//! The volume is touched only through commands: they have a deadline, and a system call on a dead NFS server has none.
//! Its content is the user's, so no symbolic link in it is followed.

use farshore_runtime::frame::lock;
use farshore_site_recovery_core::drbd::model::Disk;
use rustix::fs::{major, minor};

use super::ledger::{FileId, ImageIdentity};
use super::{Drbd, devices};
use crate::kernel::{KernelError, Owner};

const NAME: &str = "disk.img";
/// Creates the empty file `$0` for the user and group of KubeVirt's launcher, which opens the image when the VM is no
/// longer protected. None of these follows a link that a pod puts in its place, as chmod would.
const CREATE: &str = r#"umask 117; rm -f "$0"; dd if=/dev/null of="$0" conv=excl status=none; chown -h 107:107 "$0""#;

/// The image in a folder.
pub(super) fn path(folder: &str) -> String {
    format!("{folder}/{NAME}")
}

struct Image {
    id: FileId,
    bytes: i64,
    allocated: i64,
    writable: bool,
}

impl Drbd {
    pub(super) async fn image(
        &self,
        owner: &Owner,
        claim_uid: &str,
        folder: &str,
    ) -> Result<Disk, KernelError> {
        let mut disk = Disk {
            folder: Some(folder.into()),
            room: self.free_bytes(folder).await?,
            ..Disk::default()
        };
        let Some(image) = self.inspect(folder).await? else {
            return Ok(disk);
        };
        (disk.bytes, disk.read_only) = (Some(image.bytes), !image.writable);
        disk.room = disk.room.saturating_add(image.allocated);
        let device = self.loop_over(&image.id).await?;
        self.check_image(owner, claim_uid, folder, image.id.inode, device.is_some())
            .await?;
        let Some(device) = device else {
            return Ok(disk);
        };
        // A ledger may be lost while DRBD is up. Any other loop device that it does not name is somebody else's.
        if self
            .ledgers
            .read(&owner.resource)?
            .images
            .contains(&image.id)
            || matches!(self.find(&owner.resource).await, Ok(Some(_)))
        {
            self.ledgers.change(owner, |l| l.images.insert(image.id))?;
            disk.device_bytes = devices::size(&self.options.root, &device);
            disk.device = Some(device);
        }
        Ok(disk)
    }

    /// Remembers the image that a claim has when it is first attached, and refuses another: DRBD's metadata would pass
    /// it off as up to date.
    async fn check_image(
        &self,
        owner: &Owner,
        claim_uid: &str,
        folder: &str,
        inode: u64,
        is_attached: bool,
    ) -> Result<(), KernelError> {
        let is_new = lock(&self.created).remove(folder);
        let first = self.ledgers.change(owner, |ledger| {
            if is_new {
                ledger.files.remove(claim_uid);
            }
            ledger.files.get(claim_uid).copied()
        })?;
        // A file that is open keeps its inode's number to itself.
        if first.map_or(!is_attached, |first| is_attached && first.inode == inode) {
            return Ok(());
        }
        let file = path(folder);
        let born = self
            .runner
            .run(folder, &["stat", "--format=%W", &file])
            .await?;
        let born = born.trim().parse().ok().filter(|seconds| *seconds != 0);
        let found = ImageIdentity { inode, born };
        match first {
            Some(first) if first.matches(found) => Ok(()),
            Some(_) => Err(KernelError::ImageReplaced(format!(
                "{file} is not the file that was replicated. Nothing is written to it. Put the right file back, or protect the VM again. If the data was moved to this one unchanged, delete {} on the node",
                self.ledgers.file(&owner.resource).display()
            ))),
            None => {
                // Of the file systems without birth times, others may number their inodes anew at each mount.
                let kind = ["stat", "--file-system", "--format=%T", folder];
                if born.is_some() || self.runner.run(folder, &kind).await?.trim() == "nfs" {
                    self.ledgers
                        .change(owner, |l| l.files.insert(claim_uid.into(), found))?;
                }
                Ok(())
            }
        }
    }

    /// What root can still write. ext4 counts blocks as free that it keeps for itself: 2 %, and at most 4,096.
    async fn free_bytes(&self, folder: &str) -> Result<i64, KernelError> {
        let words = ["stat", "--file-system", "--format=%f %b %S", folder];
        let printed = self.runner.run(folder, &words).await?;
        let mut numbers = printed.split_whitespace().map(|n| n.parse().unwrap_or(0));
        let [free, total, block]: [i64; 3] = std::array::from_fn(|_| numbers.next().unwrap_or(0));
        Ok((free - (total / 50).min(4096)).max(0).saturating_mul(block))
    }

    /// None also for an empty file: its creation was interrupted.
    async fn inspect(&self, folder: &str) -> Result<Option<Image>, KernelError> {
        let words = [
            "find",
            folder,
            "-mindepth",
            "1",
            "-maxdepth",
            "1",
            "-name",
            NAME,
            "-printf",
            "%y %s %b %D %i",
            "-writable",
            "-printf",
            " writable",
        ];
        let printed = self.runner.run(folder, &words).await?;
        let image = match Vec::from_iter(printed.split_whitespace())[..] {
            [] | ["f", "0", ..] => return Ok(None),
            ["f", bytes, sectors, device, inode, ref rest @ ..] => (|| {
                let device = device.parse().ok()?;
                Some(Image {
                    id: self.file_id(&format!("{}:{}", major(device), minor(device)), inode)?,
                    bytes: bytes.parse().ok()?,
                    allocated: sectors.parse::<i64>().ok()?.saturating_mul(512),
                    writable: !rest.is_empty(),
                })
            })(),
            _ => None,
        };
        let unfit =
            || KernelError::ImageReplaced(format!("{} is not a regular file", path(folder)));
        image.ok_or_else(unfit).map(Some)
    }

    fn file_id(&self, device: &str, inode: &str) -> Option<FileId> {
        let boot = self.options.root.join("proc/sys/kernel/random/boot_id");
        Some(FileId {
            boot: std::fs::read_to_string(boot)
                .unwrap_or_default()
                .trim()
                .into(),
            device: device.into(),
            inode: inode.parse().ok()?,
        })
    }

    /// The node's loop devices, each with its file.
    async fn loops(&self) -> Result<Vec<(String, FileId)>, KernelError> {
        let words = [
            "losetup",
            "--list",
            "--noheadings",
            "--output=NAME,BACK-MAJ:MIN,BACK-INO",
        ];
        let printed = self.runner.run("losetup", &words).await?;
        let entry = |line: &str| match Vec::from_iter(line.split_whitespace())[..] {
            [name, device, inode] => Some((name.to_owned(), self.file_id(device, inode)?)),
            _ => None,
        };
        Ok(printed.lines().filter_map(entry).collect())
    }

    async fn loop_over(&self, file: &FileId) -> Result<Option<String>, KernelError> {
        let mut all = self.loops().await?.into_iter();
        Ok(all.find(|(_, over)| over == file).map(|(name, _)| name))
    }

    pub(super) async fn ensure_image(&self, folder: &str, bytes: i64) -> Result<(), KernelError> {
        let (file, run) = (path(folder), async |words: &[&str]| {
            self.runner.run(folder, words).await
        });
        let image = self.inspect(folder).await?;
        if image.is_none() {
            // A node without loop devices is found out here, while the resource is staged.
            self.runner.run("losetup", &["losetup", "--find"]).await?;
            tracing::info!(file, bytes, "creating an image");
            run(&["sh", "-ec", CREATE, &file]).await?;
            lock(&self.created).insert(folder.into());
        }
        if image.as_ref().is_none_or(|image| image.bytes < bytes) {
            // Unlike truncating, writing the last byte cannot shrink it.
            let (to, last) = (format!("of={file}"), format!("seek={}", bytes - 1));
            let flags = [
                "oflag=nofollow",
                "conv=nocreat,notrunc,fsync",
                "status=none",
            ];
            run(&[
                &["dd", "if=/dev/zero", &to, "bs=1", "count=1", &last],
                &flags[..],
            ]
            .concat())
            .await?;
            run(&["sync", folder]).await?;
        }
        if let Some(image) = image
            && let Some(device) = self.loop_over(&image.id).await?
        {
            run(&["losetup", "--set-capacity", &device]).await?;
        }
        Ok(())
    }

    /// A loop device passes each flush on as an fsync of its file, with or without direct I/O.
    pub(super) async fn attach_image(
        &self,
        owner: &Owner,
        folder: &str,
    ) -> Result<(), KernelError> {
        let file = path(folder);
        let refuse = |why: String| Err(KernelError::Other(format!("{file} {why}")));
        let Some(image) = self.inspect(folder).await?.filter(|image| image.writable) else {
            return refuse("does not exist, or the agent may not write to it".into());
        };
        if let Some(device) = self.loop_over(&image.id).await? {
            return match self
                .ledgers
                .read(&owner.resource)?
                .images
                .contains(&image.id)
            {
                true => Ok(()),
                false => refuse(format!(
                    "is in use through {device}. If nothing needs that, on the node. Run: losetup --detach {device}"
                )),
            };
        }
        // Before, so that an agent which dies in between leaves no device that the next one does not know.
        self.ledgers
            .change(owner, |l| l.images.insert(image.id.clone()))?;
        tracing::info!(resource = owner.resource, file, "attaching a loop device");
        // The guest has seen sectors of 512 bytes. Where direct I/O needs larger ones, the kernel does without it.
        let plain = ["losetup", "--find", "--show", "--sector-size=512", &file];
        let direct = [&plain[..], &["--direct-io=on"]].concat();
        let device = match self.runner.run(folder, &direct).await {
            Ok(device) => device,
            Err(KernelError::Other(_)) if self.loop_over(&image.id).await?.is_some() => {
                return Ok(());
            }
            Err(KernelError::Other(_)) => self.runner.run(folder, &plain).await?,
            Err(error) => return Err(error),
        };
        if self.loop_over(&image.id).await?.as_deref() != Some(device.trim()) {
            self.detach(device.trim()).await?;
            return refuse("was replaced while it was attached".into());
        }
        Ok(())
    }

    /// Detaches the loop devices of a resource that is down.
    pub(super) async fn detach_images(&self, resource: &str) -> Result<(), KernelError> {
        // A ledger that cannot be read must not keep a resource from being deleted.
        let images = self.ledgers.read(resource).unwrap_or_default().images;
        if !images.is_empty() {
            for (device, _) in self
                .loops()
                .await?
                .iter()
                .filter(|(_, file)| images.contains(file))
            {
                self.detach(device).await?;
            }
            let owner = Owner {
                resource: resource.into(),
                uid: self.ledgers.read(resource)?.owner,
            };
            // An inode's number is given to another file when this one is deleted.
            self.ledgers.change(&owner, |l| l.images.clear())?;
        }
        Ok(())
    }

    async fn detach(&self, device: &str) -> Result<(), KernelError> {
        let words = ["losetup", "--detach", device];
        self.runner.run(device, &words).await.map(drop)
    }
}
