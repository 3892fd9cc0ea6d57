//! The rate limit for changes: enough for a user who fails over group after group, too low for a script in a loop.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use farshore_runtime::frame::lock;
use http::StatusCode;
use tokio::time::Instant;

use crate::error::{ApiError, Result};

/// Operations at once.
const BURST: u32 = 30;
/// Time for one more.
const PACE: Duration = Duration::from_secs(1);

/// For each user, when they will have their whole burst again (the generic cell rate algorithm).
#[derive(Default)]
pub struct RateLimit(Mutex<BTreeMap<String, Instant>>);

impl RateLimit {
    pub fn admit(&self, user: &str) -> Result<()> {
        let (mut rested, now) = (lock(&self.0), Instant::now());
        rested.retain(|_, at| *at > now);
        let at = rested.entry(user.into()).or_insert(now);
        if *at + PACE > now + PACE * BURST {
            let message = format!(
                "Rate limit exceeded: more than {BURST} operations in a row. This one was not started. Try again in a second."
            );
            return Err(ApiError::new(StatusCode::TOO_MANY_REQUESTS, message));
        }
        *at += PACE;
        Ok(())
    }
}
