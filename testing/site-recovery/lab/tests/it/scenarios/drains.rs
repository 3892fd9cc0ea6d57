//! Nodes are drained and rebooted.
