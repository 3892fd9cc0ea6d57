//! What the server counts while it gives Services what they need.

use std::sync::Mutex;
use std::sync::atomic::AtomicU32;

/// How many of each were given. What was given does not come again soon.
#[derive(Default)]
pub(crate) struct Counters {
    /// Held while a Service is stored.
    pub order: Mutex<()>,
    pub addresses: AtomicU32,
    pub ports: AtomicU32,
}
