//! Results of compiling a text, for all servers of a process. The same few patterns and expressions come with every lab,
//! and some with every write.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// With more texts, all are forgotten.
const KEPT: usize = 512;

pub(super) struct Compiled<T>(Mutex<BTreeMap<String, T>>);

impl<T: Clone> Compiled<T> {
    pub const fn new() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }

    pub fn get(&self, text: &str, compile: fn(&str) -> Result<T, String>) -> Result<T, String> {
        let lock = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = lock().get(text) {
            return Ok(known.clone());
        }
        let new = compile(text)?;
        let mut all = lock();
        if all.len() >= KEPT {
            all.clear();
        }
        all.insert(text.into(), new.clone());
        Ok(new)
    }
}
