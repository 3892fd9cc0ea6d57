//! Stores, schedules and manifests as users have them.
