//! What a link test shares with the renewal of the Lease and with the reconciler.

use std::sync::Mutex;

use farshore_runtime::frame::lock;
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_core::drbd::link_test::{Request, Response};
use tokio::sync::{Notify, watch};

use crate::kernel::Transfer;

/// Why a test does not get a port, or loses it.
pub(crate) const PORT_NEEDED: &str = "a disk needs the port";

#[derive(Default)]
pub(crate) struct LinkState {
    /// The request to carry out.
    pub request: watch::Sender<Option<Request>>,
    /// What the next renewal reports.
    pub response: Mutex<Option<Response>>,
    /// The test's listener, with its port. It is kept here so that a reconcile can close it without waiting for the test.
    pub listener: Mutex<Option<(u16, Transfer)>>,
    /// Notified when a reconcile has closed it.
    pub taken_over: Notify,
}

impl LinkState {
    pub(crate) fn close_listener(&self) {
        *lock(&self.listener) = None;
    }

    /// Closes the listener if it has a port of this resource.
    pub(crate) fn free_ports_of(&self, resource: &DRBDResource) {
        let is_needed = |(port, _): &mut (u16, Transfer)| {
            let mut volumes = resource.spec.all_volumes();
            volumes.any(|volume| volume.port == i32::from(*port))
        };
        if lock(&self.listener).take_if(is_needed).is_some() {
            self.taken_over.notify_waiters();
        }
    }
}
