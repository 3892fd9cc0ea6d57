//! Reads the files of a bundle from its folder or its archive. Nothing is unpacked to disk.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use flate2::read::GzDecoder;

/// Bytes that are kept in memory: four times the default size of a whole bundle.
const LIMIT: u64 = 1 << 30;
const GZIP: [u8; 2] = [0x1f, 0x8b];

/// The texts of the `wanted` files, by their paths inside the bundle. That may be in a subfolder, as after a ticket system has
/// packed it again.
pub fn read(path: &Path, wanted: fn(&str) -> bool) -> io::Result<BTreeMap<String, String>> {
    let mut files = Files {
        texts: BTreeMap::new(),
        left: LIMIT,
        wanted,
    };
    match path.is_dir() {
        true => files.folder(path, "")?,
        false => files.archive(File::open(path)?)?,
    }
    // The report of each node has a timestamp too.
    let mut roots = files
        .texts
        .keys()
        .filter_map(|path| path.strip_suffix("timestamp"));
    let root = roots
        .clone()
        .min_by_key(|it| it.len())
        .unwrap_or_default()
        .to_owned();
    if !roots.all(|it| it.starts_with(&root)) {
        return Err(io::Error::other(
            "it holds several bundles. Name the folder of one",
        ));
    }
    let inside = |(path, text): (String, String)| {
        Some((
            path.strip_prefix(&root).filter(|it| wanted(it))?.to_owned(),
            text,
        ))
    };
    Ok(files.texts.into_iter().filter_map(inside).collect())
}

struct Files {
    texts: BTreeMap<String, String>,
    left: u64,
    wanted: fn(&str) -> bool,
}

impl Files {
    /// Whether it is wanted if the bundle begins at one of its folders.
    fn may_want(&self, path: &str) -> bool {
        std::iter::successors(Some(path), |path| Some(path.split_once('/')?.1)).any(self.wanted)
    }

    /// Links are not followed: a bundle has none, and it may come from anywhere.
    fn folder(&mut self, folder: &Path, prefix: &str) -> io::Result<()> {
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let (kind, name) = (entry.file_type()?, entry.file_name());
            let path = format!("{prefix}{}", name.to_string_lossy());
            if kind.is_dir() {
                self.folder(&entry.path(), &format!("{path}/"))?;
            } else if kind.is_file() && self.may_want(&path) {
                self.add(path, File::open(entry.path())?)?;
            }
        }
        Ok(())
    }

    fn archive(&mut self, file: File) -> io::Result<()> {
        let mut file = io::BufReader::new(file);
        let file: Box<dyn Read> = match io::BufRead::fill_buf(&mut file)?.starts_with(&GZIP) {
            true => Box::new(GzDecoder::new(file)),
            false => Box::new(file),
        };
        for entry in tar::Archive::new(file).entries()? {
            let entry = entry?;
            let path = entry.path()?.to_string_lossy().into_owned();

            if entry.header().entry_type().is_file() && self.may_want(&path) {
                self.add(path, entry)?;
            }
        }
        Ok(())
    }

    fn add(&mut self, path: String, content: impl Read) -> io::Result<()> {
        let mut bytes = Vec::new();
        let size = content.take(self.left + 1).read_to_end(&mut bytes)?;
        let left = self.left.checked_sub(size as u64);
        self.left = left.ok_or_else(|| io::Error::other("its objects exceed 1 GiB"))?;
        self.texts
            .insert(path, String::from_utf8_lossy(&bytes).into());
        Ok(())
    }
}
