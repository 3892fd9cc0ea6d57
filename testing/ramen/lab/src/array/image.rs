//! A volume as Ceph RBD would show it on one site.

use super::Array;
use super::volume::Role;
use crate::peer_of;

/// The state of an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Image {
    /// `None` until the first sync has ended.
    pub role: Option<Role>,
    /// Whether it has a complete snapshot. A resync deletes all that it had.
    pub is_complete: bool,
    /// Whether a snapshot is on its way to it, or was when the link or the other site failed.
    pub is_receiving: bool,
    /// Whether the other site is reachable and primary.
    pub has_primary_peer: bool,
}

impl Array {
    pub(crate) fn image(&self, site: &str, handle: &str) -> Image {
        let state = self.state();
        let volume = state.volumes.get(handle);
        let copy = volume.and_then(|volume| volume.copy(site));
        let running = volume.and_then(|volume| volume.mirror.running.as_ref());
        let peer = volume.and_then(|volume| volume.role(peer_of(site)));
        Image {
            role: copy.map(|copy| copy.role),
            is_complete: copy.is_some_and(|copy| copy.resync_at.is_none()),
            is_receiving: running.is_some_and(|snapshot| snapshot.from != site),
            has_primary_peer: state.connected() && peer == Some(Role::Primary),
        }
    }

    /// Whether a snapshot is on its way to a site.
    pub fn is_receiving(&self, site: &str, handle: &str) -> bool {
        self.image(site, handle).is_receiving
    }

    /// Ceph undoes a partial transfer with the last complete snapshot, which holds the data of the sync before.
    pub(crate) fn roll_back(&self, site: &str, handle: &str) {
        if let Some(volume) = self.state().volumes.get_mut(handle)
            && let Some(copy) = volume.copies.get_mut(site)
        {
            copy.records = volume.mirror.before_last.clone();
            volume.replicated = copy.records.clone();
        }
    }
}
