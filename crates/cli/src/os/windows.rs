//! Windows has no file modes: what is created inherits its folder's permissions, which are private in a user's profile.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use farshore_runtime::CancellationToken;

pub fn create_private_folder(path: &Path) -> io::Result<()> {
    fs::create_dir_all(path)
}

pub fn create_private_file(path: &Path) -> io::Result<File> {
    File::create_new(path)
}

pub fn on_signal() -> io::Result<CancellationToken> {
    let stop = CancellationToken::new();
    let (mut signal, stopped) = (tokio::signal::windows::ctrl_c()?, stop.clone());
    tokio::spawn(async move {
        signal.recv().await;
        stop.cancel();
    });
    Ok(stopped)
}

/// A closed pipe shows only at the next write.
pub async fn reader_gone() {
    std::future::pending().await
}
