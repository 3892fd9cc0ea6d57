//! The zone's module loader, link and replication network.
