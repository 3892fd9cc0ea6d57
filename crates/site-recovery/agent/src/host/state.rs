//! Copies KubeVirt's persistent TPM and EFI state between its plain claim and a file system on a DRBD device.

use std::path::PathBuf;

use super::Drbd;
use super::store::unable;
use crate::kernel::KernelError;

/// Named one by one: the kubelet checks the file system with the node's e2fsck, which may be older than the agent's.
const FEATURES: &str =
    "none,has_journal,ext_attr,extent,filetype,dir_index,sparse_super,large_file,huge_file";
const BLOCK: i64 = 4096;

/// How each script begins. `$1` is the plain claim, and `$2` an empty folder. A pod may change the claim at any time, so
/// it is mounted again in a way that no link or device node in it leads root elsewhere. Old kernels ignore the option.
const CONFINE: &str = r#"
claim=$1 spare=$2
shift 2
mount -n --bind "$claim" "$claim"
mount -n -o remount,bind,nosymfollow,nodev,nosuid "$claim"
grep -F " $claim " /proc/self/mountinfo | grep -q nosymfollow || { echo "copying TPM and EFI state needs Linux 5.10 or later" >&2; exit 1; }
cd "$claim"
copy="cp -RP --preserve=mode,ownership,timestamps,links"
"#;

/// Copies at most `$1` bytes of the claim aside, and runs the other arguments. mke2fs climbs back with `..`, which leads
/// out of the claim if a folder is moved meanwhile.
const IMPORT: &str = r#"
mount -n -t tmpfs -o "size=$1,mode=700,nodev,nosuid,noexec" state "$spare"
shift
find . -mindepth 1 -maxdepth 1 ! -name .drbd-export -exec $copy -t "$spare" {} +
exec "$@"
"#;

/// Replaces the claim's files with those on the device `$1`. Each is renamed over its predecessor when all are on the
/// disk, and what the device lacks is deleted last, so an interruption leaves no file missing. The next run completes it.
/// `.drbd-anchor` is mounted in the anchor pod.
const EXPORT: &str = r#"
mount -n -t ext4 -o ro,nodev,nosuid,noexec,nosymfollow "$1" "$spare"
export new=.drbd-export spare
rm -rf $new
mkdir -m 700 $new
each() { find . -mindepth 1 \( -path ./lost+found -o -path ./.drbd-anchor -o -path ./$new \) -prune -o -exec sh -ec "cd \"\$0\"; for p; do $1; done" "$claim" {} +; }
find "$spare" -mindepth 1 -maxdepth 1 ! -name lost+found ! -name .drbd-anchor ! -name $new -exec $copy -t $new {} +
sync -f .
cd "$spare"
each 'if [ -d "$spare/$p" ]; then
    [ -d "$p" ] || { rm -f "$p"; mkdir "$p"; }
    chown --reference="$spare/$p" "$p"
    chmod --reference="$spare/$p" "$p"
else
    [ ! -d "$p" ] || rm -rf "$p"
    mv -fT "$new/$p" "$p"
fi'
cd "$claim"
sync -f .
each '[ -e "$spare/$p" ] || [ -L "$spare/$p" ] || rm -rf "$p"'
rm -rf $new
sync -f .
"#;

impl Drbd {
    fn device(&self, minor: i32) -> String {
        let device = self.options.root.join(format!("dev/drbd{minor}"));
        device.display().to_string()
    }

    /// An empty folder to mount on.
    fn spare(&self) -> PathBuf {
        self.options.root.join("run/drbd-node-agent/state")
    }

    /// Runs a script on a plain claim, in a mount namespace of its own, so that its mounts end with it.
    async fn confined(
        &self,
        script: &str,
        folder: &str,
        minor: i32,
        arguments: &[&str],
    ) -> Result<(), KernelError> {
        let spare = self.spare();
        std::fs::create_dir_all(&spare).map_err(unable(&spare))?;
        let file = spare.with_file_name(format!("state-{minor}.sh"));
        std::fs::write(&file, [CONFINE, script].concat()).map_err(unable(&file))?;
        let (file, spare) = (file.to_string_lossy(), spare.to_string_lossy());
        let shell = ["unshare", "--mount", "sh", "-e", &file, folder, &spare];
        let words = [&shell[..], arguments].concat();
        self.runner.run(&self.device(minor), &words).await.map(drop)
    }

    pub(super) async fn used_bytes(&self, folder: &str) -> Result<i64, KernelError> {
        let words = [
            "du",
            "--summarize",
            "--bytes",
            "--exclude=lost+found",
            folder,
        ];
        let printed = self.runner.run(folder, &words).await?;
        let bytes = printed
            .split_whitespace()
            .next()
            .and_then(|n| n.parse().ok());
        bytes.ok_or_else(|| KernelError::Other(format!("du printed no size of {folder}")))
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
        let spare = self.spare().display().to_string();
        let size = bytes.to_string();
        let words = [
            size.as_str(),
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
            &spare,
            &device,
            &(bytes / BLOCK).to_string(),
        ];
        self.confined(IMPORT, folder, minor, &words).await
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
        self.confined(EXPORT, folder, minor, &[&device]).await
    }
}
