//! The time by which certificates are valid.

use std::sync::Arc;

use rustls::pki_types::UnixTime;

use crate::state::Server;

/// The server's clock, for the validity of certificates.
pub(crate) struct Clock(Arc<dyn Fn() -> jiff::Timestamp + Send + Sync>);

impl Clock {
    /// The clock of a server.
    pub fn of(server: &Server) -> Arc<dyn rustls::time_provider::TimeProvider> {
        Arc::new(Self(server.clock.clone()))
    }
}

impl std::fmt::Debug for Clock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Clock")
    }
}

impl rustls::time_provider::TimeProvider for Clock {
    fn current_time(&self) -> Option<UnixTime> {
        let seconds = u64::try_from((self.0)().as_second()).ok()?;
        Some(UnixTime::since_unix_epoch(std::time::Duration::from_secs(
            seconds,
        )))
    }
}
