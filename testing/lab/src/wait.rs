//! Polling until something holds.

use std::time::Duration;

use anyhow::{Result, bail};
use tokio::time::{Instant, sleep};

/// How long [`eventually`] waits.
pub const TIMEOUT: Duration = Duration::from_secs(600);

/// Polls `find` until it returns something. Its errors are retried until the timeout.
pub async fn eventually<T, F, Fut>(what: &str, mut find: F) -> Result<T>
where
    F: FnMut() -> Fut,
    Fut: Future<Output = Result<Option<T>>>,
{
    let (deadline, mut last) = (Instant::now() + TIMEOUT, String::new());
    loop {
        match find().await {
            Ok(Some(found)) => return Ok(found),
            Ok(None) => {}
            Err(error) => last = format!(" (last error: {error:#})"),
        }
        if Instant::now() >= deadline {
            bail!("timed out after {TIMEOUT:?} waiting for {what}{last}");
        }
        sleep(Duration::from_millis(100)).await;
    }
}
