//! Deletions on the hub and on the sites that must not disturb production.
