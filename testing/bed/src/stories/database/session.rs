//! One connection to the database. A new one for each statement would take much of an emulated guest's processor.

use std::process::Stdio;

use anyhow::Context;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use super::Database;
use crate::packages::POSTGRESQL;

pub struct Session {
    /// Killed when the session is dropped.
    _psql: Child,
    requests: ChildStdin,
    answers: Lines<BufReader<ChildStdout>>,
}

impl Session {
    pub fn open(database: &Database) -> anyhow::Result<Self> {
        let mut psql = Command::new(format!("{POSTGRESQL}/psql"))
            .args(["-XqAt", "-v", "ON_ERROR_STOP=1", &database.connection])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()?;
        Ok(Self {
            requests: psql.stdin.take().context("psql has no input")?,
            answers: BufReader::new(psql.stdout.take().context("psql has no output")?).lines(),
            _psql: psql,
        })
    }

    /// Runs a statement that returns one row. There is no timeout.
    pub async fn ask(&mut self, sql: &str) -> anyhow::Result<String> {
        let statement = format!("{sql};\n");
        self.requests.write_all(statement.as_bytes()).await?;
        let answer = self.answers.next_line().await?;
        answer.context("the database is unreachable")
    }
}
