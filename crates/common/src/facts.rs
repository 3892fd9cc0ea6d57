//! The reads of a decision whose next read depends on what it has found.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::{Cause, Seen};

/// The answers to the queries `Q` that were read so far. A decision asks here, and is made again until nothing is
/// [missing](Self::take_missing). Only that last decision counts.
#[derive(Debug)]
pub struct Facts<Q> {
    answers: BTreeMap<Q, Seen<Value>>,
    missing: RefCell<BTreeSet<Q>>,
}

impl<Q> Default for Facts<Q> {
    fn default() -> Self {
        Self {
            answers: BTreeMap::new(),
            missing: RefCell::default(),
        }
    }
}

impl<Q: Ord> Facts<Q> {
    /// The queries that were asked since the last call, and have no answer.
    pub fn take_missing(&mut self) -> Vec<Q> {
        self.missing.take().into_iter().collect()
    }

    /// Records an answer.
    pub fn answer(&mut self, query: Q, answer: Seen<Value>) {
        self.answers.insert(query, answer);
    }

    /// The answer. One that is missing or cannot be decoded is unknown.
    pub fn ask<T: DeserializeOwned>(&self, query: Q) -> Seen<T> {
        match self.answers.get(&query) {
            Some(Seen::Present(value)) => T::deserialize(value)
                .map_or_else(|why| Seen::Unknown(why.to_string().into()), Seen::Present),
            Some(Seen::Absent) => Seen::Absent,
            Some(Seen::Unknown(cause)) => Seen::Unknown(cause.clone()),
            None => {
                self.missing.borrow_mut().insert(query);
                Seen::Unknown(Cause::from("not read yet"))
            }
        }
    }
}
