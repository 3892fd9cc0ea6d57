//! What each report shows, and in which order.

pub(super) mod period;
pub(super) mod single;
