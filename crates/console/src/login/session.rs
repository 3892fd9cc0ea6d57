//! Who is logged in. Tokens stay in this process: the browser holds a random name for its session and nothing else.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_runtime::frame::lock;
use farshore_runtime::{CancellationToken, secret};
use tokio::time::Instant;

use super::provider::Renewal;
use crate::Console;
use crate::error::{ApiError, Result};
use crate::hub::{Hub, sha256};

/// Longer than a night's shift.
const LIFETIME: Duration = Duration::from_hours(12);
/// Sessions of one user; a further one ends the oldest.
const EACH: usize = 20;
/// Sessions of all users.
const LIMIT: usize = 2000;

pub struct Session {
    pub user: Arc<str>,
    /// What a request that changes something must repeat in a header.
    pub csrf: String,
    pub expires: Instant,
    /// Cancelled at the logout.
    pub ended: CancellationToken,
    /// Those that the user has named.
    pub namespaces: Mutex<BTreeSet<String>>,
    pub hub: Mutex<Hub>,
    /// Held while the token is renewed: a refresh token may be good for one use.
    pub renewal: Arc<tokio::sync::Mutex<Option<Renewal>>>,
}

/// By the hash of their name.
#[derive(Default)]
pub struct Sessions(Mutex<BTreeMap<Vec<u8>, Arc<Session>>>);

impl Sessions {
    pub fn count(&self) -> usize {
        lock(&self.0).len()
    }

    pub(super) fn find(&self, name: &str) -> Option<Arc<Session>> {
        let found = lock(&self.0).get(&sha256(name)).cloned();
        found.filter(|session| session.is_live())
    }
}

impl Session {
    fn is_live(&self) -> bool {
        self.expires > Instant::now() && !self.ended.is_cancelled()
    }
}

impl Console {
    pub(super) fn secret(&self) -> Result<String> {
        secret::generate(&self.clock, "console").map_err(|why| {
            ApiError::unavailable(format!("The console cannot read random bytes: {why}."))
        })
    }

    /// Begins a session under a new name, which it returns.
    pub(super) fn open_session(
        &self,
        hub: Hub,
        renewal: Option<Renewal>,
    ) -> Result<(String, Arc<Session>)> {
        let (name, csrf) = (self.secret()?, self.secret()?);
        let mut all = lock(&self.sessions.0);
        let own = || {
            all.values()
                .filter(|session| session.user == hub.user && session.is_live())
        };
        if let Some(oldest) = own()
            .min_by_key(|session| session.expires)
            .filter(|_| own().count() >= EACH)
        {
            oldest.ended.cancel();
        }
        all.retain(|_, session| session.is_live());
        if all.len() >= LIMIT {
            return Err(ApiError::unavailable(format!(
                "The console has reached its limit of {LIMIT} sessions. Use kubectl dr, or restart its pod."
            )));
        }
        let session = Arc::new(Session {
            user: hub.user.clone(),
            csrf,
            expires: Instant::now() + LIFETIME,
            ended: CancellationToken::new(),
            namespaces: Mutex::default(),
            hub: hub.into(),
            renewal: Arc::new(renewal.into()),
        });
        all.insert(sha256(&name), session.clone());
        Ok((name, session))
    }
}
