//! A node in a folder: the real drbdadm and drbdmeta, files for disks, and a drbdsetup that answers as a test tells it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use farshore_agent::host::{Host, Options};
use farshore_agent::kernel::Kernel;
use farshore_site_recovery_core::drbd::model::{ResourceConfig, Series};
use serde_json::json;

use crate::{configuration, recorded};

pub const SECRET: &str = "sesame \"open\" up";
pub const HELPER: &str = "sys/module/drbd/parameters/usermode_helper";
pub const RES_FILE: &str = "var/lib/drbd/farshore/r0.res";

pub fn version(series: Series) -> &'static str {
    match series {
        Series::V9 => "9.2.12",
        Series::V84 => "8.4.11",
    }
}

pub struct Node {
    folder: tempfile::TempDir,
    pub series: Series,
}

impl Node {
    /// A node with this module loaded and no resource.
    pub fn with(series: Series) -> Self {
        assert!(Path::new("/sbin/drbdadm").exists(), "install drbd-utils");
        let mut node = Self {
            folder: tempfile::tempdir().unwrap(),
            series,
        };
        node.load(series);
        node.write(HELPER, "/bin/true\n");
        node.write("sys/module/drbd_transport_tcp/refcnt", "0\n");
        node.write("calls", "");
        fs::create_dir(node.path("bin")).unwrap();
        for name in [
            "drbdadm",
            "drbdmeta",
            "drbdsetup",
            "drbdsetup-84",
            "modprobe",
            "nft",
            "dmesg",
        ] {
            let script = if name.starts_with("drbd") {
                name.trim_end_matches("-84")
            } else {
                "other"
            };
            let script = Path::new(env!("CARGO_MANIFEST_DIR"))
                .join("tests/tools")
                .join(script);
            std::os::unix::fs::symlink(script, node.path("bin").join(name)).unwrap();
        }
        node.pipe("events");
        node
    }

    /// One of each series.
    pub fn both() -> impl Iterator<Item = Self> {
        [Series::V9, Series::V84].into_iter().map(Self::with)
    }

    pub fn load(&mut self, series: Series) {
        self.series = series;
        self.write(
            "proc/drbd",
            &format!("version: {} (api:2)\n", version(series)),
        );
        self.write(
            "status",
            if series == Series::V9 {
                "[\n]\n"
            } else {
                "exists -\n"
            },
        );
    }

    pub fn path(&self, path: &str) -> PathBuf {
        self.folder.path().join(path)
    }

    pub fn write(&self, path: &str, text: &str) {
        fs::create_dir_all(self.path(path).parent().unwrap()).unwrap();
        fs::write(self.path(path), text).unwrap();
    }

    pub fn read(&self, path: &str) -> String {
        fs::read_to_string(self.path(path)).unwrap()
    }

    pub fn pipe(&self, name: &str) {
        assert!(
            Command::new("mkfifo")
                .arg(self.path(name))
                .status()
                .unwrap()
                .success()
        );
    }

    /// Writes a line to a pipe, when somebody reads it.
    pub async fn send(&self, pipe: &str, line: &str) {
        let mut echo = tokio::process::Command::new("sh");
        let sent = echo
            .args(["-c", "echo \"$0\" >\"$1\"", line])
            .arg(self.path(pipe))
            .status();
        assert!(sent.await.unwrap().success());
    }

    /// From now on the kernel is as a real one was in this situation.
    pub fn is_in(&self, situation: &str) {
        self.write("status", recorded::statuses(self.series)[situation]);
    }

    /// From now on a command fails with these words.
    pub fn refuses(&self, command: &str, code: i32, words: &str) {
        self.write(
            &format!("on-{command}"),
            &format!("echo '{words}' >&2; exit {code}"),
        );
    }

    /// What was asked of the kernel since the last call.
    pub fn calls(&self) -> Vec<String> {
        let calls = self
            .read("calls")
            .replace(self.folder.path().to_str().unwrap(), "");
        self.write("calls", "");
        calls.lines().map(str::to_owned).collect()
    }

    /// The second word of each of [`Self::calls`].
    pub fn verbs(&self) -> Vec<String> {
        self.calls()
            .iter()
            .map(|call| call.split(' ').nth(1).unwrap().to_owned())
            .collect()
    }

    pub fn options(&self) -> Options {
        Options {
            root: self.folder.path().into(),
            path: format!("{}:/usr/bin:/bin", self.path("bin").display()).into(),
            load_module: true,
            deadline: Duration::from_secs(120),
        }
    }

    pub async fn host(&self) -> Host {
        Host::open(self.options()).await.unwrap()
    }

    /// Resource `r<number>`; `r0` fits the recordings.
    pub fn config(&self, number: i32) -> ResourceConfig {
        let mut config = configuration::configs(&json!({"secret": SECRET})).remove(0);
        (config.name, config.minor) = (format!("r{number}"), 10 + number);
        (config.local.port, config.peer.port) = (7000 + number, 7000 + number);
        // `adjust` wants an address of this machine.
        config.local.address = "127.0.0.1".into();
        [config.disk, config.meta_disk] = ["data", "meta"]
            .map(|name| self.path(&format!("{name}{number}")).display().to_string());
        // drbdadm does without a data disk, but not with one that is a file.
        fs::File::options()
            .create(true)
            .append(true)
            .open(&config.meta_disk)
            .unwrap()
            .set_len(1 << 20)
            .unwrap();
        config
    }

    /// A host that has brought `r0` up, which then came into this situation.
    pub async fn up(&self, situation: &str) -> Host {
        let host = self.host().await;
        host.create_metadata(&self.config(0), false).await.unwrap();
        host.adjust(&self.config(0)).await.unwrap();
        self.is_in(situation);
        self.calls();
        host
    }

    /// What the real drbdmeta says of the metadata of `r0`.
    pub fn drbdmeta(&self, words: &[&str]) -> String {
        let format = if self.series == Series::V9 {
            "v09"
        } else {
            "v08"
        };
        let device = [
            "--force",
            "-",
            format,
            &self.config(0).meta_disk,
            "flex-external",
        ];
        let ran = Command::new("/sbin/drbdmeta")
            .args(device)
            .args(words)
            .output()
            .unwrap();
        assert!(ran.status.success(), "{ran:?}");
        String::from_utf8(ran.stdout).unwrap().trim().into()
    }
}

/// Asserts that it failed with these words.
#[track_caller]
pub fn assert_says<T: std::fmt::Debug>(result: Result<T, impl ToString>, words: &str) {
    let said = result.unwrap_err().to_string();
    assert!(said.contains(words), "{said}");
}
