//! The nodes of a site as Velero uses them: its copies share the lab's link and disks.

use std::sync::Arc;

use farshore_lab::bandwidth::{Bandwidth, Channel, Transfer};
use farshore_lab::profile::Profile;
use farshore_lab::simulators::apps::Apps;
use farshore_velero_sim::{Flow, Nodes, PodVolume, Route, Volume};
use futures::future::BoxFuture;
use jiff::Timestamp;

pub(super) struct SiteNodes {
    pub site: &'static str,
    pub apps: Arc<Apps>,
    pub profile: Profile,
    pub bandwidth: Bandwidth,
}

impl Nodes for SiteNodes {
    fn volume(&self, volume: &PodVolume) -> Option<Volume> {
        self.apps.volume(volume)
    }

    fn start_flow(&self, node: &str, route: Route, bytes: u64) -> Option<Box<dyn Flow>> {
        let figures = self.profile.figures();
        let (link, cap) = match route {
            Route::Read => (None, None),
            Route::Upload => (Some(Channel::link_from(self.site)), figures.backup_rate),
            Route::Download => (Some(Channel::link_to(self.site)), figures.restore_rate),
        };
        let mut path = vec![Channel::disks(node)];
        path.extend(link);
        Some(Box::new(SharedFlow(
            self.bandwidth.start(&path, bytes, cap),
        )))
    }

    fn log(&self, namespace: &str, pod: &str, at: Timestamp, line: String) {
        self.apps.log(namespace, pod, at, line);
    }
}

struct SharedFlow(Transfer);

impl Flow for SharedFlow {
    fn done(&self) -> u64 {
        self.0.done()
    }

    fn finished(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.0.finished())
    }
}
