//! What the containers that touch files do to them.

use farshore_velero_sim::files::{DONE_DIRECTORY, links};
use farshore_velero_sim::ignore::{CACHE_SIGNATURE, is_ignored};
use farshore_velero_sim::{File, Volume};
use jiff::Timestamp;

use crate::rng::Rng;

const SEGMENTS: u64 = 6;
const TABLES: u64 = 4;
/// The data that never changes, and the data that changes between any two backups.
const COLD: &str = "tables/cold";
const HOT: &str = "tables/hot";

/// Fills three quarters of a new volume with data that takes no memory. A hundredth of it is hot.
pub(super) fn fill(volume: &Volume, name: &str, capacity: u64, now: Timestamp) {
    let used = capacity / 4 * 3;
    volume.with(|tree| {
        for (path, bulk) in [(COLD, used - used / 100), (HOT, used / 100)] {
            let file = File::new(name.to_owned(), now);
            tree.entry(path.into()).or_insert(File { bulk, ..file });
        }
    });
}

/// One step of the writer, which treats its volume as a database would: it adds a log segment, deletes the oldest,
/// rewrites a table, and keeps its position in `head`. No two steps write the same bytes.
pub(super) fn write(volume: &Volume, pod: &str, now: Timestamp) {
    let head = volume.with(|tree| {
        str::from_utf8(&tree.get("head")?.content)
            .ok()?
            .parse::<u64>()
            .ok()
    });
    let step = head.unwrap_or(0) + 1;
    let mut draw = Rng::new(step, pod);
    let mut records = || format!("{now} {pod} {step}\n").repeat(draw.between(4, 40) as usize);
    volume.write(&format!("log/{step:08}"), records(), now);
    volume.write(&format!("tables/{}", step % TABLES), records(), now);
    volume.with(|tree| {
        if let Some(hot) = tree.get_mut(HOT) {
            (hot.content, hot.mtime, hot.ctime) = (records().into(), now, now);
        }
    });
    volume.write("head", step.to_string(), now);
    volume.with(|tree| tree.remove(&format!("log/{:08}", step.saturating_sub(SEGMENTS))));
}

/// Velero's `restore-wait`: ends when each volume has the Restore's done file, and removes these.
pub(super) fn restore_wait(volumes: &[Volume], restore_uid: &str) -> bool {
    let done = volumes.iter().all(|volume| volume.is_restored(restore_uid));
    for volume in volumes.iter().filter(|_| done) {
        volume.with(|tree| tree.retain(|path, _| !path.starts_with(DONE_DIRECTORY)));
    }
    done
}

/// Stands in for the script of `testudo-unlink`: each name of a file gets a copy of its own.
pub(super) fn unlink(volume: &Volume) {
    volume.with(|tree| tree.values_mut().for_each(|file| file.inode = None));
}

/// Stands in for the script of `testudo-prune` on one volume, and returns its line of the termination message. What was
/// not written since the pod started is removed, except what Kopia skips, provided that the rest is as large as the backup.
pub(super) fn prune(
    name: &str,
    volume: &Volume,
    backup_bytes: u64,
    pod_start: Timestamp,
) -> String {
    volume.with(|tree| {
        let counted = tree.iter().filter(|(path, _)| {
            !path.starts_with(DONE_DIRECTORY) && !path.starts_with("lost+found/")
        });
        let (fresh, old): (Vec<_>, Vec<_>) = counted.partition(|(_, file)| file.ctime > pod_start);
        let (files, bytes) = (
            fresh.len(),
            fresh.iter().map(|(_, file)| file.size()).sum::<u64>(),
        );
        let linked = fresh
            .iter()
            .filter(|(path, _)| links(tree, path) > 1)
            .count();
        let mut old: Vec<String> = old.into_iter().map(|(path, _)| path.clone()).collect();
        if bytes < backup_bytes {
            return format!("{name} {files} {bytes} 0 {} 0 0 {linked} 0\n", old.len());
        }
        old.retain(|path| !is_ignored(tree, path));
        for path in &old {
            tree.remove(path);
        }
        let ignores = tree
            .iter()
            .filter(|(path, file)| hides_files(path, &file.content));
        let (removed, ignores) = (old.len(), ignores.count());
        format!("{name} {files} {bytes} {removed} 0 0 0 {linked} 0 {ignores}\n")
    })
}

/// Stands in for the script of `testudo-scan` on one volume, and returns its line of the termination message.
pub(super) fn scan(name: &str, volume: &Volume) -> Option<String> {
    volume.with(|tree| {
        let (path, _) = tree
            .iter()
            .find(|(path, file)| hides_files(path, &file.content))?;
        Some(format!("{name} ./{path}\n"))
    })
}

/// Whether a file makes Kopia skip others, and is not marked as accepted.
fn hides_files(path: &str, content: &[u8]) -> bool {
    let is_marker = match path.rsplit('/').next() {
        Some(".kopiaignore") => !content.is_empty(),
        Some("CACHEDIR.TAG") => content.starts_with(CACHE_SIGNATURE),
        _ => false,
    };
    let mut lines = content.split(|byte| *byte == b'\n');
    is_marker && !lines.any(|line| line.starts_with(b"# testudo: accepted"))
}
