//! How fast one user may start operations: enough for a person who moves group after group, too little for a script in a loop.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use farshore_runtime::frame::lock;
use http::StatusCode;
use tokio::time::Instant;

use crate::problem::{Problem, Result};

/// Operations at once.
const BURST: u32 = 30;
/// Time for one more.
const PACE: Duration = Duration::from_secs(1);

/// For each user, when they will have their whole burst again (the generic cell rate algorithm).
#[derive(Default)]
pub struct Limit(Mutex<BTreeMap<String, Instant>>);

impl Limit {
    pub fn admit(&self, user: &str) -> Result<()> {
        let (mut rested, now) = (lock(&self.0), Instant::now());
        rested.retain(|_, at| *at > now);
        let at = rested.entry(user.into()).or_insert(now);
        if *at + PACE > now + PACE * BURST {
            let message = format!(
                "You have asked for {BURST} operations in a row. This one was not started; ask again in a second."
            );
            return Err(Problem::new(StatusCode::TOO_MANY_REQUESTS, message));
        }
        *at += PACE;
        Ok(())
    }
}
