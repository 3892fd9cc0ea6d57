//! The classes of a cluster, as its DRClusterConfig names them.

use farshore_common::Seen;
use farshore_ramen_api::DRClusterConfig;
use farshore_ramen_core::cluster_config::offered;
use farshore_ramen_core::kinds::Kind;
use farshore_ramen_core::peer_classes::Classes;

use super::{ClusterLink, RemoteObject, decoded};

impl ClusterLink<'_> {
    /// All classes of the wanted kinds, or none: with some of them, the others would seem gone. Absent until they are reported.
    pub async fn classes(&self, wanted: fn(Kind) -> bool) -> Seen<Classes> {
        let config = self.view(&RemoteObject::config(self.cluster)).await;
        let (pending, config) = (config.pending, decoded::<DRClusterConfig>(config.seen));
        let config = match config {
            Seen::Present(config) if config.status.is_some() => config,
            Seen::Unknown(why) if !pending => return Seen::Unknown(why),
            _ => return Seen::Absent,
        };
        let (mut classes, mut lacking) = (Classes::default(), None);
        for (kind, names) in offered(Some(&config)) {
            for name in names.iter().filter(|_| wanted(kind)) {
                let class = self.view(&RemoteObject::class(kind, name)).await;
                match class.seen {
                    Seen::Present(class) => classes.add(kind, class),
                    Seen::Absent => {}
                    Seen::Unknown(_) if class.pending => lacking = lacking.or(Some(Seen::Absent)),
                    Seen::Unknown(why) => lacking = Some(Seen::Unknown(why)),
                }
            }
        }
        lacking.unwrap_or(Seen::Present(classes))
    }
}
