//! What is behind a server: its store, its kinds, its clock. Who answers requests, and what runs beside them, stands on it.

use std::sync::atomic::AtomicU32;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};

use jiff::Timestamp;
use tokio::sync::Notify;

use crate::access_cache::Decisions;
use crate::auth::{Grant, MASTERS, Tokens, User};
use crate::fault::Fault;
use crate::ident::Ident;
use crate::kinds;
use crate::log::RequestLog;
use crate::options::Options;
use crate::registry::{Registry, ResourceInfo};
use crate::routes::Hooks;
use crate::store::Store;

/// Everything behind one server.
pub(crate) struct Server {
    pub name: String,
    pub clock: Arc<dyn Fn() -> Timestamp + Send + Sync>,
    pub rbac: bool,
    pub security_constraints: bool,
    pub store: Store,
    pub decisions: Decisions,
    registry: RwLock<Arc<Registry>>,
    /// Held while the registry is brought in line with a CRD, so that two writers cannot swap.
    pub crd_order: Mutex<()>,
    pub ident: Ident,
    pub tokens: Tokens,
    /// The most seconds that a TokenRequest is granted.
    pub token_limit: AtomicU32,
    pub log: RequestLog,
    pub fault: Fault,
    pub hooks: Hooks,
    pub connections: crate::connections::Pool,
    /// Token of the user `kubernetes-admin`.
    pub admin: String,
    pub allotted: ServiceCounters,
    /// The certificate (PEM) of who signs that of the server, once it listens and knows.
    pub authority: OnceLock<String>,
    /// Says that it is known now.
    pub vouched: Notify,
}

impl Server {
    /// A server with the built-in kinds and nothing stored.
    pub fn new(options: Options) -> Self {
        let ident = Ident::new(&options.name, options.seed);
        let tokens = Tokens::default();
        let admin = ident.token();
        tokens.insert(
            admin.clone(),
            Grant {
                user: User::new("kubernetes-admin", &[MASTERS]),
                expires: None,
                account: None,
                bound: None,
                audiences: Vec::new(),
            },
        );
        Self {
            name: options.name,
            clock: options.now,
            rbac: options.rbac,
            security_constraints: options.security_constraints,
            store: Store::default(),
            decisions: Decisions::default(),
            registry: RwLock::new(Arc::new(kinds::builtin())),
            crd_order: Mutex::new(()),
            ident,
            tokens,
            token_limit: AtomicU32::new(u32::MAX),
            log: RequestLog::default(),
            fault: Fault::default(),
            hooks: options.hooks,
            connections: Default::default(),
            admin,
            allotted: ServiceCounters::default(),
            authority: OnceLock::new(),
            vouched: Notify::new(),
        }
    }

    pub fn now(&self) -> Timestamp {
        (self.clock)()
    }

    pub fn registry(&self) -> Arc<Registry> {
        self.registry
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Replaces the registry by a changed copy.
    pub fn change_registry(&self, change: impl FnOnce(&mut Registry)) {
        let mut slot = self
            .registry
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        let mut registry = Registry::clone(&slot);
        change(&mut registry);
        *slot = Arc::new(registry);
    }

    pub fn namespaces(&self) -> Arc<ResourceInfo> {
        self.builtin("", "namespaces")
    }

    /// A resource that is compiled in.
    pub fn builtin(&self, group: &str, plural: &str) -> Arc<ResourceInfo> {
        self.registry()
            .get(group, plural)
            .expect("built-in kinds are never removed")
            .clone()
    }
}

/// How many addresses and node ports Services were given. None is reused soon.
#[derive(Default)]
pub(crate) struct ServiceCounters {
    /// Held while a Service is stored.
    pub order: Mutex<()>,
    pub addresses: AtomicU32,
    pub ports: AtomicU32,
}
