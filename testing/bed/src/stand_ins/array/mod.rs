//! The storage of Ramen's bed. Each site reaches it through a provisioner, through csi-addons, and through a vendor's
//! controller for the global group.

mod messages;
mod sidecar;
mod state;
mod storage;
mod vendor;
mod volumes;

pub use self::sidecar::port;
pub use self::state::{Array, Role, Volume, clients};
use self::storage::Storage;
pub use self::storage::claims_of;
use crate::api::Api;
use crate::layout::Cluster;

pub async fn serve() -> anyhow::Result<()> {
    let array = std::sync::Arc::new(tokio::sync::Mutex::new(Array::read()?));
    let sites = Cluster::SITES.map(async |site| {
        let storage = Storage {
            site,
            api: Api::new(site, "admin").await?,
            array: array.clone(),
        };
        tokio::try_join!(
            sidecar::serve(&storage),
            volumes::serve(&storage),
            vendor::serve(&storage)
        )
    });
    futures::future::try_join_all(sites).await.map(drop)
}
