//! Shortens a schedule while it still violates the same invariant.

use crate::schedule::AnySchedule;

/// Removes one action or fault after the other while `breaks` still returns something, with at most
/// `tries` calls. Returns what is left, and the last result of `breaks`.
///
/// # Errors
/// Those of `breaks`.
pub fn shrink<S: AnySchedule, T>(
    schedule: &S,
    tries: usize,
    mut breaks: impl FnMut(&S) -> anyhow::Result<Option<T>>,
) -> anyhow::Result<(S, Option<T>)> {
    let (mut best, mut ended) = (schedule.clone(), None);
    let mut left = tries;
    loop {
        let before = best.size();
        // From the end: what came last is least likely to be what the rest hangs on.
        let mut at = best.size();
        while at > 0 && left > 0 {
            at -= 1;
            left -= 1;
            let shorter = best.without(at);
            if let Some(result) = breaks(&shorter)? {
                (best, ended) = (shorter, Some(result));
            }
        }
        if best.size() == before || left == 0 {
            return Ok((best, ended));
        }
    }
}
