//! What a proposal asks the hub, beyond the objects of the board.

use std::cell::RefCell;
use std::collections::BTreeMap;

use farshore_plan_core::Facts;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::proposal::{Blocker, BlockerKind, Write};

/// A request that changes nothing. Manifests are JSON text, so that questions have an order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Question {
    /// The object at this path; null if there is none.
    Get(String),
    /// An array of the objects at this path.
    List(String),
    /// An array of the warnings of creating this manifest in a dry run.
    Create(String),
    /// The same for a merge patch.
    Patch(String),
}

/// The answers so far. A proposal is made again until nothing is [missing](Self::take_missing), and only the last one counts.
/// All that one round asks is sent side by side, so ask before you return for the lack of an answer.
#[derive(Debug, Default)]
pub struct Answers {
    given: BTreeMap<Question, Result<Value, Blocker>>,
    missing: RefCell<Vec<Question>>,
    /// For the decisions of plans.
    pub facts: Facts,
}

impl Answers {
    /// The questions that were asked since the last call, and have no answer.
    pub fn take_missing(&mut self) -> Vec<Question> {
        let mut missing = self.missing.take();
        missing.sort();
        missing.dedup();
        missing
    }

    pub fn answer(&mut self, question: Question, answer: Result<Value, Blocker>) {
        self.given.insert(question, answer);
    }

    fn ask<T: DeserializeOwned>(&self, question: Question) -> Result<T, Blocker> {
        let unavailable = |why: String| Blocker::new(BlockerKind::Unavailable, why);
        match self.given.get(&question) {
            Some(Ok(value)) => T::deserialize(value)
                .map_err(|why| unavailable(format!("The hub sent an unreadable response: {why}."))),
            Some(Err(blocker)) => Err(blocker.clone()),
            None => {
                self.missing.borrow_mut().push(question);
                Err(unavailable("The hub has not been asked yet.".into()))
            }
        }
    }

    /// The warnings of admission for a write, or its refusal. A deletion is not tried.
    pub fn dry_run(&self, write: &Write) -> Result<Vec<String>, Blocker> {
        match write {
            Write::Create(new) => self.ask(Question::Create(new.to_string())),
            Write::Patch(patch) => self.ask(Question::Patch(patch.to_string())),
            Write::Delete(_) => Ok(Vec::new()),
        }
    }

    /// The object at an API path of the hub. The caller has checked the names in it.
    pub fn get<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, Blocker> {
        self.ask(Question::Get(path.into()))
    }

    /// The objects at an API path of the hub.
    pub fn list<T: DeserializeOwned>(&self, path: &str) -> Result<Vec<T>, Blocker> {
        self.ask(Question::List(path.into()))
    }
}
