//! Whether the application would start on the standby.
