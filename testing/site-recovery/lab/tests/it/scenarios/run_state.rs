//! The owner's run state survives groups and failovers.
