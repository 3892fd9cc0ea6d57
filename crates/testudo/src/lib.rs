//! Process `testudo-operator`.
