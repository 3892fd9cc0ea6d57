//! Runs inputs, each in a lab of its own, and reports how they ended.

use std::collections::BTreeMap;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use anyhow::{Result, anyhow};
use serde_json::Value;

use super::engines::{Ramen, SiteRecovery, Testudo};
use super::input::{self, Input};
use super::story::{self, Notes};

const STACK_BYTES: usize = 16 << 20;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum EngineName {
    SiteRecovery,
    Testudo,
    Ramen,
}

impl EngineName {
    fn as_str(self) -> &'static str {
        match self {
            Self::SiteRecovery => "site-recovery",
            Self::Testudo => "testudo",
            Self::Ramen => "ramen",
        }
    }
}

/// From the best to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// With nothing to accept.
    Passed,
    /// The product had a finding, and the judge no other.
    Named,
    /// The product did not protect it or fail it over, and reported why.
    Refused,
    Failed,
}

impl Outcome {
    fn as_str(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Named => "named",
            Self::Refused => "refused",
            Self::Failed => "FAILED",
        }
    }
}

/// How one input ended under one engine.
pub struct Row {
    input: String,
    /// None if the input could not be read.
    engine: Option<EngineName>,
    pub outcome: Outcome,
    pub message: String,
    /// What the administrator has installed on the standby.
    pub provided: Vec<String>,
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let engine = self.engine.map_or("", EngineName::as_str);
        write!(
            f,
            "{:<28} {engine:<14} {}",
            self.input,
            self.outcome.as_str()
        )?;
        if !self.provided.is_empty() {
            let objects = self.provided.join(", ");
            write!(f, "\n    installed on the standby: {objects}")?;
        }
        (self.message.lines()).try_for_each(|line| write!(f, "\n    {line}"))
    }
}

pub fn one(input: &Input, engine: EngineName, lost: Option<&Value>) -> Row {
    let mut notes = Notes::default();
    let ended = catch_unwind(AssertUnwindSafe(|| {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().start_paused(true).build()?;
        let notes = &mut notes;
        match engine {
            EngineName::SiteRecovery => {
                runtime.block_on(Box::pin(story::run::<SiteRecovery>(input, lost, notes)))
            }
            EngineName::Testudo => {
                runtime.block_on(Box::pin(story::run::<Testudo>(input, lost, notes)))
            }
            EngineName::Ramen => {
                runtime.block_on(Box::pin(story::run::<Ramen>(input, lost, notes)))
            }
        }
    }));
    let mut lines = notes.findings;
    let outcome = match ended.unwrap_or_else(|_| Err(anyhow!("the run panicked"))) {
        Err(error) => {
            lines.insert(0, format!("{error:#}"));
            Outcome::Failed
        }
        Ok(()) if notes.is_refused => Outcome::Refused,
        Ok(()) if lines.is_empty() => Outcome::Passed,
        Ok(()) => Outcome::Named,
    };
    Row {
        input: input.name.clone(),
        engine: Some(engine),
        outcome,
        message: lines.join("\n"),
        provided: notes.provided,
    }
}

/// Runs a folder's inputs on all cores. `only` has `INPUT`, `ENGINE` or `INPUT/ENGINE` with commas between them, or nothing.
pub fn all(folder: &Path, only: &str) -> Result<Vec<Row>> {
    let is_selected = |input: &str, engine: EngineName| {
        let names = [
            input,
            engine.as_str(),
            &format!("{input}/{}", engine.as_str()),
        ];
        only.is_empty() || only.split(',').any(|it| names.contains(&it.trim()))
    };
    let (mut inputs, mut rows) = (Vec::new(), Vec::new());
    for path in input::find(folder)? {
        let name = input::name(&path);
        let engines = [
            EngineName::SiteRecovery,
            EngineName::Testudo,
            EngineName::Ramen,
        ];
        if !engines.iter().any(|it| is_selected(&name, *it)) {
            continue;
        }
        match Input::read(&path) {
            Ok(input) => inputs.push(input),
            Err(error) => rows.push(Row {
                input: name,
                engine: None,
                outcome: Outcome::Failed,
                message: format!("{error:#}"),
                provided: Vec::new(),
            }),
        }
    }
    let mut jobs = Vec::new();
    for input in &inputs {
        let engines: &[_] = match input.has_vms() {
            true => &[EngineName::SiteRecovery],
            false => &[EngineName::Testudo, EngineName::Ramen],
        };
        let selected = engines.iter().filter(|it| is_selected(&input.name, **it));
        jobs.extend(selected.map(|engine| (input, *engine)));
    }
    let jobs = Mutex::new(jobs.into_iter());
    let next = || jobs.lock().unwrap_or_else(PoisonError::into_inner).next();
    let work = || {
        let rows = std::iter::from_fn(&next).map(|(input, engine)| one(input, engine, None));
        Vec::from_iter(rows.inspect(|row| eprintln!("{row}")))
    };
    std::thread::scope(|scope| {
        let mut workers = Vec::new();
        for _ in 0..std::thread::available_parallelism()?.get() {
            let builder = std::thread::Builder::new().stack_size(STACK_BYTES);
            workers.push(builder.spawn_scoped(scope, work)?);
        }
        for worker in workers {
            rows.extend(worker.join().map_err(|_| anyhow!("a worker panicked"))?);
        }
        anyhow::Ok(())
    })?;
    rows.sort_by_key(|it| (it.input.clone(), it.engine));
    Ok(rows)
}

/// All rows, and how many inputs have each outcome as their worst.
pub fn table(rows: &[Row]) -> String {
    let mut worst = BTreeMap::new();
    for row in rows {
        let outcome = worst.entry(&row.input).or_insert(row.outcome);
        *outcome = row.outcome.max(*outcome);
    }
    let count = |outcome| worst.values().filter(|it| **it == outcome).count();
    let [passed, named, refused, failed] = [
        Outcome::Passed,
        Outcome::Named,
        Outcome::Refused,
        Outcome::Failed,
    ]
    .map(count);
    format!(
        "{}\n\nInputs: {passed} passed with nothing to accept, {named} named beforehand, {refused} refused, {failed} failed.",
        Vec::from_iter(rows.iter().map(Row::to_string)).join("\n"),
    )
}
