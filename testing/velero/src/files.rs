//! The files of a volume, and how a node agent reaches them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures::future::BoxFuture;
use jiff::Timestamp;
use sha2::{Digest, Sha256};

/// The directory in which a finished restore leaves a file named after the Restore's uid.
pub const DONE_DIRECTORY: &str = ".velero/";

/// A regular file. Directories exist only as parts of paths.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct File {
    /// Its bytes.
    pub content: Bytes,
    /// Further bytes that take time to copy, and no memory. They change whenever `content` does.
    pub bulk: u64,
    /// Time of the last modification. A restore preserves it.
    pub mtime: Timestamp,
    /// Time of the last change of the inode. A restore cannot preserve it.
    pub ctime: Timestamp,
    /// Its owner.
    pub uid: u32,
    /// Its group.
    pub gid: u32,
    /// Its permission bits.
    pub mode: u32,
    /// Names that share it are hard links to one file.
    pub inode: Option<u32>,
}

impl File {
    /// A file that root has written at `now`.
    pub fn new(content: impl Into<Bytes>, now: Timestamp) -> Self {
        Self {
            content: content.into(),
            bulk: 0,
            mtime: now,
            ctime: now,
            uid: 0,
            gid: 0,
            mode: 0o644,
            inode: None,
        }
    }

    /// Its size in bytes.
    pub fn size(&self) -> u64 {
        self.content.len() as u64 + self.bulk
    }
}

/// Files by their path in the volume, without a leading slash.
pub type Tree = BTreeMap<String, File>;

/// The size of all files, in bytes.
pub fn size(tree: &Tree) -> u64 {
    tree.values().map(File::size).sum()
}

/// How many names the file at a path has.
pub fn links(tree: &Tree, path: &str) -> usize {
    match tree.get(path).map(|file| file.inode) {
        None => 0,
        Some(None) => 1,
        Some(inode) => tree.values().filter(|file| file.inode == inode).count(),
    }
}

/// SHA-256 over paths and contents, in hexadecimal. Velero's done files do not count.
pub fn checksum(tree: &Tree) -> String {
    let mut hash = Sha256::new();
    for (path, file) in tree
        .iter()
        .filter(|(path, _)| !path.starts_with(DONE_DIRECTORY))
    {
        hash.update(format!("{path}\0{}\0", file.size()));
        hash.update(&file.content);
    }
    hex::encode(hash.finalize())
}

/// A file system. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Volume(Arc<Mutex<Tree>>);

impl Volume {
    /// Reads or changes the files in one step.
    pub fn with<T>(&self, use_files: impl FnOnce(&mut Tree) -> T) -> T {
        use_files(&mut self.0.lock().expect("no panic while held"))
    }

    /// A copy of the files as they are now.
    pub fn tree(&self) -> Tree {
        self.with(|tree| tree.clone())
    }

    /// Creates or replaces a file. Other names of the old file keep its content.
    pub fn write(&self, path: &str, content: impl Into<Bytes>, now: Timestamp) {
        self.with(|tree| tree.insert(path.to_owned(), File::new(content, now)));
    }

    /// Gives a file a second name. Does nothing if there is no such file.
    pub fn link(&self, existing: &str, new: &str) {
        self.with(|tree| {
            let unused = tree
                .values()
                .filter_map(|file| file.inode)
                .max()
                .map_or(0, |last| last + 1);
            if let Some(file) = tree.get_mut(existing) {
                file.inode.get_or_insert(unused);
                let file = file.clone();
                tree.insert(new.into(), file);
            }
        });
    }

    /// Writes into the file that is there, so that all of its names change.
    pub(crate) fn overwrite(&self, path: String, mut file: File) {
        self.with(|tree| {
            file.inode = tree.get(&path).and_then(|old| old.inode);
            if file.inode.is_some() {
                let names = tree.values_mut().filter(|old| old.inode == file.inode);
                names.for_each(|old| old.clone_from(&file));
            }
            tree.insert(path, file);
        });
    }

    /// Whether the Restore with this uid has left its done file: what `restore-wait` waits for.
    pub fn is_restored(&self, restore_uid: &str) -> bool {
        self.with(|tree| tree.contains_key(&format!("{DONE_DIRECTORY}{restore_uid}")))
    }
}

/// A volume of a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodVolume {
    /// The pod's node.
    pub node: String,
    /// The pod's namespace.
    pub namespace: String,
    /// The pod's name.
    pub pod: String,
    /// The pod's uid.
    pub pod_uid: String,
    /// The volume's name in the pod.
    pub volume: String,
    /// The PersistentVolumeClaim, if the volume has one.
    pub claim: Option<String>,
    /// The PersistentVolume that the claim is bound to.
    pub persistent_volume: Option<String>,
}

/// How a node agent moves the bytes of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// It reads them, and finds that the repository has them.
    Read,
    /// From the volume to the object store.
    Upload,
    /// From the object store to the volume.
    Download,
}

/// Bytes on their way. Dropping it stops them.
pub trait Flow: Send + Sync {
    /// The bytes that have arrived.
    fn done(&self) -> u64;
    /// Waits until all have.
    fn finished(&self) -> BoxFuture<'_, ()>;
}

/// What Velero needs from the nodes of its cluster.
pub trait Nodes: Send + Sync {
    /// The files of a volume, or `None` if the node cannot reach them. Asked again for each file, so a node that loses
    /// power fails the copy halfway.
    fn volume(&self, volume: &PodVolume) -> Option<Volume>;

    /// Starts to move the [`File::bulk`] of a file on a node. `None` if that takes no time.
    fn start_flow(&self, _node: &str, _route: Route, _bytes: u64) -> Option<Box<dyn Flow>> {
        None
    }

    /// Adds a line to the log of a pod.
    fn log(&self, _namespace: &str, _pod: &str, _at: Timestamp, _line: String) {}

    /// Runs the command of a hook in a container. The error is what the command printed. Unless this is overridden,
    /// `false` fails and every other command succeeds without effect.
    fn exec(
        &self,
        _namespace: &str,
        _pod: &str,
        _container: &str,
        command: &[&str],
    ) -> Result<(), String> {
        match command.last() {
            Some(&("false" | "/bin/false")) => Err("command terminated with exit code 1".into()),
            _ => Ok(()),
        }
    }
}
