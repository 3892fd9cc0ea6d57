//! Copies KubeVirt's persistent TPM and EFI state between its plain claim and a file system on a DRBD device.

use super::Drbd;
use crate::kernel::KernelError;

/// Named one by one: the kubelet checks the file system with the node's e2fsck, which may be older than the agent's.
const FEATURES: &str =
    "none,has_journal,ext_attr,extent,filetype,dir_index,sparse_super,large_file,huge_file";
const BLOCK: i64 = 4096;

/// Replaces the files of the folder `$2` with those on the device `$1`, mounted on `$3`. It runs in a mount namespace of
/// its own, so the mount ends with it. The old files stay until the new ones are on the disk; what an interruption
/// leaves is replaced by the next run. `.drbd-anchor` is mounted in the anchor pod.
const EXPORT: &str = r#"
mount -t ext4 -o ro,nodev,nosuid,noexec "$1" "$3"
cd "$2"
new=.drbd-export
rm -rf "$new"
mkdir -m 700 "$new"
files() { from=$1; shift; find "$from" -mindepth 1 -maxdepth 1 ! -name lost+found ! -name .drbd-anchor ! -name "$new" -exec "$@" {} +; }
files "$3" cp -RP --preserve=mode,ownership,timestamps,links -t "$new"
sync -f .
files . rm -rf
files "$new" mv -t .
rmdir "$new"
sync -f .
"#;

impl Drbd {
    fn device(&self, minor: i32) -> String {
        let device = self.options.root.join(format!("dev/drbd{minor}"));
        device.display().to_string()
    }

    /// mke2fs refuses a device that is mounted, and flushes before it ends.
    pub(super) async fn import_state(
        &self,
        folder: &str,
        minor: i32,
        bytes: i64,
    ) -> Result<(), KernelError> {
        let device = self.device(minor);
        tracing::info!(device, folder, "importing persistent state");
        let owner = self
            .runner
            .run(folder, &["stat", "--format=%u:%g", folder])
            .await?;
        let extended = format!(
            "nodiscard,no_copy_xattrs,lazy_itable_init=0,lazy_journal_init=0,root_owner={}",
            owner.trim()
        );
        let words = [
            "mke2fs",
            "-q",
            "-F",
            "-t",
            "ext4",
            "-O",
            FEATURES,
            "-b",
            &BLOCK.to_string(),
            "-m",
            "0",
            "-E",
            &extended,
            "-d",
            folder,
            &device,
            &(bytes / BLOCK).to_string(),
        ];
        self.runner.run(&device, &words).await.map(drop)
    }

    pub(super) async fn export_state(&self, folder: &str, minor: i32) -> Result<(), KernelError> {
        let device = self.device(minor);
        tracing::info!(device, folder, "exporting persistent state");
        // It replays the journal, and refuses a device that is mounted anywhere. 1 says that it has corrected something.
        let checked = self
            .runner
            .attempt(&device, &["e2fsck", "-f", "-p", &device], &[])
            .await?;
        if checked.code() != Some(1) {
            checked.success(&device)?;
        }
        let mount = self.options.root.join("run/drbd-node-agent/state");
        std::fs::create_dir_all(&mount).map_err(super::store::unable(&mount))?;
        let script = self
            .options
            .root
            .join("run/drbd-node-agent")
            .join(format!("export-{minor}"));
        std::fs::write(&script, EXPORT).map_err(super::store::unable(&script))?;
        let (script, mount) = (script.to_string_lossy(), mount.to_string_lossy());
        let words = [
            "unshare", "--mount", "sh", "-e", &script, &device, folder, &mount,
        ];
        self.runner.run(&device, &words).await.map(drop)
    }
}
