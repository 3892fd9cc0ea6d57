//! What was last found of each VM's surroundings. One task writes it, and the reconciles of requests read it.

use std::collections::BTreeMap;
use std::sync::Mutex;

use farshore_common::meta;
use farshore_runtime::frame::lock;
use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_core::surroundings::Checks;

/// The checks of each request, by its UID. They hold for the source cluster that is stored with them.
#[derive(Default)]
pub(crate) struct Findings(Mutex<BTreeMap<String, (String, Checks)>>);

impl Findings {
    /// What is known for a request's present direction.
    pub fn get(&self, request: &ProtectionRequest) -> Checks {
        match lock(&self.0).get(meta::uid(&request.metadata)) {
            Some((source, checks)) if *source == request.spec.source_cluster => checks.clone(),
            _ => Checks::default(),
        }
    }

    pub fn set(&self, request: &ProtectionRequest, checks: Checks) {
        let (uid, source) = (meta::uid(&request.metadata), &request.spec.source_cluster);
        lock(&self.0).insert(uid.into(), (source.clone(), checks));
    }

    /// Forgets the requests whose UID is not wanted.
    pub fn retain(&self, is_wanted: impl Fn(&str) -> bool) {
        lock(&self.0).retain(|uid, _| is_wanted(uid));
    }
}
