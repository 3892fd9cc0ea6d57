//! Agents without a module, a link or an API server.
