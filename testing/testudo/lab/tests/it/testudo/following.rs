//! The standby follows the source, and a drill leaves it alone.
