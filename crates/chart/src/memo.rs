//! Results that a process keeps. A controller renders and records the same few releases again and again, and most of
//! that time goes into parsing, printing and compressing texts that it has seen before.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Bytes of input that one memo keeps. It starts again when it has more, so that old releases do not pile up.
const CAPACITY: usize = 2 << 20;

/// The results of a pure function, by its whole input.
pub(crate) struct Memo<T>(Mutex<BTreeMap<Vec<u8>, T>>);

impl<T: Clone> Memo<T> {
    pub const fn new() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }

    /// The result for this input. An error is not kept.
    pub fn try_get<E>(&self, input: &[u8], compute: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
        if let Some(known) = self.lock().get(input) {
            return Ok(known.clone());
        }
        let result = compute()?;
        let mut all = self.lock();
        if all.keys().map(Vec::len).sum::<usize>() + input.len() > CAPACITY {
            all.clear();
        }
        all.insert(input.to_vec(), result.clone());
        Ok(result)
    }

    /// The same for a function that cannot fail.
    pub fn get(&self, input: &[u8], compute: impl FnOnce() -> T) -> T {
        let Ok(result) = self.try_get::<std::convert::Infallible>(input, || Ok(compute()));
        result
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Vec<u8>, T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_result_is_kept_until_the_memo_is_full_and_an_error_is_not() {
        let memo = Memo::new();
        assert_eq!(memo.try_get(b"a", || Err("no")), Err("no"));
        assert_eq!(memo.get(b"a", || 1), 1);
        assert_eq!(memo.get(b"a", || 2), 1);
        assert_eq!(memo.get(&vec![0; CAPACITY], || 3), 3);
        assert_eq!(memo.get(b"a", || 4), 4);
    }
}
