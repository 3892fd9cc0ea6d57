//! A person at a terminal: a lab that stays up, and commands typed beside it.

use std::io::{BufRead, BufReader, Lines};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

use crate::queue::{self, Slot};

/// A running `farshore up` in a folder with the project's examples and charts; ended if the test fails.
pub struct Terminal {
    up: Child,
    place: tempfile::TempDir,
    _slot: Slot,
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

/// The code blocks of a page, in order, each with its language in the first line.
pub fn blocks(page: &str) -> Vec<&str> {
    page.split("```").skip(1).step_by(2).collect()
}

impl Terminal {
    /// Starts a lab. The test must be marked `#[needs(kubectl)]`.
    pub fn open() -> Self {
        Self::open_with(&[])
    }

    /// As [`Self::open`], with more arguments for `farshore up`.
    pub fn open_with(arguments: &[&str]) -> Self {
        let (terminal, _) = Self::in_empty_folder(arguments);
        for folder in ["examples", "charts", "deploy"] {
            std::os::unix::fs::symlink(root().join(folder), terminal.folder().join(folder))
                .unwrap();
        }
        terminal
    }

    /// A lab without the project's files, and what it prints after `lab is ready`.
    pub fn in_empty_folder(arguments: &[&str]) -> (Self, Lines<BufReader<ChildStdout>>) {
        let place = tempfile::tempdir().unwrap();
        let engine = std::env::var("FARSHORE_ENGINE").unwrap_or_else(|_| "embedded".into());
        let (slot, _starting) = queue::wait_for_turn(&engine);
        let mut up = Command::new(farshore())
            .args(["up", "--engine", &engine])
            .args(arguments)
            .current_dir(place.path())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(up.stdout.take().unwrap()).lines();
        assert!(lines.any(|line| line.unwrap().starts_with("lab is ready")));
        let terminal = Self {
            up,
            place,
            _slot: slot,
        };
        (terminal, lines)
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
            // kubectl and Helm end too soon to gain from more threads or from collecting garbage.
            .envs([("GOMAXPROCS", "1"), ("GOGC", "800")])
            .stdin(Stdio::null())
            .current_dir(self.folder());
        shell
    }

    /// Types a command that must end with this exit code; what it printed.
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
    pub fn stop_lab(&mut self) -> bool {
        let pid = self.up.id().to_string();
        assert!(
            Command::new("kill")
                .args(["-TERM", &pid])
                .status()
                .unwrap()
                .success()
        );
        self.up.wait().unwrap().success()
    }

    /// As [`Self::stop_lab`], and checks that the lab's default folder is gone.
    pub fn close(mut self) -> bool {
        let ended = self.stop_lab();
        assert!(
            !self.folder().join(".farshore").exists(),
            "the lab leaves nothing behind"
        );
        ended
    }
}

/// Asserts that a command has printed each of these.
#[track_caller]
pub fn says(out: &str, all: &[&str]) {
    for words in all {
        assert!(out.contains(words), "{words:?} is missing in:\n{out}");
    }
}

/// A command on a pseudo-terminal of so many columns, whose questions all get this answer.
pub fn on_tty(columns: u16, answer: &str, command: &str) -> String {
    let command = command.replace('\'', r"'\''");
    format!(
        "printf '%s\\n' {answer} {answer} | TERM=xterm SHELL=/bin/sh script -qec 'set -e; stty cols {columns} rows 50; {command}' /dev/null"
    )
}

/// A command that runs while the test goes on.
pub struct Running {
    child: Child,
    stderr: Lines<BufReader<std::process::ChildStderr>>,
}

impl Running {
    pub fn start(terminal: &Terminal, command: &str) -> Self {
        let mut shell = terminal.shell(&format!("exec {command}"));
        let mut child = shell
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let stderr = BufReader::new(child.stderr.take().unwrap()).lines();
        Self { child, stderr }
    }

    /// Reads stderr up to these words.
    #[track_caller]
    pub fn says(&mut self, words: &str) {
        let mut lines = self
            .stderr
            .by_ref()
            .map(Result::unwrap)
            .inspect(|line| println!("{line}"));
        assert!(
            lines.any(|line| line.contains(words)),
            "it ended without {words:?}"
        );
    }

    /// Presses Ctrl-C.
    pub fn interrupt(&self) {
        Command::new("kill")
            .args(["-INT", &self.child.id().to_string()])
            .status()
            .unwrap();
    }

    #[track_caller]
    pub fn exits(mut self, code: i32) {
        let rest: Vec<_> = self.stderr.by_ref().collect();
        assert_eq!(self.child.wait().unwrap().code(), Some(code), "{rest:#?}");
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
