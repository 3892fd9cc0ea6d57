//! What is stopped on the source and held on the standby.
