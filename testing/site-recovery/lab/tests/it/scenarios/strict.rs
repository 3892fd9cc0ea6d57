//! Strict mode: no write is acknowledged on one site alone.
