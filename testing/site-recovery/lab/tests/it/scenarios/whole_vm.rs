//! The standby is the same machine, and what differs is named.
