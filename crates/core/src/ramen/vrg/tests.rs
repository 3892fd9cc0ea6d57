//! Decisions about VRGs.
