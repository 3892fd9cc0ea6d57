//! Reads the files of a bundle from its folder or its archive. Nothing is unpacked to disk.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use flate2::read::GzDecoder;

/// Bytes that are kept in memory: four times the default size of a whole bundle.
const LIMIT: u64 = 1 << 30;

/// The texts of the `wanted` files, by their paths inside the bundle.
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
    Ok(files.texts)
}

struct Files {
    texts: BTreeMap<String, String>,
    left: u64,
    wanted: fn(&str) -> bool,
}

impl Files {
    /// Links are not followed: a bundle has none, and it may come from anywhere.
    fn folder(&mut self, folder: &Path, prefix: &str) -> io::Result<()> {
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let (kind, name) = (entry.file_type()?, entry.file_name());
            let path = format!("{prefix}{}", name.to_string_lossy());
            if kind.is_dir() {
                self.folder(&entry.path(), &format!("{path}/"))?;
            } else if kind.is_file() && (self.wanted)(&path) {
                self.add(path, File::open(entry.path())?)?;
            }
        }
        Ok(())
    }

    fn archive(&mut self, file: File) -> io::Result<()> {
        for entry in tar::Archive::new(GzDecoder::new(file)).entries()? {
            let entry = entry?;
            let path = entry.path()?.to_string_lossy().into_owned();
            // All files are below one folder.
            let (_, path) = path.split_once('/').unwrap_or_default();
            if entry.header().entry_type().is_file() && (self.wanted)(path) {
                self.add(path.into(), entry)?;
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
