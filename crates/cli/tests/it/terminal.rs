//! A person at a terminal: a lab that stays up, and commands typed beside it.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// A running `farshore up` in a folder with the project's examples and charts; ended if the test fails.
pub struct Terminal {
    up: Child,
    place: tempfile::TempDir,
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // Asked to end, not killed: real API servers are its children.
        if let Ok(None) = self.up.try_wait() {
            let _ = Command::new("kill").arg(self.up.id().to_string()).status();
        }
        let _ = self.up.wait();
    }
}

fn kubectl() -> String {
    std::env::var("KUBECTL").unwrap_or_else(|_| "kubectl".into())
}

/// The folder of the programs that cargo has built.
fn programs() -> PathBuf {
    Path::new(env!("CARGO_BIN_EXE_pgctl"))
        .parent()
        .unwrap()
        .into()
}

fn farshore() -> PathBuf {
    let lab = programs().join("farshore");
    assert!(
        lab.exists(),
        "{} is missing: run `cargo test --workspace`, or `cargo build -p farshore-lab` first",
        lab.display()
    );
    lab
}

/// The folder of the project.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .canonicalize()
        .unwrap()
}

/// A page of the project.
pub fn page(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).unwrap()
}

/// What stands between ``` in a page, in order.
pub fn blocks(page: &str) -> Vec<&str> {
    page.split("```").skip(1).step_by(2).collect()
}

/// The commands of the README's section "Drive it yourself", a line each.
pub fn commands_of_the_readme() -> Vec<String> {
    let readme = page("README.md");
    let section = readme.split("## Drive it yourself").nth(1).unwrap();
    let section = section.split("\n## ").next().unwrap();
    section
        .lines()
        .filter(|line| line.starts_with("kubectl "))
        .map(str::to_owned)
        .collect()
}

impl Terminal {
    /// Starts a lab; `None` where there is no kubectl.
    pub fn open() -> Option<Self> {
        if Command::new(kubectl())
            .arg("version")
            .arg("--client")
            .output()
            .is_err()
        {
            println!("skipped: there is no kubectl on this machine");
            return None;
        }
        let place = tempfile::tempdir().unwrap();
        for folder in ["examples", "charts"] {
            std::os::unix::fs::symlink(root().join(folder), place.path().join(folder)).unwrap();
        }
        let engine = std::env::var("FARSHORE_ENGINE").unwrap_or_else(|_| "embedded".into());
        let mut up = Command::new(farshore())
            .args(["up", "--engine", &engine])
            .current_dir(place.path())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(up.stdout.take().unwrap()).lines();
        assert!(lines.any(|line| line.unwrap().starts_with("lab is ready")));
        Some(Self { up, place })
    }

    /// Where commands are typed.
    pub fn folder(&self) -> &Path {
        self.place.path()
    }

    /// A shell that would run a command. It finds our programs, and those of a real control plane.
    pub fn shell(&self, command: &str) -> Command {
        let more = std::env::var_os("KUBEBUILDER_ASSETS").map(PathBuf::from);
        let path = std::env::var_os("PATH").unwrap_or_default();
        let path = std::iter::once(programs())
            .chain(std::env::split_paths(&path))
            .chain(more);
        let mut shell = Command::new("sh");
        shell
            .arg("-ec")
            .arg(command.replace("kubectl ", &format!("{} ", kubectl())))
            .env("KUBECONFIG", ".farshore/kubeconfig")
            .env("HOME", self.folder())
            .env("PATH", std::env::join_paths(path).unwrap())
            .stdin(Stdio::null())
            .current_dir(self.folder());
        shell
    }

    /// Types a command that must end with this exit code; what it printed.
    #[allow(dead_code, reason = "for the tests of the tools")]
    pub fn exits(&self, code: i32, command: &str) -> String {
        let ran = self.shell(command).output().unwrap();
        let out = String::from_utf8_lossy(&[ran.stdout, ran.stderr].concat()).into_owned();
        assert_eq!(ran.status.code(), Some(code), "{command}\n{out}");
        out
    }

    /// Types a command: whether it succeeded, and what it printed.
    pub fn types(&self, command: &str) -> (bool, String) {
        let ran = self.shell(command).output().unwrap();
        let out = String::from_utf8_lossy(&ran.stdout).into_owned();
        (
            ran.status.success(),
            out + &String::from_utf8_lossy(&ran.stderr),
        )
    }

    /// Types a command that must succeed.
    pub fn does(&self, command: &str) -> String {
        let (done, out) = self.types(command);
        assert!(done, "{command}\n{out}");
        out
    }

    /// Does something to the lab, as `farshore fault` does.
    pub fn fault(&self, what: &str) {
        let mut fault = Command::new(farshore());
        let ran = fault
            .arg("fault")
            .args(what.split(' '))
            .current_dir(self.folder())
            .output()
            .unwrap();
        assert!(ran.status.success(), "{what}: {ran:?}");
    }

    /// Ends the lab with Ctrl-C; whether it ended well.
    pub fn close(mut self) -> bool {
        let pid = self.up.id().to_string();
        assert!(
            Command::new("kill")
                .args(["-TERM", &pid])
                .status()
                .unwrap()
                .success()
        );
        let ended = self.up.wait().unwrap().success();
        assert!(
            !self.folder().join(".farshore").exists(),
            "the lab leaves nothing behind"
        );
        ended
    }
}
