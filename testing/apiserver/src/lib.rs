//! An embeddable Kubernetes API server: one in-memory store, one `tower` service, an optional TLS listener.

pub(crate) mod access;
pub(crate) mod access_cache;
pub(crate) mod admission;
pub(crate) mod admission_plugins;
pub(crate) mod auth;
pub(crate) mod autoscaler;
pub(crate) mod body;
pub(crate) mod builtin;
pub(crate) mod client_cert;
pub(crate) mod clock;
mod connections;
pub(crate) mod conversion;
pub(crate) mod convert;
pub(crate) mod discovery;
mod dump;
pub(crate) mod duplicates;
pub(crate) mod error;
pub(crate) mod fault;
pub(crate) mod field_error;
pub(crate) mod gc;
mod go_base64;
pub(crate) mod go_json;
pub(crate) mod go_time;
pub(crate) mod go_values;
pub(crate) mod handlers;
pub(crate) mod ident;
pub(crate) mod jwt;
pub(crate) mod kinds;
mod limit_range;
pub(crate) mod log;
pub(crate) mod merge_rules;
pub(crate) mod meta;
pub(crate) mod names;
pub(crate) mod negotiate;
pub(crate) mod openapi;
pub(crate) mod options;
pub(crate) mod own_endpoints;
pub(crate) mod patch;
pub(crate) mod priority;
pub(crate) mod protobuf;
pub(crate) mod quantity;
mod quota;
pub(crate) mod rbac;
pub(crate) mod registry;
pub(crate) mod request;
pub(crate) mod reviews;
pub(crate) mod routes;
pub(crate) mod runtime_class;
pub(crate) mod schema;
mod security_constraints;
pub(crate) mod selector;
pub(crate) mod server;
pub(crate) mod service;
pub(crate) mod service_allocation;
pub(crate) mod ssa;
pub(crate) mod state;
pub(crate) mod store;
pub(crate) mod strategy;
pub(crate) mod table;
pub(crate) mod tls;
pub(crate) mod webhook_client;
pub(crate) mod zero_values;

pub use log::{LogEntry, RequestLog};
pub use options::Options;
pub use quota::quota_status;
pub use routes::Hooks;
pub use server::{ApiServer, Commit};
pub use service::{ApiBody, ApiService};
pub use tls::{Tls, TlsError};

/// Makes the process-wide tables that are otherwise made on first use. A simulation that counts the random draws of its
/// thread calls this once, before its first run, on another thread; nobody else needs it.
pub fn warm_up() {
    let _ = openapi::prune("", "v1", "ConfigMap", &mut serde_json::json!({}));
    let _ = rbac::default_objects();
}
