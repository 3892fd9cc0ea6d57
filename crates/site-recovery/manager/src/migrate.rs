//! The migrations that need requests.

pub(crate) mod defaults;
pub(crate) mod resources;
