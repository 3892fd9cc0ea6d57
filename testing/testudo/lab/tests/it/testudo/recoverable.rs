//! What the standby lacks is named before the source stops.
